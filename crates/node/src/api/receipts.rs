//! Makes receipts from stored blocks.
//!
//! A receipt needs the Merkle trees over all transactions and results of its block. Clients ask for
//! many receipts of the same blocks, so the node keeps these trees, and reads and hashes the results
//! only once.

use quorate_crypto::{MerkleTree, transaction_id, transaction_leaf};
use quorate_proof::Receipt;
use quorate_storage::blocks::ProvenHeader;
use quorate_types::{Batch, Block, Header, Seq, TransactionResult};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The limit on the memory for trees.
const MAX_BYTES: usize = 16 << 20;
/// A result is kept with the trees if it has at most this many bytes.
const SMALL_RESULT_BYTES: usize = 1_024;
/// The approximate memory for a block, or for a transaction in the trees.
const OVERHEAD_BYTES: usize = 384;

/// A block, and the result of each of its transactions.
type WithResults = (Block, Vec<TransactionResult>);

/// The trees of the blocks from which receipts were recently made.
#[derive(Default)]
pub(crate) struct Receipts {
    trees: BTreeMap<Seq, Trees>,
    bytes: usize,
    /// Counts the receipts, to tell which trees were used least recently.
    made: u64,
    /// The block that was last read in full.
    last: Option<WithResults>,
}

struct Trees {
    header: Header,
    transactions: MerkleTree,
    results: MerkleTree,
    small_results: Vec<Option<TransactionResult>>,
    bytes: usize,
    used: u64,
}

impl Trees {
    fn of((block, results): &WithResults) -> Self {
        let all = block.batch.as_ref().map_or(&[][..], |batch| &batch.transactions);
        let ids: Vec<_> = all.iter().map(|signed| transaction_id(&signed.transaction)).collect();
        let leaves = ids.iter().zip(all).map(|(id, signed)| transaction_leaf(id, &signed.signature));
        let (mut small_results, mut bytes) = (Vec::new(), OVERHEAD_BYTES * (1 + ids.len()));
        let results = MerkleTree::new(ids.iter().zip(results).map(|(id, result)| {
            let leaf = result.leaf_bytes(id);
            let is_small = leaf.len() <= SMALL_RESULT_BYTES;
            small_results.push(is_small.then(|| result.clone()));
            bytes += if is_small { leaf.len() } else { 0 };
            leaf
        }));
        let header = block.header.clone();
        Self { header, transactions: MerkleTree::new(leaves), results, small_results, bytes, used: 0 }
    }
}

impl Receipts {
    /// The receipt of transaction `index` in the block with the given header. `read_batch` and
    /// `read_block` read that block's batch, or all of it, if needed.
    pub(crate) fn make<E>(
        &mut self,
        (header, links, certificate): ProvenHeader,
        index: u32,
        read_batch: impl FnOnce() -> Result<Option<Arc<Batch>>, E>,
        read_block: impl FnOnce() -> Result<Option<WithResults>, E>,
    ) -> Result<Option<Receipt>, E> {
        let (height, at) = (header.height, index as usize);
        let trees = self.trees.get(&height).filter(|trees| trees.header == header);
        let (has_trees, small) =
            (trees.is_some(), trees.and_then(|trees| trees.small_results.get(at)?.clone()));
        let is_last = self.last.as_ref().is_some_and(|(last, _)| last.header == header);
        let (batch, result) = if small.is_some() && !is_last {
            (read_batch()?, small)
        } else {
            if !is_last {
                self.last = None;
                self.last = read_block()?;
            }
            let Some(stored @ (block, results)) = &self.last else { return Ok(None) };
            let found = (block.batch.clone(), results.get(at).cloned());
            if !has_trees {
                self.keep(height, Trees::of(stored));
            }
            found
        };
        self.made += 1;
        Ok(self.trees.get_mut(&height).and_then(|trees| {
            trees.used = self.made;
            Some(Receipt {
                transaction: batch?.transactions.get(at)?.clone(),
                transaction_path: trees.transactions.path(index)?,
                result: result?,
                result_path: trees.results.path(index)?,
                header,
                links,
                handovers: Vec::new(),
                certificate,
            })
        }))
    }

    fn keep(&mut self, height: Seq, trees: Trees) {
        if self.bytes + trees.bytes > MAX_BYTES {
            // Drop the older half at once, so that this search is rare.
            let mut uses: Vec<_> = self.trees.iter().map(|(height, trees)| (trees.used, *height)).collect();
            uses.sort_unstable();
            for (_, old) in uses {
                if self.bytes > MAX_BYTES / 2 {
                    self.bytes -= self.trees.remove(&old).map_or(0, |trees| trees.bytes);
                }
            }
        }
        self.bytes += trees.bytes;
        self.bytes -= self.trees.insert(height, trees).map_or(0, |replaced| replaced.bytes);
    }
}

#[cfg(test)]
mod tests;
