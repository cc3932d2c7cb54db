//! Searches a stored state for clients that the operators have removed.

use quorate_ledger::Machine;
use quorate_storage::state::StateReader;
use quorate_types::{KeyRecord, PublicKey, StateKey};

/// A key that belonged to a client whom the operators have removed. The key can never be registered
/// again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Removed {
    /// The key.
    pub key: PublicKey,
    /// The client's name.
    pub name: String,
    /// The height of the block that removed the client.
    pub block: u64,
}

/// Returns the keys of removed clients from the state of `machine`, in order of removal.
pub(super) fn in_machine(machine: &Machine) -> Vec<Removed> {
    let state = machine.state();
    let records = state.of_kind(&StateKey::KEY_RECORDS, &[]).filter_map(|(key, value)| of_record(key, value));
    sorted(records.filter(|removed| state.get(&StateKey::Client(removed.key)).is_none()).collect())
}

/// Like [`in_machine`], for a state file.
pub(super) fn in_file(state: &StateReader) -> std::io::Result<Vec<Removed>> {
    let mut found = Vec::new();
    for leaf in state.leaves_below(&StateKey::KEY_RECORDS)? {
        let (key, value) = leaf?;
        if let Some(removed) = of_record(&key[StateKey::KEY_RECORDS.len()..], &value)
            && !state.contains(&StateKey::Client(removed.key).to_bytes())?
        {
            found.push(removed);
        }
    }
    Ok(sorted(found))
}

/// Decodes `key` and its `record`. Returns `None` unless the record marks the client as removed.
fn of_record(key: &[u8], record: &[u8]) -> Option<Removed> {
    let record = KeyRecord::from_bytes(record).ok().filter(|record| record.removed)?;
    Some(Removed { key: PublicKey(key.try_into().ok()?), name: record.name, block: record.changed.get() })
}

fn sorted(mut removed: Vec<Removed>) -> Vec<Removed> {
    removed.sort_by_key(|removed| (removed.block, removed.key));
    removed
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_storage::state::{OpenedState, open_state};
    use quorate_storage::state_file::StateFile;
    use quorate_types::{Digest, LedgerId, Seq};

    #[test]
    fn only_removed_clients_are_listed() {
        let key = |id: u8| PublicKey([id; 32]);
        let record = |id: u8, removed, block| {
            let name = format!("client{id}");
            let record =
                KeyRecord { removed, name, changed: Seq::new(block), ..KeyRecord::of_first(key(id)) };
            (StateKey::KeyRecord(key(id)).to_bytes(), record.to_bytes())
        };
        let client = |id: u8| (StateKey::Client(key(id)).to_bytes(), b"client".to_vec());
        let leaves = vec![client(1), client(2), record(2, false, 5), record(3, true, 9), record(4, true, 7)];
        let place = tempfile::tempdir().unwrap();
        let file = StateFile::open(&place.path().join("state.redb")).unwrap();
        let mut draft = file.begin_replacing().unwrap();
        draft.add(leaves).unwrap();
        draft.finish((Seq::new(9), Digest::ZERO), None).unwrap();
        drop(file);
        let Ok(OpenedState::Open(state)) = open_state(place.path(), LedgerId([0; 32])) else {
            panic!("a state")
        };
        let found = in_file(&state).unwrap();
        let found: Vec<_> = found.iter().map(|removed| (removed.name.as_str(), removed.block)).collect();
        assert_eq!(found, [("client4", 7), ("client3", 9)]);
    }
}
