//! Derives the genesis of a reopened ledger from the old ledger's last state (O4).

use super::OpeningError;
use crate::governance::members;
use crate::opening_mark::MARK;
use crate::registry::read_record;
use crate::state::State;
use quorate_types::{
    Genesis, GenesisMember, KeyRecord, LedgerTime, MemberSet, NamedKey, PublicKey, StateKey, limits,
};
use std::collections::BTreeSet;

/// What people choose about the new ledger. All else follows from the old one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Successor {
    /// The members, with new keys.
    pub members: Vec<GenesisMember>,
    /// The time of the opening. The time of the old ledger's last block applies if it is later.
    pub created: LedgerTime,
    /// O9: lets `created` apply even if the last block is later. The times in the state then move back.
    pub reset_time: bool,
    /// Another name, for a clone.
    pub name: Option<String>,
    /// Replaces the operators. One approval is then enough, unless `approvals` is set.
    pub operators: Option<Vec<NamedKey>>,
    /// How many operators must approve a change.
    pub approvals: Option<u16>,
    /// How many members may be Byzantine. By default as many as before if the number of members
    /// stays, and otherwise as many as possible.
    pub faults: Option<u16>,
    /// Allows members that tolerate no Byzantine one, even if the old genesis does not.
    pub allow_crash_only: bool,
    /// Makes two members a pair (P1), even if the old genesis does not. Implies `allow_crash_only`.
    pub standby: bool,
}

impl Successor {
    /// A ledger that differs from the old one only in its members and its time of creation.
    pub fn new(members: Vec<GenesisMember>, created: LedgerTime) -> Self {
        Self {
            members,
            created,
            reset_time: false,
            name: None,
            operators: None,
            approvals: None,
            faults: None,
            allow_crash_only: false,
            standby: false,
        }
    }
}

/// O4: the genesis of the ledger that continues from `state`, the last state of the ledger with the
/// genesis `old`. It has no changes, since the opening brings the roles and the rules in force.
///
/// # Errors
/// If that genesis would be invalid, would reuse a key, or would need more approvals than it has
/// operators.
pub fn genesis_after(old: &Genesis, state: &State, successor: &Successor) -> Result<Genesis, OpeningError> {
    let name = successor.name.as_deref().unwrap_or(&old.name);
    let created = if successor.reset_time { successor.created } else { successor.created.max(state.time()) };
    let new = Genesis::new(name, created, successor.members.clone());
    let mark = NamedKey { name: "(this ledger was reopened)".to_owned(), key: MARK };
    let last = member_sets(state).filter(|set| set.after <= state.height()).last();
    let kept_faults = last.filter(|set| set.seats.len() == new.members.len()).map(|set| set.faults);
    let (operators, approvals) = match &successor.operators {
        Some(operators) => (operators.clone(), 1),
        None => (state.operators().map(|(key, name, _)| NamedKey { name, key }).collect(), state.approvals()),
    };
    let genesis = Genesis {
        format: old.format,
        rules: old.rules,
        app: old.app.clone(),
        faults: successor.faults.or(kept_faults).unwrap_or(new.faults),
        allow_crash_only: old.allow_crash_only || successor.allow_crash_only || successor.standby,
        standby: old.standby || successor.standby,
        parameters: old.parameters.clone(),
        clients: clients(state).take(limits::MAX_GENESIS_CLIENTS - 1).chain([mark]).collect(),
        operators,
        approvals: successor.approvals.unwrap_or(approvals),
        registry: state.registry_mode(),
        ..new
    };
    check_members(state, &genesis)?;
    if successor.operators.is_some() || successor.approvals.is_some() {
        check_operators(state, &genesis)?;
    }
    genesis.check()?;
    Ok(genesis)
}

/// Whether `key` belongs or has belonged to a member, an operator or a client, according to `state`.
pub fn knows_key(state: &State, key: &PublicKey) -> bool {
    let places = [
        StateKey::Client(*key),
        StateKey::Operator(*key),
        StateKey::KeyRecord(*key),
        StateKey::OperatorRecord(*key),
        StateKey::SessionCount(*key),
    ];
    places.iter().any(|place| state.get(place).is_some()) || member_keys(state).any(|other| other == *key)
}

fn member_sets(state: &State) -> impl Iterator<Item = MemberSet> {
    state.of_kind(&StateKey::MEMBER_SETS, &[]).map(|(_, leaf)| members::read(leaf))
}

/// The keys of the members of all epochs, and of the nodes that proposals would add.
fn member_keys(state: &State) -> impl Iterator<Item = PublicKey> {
    let seats = member_sets(state).flat_map(|set| set.seats);
    let joiners = state.proposals().filter_map(|(_, pending)| pending.change.add);
    let seated = seats.flat_map(|seat| [seat.member.vote, seat.member.transport]);
    seated.chain(joiners.flat_map(|joiner| [joiner.vote, joiner.transport]))
}

/// Whether `key` is frozen, removed or replaced. A genesis cannot express any of that.
fn is_restricted(state: &State, key: PublicKey) -> bool {
    let restricts = |record: KeyRecord| record.frozen || record.removed || record.ends.is_some();
    state.get(&StateKey::KeyRecord(key)).map(read_record).is_some_and(restricts)
}

/// The clients that a genesis may list. The others keep their rights, because the state decides.
fn clients(state: &State) -> impl Iterator<Item = NamedKey> {
    let named = state.of_kind(&StateKey::CLIENTS, &[]).filter_map(|(key, name)| {
        Some(NamedKey {
            name: String::from_utf8_lossy(name).into_owned(),
            key: PublicKey(key.try_into().ok()?),
        })
    });
    named.filter(|named| named.key != MARK && !is_restricted(state, named.key))
}

/// Only new keys rule out that the genesis is that of a ledger in which they already vote (O6).
fn check_members(state: &State, genesis: &Genesis) -> Result<(), OpeningError> {
    let is_known = |key| knows_key(state, key) || genesis.operators.iter().any(|named| named.key == *key);
    match genesis.members.iter().find(|member| is_known(&member.vote) || is_known(&member.transport)) {
        Some(member) => Err(OpeningError::KnownMemberKey(member.name.clone())),
        None => Ok(()),
    }
}

fn check_operators(state: &State, genesis: &Genesis) -> Result<(), OpeningError> {
    let members: BTreeSet<PublicKey> = member_keys(state).collect();
    let is_withdrawn = |key: PublicKey| {
        state.get(&StateKey::Operator(key)).is_none()
            && (state.get(&StateKey::OperatorRecord(key)).is_some()
                || is_restricted(state, key)
                || members.contains(&key))
    };
    if let Some(named) = genesis.operators.iter().find(|named| is_withdrawn(named.key)) {
        return Err(OpeningError::KnownOperatorKey(named.name.clone()));
    }
    let persons =
        genesis.operators.iter().map(|named| state.person(named.key)).collect::<BTreeSet<_>>().len();
    if usize::from(genesis.approvals) > persons.max(1) {
        return Err(OpeningError::TooFewOperators { needed: genesis.approvals, persons });
    }
    Ok(())
}
