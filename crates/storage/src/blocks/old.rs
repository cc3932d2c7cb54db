//! Old blocks on their way from one replica to another (D8). A peer may lie, so the receiver
//! verifies each block against a header that it trusts.

use super::{BlockStore, StoredBlock, is_unreadable};
use crate::disk::Disk;
use bincode::{Decode, Encode};
use quorate_crypto::{HashedBatch, header_hash, merkle_root, null_batch_digest, transaction_leaf};
use quorate_types::{Block, BlockCertificate, Digest, Header, Seq};
use std::collections::BTreeMap;
use std::io;

/// An answer ends once it has this many bytes.
pub(super) const ANSWER_BYTES: usize = 1 << 20;
/// The most blocks in one answer. Their certificates take longer to verify than their bytes.
pub(super) const ANSWER_BLOCKS: usize = 128;
/// The most heights that are skipped after no peer had a certificate.
const MAX_SKIPPED: usize = 64;

/// A block, as a replica sends it to a peer that has lost it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct OldBlock {
    /// The block. It has neither batch nor results unless `is_whole`.
    pub stored: StoredBlock,
    /// `false` for the sender's [`Base`](super::Base), of which it has only the header.
    pub is_whole: bool,
    /// The block's own certificate, if the sender has one.
    pub certificate: Option<BlockCertificate>,
}

/// The blocks that a replica wants, from `top` down to `lowest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The height of the first block of the answer.
    pub top: Seq,
    /// The answer may end earlier, but must not go below this height.
    pub lowest: Seq,
    /// The hash of the header at `top`. If it is unknown, the block needs a certificate.
    pub hash: Option<Digest>,
    /// Whether the replica needs the certificate of the block at `top`, rather than its contents.
    pub is_for_certificate: bool,
}

impl Wanted {
    /// Whether `answer` begins with what the replica needs. An honest peer may lack it.
    pub fn is_met_by(&self, answer: &[OldBlock]) -> bool {
        answer.first().is_some_and(|top| {
            (top.is_whole || self.is_for_certificate)
                && (top.certificate.is_some() || (self.hash.is_some() && !self.is_for_certificate))
        })
    }

    /// Whether `answer` holds only true blocks of the wanted heights, newest first. `is_signed`
    /// checks the signatures of a certificate.
    pub fn verify(&self, answer: &[OldBlock], is_signed: impl Fn(&BlockCertificate) -> bool) -> bool {
        let certified = answer.first().and_then(|top| Some(top.certificate.as_ref()?.header));
        let (mut height, mut hash) = (self.top, self.hash.or(certified));
        answer.len() <= ANSWER_BLOCKS
            && answer.iter().enumerate().all(|(at, OldBlock { stored, is_whole, certificate })| {
                let header = &stored.block.header;
                let is_true = header.height == height
                    && height >= self.lowest.max(Seq::new(1))
                    && hash == Some(header_hash(header))
                    && if *is_whole { matches_header(stored) } else { at + 1 == answer.len() }
                    && certificate.as_ref().is_none_or(|certificate| {
                        (certificate.epoch, certificate.height, Some(certificate.header))
                            == (header.epoch, height, hash)
                            && is_signed(certificate)
                    });
                (height, hash) = (height.minus(1), Some(header.parent));
                is_true
            })
    }
}

/// Whether the batch and the results of `stored` are the ones that its header names.
pub(super) fn matches_header(StoredBlock { block, results }: &StoredBlock) -> bool {
    let batch = block.batch.clone().map(HashedBatch::new);
    let ids = batch.as_ref().map_or(&[][..], HashedBatch::ids);
    let signed = batch.iter().flat_map(HashedBatch::transactions);
    let header = &block.header;
    header.batch_digest == batch.as_ref().map_or_else(null_batch_digest, HashedBatch::digest)
        && results.len() == ids.len()
        && header.transactions_root
            == merkle_root(signed.map(|(id, signed)| transaction_leaf(&id, &signed.signature)))
        && header.results_root
            == merkle_root(ids.iter().zip(results).map(|(id, result)| result.leaf_bytes(id)))
}

/// What the work on old blocks needs from the running replica. An error ends the work, which the
/// replica may repeat later.
pub trait Keeper<D> {
    /// Runs `work` while no other thread uses the store.
    ///
    /// # Errors
    /// If `work` fails, or the store is closed.
    fn with_store<T>(&mut self, work: impl FnOnce(&mut BlockStore<D>) -> io::Result<T>) -> io::Result<T>;

    /// Returns an answer that passes [`Wanted::is_met_by`] and [`Wanted::verify`], or `None` if no
    /// peer gives one.
    ///
    /// # Errors
    /// If no peer can be asked at present.
    fn fetch(&mut self, wanted: &Wanted) -> io::Result<Option<Vec<OldBlock>>>;

    /// Whether a quorum has signed `certificate`.
    fn is_signed(&self, certificate: &BlockCertificate) -> bool;

    /// Reports work on `bytes` bytes, and waits as long as the replica's rate demands.
    ///
    /// # Errors
    /// If the replica is stopping.
    fn pace(&mut self, bytes: usize) -> io::Result<()>;

    /// Adds `stored` to the index of transactions, unless the index has it.
    ///
    /// # Errors
    /// If the replica is stopping.
    fn index(&mut self, stored: &StoredBlock) -> io::Result<()>;

    /// Makes durable what [`Keeper::index`] has added.
    ///
    /// # Errors
    /// If the replica is stopping.
    fn store_index(&mut self) -> io::Result<()>;
}

impl<D: Disk> BlockStore<D> {
    /// The block at `height` for a peer. `None` if this replica lacks it, or cannot read it.
    fn old_block(&self, height: Seq) -> io::Result<Option<OldBlock>> {
        let certificate = unless_damaged(self.certificate(height))?;
        if let Some(stored) = unless_damaged(self.block(height))? {
            return Ok(Some(OldBlock { stored, is_whole: true, certificate }));
        }
        let bare = |header: Header| StoredBlock { block: Block { header, batch: None }, results: Vec::new() };
        let header = unless_damaged(self.header(height))?;
        Ok(header.map(|header| OldBlock { stored: bare(header), is_whole: false, certificate }))
    }

    /// Adds the next block to `answer`, which answers a peer that wants the blocks from `top` down
    /// to `lowest`. `bytes` is the size of the answer so far. Returns whether the answer can take
    /// another block.
    ///
    /// # Errors
    /// If the disk fails. Damage only ends the answer.
    pub fn add_old_block(
        &self,
        (top, lowest): (Seq, Seq),
        (answer, bytes): (&mut Vec<OldBlock>, &mut usize),
    ) -> io::Result<bool> {
        let height = top.minus(answer.len() as u64);
        // The peer pays only for the bytes of the answer, so read nothing that it will not get.
        if height < lowest {
            return Ok(false);
        }
        let Some(block) = self.old_block(height)? else { return Ok(false) };
        let is_whole = block.is_whole;
        *bytes += quorate_codec::encode(&block).len();
        answer.push(block);
        Ok(is_whole && height > lowest && *bytes < ANSWER_BYTES && answer.len() < ANSWER_BLOCKS)
    }
}

/// Treats damage like absence.
pub(crate) fn unless_damaged<T>(read: io::Result<Option<T>>) -> io::Result<Option<T>> {
    read.or_else(|error| if is_unreadable(&error) { Ok(None) } else { Err(error) })
}

/// Asks the peers for the certificates of the headers in `hashes` that `certificates` lacks. Some
/// blocks have no certificate of their own at any replica, so a failure is no error, and each
/// failure skips more heights.
pub(super) fn fetch_certificates<D>(
    keeper: &mut impl Keeper<D>,
    hashes: &BTreeMap<Seq, Digest>,
    certificates: &mut BTreeMap<Seq, BlockCertificate>,
) -> io::Result<()> {
    let mut lacking: Vec<Seq> = hashes.keys().copied().filter(|at| !certificates.contains_key(at)).collect();
    let mut skipped = 0;
    while let Some(top) = lacking.pop() {
        if certificates.contains_key(&top) {
            continue;
        }
        let lowest = bottom_of_run(top, lacking.iter().rev().copied());
        let wanted = Wanted { top, lowest, hash: Some(hashes[&top]), is_for_certificate: true };
        if let Some(answer) = keeper.fetch(&wanted)? {
            let found = answer.into_iter().filter_map(|block| block.certificate);
            certificates.extend(found.map(|certificate| (certificate.height, certificate)));
            skipped = 0;
        } else {
            lacking.truncate(lacking.len().saturating_sub(skipped));
            skipped = (2 * skipped + 1).min(MAX_SKIPPED);
        }
    }
    Ok(())
}

/// The lowest height that one answer can reach from `top` through the descending heights `below`,
/// without a gap.
pub(super) fn bottom_of_run(top: Seq, below: impl Iterator<Item = Seq>) -> Seq {
    let run = below.zip(1..ANSWER_BLOCKS as u64).take_while(|(height, down)| height.plus(*down) == top);
    top.minus(run.count() as u64)
}
