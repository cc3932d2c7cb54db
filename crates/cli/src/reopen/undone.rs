//! Lists the decisions that the sources hold and the new ledger lacks (O10).
//!
//! None is carried over, because whoever did the harm that `--end-at` drops may have made them.

use super::derive::Ending;
use crate::governance::roles::steps;
use crate::governance::{seats, words};
use crate::key_names::KeyNames;
use crate::names::word;
use quorate_crypto::{public_key_to_text, transaction_id};
use quorate_ledger::State;
use quorate_types::contracts::ContractChange;
use quorate_types::roles::{LedgerChange, RoleKey};
use quorate_types::{
    AccessChange, AccessRequest, Genesis, Governance, KeyRecord, MemberSet, NamedKey, PublicKey, Raise, Seq,
    StateKey, Transaction, TransactionId, ViewTimeouts,
};
use std::collections::{BTreeMap, BTreeSet};

/// A sentence for each decision that the ledger with the genesis `new` lacks.
pub(crate) fn decisions(ending: &Ending<'_>, new: &Genesis) -> Vec<String> {
    let end = ending.end.state.read();
    let later = ending.latest.as_ref().map(|latest| latest.state.read());
    let (last, mut found) = (later.as_deref().unwrap_or(&end), Vec::new());
    if later.is_some() {
        let changes = [clients(&end, last), operators(&end, last, new), settings(&end, last, new)].concat();
        let changes: Vec<LedgerChange> = changes.into_iter().map(Into::into).collect();
        found.extend(rules(&end, last));
        found.extend(in_words(&[changes, applications(&end, last), roles(&end, last)].concat(), last));
        found.extend(replaced_keys(&end, last));
    }
    if ending.choices.clone.is_none() {
        found.extend(members(&end, last, new));
    }
    found.extend(stranded(&ending.latest.as_ref().unwrap_or(&ending.end).stranded, last));
    found
}

fn in_words(changes: &[LedgerChange], state: &State) -> Vec<String> {
    let names =
        KeyNames::from_iter(words::keys_in(changes).filter_map(|key| Some((key, name_of(state, key)?))));
    steps(changes).iter().map(|step| words::one_of(step, changes, &names, &[])).collect()
}

/// The name that `key` has or had.
fn name_of(state: &State, key: PublicKey) -> Option<String> {
    let present = state.get(&StateKey::Client(key)).or(state.get(&StateKey::Operator(key)));
    let left = state.get(&StateKey::OperatorRecord(key)).map(quorate_types::OperatorRecord::from_bytes);
    let name =
        present.map(|name| String::from_utf8_lossy(name).into_owned()).or_else(|| Some(left?.ok()?.name));
    name.or(Some(record(state, key).name)).filter(|name| !name.is_empty())
}

fn keys<'s>(state: &'s State, kind: &'s [u8; 2]) -> impl Iterator<Item = PublicKey> {
    state.of_kind(kind, &[]).filter_map(|(key, _)| key.try_into().ok().map(PublicKey))
}

fn record(state: &State, key: PublicKey) -> KeyRecord {
    let stored = state.get(&StateKey::KeyRecord(key)).and_then(|leaf| KeyRecord::from_bytes(leaf).ok());
    stored.unwrap_or_else(|| KeyRecord::of_first(key))
}

fn clients(end: &State, last: &State) -> Vec<AccessChange> {
    let is_known = |key| end.get(&StateKey::Client(key)).is_some() || !record(end, key).name.is_empty();
    let added = keys(last, &StateKey::CLIENTS)
        .filter(|key| !is_known(last.client(key)) && record(last, *key).ends.is_none())
        .map(|key| AccessChange::AddClient(NamedKey { name: name_of(last, key).unwrap_or_default(), key }));
    let changed = keys(last, &StateKey::KEY_RECORDS).filter_map(|key| {
        let (was, is) = (record(end, key), record(last, key));
        match (is.removed, is.frozen) {
            (true, _) => (!was.removed).then_some(AccessChange::RemoveClient(key)),
            (_, true) => (!was.frozen).then_some(AccessChange::FreezeClient(key)),
            _ => was.frozen.then_some(AccessChange::UnfreezeClient(key)),
        }
    });
    added.chain(changed).collect()
}

fn replacement(state: &State, old: PublicKey, new: PublicKey) -> String {
    let name = word(&name_of(state, old).unwrap_or_default());
    format!("client {name} replaces its key {} by {}", public_key_to_text(&old), public_key_to_text(&new))
}

fn replaced_keys(end: &State, last: &State) -> Vec<String> {
    let new = keys(last, &StateKey::KEY_RECORDS).filter(|key| record(end, *key).previous.is_none());
    new.filter_map(|key| Some(replacement(last, record(last, key).previous?, key))).collect()
}

fn operators(end: &State, last: &State, new: &Genesis) -> Vec<AccessChange> {
    let has = |state: &State, key| state.get(&StateKey::Operator(key)).is_some();
    let listed: BTreeSet<PublicKey> = new.operators.iter().map(|named| named.key).collect();
    let joined = last.operators().filter(|(key, ..)| !has(end, *key) && !listed.contains(key));
    let joined = joined.map(|(key, name, person)| AccessChange::AddOperator {
        operator: NamedKey { name, key },
        spare_of: (person != key).then_some(person),
    });
    let left = keys(last, &StateKey::OPERATOR_RECORDS).filter(|key| !has(last, *key) && listed.contains(key));
    joined.chain(left.map(AccessChange::RemoveOperator)).collect()
}

fn settings(end: &State, last: &State, new: &Genesis) -> Vec<AccessChange> {
    let (approvals, registry) = (last.approvals(), last.registry_mode());
    let ViewTimeouts { first_ms, longest_ms } = last.view_timeouts();
    let all = [
        (![end.approvals(), new.approvals].contains(&approvals), AccessChange::SetApprovals(approvals)),
        (registry != new.registry, AccessChange::SetRegistry(registry)),
        (last.view_timeouts() != end.view_timeouts(), AccessChange::SetViewTimeouts { first_ms, longest_ms }),
    ];
    all.into_iter().filter_map(|(differs, change)| differs.then_some(change)).collect()
}

fn raised(application: &str, version: u32) -> String {
    let whose = if application.is_empty() { "the ledger".to_owned() } else { word(application) };
    format!("the rules of {whose} rise to version {version}")
}

fn rules(end: &State, last: &State) -> Vec<String> {
    let changed = last.of_kind(&StateKey::RULES_VERSIONS, &[]).filter_map(|(name, leaf)| {
        let (name, version) = (str::from_utf8(name).ok()?, u32::from_be_bytes(leaf.try_into().ok()?));
        (end.get(&StateKey::RulesVersion(name)) != Some(leaf)).then(|| raised(name, version))
    });
    changed.collect()
}

fn applications(end: &State, last: &State) -> Vec<LedgerChange> {
    let (before, mut changes) = (end.applications(), Vec::new());
    for name in last.applications() {
        let Some(is) = last.contract(&name) else {
            changes.extend((!before.contains(&name)).then_some(LedgerChange::AddApplication(name)));
            continue;
        };
        let (was, hash) = (end.contract(&name), is.module.hash);
        let replaces = was.as_ref().map(|was| was.module.hash);
        if replaces != Some(hash) {
            changes.push(ContractChange::Deploy { name: name.clone(), module: is.module, replaces }.into());
        }
        match (was.is_some_and(|was| was.paused), is.paused) {
            (false, true) => changes.push(ContractChange::Pause { name }.into()),
            (true, false) => changes.push(ContractChange::Resume { name, hash }.into()),
            _ => {}
        }
    }
    let upgrades = |state: &State| -> Vec<String> {
        state.of_kind(&RoleKey::UPGRADES, &[]).map(|(name, _)| String::from_utf8_lossy(name).into()).collect()
    };
    changes.extend(only(&upgrades(last), &upgrades(end)).map(LedgerChange::UpgradeApplication));
    changes
}

/// The items of `one` that `other` lacks.
fn only<T: Clone + PartialEq>(one: &[T], other: &[T]) -> impl Iterator<Item = T> {
    one.iter().filter(|item| !other.contains(item)).cloned()
}

fn roles(end: &State, last: &State) -> Vec<LedgerChange> {
    use LedgerChange::{AddGrant, GiveRole, RemoveGrant, SetBudget, TakeRole};
    let mut changes = Vec::new();
    for name in end.role_names("").chain(last.role_names("")).collect::<BTreeSet<_>>() {
        let (was, is, role) = (end.role(name), last.role(name), || name.to_owned());
        changes.extend(only(&was.grants, &is.grants).map(|grant| RemoveGrant { role: role(), grant }));
        changes.extend(only(&is.grants, &was.grants).map(|grant| AddGrant { role: role(), grant }));
        changes.extend((was.budget != is.budget).then(|| SetBudget { role: role(), budget: is.budget }));
    }
    let holders = [end, last].into_iter().flat_map(|state| keys(state, &RoleKey::CLIENT_ROLES));
    for client in holders.collect::<BTreeSet<_>>() {
        let [was, is] = [end, last].map(|state| Vec::from_iter(state.roles_of(&client).map(str::to_owned)));
        changes.extend(only(&was, &is).map(|role| TakeRole { role, client }));
        changes.extend(only(&is, &was).map(|role| GiveRole { role, client }));
    }
    changes
}

/// Compares the new members with the last ones that were approved, whether or not their epoch has begun.
fn members(end: &State, last: &State, new: &Genesis) -> Vec<String> {
    let sets = |state: &State| -> Vec<MemberSet> {
        let leaves = state.of_kind(&StateKey::MEMBER_SETS, &[]);
        leaves.filter_map(|(_, leaf)| MemberSet::from_bytes(leaf).ok()).collect()
    };
    let (all, voting) = (sets(last), sets(end).into_iter().rfind(|set| set.after <= end.height()));
    let (Some(first), Some(voting), Some(decided)) = (all.first(), voting, all.last()) else {
        return Vec::new();
    };
    let seat_in =
        |set: &MemberSet, name: &str| set.seats.iter().find(|seat| seat.member.name == name).cloned();
    let has_left = |name: &&String| {
        seat_in(decided, name).is_none() && all.iter().any(|set| seat_in(set, name).is_some())
    };
    let left = new.members.iter().map(|member| &member.name).filter(has_left);
    let mut found: Vec<String> = left.map(|name| format!("member {} leaves", word(name))).collect();
    for seat in &decided.seats {
        let (name, was) = (&seat.member.name, seat_in(&voting, &seat.member.name));
        let Some(member) = new.members.iter().find(|member| member.name == *name) else {
            let has_joined = was.is_none() || seat_in(first, name).is_none();
            found.extend(has_joined.then(|| format!("member {} joins at {}", word(name), word(&seat.peer))));
            continue;
        };
        let (peer, api) = was.map(|was| (was.peer, was.api)).unwrap_or_default();
        let moved = |to: &str, was: &str, new: &str| (!["", was, new].contains(&to)).then(|| to.to_owned());
        let (peer, api) = (moved(&seat.peer, &peer, &member.peer), moved(&seat.api, &api, &member.api));
        if peer.is_some() || api.is_some() {
            let change = AccessChange::SetMemberAddress { member: name.clone(), peer, api };
            found.extend(in_words(&[change.into()], last));
        }
    }
    if let ([primary, _], [first, standby]) = (&decided.seats[..], &new.members[..])
        && new.standby
        && all.iter().any(|set| set.seats.first().is_some_and(|seat| seat.member.name != standby.name))
        && standby.name == primary.member.name
    {
        found.push(format!(
            "member {} is the primary, in place of {}",
            word(&standby.name),
            word(&first.name)
        ));
    }
    if ![voting.faults, new.faults].contains(&decided.faults) {
        found.push(format!("the ledger tolerates f={} faulty members", decided.faults));
    }
    found
}

/// Describes transactions that cannot be executed on `state`, so that their effect is not known.
fn stranded(transactions: &[(Seq, Transaction)], state: &State) -> Vec<String> {
    let of_access =
        state.access_proposals().map(|(id, pending)| (id, in_words(&pending.changes, state).join("; ")));
    let of_members = state.proposals().map(|(id, pending)| (id, seats::in_words(&pending.change)));
    let mut proposals: BTreeMap<TransactionId, String> = of_access.chain(of_members).collect();
    let describe = |(height, transaction): &(Seq, Transaction)| {
        let payload = &transaction.payload;
        let named = |id| proposals.get(&id).cloned().unwrap_or_else(|| format!("the proposal {id}"));
        let (verb, text) = if let Ok(Raise { target, .. }) = Raise::from_payload(payload) {
            ("decided", raised(&target.application, target.version))
        } else if let Ok(changes) = LedgerChange::from_payload(payload) {
            ("proposed", in_words(&changes, state).join("; "))
        } else if let Ok(AccessRequest::Rotate { new, .. }) = AccessRequest::from_payload(payload) {
            ("decided", replacement(state, transaction.sender, new))
        } else {
            match Governance::from_payload(payload).ok()? {
                Governance::Propose { change, .. } => ("proposed", seats::in_words(&change)),
                Governance::Approve { proposal, .. } => ("approved", named(proposal)),
                Governance::Withdraw { proposal } => ("withdrawn", named(proposal)),
                Governance::Recover { .. } => return None,
            }
        };
        proposals.insert(transaction_id(transaction), text.clone());
        Some(format!("{verb} in block {height}: {text}"))
    };
    transactions.iter().filter_map(describe).collect()
}
