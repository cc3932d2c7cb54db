//! Applies the access changes that operators have proposed in one request, such as adding a client.
//! The changes go, in order, to a copy of the affected state, so the ledger can discard them all if
//! one fails.

mod contracts;
mod roles;

use super::own_proposals;
use crate::governance::{GovernanceCall, members};
use crate::namespace::BlockState;
use crate::registry::{approvals, person, persons, read_record, registry_mode};
use quorate_state::tree::Changes;
use quorate_types::roles::PendingChanges;
use quorate_types::rules::AccessRules;
use quorate_types::{
    AccessChange, KeyRecord, Lease, MemberSet, NamedKey, OperatorRecord, Pending, PublicKey, Refusal,
    RegistryMode, StateKey, ViewTimeouts,
};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state with the changes that one request has made so far. The ledger keeps these changes only
/// if the whole request succeeds.
pub(in crate::governance) struct Draft<'s, 'b> {
    call: &'s GovernanceCall<'s>,
    rules: AccessRules,
    state: &'s BlockState<'b>,
    changes: Changes,
    /// The member sets of the current epoch and, if known, the next epoch. `None` until a change
    /// needs them.
    members: Option<[Option<MemberSet>; 2]>,
    /// The keys of the next epoch's members. Computed on first use.
    next_keys: OnceCell<BTreeSet<PublicKey>>,
    /// The operators that this request has removed.
    left: BTreeSet<PublicKey>,
    /// Whether the set of operators or the required number of approvals has changed.
    is_council_changed: bool,
    /// Whether a change has named a module.
    has_module: bool,
}

impl<'s, 'b> Draft<'s, 'b> {
    pub(in crate::governance) fn new(
        call: &'s GovernanceCall<'s>,
        rules: AccessRules,
        state: &'s BlockState<'b>,
    ) -> Self {
        Self {
            call,
            rules,
            state,
            changes: Changes::new(),
            members: None,
            next_keys: OnceCell::new(),
            left: BTreeSet::new(),
            is_council_changed: false,
            has_module: false,
        }
    }

    pub(super) fn get(&self, key: &StateKey<'_>) -> Option<Arc<[u8]>> {
        self.get_bytes(&key.to_bytes())
    }

    fn get_bytes(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.changes.get(key).cloned().unwrap_or_else(|| self.state.get(key))
    }

    pub(super) fn set(&mut self, key: &StateKey<'_>, value: Option<Vec<u8>>) {
        self.changes.insert(key.to_bytes(), value.map(Arc::from));
    }

    /// Returns the `KeyRecord` of a client's key. The state stores a record only once something
    /// happens to the key, such as a freeze or a replacement. Until then, this method returns a
    /// record with the initial values.
    pub(super) fn record(&self, key: PublicKey) -> KeyRecord {
        if let Some(leaf) = self.get(&StateKey::KeyRecord(key)) {
            return read_record(&leaf);
        }
        let name = self.get(&StateKey::Client(key)).map(|name| text(&name)).unwrap_or_default();
        KeyRecord { name, ..KeyRecord::of_first(key) }
    }

    pub(super) fn set_record(&mut self, key: PublicKey, record: &KeyRecord) {
        self.set(&StateKey::KeyRecord(key), Some(record.to_bytes()));
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn make(&mut self, change: &AccessChange) -> Result<(), Refusal> {
        match change {
            AccessChange::AddClient(client) => self.add_client(client),
            AccessChange::RemoveClient(key) => self.change_client(*key, |record| record.removed = true),
            AccessChange::FreezeClient(key) => self.change_client(*key, |record| record.frozen = true),
            AccessChange::UnfreezeClient(key) => self.change_client(*key, |record| record.frozen = false),
            AccessChange::AddOperator { operator, spare_of } => {
                self.add_operator(operator, spare_of.as_ref())
            }
            AccessChange::RemoveOperator(key) => self.remove_operator(*key),
            AccessChange::SetApprovals(approvals) => {
                self.set(&StateKey::Approvals, Some(approvals.to_be_bytes().to_vec()));
                self.is_council_changed = true;
                Ok(())
            }
            AccessChange::SetRegistry(mode) => {
                self.set(&StateKey::Registry, Some(vec![mode.to_byte()]));
                Ok(())
            }
            AccessChange::SetMemberAddress { member, peer, api } => {
                self.set_address(member, peer.as_deref(), api.as_deref())
            }
            AccessChange::SetViewTimeouts { first_ms, longest_ms } => {
                let timeouts = ViewTimeouts { first_ms: *first_ms, longest_ms: *longest_ms };
                if !timeouts.are_allowed() || timeouts.longest_ms < self.rules.shortest_cap_ms {
                    return Err(Refusal::BadTimeouts);
                }
                self.set(&StateKey::ViewTimeouts, Some(timeouts.to_bytes()));
                Ok(())
            }
            AccessChange::EndLease(name) => self.end_lease(name),
            _ => unreachable!("every kind of change that the rules know is made here"),
        }
    }

    /// Returns the leaves that the request changes. Refuses the request if the ledger would have
    /// too few or too many operators.
    pub(in crate::governance) fn finish(mut self) -> Result<Changes, Refusal> {
        if self.is_council_changed {
            self.check_operators()?;
        }
        self.end_proposals();
        if let Some(sets) = self.members.take() {
            let epochs = [self.call.epoch, self.call.epoch.next()];
            for (epoch, set) in epochs.into_iter().zip(sets) {
                if let Some(set) = set {
                    self.set(&StateKey::MemberSet(epoch), Some(set.to_bytes()));
                }
            }
        }
        Ok(self.changes)
    }

    /// A3: refuses `key` if it belongs, or ever belonged, to a client, an operator or a member.
    pub(super) fn need_new_key(&self, key: &PublicKey) -> Result<(), Refusal> {
        if self.get(&StateKey::KeyRecord(*key)).is_some() {
            return Err(Refusal::KeyInUse);
        }
        self.need_unused_key(key)
    }

    /// Refuses `key` if it belongs to a current client, or to any operator or member. Unlike
    /// [`Draft::need_new_key`], this check does not refuse a key merely because it has a
    /// `KeyRecord`.
    fn need_unused_key(&self, key: &PublicKey) -> Result<(), Refusal> {
        let places = [StateKey::Client(*key), StateKey::Operator(*key), StateKey::OperatorRecord(*key)];
        let is_taken = places.iter().any(|place| self.get(place).is_some())
            || self.call.epochs.keys.contains(key)
            || self.next_keys.get_or_init(|| self.call.next_keys(self.state)).contains(key);
        if is_taken { Err(Refusal::KeyInUse) } else { Ok(()) }
    }

    /// Checks the name and the key of a new client or operator. Refuses weak and malformed keys. An
    /// attacker could forge signatures for a weak key. With a malformed key, no signature would
    /// ever be valid.
    fn check_new(&self, named: &NamedKey) -> Result<(), Refusal> {
        let is_long = named.name.len() > self.call.active.max_member_name_bytes;
        if named.name.is_empty() || is_long || has_controls(&named.name) {
            return Err(Refusal::BadName);
        }
        if self.call.verifier.accepts_key(&named.key) { Ok(()) } else { Err(Refusal::WeakKey) }
    }

    fn add_client(&mut self, client: &NamedKey) -> Result<(), Refusal> {
        self.check_new(client)?;
        let record = self.get(&StateKey::KeyRecord(client.key)).map(|leaf| read_record(&leaf));
        match record {
            // A `KeyRecord` usually means that the key is taken. But a key that never belonged to a
            // client gets a record too, if operators freeze and unfreeze it while the registry is
            // open to all senders. Accept such a key.
            Some(record) if record.name.is_empty() && !record.removed && record.ends.is_none() => {
                self.need_unused_key(&client.key)?;
                self.set_record(client.key, &KeyRecord { name: client.name.clone(), ..record });
            }
            _ => self.need_new_key(&client.key)?,
        }
        self.set(&StateKey::Client(client.key), Some(client.name.as_bytes().to_vec()));
        Ok(())
    }

    fn add_operator(&mut self, operator: &NamedKey, spare_of: Option<&PublicKey>) -> Result<(), Refusal> {
        self.check_new(operator)?;
        self.need_new_key(&operator.key)?;
        if let Some(other) = spare_of {
            self.get(&StateKey::Operator(*other)).ok_or(Refusal::NotAnOperator)?;
            let record =
                OperatorRecord { person: self.person(*other), left: None, name: operator.name.clone() };
            self.set(&StateKey::OperatorRecord(operator.key), Some(record.to_bytes()));
        }
        self.set(&StateKey::Operator(operator.key), Some(operator.name.as_bytes().to_vec()));
        self.is_council_changed = true;
        Ok(())
    }

    fn remove_operator(&mut self, key: PublicKey) -> Result<(), Refusal> {
        let name = self.get(&StateKey::Operator(key)).ok_or(Refusal::NotAnOperator)?;
        let record =
            OperatorRecord { person: self.person(key), left: Some(self.call.height), name: text(&name) };
        self.set(&StateKey::Operator(key), None);
        self.set(&StateKey::OperatorRecord(key), Some(record.to_bytes()));
        if self.get(&StateKey::Client(key)).is_none() {
            self.take_all_roles(key);
        }
        self.left.insert(key);
        self.is_council_changed = true;
        Ok(())
    }

    /// Cancels the pending proposals of removed operators (A5).
    fn end_proposals(&mut self) {
        if self.left.is_empty() {
            return;
        }
        let has_left = |proposer: PublicKey| self.left.contains(&proposer);
        let mut ended = Changes::new();
        for person in self.left.iter().map(|key| self.person(*key)).collect::<BTreeSet<_>>() {
            for id in own_proposals(person, |key| self.state.get(key)) {
                let key = StateKey::AccessProposal(id).to_bytes();
                let pending = self.state.get(&key).map(|leaf| PendingChanges::without_changes(&leaf));
                if pending.is_some_and(|pending| pending.is_ok_and(|pending| has_left(pending.proposer))) {
                    ended.insert(key, None);
                }
            }
        }
        for (key, leaf) in self.state.prefixed(&StateKey::PROPOSALS) {
            let pending = leaf.map(|leaf| Pending::from_bytes(&leaf));
            if pending.is_some_and(|pending| pending.is_ok_and(|pending| has_left(pending.proposer))) {
                ended.insert(key, None);
            }
        }
        self.changes.extend(ended);
    }

    /// Returns the original key of the person who owns the key `operator`. A person can have
    /// several keys, and the original key identifies the person.
    fn person(&self, operator: PublicKey) -> PublicKey {
        person(self.get(&StateKey::OperatorRecord(operator)).as_deref(), operator)
    }

    /// A4: enough operators must be left to approve further changes.
    fn check_operators(&self) -> Result<(), Refusal> {
        let needed = approvals(self.get(&StateKey::Approvals).as_deref(), self.call.config);
        let before = persons(self.state);
        // One person may hold several operator keys. Count how many keys each person gains or loses
        // through this request.
        let mut changed: BTreeMap<PublicKey, i64> = BTreeMap::new();
        let operators = self.changes.range(StateKey::OPERATORS.to_vec()..);
        for (key, value) in operators.take_while(|(key, _)| key.starts_with(&StateKey::OPERATORS)) {
            let (had, has) = (self.state.get(key).is_some(), value.is_some());
            if let Ok(operator) = key[StateKey::OPERATORS.len()..].try_into() {
                *changed.entry(self.person(PublicKey(operator))).or_default() +=
                    i64::from(has) - i64::from(had);
            }
        }
        // Count operator keys against `max_operators`, including each person's spare keys. The
        // limit applies to keys rather than persons, because every additional key slows down the
        // execution of later changes.
        let (operators, joined) = (before.values().sum::<i64>(), changed.values().sum::<i64>());
        let mut persons = before.len();
        for (person, more) in changed {
            let keys = before.get(&person).copied().unwrap_or(0);
            persons += usize::from(keys == 0 && more > 0);
            persons -= usize::from(keys > 0 && keys + more <= 0);
        }
        if needed == 0 || persons < usize::from(needed) {
            return Err(Refusal::TooFewOperators);
        }
        if joined > 0 && operators + joined > i64::try_from(self.rules.max_operators).unwrap_or(i64::MAX) {
            return Err(Refusal::TooManyOperators);
        }
        Ok(())
    }

    /// A6: applies `change` to the record of the client's newest key. If the previous key is still
    /// valid, applies `change` to its record too. The client's older keys have already expired.
    fn change_client(&mut self, key: PublicKey, change: impl Fn(&mut KeyRecord)) -> Result<(), Refusal> {
        let known = [StateKey::Client(key), StateKey::KeyRecord(key)];
        if !self.is_open() && known.iter().all(|place| self.get(place).is_none()) {
            return Err(Refusal::NoSuchClient);
        }
        let first = self.record(key).first;
        let mut next = Some(self.record(first).newest);
        while let Some(key) = next {
            let mut record = self.record(key);
            if record.removed {
                return Err(Refusal::NoSuchClient);
            }
            if record.ends.is_some_and(|ends| ends <= self.call.time) {
                break;
            }
            // A request about a client must not affect an operator's key. If the registry is open
            // to everyone, every key counts as a client key, so an operator's key can reach this
            // point.
            if self.get(&StateKey::Operator(key)).is_some() {
                return Err(Refusal::StillOperator);
            }
            change(&mut record);
            record.changed = self.call.height;
            if record.removed {
                self.set(&StateKey::Client(key), None);
                self.take_all_roles(first);
                if let Some(ends) = record.ends {
                    self.set(&StateKey::KeyEnd(ends, key), None);
                }
            }
            self.set_record(key, &record);
            next = record.previous;
        }
        Ok(())
    }

    fn is_open(&self) -> bool {
        let leaf = self.get(&StateKey::Registry);
        registry_mode(leaf.as_deref(), self.call.config) == RegistryMode::Open
    }

    /// A9: changes the addresses of a member in this epoch and in the next one.
    fn set_address(&mut self, member: &str, peer: Option<&str>, api: Option<&str>) -> Result<(), Refusal> {
        if peer.is_none() && api.is_none() {
            return Err(Refusal::Empty);
        }
        let most = self.call.active.max_address_bytes;
        if peer.iter().chain(&api).any(|address| address.len() > most || has_controls(address)) {
            return Err(Refusal::BadAddress);
        }
        let sets = self.members.get_or_insert_with(|| {
            [self.call.epoch, self.call.epoch.next()].map(|epoch| {
                self.state.get(&StateKey::MemberSet(epoch).to_bytes()).map(|leaf| members::read(&leaf))
            })
        });
        let seats = sets.iter_mut().flatten().flat_map(|set| &mut set.seats);
        let mut found = false;
        for seat in seats.filter(|seat| seat.member.name == member) {
            found = true;
            if let Some(peer) = peer {
                peer.clone_into(&mut seat.peer);
            }
            if let Some(api) = api {
                api.clone_into(&mut seat.api);
            }
        }
        if found { Ok(()) } else { Err(Refusal::NoSuchMember) }
    }

    /// A8: ends the lease `name`, whichever client holds it.
    fn end_lease(&mut self, name: &[u8]) -> Result<(), Refusal> {
        let key = StateKey::Lease(name);
        let lease = self.get(&key).and_then(|leaf| Lease::from_bytes(&leaf).ok());
        lease.filter(|lease| lease.holds_at(self.call.time)).ok_or(Refusal::NoSuchLease)?;
        self.set(&key, None);
        Ok(())
    }
}

/// Whether a name or address has control characters, which could hide other text on a terminal.
/// Other characters can hide text too, but the ledger refuses only control characters. Unicode
/// never changes that set, so replicas with different releases refuse the same texts, as they must.
/// The program that signs a request is stricter, and refuses some other characters too.
fn has_controls(text: &str) -> bool {
    text.chars().any(char::is_control)
}

/// Decodes `name`, which was read from a leaf. Only execution writes leaves, so the bytes are valid
/// UTF-8.
fn text(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}
