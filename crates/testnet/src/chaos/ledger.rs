//! Reads the blocks that a replica stored during `testnet chaos`. That command compares these
//! blocks with the answers that its clients received.

use crate::error::{Error, Result};
use quorate_client::{Operation, Operations};
use quorate_crypto::header_hash;
use quorate_proof::TrustRoot;
use quorate_storage::RealDisk;
use quorate_storage::blocks::audit::read_entries;
use quorate_storage::blocks::{Entry, StoredBlock};
use quorate_types::{Digest, Seq, TransactionResult};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// A transaction's block height and its index within the block.
pub(super) type Position = (Seq, u32);

/// A transaction whose client got a valid receipt. Times are relative to the moment when the
/// clients started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Acknowledged {
    pub(super) asked: Duration,
    pub(super) answered: Duration,
    pub(super) height: Seq,
    pub(super) index: u32,
    pub(super) header: Digest,
}

/// Every value that each key ever had, indexed by the position of the write. `None` marks a
/// deletion.
#[derive(Debug, Default)]
pub(super) struct Versions(pub(super) BTreeMap<Vec<u8>, BTreeMap<Position, Option<Vec<u8>>>>);

impl Versions {
    /// Records the writes of the block `stored`. Handles only `Put` and `Delete`, because the
    /// clients of a chaos run write keys in no other way.
    fn add(&mut self, stored: &StoredBlock) {
        let Some(batch) = &stored.block.batch else { return };
        let height = stored.block.header.height;
        for ((index, signed), result) in (0u32..).zip(&batch.transactions).zip(&stored.results) {
            if !matches!(result, TransactionResult::Committed { .. }) {
                continue;
            }
            for operation in Operations::from_payload(&signed.transaction.payload).unwrap_or_default().0 {
                let (key, value) = match operation {
                    Operation::Put { key, value } => (key, Some(value)),
                    Operation::Delete { key } => (key, None),
                    _ => continue,
                };
                self.0.entry(key).or_default().insert((height, index), value);
            }
        }
    }

    /// Returns the value of `key` after the block at `height`, and the position of the write that
    /// set that value. Returns `None` if `key` was not set at `height`.
    pub(super) fn at(&self, key: &[u8], height: Seq) -> Option<(Position, &[u8])> {
        let (position, value) = self.0.get(key)?.range(..=(height, u32::MAX)).next_back()?;
        Some((*position, value.as_deref()?))
    }
}

/// Reads the blocks in the directory `node`. Returns each block's header hash, and the history of
/// every key.
pub(super) fn read(node: &Path, trust: &TrustRoot) -> Result<(BTreeMap<Seq, Digest>, Versions)> {
    let blocks = node.join("data/blocks");
    let disk = RealDisk::open(&blocks).map_err(|error| Error::io(&blocks, error))?;
    let (mut headers, mut versions) = (BTreeMap::new(), Versions::default());
    read_entries(&disk, trust.ledger(), |entry, _| {
        if let Entry::Block(stored) = entry {
            headers.insert(stored.block.header.height, header_hash(&stored.block.header));
            versions.add(&stored);
        }
        true
    })
    .map_err(|error| Error::Violation(error.to_string()))?;
    Ok((headers, versions))
}
