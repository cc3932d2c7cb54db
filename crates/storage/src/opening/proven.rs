//! Reads those blocks of a source that are proven to be the old ledger's, however many others the
//! source lacks. A block is proven if the chain of headers leads from it to a certified or a known
//! header.

use crate::blocks::audit::read_surviving;
use crate::blocks::{Entry, StoredBlock};
use crate::disk::Disk;
use quorate_crypto::{HashedBatch, header_hash, merkle_root};
use quorate_types::{BlockCertificate, Digest, Header, LedgerId};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::ops::Range;

/// How far a certificate may lie behind its block. This far apart, signatures are verified, too.
const RECENT_BLOCKS: usize = 4_096;

/// What proves a block.
pub(super) struct Proofs<'a> {
    pub(super) ledger: LedgerId,
    /// The hashes of some headers of the old ledger.
    pub(super) known: BTreeSet<Digest>,
    /// Whether a quorum of the old ledger has signed a certificate.
    pub(super) is_signed: &'a dyn Fn(&BlockCertificate) -> bool,
}

/// Blocks that follow each other in the files, and in the chain of headers. A block's *position*
/// counts the blocks before it in the files, since heights could repeat in a forged source.
#[derive(Default)]
struct Run {
    /// The positions of the proven blocks.
    proven: Range<u64>,
    /// The hashes of the latest headers, each with its position.
    recent: VecDeque<(Digest, u64)>,
    /// Certificates that name a header of the run, each with its position. They are not verified yet.
    claims: Vec<(u64, BlockCertificate)>,
}

impl Run {
    fn settle(&mut self, proofs: &Proofs<'_>) {
        self.claims.sort_unstable_by_key(|(position, _)| *position);
        let mut helpful =
            self.claims.drain(..).rev().take_while(|(position, _)| *position >= self.proven.end);
        if let Some((position, _)) = helpful.find(|(_, certificate)| (proofs.is_signed)(certificate)) {
            self.proven.end = position + 1;
        }
    }

    fn close(mut self, proofs: &Proofs<'_>) -> Option<Range<u64>> {
        self.settle(proofs);
        Some(self.proven).filter(|proven| !proven.is_empty())
    }
}

/// The positions of the proven blocks, in order.
fn positions(
    disk: &impl Disk,
    proofs: &Proofs<'_>,
    progress: &mut impl FnMut(u64),
) -> io::Result<Vec<Range<u64>>> {
    let (mut found, mut run, mut position) = (Vec::new(), Run::default(), 0);
    read_surviving(disk, proofs.ledger, |entry, read| {
        match entry {
            Entry::Block(stored) => {
                let (header, hash) = (&stored.block.header, header_hash(&stored.block.header));
                if run.recent.back().is_none_or(|(last, _)| *last != header.parent) {
                    let next = Run { proven: position..position, ..Run::default() };
                    found.extend(std::mem::replace(&mut run, next).close(proofs));
                }
                if run.recent.len() == RECENT_BLOCKS {
                    run.recent.pop_front();
                }
                run.recent.push_back((hash, position));
                position += 1;
                if proofs.known.contains(&hash) {
                    run.proven.end = position;
                }
            }
            Entry::Certificate(certificate) => {
                let named = run.recent.iter().rfind(|(hash, _)| *hash == certificate.header);
                run.claims.extend(named.map(|(_, position)| (*position, certificate)));
                if run.claims.len() == RECENT_BLOCKS {
                    run.settle(proofs);
                }
            }
        }
        progress(read);
        Ok(())
    })?;
    found.extend(run.close(proofs));
    Ok(found)
}

/// Passes each block on `disk` with a proven header to `see`, which must check the block's content
/// with [`matches_header`] before it uses any. Reads the files twice, and calls `progress` with the
/// bytes read so far.
pub(super) fn read_proven(
    disk: &impl Disk,
    proofs: &Proofs<'_>,
    mut progress: impl FnMut(u64),
    mut see: impl FnMut(&StoredBlock) -> io::Result<()>,
) -> io::Result<()> {
    let mut before = 0;
    let proven = positions(disk, proofs, &mut |read| {
        before = read;
        progress(read);
    })?;
    let mut position = 0;
    read_surviving(disk, proofs.ledger, |entry, read| {
        progress(before + read);
        let Entry::Block(stored) = entry else { return Ok(()) };
        let range = proven.get(proven.partition_point(|range| range.end <= position));
        let is_proven = range.is_some_and(|range| range.contains(&position));
        position += 1;
        if is_proven { see(&stored) } else { Ok(()) }
    })
}

/// Whether the transactions and the results of `stored` are those that its header names.
pub(super) fn matches_header(stored: &StoredBlock) -> bool {
    let Header { batch_digest, results_root, .. } = stored.block.header;
    stored.block.batch.clone().map(HashedBatch::new).is_some_and(|batch| {
        let leaves = batch.ids().iter().zip(&stored.results).map(|(id, result)| result.leaf_bytes(id));
        batch.digest() == batch_digest && merkle_root(leaves) == results_root
    })
}
