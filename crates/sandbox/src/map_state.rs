//! A state for calls outside a ledger.

use crate::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A [`State`] in memory. It keeps the writes of a failed call too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MapState {
    /// The contract's keys and values.
    pub keys: BTreeMap<Vec<u8>, Arc<[u8]>>,
    /// The sender's roles.
    pub roles: Vec<String>,
}

impl State for MapState {
    fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.keys.get(key).cloned()
    }

    fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.keys.range(from.to_vec()..).next().map(|(key, _)| key.clone())
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.keys.insert(key.to_vec(), value.into());
    }

    fn delete(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    fn has_role(&self, name: &str) -> bool {
        self.roles.iter().any(|role| role == name)
    }
}
