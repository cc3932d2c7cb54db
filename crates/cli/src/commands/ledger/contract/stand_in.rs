//! The ledger on which `contract test` repeats the calls of one `TestLedger`.

use quorate_sandbox::{Contract, Contracts, EngineFailure, Found, MapState, Standing, State};
use quorate_types::contracts::MISSING_OUTPUT;
use quorate_types::{PublicKey, Signature};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An import, its joined arguments, and the answer that the test has given. `None` means no.
pub(super) type LookedUp = (String, Vec<u8>, Option<Vec<u8>>);

#[derive(Clone, Default)]
pub(super) struct StandIn {
    pub(super) modules: BTreeMap<String, Arc<Contract>>,
    keys: BTreeMap<String, MapState>,
    /// The contract whose keys the imports reach.
    pub(super) entered: String,
    /// The roles of the caller.
    pub(super) roles: Vec<String>,
    pub(super) looked_up: Vec<LookedUp>,
}

impl StandIn {
    /// Deploys `module` as `name`, with the keys of no contract. The SDK of version 0.2.0 names its one contract
    /// only in a call.
    pub(super) fn adopt(&mut self, name: &str, module: Arc<Contract>) {
        self.modules.insert(name.to_owned(), module);
        let unnamed = self.keys.remove("").unwrap_or_default();
        self.keys.entry(name.to_owned()).or_default().keys.extend(unnamed.keys);
    }

    fn answer(&self, import: &str, arguments: &[&[u8]]) -> Option<&[u8]> {
        let joined = arguments.concat();
        self.looked_up.iter().find(|(name, asked, _)| name == import && *asked == joined)?.2.as_deref()
    }
}

impl Contracts for StandIn {
    fn enter(&mut self, name: &str) -> Result<Found, EngineFailure> {
        name.clone_into(&mut self.entered);
        Ok(self.modules.get(name).cloned().ok_or(MISSING_OUTPUT))
    }
}

impl State for StandIn {
    fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.keys.get(&self.entered)?.get(key)
    }

    fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.keys.get(&self.entered)?.next(from)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.keys.entry(self.entered.clone()).or_default().put(key, value);
    }

    fn delete(&mut self, key: &[u8]) {
        self.keys.entry(self.entered.clone()).or_default().delete(key);
    }

    fn has_role(&self, name: &str) -> bool {
        self.roles.iter().any(|role| role == name)
    }

    fn client_of(&self, key: PublicKey) -> (PublicKey, Standing) {
        use Standing::{Frozen, Removed, Replaced, Unknown, Valid};
        let recorded = self.answer("client_of", &[&key.0]).and_then(|answer| {
            let (first, standing) = answer.split_first_chunk()?;
            let standing =
                *[Unknown, Valid, Replaced, Frozen, Removed].get(usize::from(*standing.first()?))?;
            Some((PublicKey(*first), standing))
        });
        recorded.unwrap_or((key, Unknown))
    }

    fn key_has_role(&self, key: PublicKey, name: &str) -> bool {
        self.answer("key_has_role", &[&key.0, name.as_bytes()]).is_some()
    }

    fn is_signed(&self, key: PublicKey, signature: Signature, data: &[u8]) -> bool {
        self.answer("ed25519", &[&key.0, &signature.0, data]).is_some()
    }
}
