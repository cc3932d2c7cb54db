//! Formats access changes and access rights as readable text.

use super::roles::{Step, budget_words, steps};
use crate::escape::shown;
use crate::key_names::KeyNames;
use crate::names::word;
use crate::output::time;
use quorate_client::{ClientKey, KeyRights, OperatorKey};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::LedgerChange;
use quorate_types::{AccessChange, KeyRecord, LedgerTime, NamedKey, PublicKey, RegistryMode};
use std::collections::BTreeSet;

/// The text output counts a run of more than this many new clients, and does not name them.
/// `proposal show` names them all.
const MAX_TOLD: usize = 3;

/// Returns the public keys that appear in `changes` without their owner's name. The caller looks up
/// these names in order to print them.
pub(crate) fn keys_in(changes: &[LedgerChange]) -> impl Iterator<Item = PublicKey> {
    changes.iter().filter_map(|change| match change {
        LedgerChange::Access(change) => key_in(change),
        LedgerChange::GiveRole { client, .. } | LedgerChange::TakeRole { client, .. } => Some(*client),
        _ => None,
    })
}

pub(super) fn key_in(change: &AccessChange) -> Option<PublicKey> {
    match change {
        AccessChange::RemoveClient(key)
        | AccessChange::FreezeClient(key)
        | AccessChange::UnfreezeClient(key)
        | AccessChange::RemoveOperator(key)
        | AccessChange::AddOperator { spare_of: Some(key), .. } => Some(*key),
        _ => None,
    }
}

/// The changes of clients, operators and settings among `changes`.
pub(crate) fn of_access(changes: &[LedgerChange]) -> impl Iterator<Item = &AccessChange> {
    changes
        .iter()
        .filter_map(|change| if let LedgerChange::Access(change) = change { Some(change) } else { None })
}

fn named(NamedKey { name, key }: &NamedKey) -> String {
    format!("{} ({})", word(name), public_key_to_text(key))
}

fn known(key: &PublicKey, names: &KeyNames) -> String {
    match names.get(key) {
        Some(name) => format!("{} ({})", word(name), public_key_to_text(key)),
        None => public_key_to_text(key),
    }
}

/// Describes who may read and write in `mode`.
pub(crate) fn meaning(mode: RegistryMode) -> &'static str {
    match mode {
        RegistryMode::Closed => "clients and operators write, everybody reads",
        RegistryMode::Private => "only clients and operators write and read",
        RegistryMode::Open => "everybody writes and reads",
    }
}

/// Describes what `change` does once it takes effect.
#[deny(clippy::wildcard_enum_match_arm)]
fn change(change: &AccessChange, names: &KeyNames) -> String {
    match change {
        AccessChange::AddClient(client) => format!("client {} is registered", named(client)),
        AccessChange::RemoveClient(client) => format!("client {} is removed for ever", known(client, names)),
        AccessChange::FreezeClient(client) => format!("client {} is frozen", known(client, names)),
        AccessChange::UnfreezeClient(client) => format!("client {} is unfrozen", known(client, names)),
        AccessChange::AddOperator { operator, spare_of } => match spare_of {
            None => format!("operator {} joins", named(operator)),
            Some(other) => format!("operator {} gets the spare key {}", known(other, names), named(operator)),
        },
        AccessChange::RemoveOperator(operator) => format!("operator {} leaves", known(operator, names)),
        AccessChange::SetApprovals(1) => "one operator must approve each change".to_owned(),
        AccessChange::SetApprovals(number) => format!("{number} operators must approve each change"),
        AccessChange::SetRegistry(to) => format!("the ledger becomes {}: {}", to.name(), meaning(*to)),
        AccessChange::SetMemberAddress { member, peer, api } => {
            let addresses = [("members", peer), ("clients", api)];
            let told = addresses
                .iter()
                .filter_map(|(who, address)| Some(format!("{who} reach it at {}", word(address.as_ref()?))));
            format!("member {} has another address: {}", word(member), told.collect::<Vec<_>>().join(", "))
        }
        AccessChange::SetViewTimeouts { first_ms, longest_ms } => {
            format!(
                "members replace a primary after {first_ms} ms; each failed attempt doubles this time, up \
                 to {longest_ms} ms"
            )
        }
        AccessChange::EndLease(name) => format!("the lease {} ends", shown(name)),
        _ => unreachable!("every kind of change that this program decodes is described here"),
    }
}

/// Returns the keys that the owner of the operator key `key` still has after the changes `all`.
pub(crate) fn remaining<'o>(
    key: &PublicKey,
    all: &[LedgerChange],
    operators: &'o [OperatorKey],
) -> Vec<&'o OperatorKey> {
    let person = operators.iter().find(|operator| operator.key == *key).map(|operator| operator.person);
    let owned = operators.iter().filter(|operator| Some(operator.person) == person);
    owned.filter(|operator| !all.contains(&AccessChange::RemoveOperator(operator.key).into())).collect()
}

/// Describes `one` of the changes `all`. If it removes a key of one of `operators`, names the keys
/// that this person keeps.
pub(crate) fn one_of(
    one: &Step<'_>,
    all: &[LedgerChange],
    names: &KeyNames,
    operators: &[OperatorKey],
) -> String {
    let text = match one {
        Step::Access(one) => change(one, names),
        Step::AddApplication(name) => format!("the ledger gains the application {}", word(name)),
        Step::UpgradeApplication(name) => {
            format!("the application {} gets its newest limits, for good", word(name))
        }
        Step::Contract(change) => super::contracts::words(change),
        Step::Allow(role, right) => format!("role {} may {}", word(role), right.text()),
        Step::Revoke(role, right) => format!("role {} loses its grant to {}", word(role), right.text()),
        Step::Give(role, key) => format!("{} gets the role {}", known(key, names), word(role)),
        Step::Take(role, key) => format!("{} loses the role {}", known(key, names), word(role)),
        Step::SetBudget(role, budget) => budget_words(role, *budget),
    };
    let Step::Access(AccessChange::RemoveOperator(key)) = one else { return text };
    let kept = remaining(key, all, operators).into_iter();
    let kept: Vec<String> =
        kept.map(|other| named(&NamedKey { name: other.name.clone(), key: other.key })).collect();
    match kept.len() {
        0 => text,
        1 => format!("{text}, but this person stays an operator with the key {}", kept[0]),
        _ => format!("{text}, but this person stays an operator with the keys {}", kept.join(", ")),
    }
}

/// Splits `all` into runs of new clients, runs of gifts of one role, and single other changes.
fn runs<'s, 'c>(all: &'s [Step<'c>]) -> impl Iterator<Item = &'s [Step<'c>]> {
    all.chunk_by(|one, next| match (one, next) {
        (Step::Access(AccessChange::AddClient(_)), Step::Access(AccessChange::AddClient(_))) => true,
        (Step::Give(role, _), Step::Give(next, _)) => role == next,
        _ => false,
    })
}

/// Whether [`changes`] leaves out the names of some new clients.
pub(crate) fn is_abbreviated(all: &[LedgerChange]) -> bool {
    runs(&steps(all)).any(|run| matches!(run[0], Step::Access(_)) && run.len() > MAX_TOLD)
}

/// Describes every change of one proposal. Only a long run of new clients is abbreviated.
pub(crate) fn changes(all: &[LedgerChange], names: &KeyNames, operators: &[OperatorKey]) -> String {
    let steps = steps(all);
    let new = BTreeSet::from_iter(of_access(all).filter_map(|change| match change {
        AccessChange::AddClient(client) => Some(client.key),
        _ => None,
    }));
    let gives_to_all_new = |run: &[Step<'_>]| {
        let keys =
            run.iter().filter_map(|step| if let Step::Give(_, key) = step { Some(*key) } else { None });
        keys.collect::<BTreeSet<_>>() == new
    };
    let told = runs(&steps).flat_map(|run| match &run[0] {
        Step::Access(_) if run.len() > MAX_TOLD => vec![format!("{} clients are registered", run.len())],
        Step::Give(role, _) if gives_to_all_new(run) => vec![given_to_new(new.len(), role)],
        _ => run.iter().map(|one| one_of(one, all, names, operators)).collect(),
    });
    told.collect::<Vec<_>>().join("; ")
}

/// Says that all `count` new clients of a proposal get `role`.
pub(crate) fn given_to_new(count: usize, role: &str) -> String {
    format!("{} new client gets the role {}", if count == 1 { "the" } else { "each" }, word(role))
}

/// The state of a client's key, both as a single word and as a short phrase.
pub(crate) struct Standing {
    pub(crate) state: &'static str,
    pub(crate) text: String,
}

fn standing(state: &'static str, text: impl Into<String>) -> Standing {
    Standing { state, text: text.into() }
}

/// Says whether `record` marks its key as removed, frozen or replaced. Returns `None` if none of
/// the three applies.
fn of_record(record: &KeyRecord, now: LedgerTime) -> Option<Standing> {
    let block = record.changed;
    if record.removed {
        Some(standing("removed", format!("removed in block {block}")))
    } else if record.frozen {
        Some(standing("frozen", format!("frozen since block {block}")))
    } else {
        let ends = record.ends?;
        let verb = if now < ends { "ends" } else { "ended" };
        // The record has only the last change, which may be the end of a later freeze.
        Some(standing("replaced", format!("replaced in block {block} or earlier, {verb} {}", time(ends.0))))
    }
}

/// The state of `client`, as shown in the list of clients.
pub(crate) fn of_client(client: &ClientKey, now: LedgerTime) -> Standing {
    let changed = client.record.as_ref().and_then(|record| of_record(record, now));
    changed.unwrap_or_else(|| standing("active", "active"))
}

/// The state of a key, such as active, frozen or unregistered, according to the ledger's entries in
/// `rights`.
pub(crate) fn of_key(rights: &KeyRights) -> Standing {
    if let Some(changed) = rights.record.as_ref().and_then(|record| of_record(record, rights.time)) {
        return changed;
    }
    let left = rights.operator_record.as_ref().and_then(|record| record.left);
    match (&rights.client, &rights.operator, left) {
        (Some(_), ..) => standing("active", "a client's key"),
        (_, Some(_), _) => standing("operator", "an operator's key"),
        (_, _, Some(left)) => standing("left", format!("the key of an operator who left in block {left}")),
        _ => standing("unregistered", "not registered"),
    }
}

/// Summarises `rights` in a phrase such as "may write and read".
pub(crate) fn rights(rights: &KeyRights) -> &'static str {
    match (rights.may_send(), rights.may_read()) {
        (true, _) => "may write and read",
        (false, true) => "may read but not write",
        (false, false) => "may neither write nor read",
    }
}

#[cfg(test)]
mod tests;
