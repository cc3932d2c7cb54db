//! The registry of keys that may send transactions: clients and operators. These keys are leaves of
//! the state. The initial keys come from the genesis; `governance` adds and removes keys.

use crate::config::LedgerConfig;
use crate::leaves::{Leaves, Lookup, prefixed};
use crate::namespace::BlockState;
use quorate_types::{KeyRecord, LedgerTime, OperatorRecord, PublicKey, RegistryMode, StateKey, ViewTimeouts};
use std::collections::BTreeMap;

/// Decodes the record of a client's key, and panics if it is malformed. A malformed record can only
/// come from a bug: the ledger writes these records itself, and the members certify the state that
/// holds them.
pub(crate) fn read_record(leaf: &[u8]) -> KeyRecord {
    KeyRecord::from_bytes(leaf).expect("execution must have written a valid key record")
}

/// The registry mode, which determines who may read and who may send transactions. `leaf` is the
/// state entry that holds the mode once operators have changed it. If `leaf` is `None`, the mode in
/// the genesis applies.
pub(crate) fn registry_mode(leaf: Option<&[u8]>, config: &LedgerConfig) -> RegistryMode {
    leaf.and_then(|leaf| RegistryMode::from_byte(*leaf.first()?)).unwrap_or(config.registry)
}

/// The view timeouts stored in `leaves`. Falls back to the genesis settings.
pub(crate) fn view_timeouts(leaves: &impl Lookup, config: &LedgerConfig) -> ViewTimeouts {
    let changed = leaves.leaf(&StateKey::ViewTimeouts).and_then(|leaf| ViewTimeouts::from_bytes(leaf).ok());
    changed.unwrap_or(config.parameters.view_timeouts())
}

/// How many operators must approve a change. `leaf` is the state entry that holds this number once
/// operators have changed it. If `leaf` is `None`, the number in the genesis applies.
pub(crate) fn approvals(leaf: Option<&[u8]>, config: &LedgerConfig) -> u16 {
    let changed = leaf.and_then(|leaf| leaf.try_into().ok()).map(u16::from_be_bytes);
    changed.unwrap_or(config.approvals.max(1))
}

/// Returns the original key of the person who owns the key `operator`. An operator can add spare
/// keys or replace a key, so the ledger identifies each person by the original key. `record` is the
/// [`OperatorRecord`] stored for `operator`. A key without a record is itself an original key.
pub(crate) fn person(record: Option<&[u8]>, operator: PublicKey) -> PublicKey {
    record.map_or(operator, |leaf| {
        OperatorRecord::from_bytes(leaf).expect("execution must have written a valid operator record").person
    })
}

/// Counts the operator keys that each person holds: one person may have spare keys. The map
/// identifies a person by that person's first key.
pub(crate) fn persons<'a>(state: &'a BlockState<'_>) -> &'a BTreeMap<PublicKey, i64> {
    state.persons(|| {
        let mut persons = BTreeMap::new();
        for key in state.prefixed(&StateKey::OPERATORS).keys() {
            if let Ok(operator) = key[StateKey::OPERATORS.len()..].try_into().map(PublicKey) {
                let record = state.get(&StateKey::OperatorRecord(operator).to_bytes());
                *persons.entry(person(record.as_deref(), operator)).or_default() += 1;
            }
        }
        persons
    })
}

/// Whether `sender` may send transactions in the next block. `leaves` is the state before that
/// block, and `time` is the block's time.
pub(crate) fn is_registered(
    leaves: &impl Lookup,
    config: &LedgerConfig,
    sender: &PublicKey,
    time: LedgerTime,
) -> bool {
    let record = leaves.leaf(&StateKey::KeyRecord(*sender));
    if record.is_some_and(|leaf| !read_record(leaf).may_send_at(time)) {
        return false;
    }
    match registry_mode(leaves.leaf(&StateKey::Registry), config) {
        RegistryMode::Open => true,
        RegistryMode::Closed | RegistryMode::Private => {
            [StateKey::Client(*sender), StateKey::Operator(*sender)]
                .iter()
                .any(|key| leaves.leaf(key).is_some())
        }
    }
}

/// Lists the keys that their owners have replaced and that stop being valid at `time` or earlier.
/// Each key comes with the time at which it stops being valid.
fn ended_keys(leaves: &Leaves, time: LedgerTime) -> impl Iterator<Item = (LedgerTime, PublicKey)> {
    prefixed(leaves, &StateKey::KEY_ENDS, &[])
        .map_while(|(key, _)| StateKey::key_end_from_bytes(key).ok())
        .take_while(move |(ends, _)| *ends <= time)
}

/// The earliest time at which a key that its owner has replaced stops being valid. The ledger needs
/// a block at that time to remove the key from the registry.
pub(crate) fn next_key_end(leaves: &Leaves) -> Option<LedgerTime> {
    ended_keys(leaves, LedgerTime(u64::MAX)).next().map(|(ends, _)| ends)
}

/// Removes keys from the registry if their owners have replaced them and they are no longer valid
/// at `time`. The parameter `most` limits how many keys one call removes.
pub(crate) fn remove_ended_keys(state: &mut BlockState<'_>, time: LedgerTime, most: usize) {
    for (ends, key) in ended_keys(state.leaves(), time).take(most) {
        state.set(StateKey::KeyEnd(ends, key).to_bytes(), None);
        state.set(StateKey::Client(key).to_bytes(), None);
    }
}

/// If the state key `key` names a registry entry, returns the public key of the client or operator
/// that the entry is about. A change to the entry may change whether that sender may send
/// transactions.
pub(crate) fn concerned_sender(key: &[u8]) -> Option<PublicKey> {
    let kinds = [StateKey::CLIENTS, StateKey::OPERATORS, StateKey::KEY_RECORDS];
    let rest = kinds.iter().find_map(|kind| key.strip_prefix(kind))?;
    Some(PublicKey(rest.try_into().ok()?))
}
