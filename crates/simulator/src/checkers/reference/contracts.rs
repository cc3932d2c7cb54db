//! Models the uploads and the changes of contracts (W1 to W3 of docs/internals/protocol.md).

use super::roles::Leaves;
use crate::counter::step_of;
use crate::market::code_of;
use quorate_crypto::sha256;
use quorate_types::contracts::{ContractChange, ContractRecord, ContractRefusal as Refusal, Module};
use quorate_types::roles::RoleKey;
use quorate_types::{Digest, Seq};
use std::collections::BTreeMap;

/// The lowest version with contracts.
pub(super) const CONTRACTS_VERSION: u32 = 6;
/// The lowest version with messages, small reserves and prunings.
pub(super) const MESSAGES_VERSION: u32 = 7;

#[derive(Clone, Debug, Default)]
pub(crate) struct Contracts {
    pub(crate) records: BTreeMap<String, ContractRecord>,
    pub(super) parts: BTreeMap<Digest, Vec<u8>>,
    /// The module that the proposal in hand deploys.
    pub(super) unchecked: Option<Module>,
    /// The block of each check so far.
    pub(super) checks: Vec<Seq>,
}

impl Contracts {
    pub(crate) fn has_part(&self, part: &[u8]) -> bool {
        self.parts.contains_key(&sha256(part))
    }

    /// Makes `change`, and names it for [`crate::seed::contracts::REACHED`]. A refusal spoils the model.
    pub(super) fn change(&mut self, change: &ContractChange, height: Seq) -> Result<&'static str, Refusal> {
        let (name, letters) = (change.name(), "abcdefghijklmnopqrstuvwxyz");
        let is_allowed = |one| letters.contains(one) || "0123456789-".contains(one);
        if name.len() > 32
            || !name.starts_with(|first| letters.contains(first))
            || !name.chars().all(is_allowed)
        {
            return Err(Refusal::BadName);
        }
        if matches!(name, "kv" | "coord" | "members") || name.starts_with("quorate-") {
            return Err(Refusal::ReservedName);
        }
        let need = |holds: bool, refusal| holds.then_some(()).ok_or(refusal);
        let what = match (change, self.records.get_mut(name)) {
            (ContractChange::Deploy { module, replaces, .. }, old) => {
                need(self.unchecked.replace(module.clone()).is_none(), Refusal::SeveralModules)?;
                need(old.is_some() || replaces.is_none(), Refusal::NoSuchContract)?;
                need(old.as_ref().map(|old| old.module.hash) == *replaces, Refusal::OtherModule)?;
                let record = ContractRecord {
                    paused: old.is_some_and(|old| old.paused),
                    deployed: height,
                    module: module.clone(),
                };
                self.records.insert(name.to_owned(), record);
                if replaces.is_some_and(|old| old != module.hash) {
                    "with an upgrade"
                } else {
                    "with a deployment"
                }
            }
            (_, None) => return Err(Refusal::NoSuchContract),
            (ContractChange::Resume { hash, .. }, Some(record)) => {
                need(std::mem::replace(&mut record.paused, false), Refusal::NotPaused)?;
                need(record.module.hash == *hash, Refusal::OtherModule)?;
                "with a resumption"
            }
            (_, Some(record)) => {
                need(!std::mem::replace(&mut record.paused, true), Refusal::AlreadyPaused)?;
                "with a pause"
            }
        };
        let running = self.records.values().filter(|record| !record.paused);
        need(
            running.map(|record| u64::from(record.module.bytes)).sum::<u64>() <= 8 << 20,
            Refusal::TooMuchCode,
        )?;
        Ok(what)
    }

    /// W3: checks the module that an approved proposal has left in `after`, which is a copy of this model.
    pub(super) fn check(&mut self, after: &mut Self, height: Seq) -> Result<(), Refusal> {
        let Some(module) = after.unchecked.take() else { return Ok(()) };
        if self.checks.iter().filter(|block| **block == height).count() == 4 {
            return Err(Refusal::TooManyChecks);
        }
        self.checks.push(height);
        after.checks.push(height);
        let parts: Option<Vec<_>> = module.parts.iter().map(|hash| self.parts.get(hash).cloned()).collect();
        match parts.map(|parts| parts.concat()) {
            _ if module.bytes > 1 << 20 => Err(Refusal::BadModule),
            None => Err(Refusal::MissingPart),
            Some(wasm) if (sha256(&wasm), wasm.len()) != (module.hash, module.bytes as usize) => {
                Err(Refusal::WrongParts)
            }
            Some(_) if code_of(module.hash).is_some() => Ok(()),
            Some(_) => step_of(module.hash).map(drop).ok_or(Refusal::BadModule),
        }
    }

    pub(super) fn leaves(&self) -> Leaves {
        self.records
            .iter()
            .map(|(name, record)| (RoleKey::Application(name).to_bytes(), record.to_bytes()))
            .collect()
    }
}
