//! The records of contracts, and the parts of their modules.

use super::Access;
use super::proven::own_key;
use crate::checks::{at_most, check_application, invalid};
use crate::error::{ClientError, Error};
use quorate_crypto::sha256;
use quorate_types::contracts::{
    ContractRecord, ContractRefusal, MAX_PARTS, MODULE_BYTES, Module, PART_BYTES, Pruned, Pruning,
    upload_payload,
};
use quorate_types::roles::RoleKey;
use quorate_types::{Digest, StateKey, governance};

/// How many parts one proof covers.
const PARTS_AT_ONCE: usize = 16;

impl Access<'_> {
    /// Returns the record of the contract `name`. `None` if the ledger has no such contract.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn contract(&self, name: &str) -> Result<Option<ContractRecord>, ClientError> {
        check_application(name)?;
        let key = RoleKey::Application(name).to_bytes();
        let read = self.leaves(&[own_key(&key)], self.floor().await?).await?;
        Ok(read.values[0].as_deref().and_then(|leaf| ContractRecord::from_bytes(leaf).ok()))
    }

    /// Returns the contracts, sorted by name.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn contracts(&self) -> Result<Vec<(String, ContractRecord)>, ClientError> {
        let all = self.application_listing().await?.0;
        Ok(all.into_iter().filter_map(|(name, record)| Some((name, record?))).collect())
    }

    /// Stores the module `wasm` in the ledger, and returns what a proposal must name. Skips the parts that
    /// the ledger has, so an interrupted upload resumes. The client must sign as an operator.
    ///
    /// # Errors
    /// If `wasm` is too large or no binary module, or the transaction of a part does not commit.
    pub async fn upload(&self, wasm: &[u8]) -> Result<Module, Error> {
        if !wasm.starts_with(b"\0asm") {
            return Err(invalid("the module", "it is not binary WebAssembly".to_owned()).into());
        }
        let part_bytes = PART_BYTES.min(self.client.room_after(governance::APP, upload_payload(&[])));
        at_most("the module", wasm.len(), MODULE_BYTES.min(MAX_PARTS * part_bytes))?;
        let parts: Vec<_> = wasm.chunks(part_bytes).map(sha256).collect();
        for (part, stored) in wasm.chunks(part_bytes).zip(self.parts(&parts).await?) {
            if stored.is_none() {
                self.client.execute_payload(governance::APP, &upload_payload(part)).await?.committed()?;
            }
        }
        Ok(Module {
            hash: sha256(wasm),
            bytes: wasm.len().try_into().expect("the length was checked"),
            parts,
        })
    }

    /// Removes the uploaded parts that no contract and no waiting proposal names, and returns their number. The
    /// client must sign as an operator, and the ledger must follow version 7 of the rules.
    ///
    /// # Errors
    /// If one of its transactions does not commit. It is safe to begin again.
    pub async fn prune_uploads(&self) -> Result<u64, Error> {
        let (mut next, mut parts) = (Some(Pruning { from: Digest::ZERO }), 0);
        while let Some(pruning) = next {
            let done =
                self.client.execute_payload(governance::APP, &pruning.to_payload()).await?.committed()?;
            let pruned = Pruned::from_bytes(done.output()).unwrap_or(Pruned { parts: 0, next: None });
            (next, parts) = (pruned.next, parts + u64::from(pruned.parts));
        }
        Ok(parts)
    }

    /// Fetches the bytes of a module that a record or a proposal names. The inner error says why the ledger
    /// could not join them either.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn module(&self, module: &Module) -> Result<Result<Vec<u8>, ContractRefusal>, ClientError> {
        let parts: Option<Vec<_>> = self.parts(&module.parts).await?.into_iter().collect();
        Ok(match parts.map(|parts| parts.concat()) {
            None => Err(ContractRefusal::MissingPart),
            Some(wasm) if wasm.len() == module.bytes as usize && sha256(&wasm) == module.hash => Ok(wasm),
            Some(_) => Err(ContractRefusal::WrongParts),
        })
    }

    async fn parts(&self, hashes: &[Digest]) -> Result<Vec<Option<Vec<u8>>>, ClientError> {
        let (height, mut parts) = (self.floor().await?, Vec::new());
        for some in hashes.chunks(PARTS_AT_ONCE) {
            let keys: Vec<_> = some.iter().map(|hash| StateKey::Of(governance::APP, &hash.0)).collect();
            parts.extend(self.leaves(&keys, height).await?.values);
        }
        Ok(parts)
    }
}
