//! Where the state keeps the name of a key's owner.

use crate::access::{KeyRecord, OperatorRecord};
use crate::bytes::PublicKey;
use crate::state::StateKey;

/// How many leaves can hold the name of one key's owner.
pub const LEAVES: usize = 4;

/// The leaves in which the name of `key`'s owner may be stored. If the key has been replaced or
/// removed, the name is still in the `KeyRecord` or `OperatorRecord` leaf.
pub fn leaves_of(key: PublicKey) -> [StateKey<'static>; LEAVES] {
    [StateKey::Client(key), StateKey::Operator(key), StateKey::KeyRecord(key), StateKey::OperatorRecord(key)]
}

/// The key that has `leaf` among its [`leaves_of`].
pub fn key_of(leaf: &[u8]) -> Option<PublicKey> {
    let kinds = [StateKey::CLIENTS, StateKey::OPERATORS, StateKey::KEY_RECORDS, StateKey::OPERATOR_RECORDS];
    kinds.iter().find_map(|kind| leaf.strip_prefix(kind)?.try_into().ok()).map(PublicKey)
}

/// Extracts the name of a key's owner. `leaves` must hold the values of the four state leaves that
/// [`leaves_of`] lists for the key, in the same order.
pub fn name_in(leaves: &[Option<Vec<u8>>]) -> Option<String> {
    let [client, operator, record, operator_record] = leaves else { return None };
    let current = client.as_ref().or(operator.as_ref());
    let name = match current {
        Some(name) => String::from_utf8_lossy(name).into_owned(),
        None => {
            let record = record.as_ref().and_then(|leaf| KeyRecord::from_bytes(leaf).ok());
            let operator = || OperatorRecord::from_bytes(operator_record.as_ref()?).ok();
            record
                .map(|record| record.name)
                .filter(|name| !name.is_empty())
                .or_else(|| Some(operator()?.name))?
        }
    };
    Some(name).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests;
