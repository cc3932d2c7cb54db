//! Joins the parts of a module, and keeps the translations of those that run.

use crate::leaves::{Leaves, Lookup, prefixed};
use crate::namespace::BlockState;
use quorate_crypto::sha256;
use quorate_sandbox::limits::MODULE_BYTES;
use quorate_sandbox::{Contract, EngineFailure, Metered};
use quorate_state::tree::Changes;
use quorate_types::Digest;
use quorate_types::contracts::{ContractKey, ContractRecord, ContractRefusal, Module};
use quorate_types::roles::RoleKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const _: () = assert!(MODULE_BYTES == quorate_types::contracts::MODULE_BYTES, "clients know the limit too");

/// The record of the contract `name`. `None` if the name is unknown, or that of a built-in application.
pub(crate) fn record_in(leaves: &Leaves, name: &str) -> Option<ContractRecord> {
    ContractRecord::from_bytes(leaves.at(&RoleKey::Application(name).to_bytes())?).ok()
}

/// W3: joins the parts of `module`, and checks the result.
pub(crate) fn checked(module: &Module, state: &BlockState<'_>) -> Result<Metered, ContractRefusal> {
    let length = module.bytes as usize;
    if length > MODULE_BYTES {
        return Err(ContractRefusal::BadModule);
    }
    let mut wasm = Vec::with_capacity(length);
    for part in &module.parts {
        wasm.extend_from_slice(
            &state.get(&ContractKey::Part(*part).to_bytes()).ok_or(ContractRefusal::MissingPart)?,
        );
    }
    if wasm.len() != length || sha256(&wasm) != module.hash {
        return Err(ContractRefusal::WrongParts);
    }
    quorate_sandbox::check(&wasm).map_err(|_| ContractRefusal::BadModule)
}

/// The translations, which execution and queries share. No result depends on what is here.
#[derive(Debug, Default)]
pub(crate) struct Modules {
    by_hash: Mutex<BTreeMap<Digest, Arc<Contract>>>,
    /// An injected fault: see [`crate::Machine::break_engine`].
    pub(crate) is_broken: AtomicBool,
}

impl Modules {
    /// The translation of a deployed module. Holds no lock while it translates, so a query never
    /// delays a block.
    pub(super) fn get(
        &self,
        module: &Module,
        state: &BlockState<'_>,
    ) -> Result<Arc<Contract>, EngineFailure> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err(EngineFailure::of("an injected fault"));
        }
        if let Some(known) = self.held().get(&module.hash) {
            return Ok(known.clone());
        }
        let contract = Arc::new(Contract::new(&checked(module, state).map_err(EngineFailure::of)?)?);
        self.held().insert(module.hash, contract.clone());
        Ok(contract)
    }

    /// Frees what the `changes` of a block have replaced or paused. `leaves` is the state after it.
    pub(crate) fn follow(&self, leaves: &Leaves, changes: &Changes) {
        if changes.contains_key(&ContractKey::Totals.to_bytes()) {
            let records = prefixed(leaves, &RoleKey::APPLICATIONS, &[])
                .filter_map(|(_, leaf)| ContractRecord::from_bytes(leaf).ok());
            let running: BTreeSet<_> = records.filter(|one| !one.paused).map(|one| one.module.hash).collect();
            self.held().retain(|hash, _| running.contains(hash));
        }
    }

    pub(crate) fn held(&self) -> MutexGuard<'_, BTreeMap<Digest, Arc<Contract>>> {
        self.by_hash.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
