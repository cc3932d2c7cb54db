//! Recent blocks and their certificates. The host builds outcomes and receipts from them.

use quorate_ledger::SealedBlock;
use quorate_types::{
    BlockCertificate, Header, Seq, TransactionId, TransactionNonce, TransactionResult, limits,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maps a transaction's id or nonce to the transaction's place: the block height and the position
/// in that block. A `BTreeMap` would be slower: a lookup would miss the CPU cache at every level of
/// the tree.
#[expect(clippy::disallowed_types, reason = "nothing iterates over these maps")]
type Places<K> = std::collections::HashMap<K, (Seq, u32)>;

/// The final outcome of a transaction, identified by the transaction's position in a certified
/// block.
#[derive(Clone, Debug)]
pub struct CertifiedOutcome {
    pub id: TransactionId,
    pub block: Arc<SealedBlock>,
    pub index: u32,
    /// `certificate` may belong to a later block than the transaction's. These headers then form
    /// the hash chain between the two blocks (M8).
    pub links: Vec<Header>,
    pub certificate: BlockCertificate,
}

/// The maximum total size of the batches and outputs that the host keeps in memory to build receipts.
/// For an older transaction, the node reads the block from disk.
const MAX_BYTES: usize = 32 << 20;

fn bytes_of(block: &SealedBlock) -> usize {
    let outputs = block.results.iter().map(|result| match result {
        TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } => output.len(),
        TransactionResult::Void { .. } => 0,
    });
    block.batch.as_ref().map_or(0, |batch| batch.batch().size()) + outputs.sum::<usize>()
}

/// The last [`limits::RECENT_BLOCKS`] blocks, with an index of the outcomes that they contain.
/// Keeps fewer blocks if they exceed [`MAX_BYTES`].
#[derive(Debug, Default)]
pub(crate) struct RecentBlocks {
    blocks: BTreeMap<Seq, Arc<SealedBlock>>,
    /// The total size of the batches and outputs in `blocks`.
    bytes: usize,
    certificates: BTreeMap<Seq, BlockCertificate>,
    by_id: Places<TransactionId>,
    by_nonce: Places<TransactionNonce>,
}

impl RecentBlocks {
    /// Adds a block, and indexes the outcomes of its transactions. Void transactions are not
    /// indexed, since the block did not execute them (F4).
    pub(crate) fn add(&mut self, block: Arc<SealedBlock>) {
        let height = block.header.height;
        for (index, (id, signed, result)) in (0u32..).zip(block.transactions()) {
            if result.is_outcome() {
                self.by_id.insert(id, (height, index));
                self.by_nonce.insert(signed.transaction.nonce(), (height, index));
            }
        }
        self.bytes += bytes_of(&block);
        self.bytes -= self.blocks.insert(height, block).map_or(0, |replaced| bytes_of(&replaced));
        let oldest = height.minus(limits::RECENT_BLOCKS as u64);
        while let Some(entry) = self.blocks.first_entry() {
            // Do not evict an uncertified block just to save memory. Clients may still be waiting
            // for the outcomes in that block. But once a later block is certified, the missing
            // certificate may never come (M8), and the block must not hold up all others.
            let makes_room = self.certificates.range(entry.key()..).next().is_some_and(|(certified, _)| {
                self.bytes > if certified == entry.key() { MAX_BYTES } else { 2 * MAX_BYTES }
            });
            if *entry.key() > oldest && !makes_room {
                break;
            }
            let old = entry.remove();
            self.bytes -= bytes_of(&old);
            self.certificates.remove(&old.header.height);
            for (id, signed, result) in old.transactions() {
                // Remove only the index entries that the evicted block added. It added none for its
                // void transactions. If the index has an entry for a void transaction, that entry
                // belongs to a later block that executed the transaction.
                if result.is_outcome() {
                    self.by_id.remove(&id);
                    self.by_nonce.remove(&signed.transaction.nonce());
                }
            }
        }
    }

    pub(crate) fn certify(&mut self, certificate: BlockCertificate) {
        if self.blocks.contains_key(&certificate.height) {
            self.certificates.insert(certificate.height, certificate);
        }
    }

    /// The heights of the consecutive uncertified blocks just below `height`, highest first.
    pub(crate) fn uncertified_below(&self, height: Seq) -> Vec<Seq> {
        let below = self.blocks.range(..height).rev().map(|(at, _)| *at);
        below.take_while(|at| !self.certificates.contains_key(at)).collect()
    }

    /// Builds the proof for the block at `height` (M8). Uses the block's own certificate if it has
    /// one. Otherwise uses the certificate of the next certified block, with the chain of headers
    /// between the two blocks.
    fn proof(&self, height: Seq) -> Option<(Vec<Header>, BlockCertificate)> {
        let (at, certificate) = self.certificates.range(height..).next()?;
        let links: Vec<Header> =
            self.blocks.range(height..=*at).skip(1).map(|(_, block)| block.header.clone()).collect();
        Some((links, certificate.clone()))
    }

    /// Lists the transactions of the block at `height`, except the void ones. Each entry holds a
    /// transaction's position in the block, its id and its nonce.
    pub(crate) fn places_in(&self, height: Seq) -> Vec<(u32, TransactionId, TransactionNonce)> {
        let Some(block) = self.blocks.get(&height) else { return Vec::new() };
        (0u32..)
            .zip(block.transactions())
            .filter(|(_, (_, _, result))| result.is_outcome())
            .map(|(index, (id, signed, _))| (index, id, signed.transaction.nonce()))
            .collect()
    }

    /// The outcome of the transaction `id`. Returns `None` if no recent block has the outcome, and
    /// `Some(None)` if the block is not certified yet.
    pub(crate) fn by_id(&self, id: &TransactionId) -> Option<Option<CertifiedOutcome>> {
        let (height, index) = self.by_id.get(id).copied()?;
        Some(self.outcome(height, index, *id))
    }

    /// Looks up a transaction's outcome by its nonce (its number in a client's session). Returns
    /// `None` if no recent block has an outcome for that nonce. Returns `Some(None)` if a block has
    /// the outcome but is not certified yet.
    pub(crate) fn by_nonce(&self, number: &TransactionNonce) -> Option<Option<CertifiedOutcome>> {
        let (height, index) = self.by_nonce.get(number).copied()?;
        let id = *self.blocks.get(&height)?.batch.as_ref()?.ids().get(index as usize)?;
        Some(self.outcome(height, index, id))
    }

    /// The outcome at `index` in the block at `height`, if the block is recent and certified.
    pub(crate) fn outcome(&self, height: Seq, index: u32, id: TransactionId) -> Option<CertifiedOutcome> {
        let block = self.blocks.get(&height)?.clone();
        let (links, certificate) = self.proof(height)?;
        Some(CertifiedOutcome { id, block, index, links, certificate })
    }
}

/// Builds the receipt that proves `outcome`.
///
/// # Panics
/// If the outcome's index is beyond the transactions of its block. A host never makes such an
/// outcome.
pub fn receipt(outcome: &CertifiedOutcome) -> quorate_proof::Receipt {
    let (block, index) = (&outcome.block, outcome.index);
    let batch = block.batch.as_ref().expect("a block with an outcome must have a batch").batch();
    let (transaction, result) = (&batch.transactions[index as usize], &block.results[index as usize]);
    quorate_proof::Receipt {
        transaction: transaction.clone(),
        transaction_path: block.transaction_path(index).expect("the transaction must be in the block"),
        result: result.clone(),
        result_path: block.result_path(index).expect("the transaction must be in the block"),
        header: block.header.clone(),
        links: outcome.links.clone(),
        handovers: Vec::new(),
        certificate: outcome.certificate.clone(),
    }
}

#[cfg(test)]
mod tests;
