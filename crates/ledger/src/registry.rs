//! The registry of keys that may send transactions: clients and operators. These keys are leaves of
//! the state. The initial keys come from the genesis; `crate::access` adds and removes keys.

use crate::config::LedgerConfig;
use crate::governance;
use crate::leaves::{Changes, Leaves, Lookup, prefixed};
use crate::namespace::BlockState;
use quorate_types::{
    Genesis, KeyRecord, LedgerTime, NamedKey, OperatorRecord, PublicKey, RegistryMode, StateKey, ViewTimeouts,
};
use std::sync::Arc;

/// The leaves of the state after block 0: clients, operators and members.
pub(crate) fn genesis_leaves(genesis: &Genesis) -> Changes {
    let leaf = |key: StateKey<'_>, named: &NamedKey| (key.to_bytes(), Some(Arc::from(named.name.as_bytes())));
    let clients = genesis.clients.iter().map(|named| leaf(StateKey::Client(named.key), named));
    let operators = genesis.operators.iter().map(|named| leaf(StateKey::Operator(named.key), named));
    clients.chain(operators).chain([governance::genesis_leaf(genesis)]).collect()
}

/// Reads the record of a client's key. Only execution writes these leaves, and members certify
/// them. So an invalid leaf indicates a bug.
pub(crate) fn read_record(leaf: &[u8]) -> KeyRecord {
    KeyRecord::from_bytes(leaf).expect("execution must have written a valid key record")
}

/// The registry mode, which determines who may read and who may send transactions. Decodes `leaf`,
/// or falls back to the genesis setting if `leaf` is `None`.
pub(crate) fn registry_mode(leaf: Option<&[u8]>, config: &LedgerConfig) -> RegistryMode {
    leaf.and_then(|leaf| RegistryMode::from_byte(*leaf.first()?)).unwrap_or(config.registry)
}

/// The view timeouts stored in `leaves`. Falls back to the genesis settings.
pub(crate) fn view_timeouts(leaves: &impl Lookup, config: &LedgerConfig) -> ViewTimeouts {
    let changed = leaves.leaf(&StateKey::ViewTimeouts).and_then(|leaf| ViewTimeouts::from_bytes(leaf).ok());
    changed.unwrap_or(config.parameters.view_timeouts())
}

/// How many operators must approve a change. Decodes `leaf`, or falls back to the genesis setting
/// if `leaf` is `None`.
pub(crate) fn approvals(leaf: Option<&[u8]>, config: &LedgerConfig) -> u16 {
    let changed = leaf.and_then(|leaf| leaf.try_into().ok()).map(u16::from_be_bytes);
    changed.unwrap_or(config.approvals.max(1))
}

/// Identifies the person who owns `operator`, by returning that person's first key. `record` is the
/// stored record of `operator`. If there is no record, `operator` is itself the first key.
pub(crate) fn person(record: Option<&[u8]>, operator: PublicKey) -> PublicKey {
    record.map_or(operator, |leaf| {
        OperatorRecord::from_bytes(leaf).expect("execution must have written a valid operator record").person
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

/// The replaced keys that expire at `time` or earlier, each with its expiry time.
fn ended_keys(leaves: &Leaves, time: LedgerTime) -> impl Iterator<Item = (LedgerTime, PublicKey)> {
    prefixed(leaves, &StateKey::KEY_ENDS, &[])
        .map_while(|(key, _)| StateKey::key_end_from_bytes(key).ok())
        .take_while(move |(ends, _)| *ends <= time)
}

/// The time at which the next replaced key expires. The ledger needs a block at that time to remove
/// the key from the registry.
pub(crate) fn next_key_end(leaves: &Leaves) -> Option<LedgerTime> {
    ended_keys(leaves, LedgerTime(u64::MAX)).next().map(|(ends, _)| ends)
}

/// Removes replaced keys that have expired by `time` from the registry. `most` limits how many keys
/// one call removes.
pub(crate) fn remove_ended_keys(state: &mut BlockState<'_>, time: LedgerTime, most: usize) {
    for (ends, key) in ended_keys(state.leaves(), time).take(most) {
        state.set(StateKey::KeyEnd(ends, key).to_bytes(), None);
        state.set(StateKey::Client(key).to_bytes(), None);
    }
}

/// The sender, if any, whose rights depend on the leaf stored under `key`.
pub(crate) fn concerned_sender(key: &[u8]) -> Option<PublicKey> {
    let kinds = [StateKey::CLIENTS, StateKey::OPERATORS, StateKey::KEY_RECORDS];
    let rest = kinds.iter().find_map(|kind| key.strip_prefix(kind))?;
    Some(PublicKey(rest.try_into().ok()?))
}
