//! The roles in a genesis: which ledgers get them, what they say, and whether the cards give them.

use crate::commands::operate::card::{Cards, differs};
use crate::failure::{Failure, Result};
use crate::founding;
use crate::governance::roles::steps;
use crate::governance::words::{keys_in, one_of};
use crate::key_names::KeyNames;
use crate::names::words;
use quorate_client::TrustRoot;
use quorate_types::roles::{DEFAULT, Grant, LedgerChange};
use quorate_types::{ErrorCode, Genesis, RegistryMode, limits};
use std::collections::BTreeSet;

/// The changes for `genesis`, of whose members some or all have `cards`. A single organisation needs none.
fn wanted(genesis: &Genesis, cards: &Cards) -> Result<Vec<LedgerChange>> {
    // Without a card for each member, only the operators tell how many organisations there are.
    let organisations = match cards.0.len() == genesis.members.len() {
        true => cards.distinct(|card| &card.operator).len(),
        false => genesis.operators.len(),
    };
    if organisations > 1 { founding::roles(genesis, &cards.organisations()) } else { Ok(Vec::new()) }
}

/// Gives a new `genesis` its roles, unless it is open.
pub(super) fn add(genesis: Genesis, cards: &Cards) -> Result<Genesis> {
    if genesis.registry == RegistryMode::Open {
        return Ok(genesis);
    }
    let changes = wanted(&genesis, cards)?;
    let genesis = genesis.with_changes(&changes);
    if genesis.changes.len() > limits::MAX_GENESIS_CHANGES_BYTES {
        return Err(Failure::new(ErrorCode::BadGenesis)
            .what(format!("{} clients are too many for this genesis", genesis.clients.len()))
            .why("on a ledger of several organisations each needs a role, and a genesis has room for about 5,000")
            .fix("add the others once the ledger runs: quorate client add NAME KEY --role ROLE"));
    }
    Ok(genesis)
}

/// Fails unless the genesis has exactly the changes that `cards` give. It must have their keys.
pub(super) fn check(trust: &TrustRoot, cards: &Cards, may_be_open: bool) -> Result {
    let genesis = trust.genesis();
    let wanted = match genesis.registry {
        RegistryMode::Open if may_be_open => Vec::new(),
        _ => wanted(genesis, cards)?,
    };
    if genesis.registry == RegistryMode::Open && !wanted.is_empty() {
        return Err(differs("it is open, so any key may write".to_owned())
            .only_fix("unless you have agreed on that, do not use this genesis; if you have, add --open"));
    }
    let found = changes(genesis);
    if found == wanted {
        return Ok(());
    }
    let first_beside = |these: &[LedgerChange], others: &[LedgerChange]| {
        let change = these.iter().find(|change| !others.contains(change))?;
        describe(trust, std::slice::from_ref(change)).pop()
    };
    let added = first_beside(&found, &wanted).map(|change| format!("no card gives this change: {change}"));
    let lacking = || first_beside(&wanted, &found).map(|change| format!("it lacks this change: {change}"));
    Err(differs(added.or_else(lacking).unwrap_or_else(|| "it repeats or reorders their changes".to_owned())))
}

fn changes(genesis: &Genesis) -> Vec<LedgerChange> {
    genesis.decoded_changes().expect("the caller must have made block 0 of these changes")
}

fn describe(trust: &TrustRoot, changes: &[LedgerChange]) -> Vec<String> {
    let names = KeyNames::in_genesis(trust, keys_in(changes));
    steps(changes).iter().map(|step| one_of(step, changes, &names, &[])).collect()
}

/// All changes of the genesis, in words.
pub(super) fn texts(trust: &TrustRoot) -> Vec<String> {
    describe(trust, &changes(trust.genesis()))
}

/// Names the roles that have grants, or says that they do not matter.
pub(super) fn summary(genesis: &Genesis) -> String {
    let (changes, mut roles, mut is_unlimited) = (changes(genesis), BTreeSet::new(), true);
    for change in &changes {
        match change {
            LedgerChange::AddGrant { role, grant } => {
                roles.insert(role.as_str());
                is_unlimited |= role == DEFAULT && *grant == Grant::EVERYTHING;
            }
            LedgerChange::RemoveGrant { role, grant } if role == DEFAULT && *grant == Grant::EVERYTHING => {
                is_unlimited = false;
            }
            _ => {}
        }
    }
    match is_unlimited {
        true => "the role default lets every client read and write all data".to_owned(),
        false => words(roles),
    }
}
