//! The changes with which a new ledger begins: the roles that keep organisations apart, and `coord`
//! on a testnet.

use crate::failure::{Failure, Result};
use crate::names::word;
use quorate_proof::sealed::Publication;
use quorate_types::roles::{DEFAULT, Grant, KeyRange, LedgerChange, Permission, Verb};
use quorate_types::{ErrorCode, Genesis, NamedKey, PublicKey, coord, operation};
use std::collections::{BTreeMap, BTreeSet};

/// The role of the operators. Backups, audits and the histories of proposals need its right.
const READ_ALL: &str = "read-all";
/// The role of a client that belongs to no organisation.
const WRITE_ALL: &str = "write-all";

/// The keys of each organisation's clients, by the organisation's name. The order is fixed, so that all
/// founders derive the same changes from the same cards.
pub(crate) type Organisations = BTreeMap<String, BTreeSet<PublicKey>>;

/// The name of an organisation's first client.
pub(crate) fn client_name(organisation: &str) -> String {
    format!("{organisation}-app")
}

/// Adds `coord` in its newest version.
pub(crate) fn coord() -> Vec<LedgerChange> {
    crate::governance::roles::addition_of(coord::APP)
}

/// Takes all rights from `default`, and confines the clients of `organisations`. The other clients of
/// `genesis` may do everything, and its operators may read everything.
pub(crate) fn roles(genesis: &Genesis, organisations: &Organisations) -> Result<Vec<LedgerChange>> {
    let mut changes = vec![LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING }];
    let mut add_role = |role: &str, grants: Vec<Grant>, keys: &BTreeSet<PublicKey>| {
        let role = || role.to_owned();
        changes.extend(grants.into_iter().map(|grant| LedgerChange::AddGrant { role: role(), grant }));
        changes.extend(keys.iter().map(|key| LedgerChange::GiveRole { role: role(), client: *key }));
    };
    for (name, clients) in organisations {
        check_name(name)?;
        add_role(name, grants(&genesis.app, name, clients), clients);
    }
    let keys = |list: &[NamedKey]| BTreeSet::from_iter(list.iter().map(|named| named.key));
    let mut others = keys(&genesis.clients);
    others.retain(|key| !organisations.values().any(|clients| clients.contains(key)));
    add_role(READ_ALL, vec![Grant::READ_EVERYTHING], &keys(&genesis.operators));
    add_role(WRITE_ALL, vec![Grant::EVERYTHING], &others);
    Ok(changes)
}

/// What the `clients` of the organisation `name` may do. They read everything, as watches and copies need,
/// and as their organisation's node does anyway.
fn grants(app: &str, name: &str, clients: &BTreeSet<PublicKey>) -> Vec<Grant> {
    let permission = |verb, prefix: Option<String>| Permission {
        app: Some(app.to_owned()),
        verb,
        range: prefix.map(|prefix| KeyRange::prefix(prefix.as_bytes())),
    };
    let permissions: Vec<Permission> = if app == operation::APP {
        let own = [Verb::Write, Verb::Append, Verb::Lock].map(|verb| (verb, format!("{name}/")));
        let readers = clients.iter().map(|key| (Verb::Write, Publication::prefix_of(key)));
        own.into_iter().chain(readers).map(|(verb, prefix)| permission(verb, Some(prefix))).collect()
    } else {
        // Only the application knows which of its keys a call writes.
        vec![permission(Verb::Call, None)]
    };
    let grants = permissions.iter().flat_map(|one| one.grants().expect("each verb fits its application"));
    grants.chain([Grant::READ_EVERYTHING]).collect()
}

/// Refuses a name that would share its role or its range with somebody else.
fn check_name(name: &str) -> Result {
    let why = match name {
        DEFAULT | READ_ALL | WRITE_ALL => "its role gets its name, which another role has already",
        "readers" => "it would write readers/*, where all clients publish their reader keys",
        _ if name.contains('/') => "its range would lie inside that of the name before the /",
        _ => return Ok(()),
    };
    Err(Failure::new(ErrorCode::BadGenesis)
        .what(format!("an organisation cannot be called {}", word(name)))
        .why(why)
        .fix("let it choose another name, and write that into its cards as `organisation`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{LedgerTime, limits};

    fn with_names(names: &[&str]) -> Result<Vec<LedgerChange>> {
        let own = |(name, number): (&&str, u8)| ((*name).to_owned(), [PublicKey([number; 32])].into());
        roles(&Genesis::new("trade", LedgerTime(1), Vec::new()), &names.iter().zip(0..).map(own).collect())
    }

    #[test]
    fn no_two_organisations_write_the_same_key() {
        let changes = with_names(&["a", "ab", "a*", "a.", "a0", "a..b", "*", "reader", "readers2"]).unwrap();
        let writers = Vec::from_iter(changes.iter().filter_map(|change| match change {
            LedgerChange::AddGrant { role, grant } if grant.rights.writes() && role != WRITE_ALL => {
                Some((role, &grant.range))
            }
            _ => None,
        }));
        assert_eq!(writers.len(), 9 * 4);
        for (role, range) in &writers {
            for (other, its) in writers.iter().filter(|(other, _)| other != role) {
                assert!(!range.contains(&its.from), "{role} and {other}");
            }
        }
    }

    #[test]
    fn a_name_that_would_reach_into_another_role_or_range_is_refused() {
        for name in ["default", "read-all", "write-all", "readers", "a/b", "readers/x", "/"] {
            assert!(with_names(&["a", name]).unwrap_err().sentence().contains("cannot be called"), "{name}");
        }
    }

    #[test]
    fn the_most_members_with_the_longest_names_fit_into_a_genesis() {
        let names = Vec::from_iter((0..limits::MAX_MEMBERS).map(|number| format!("{number:060}")));
        let changes = with_names(&Vec::from_iter(names.iter().map(String::as_str))).unwrap();
        assert!(LedgerChange::to_payload(&changes).len() < limits::MAX_GENESIS_CHANGES_BYTES / 2);
    }
}
