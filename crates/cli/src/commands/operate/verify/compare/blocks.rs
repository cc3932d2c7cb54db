//! Reads the blocks of two ledgers side by side, up to the first difference.

use super::difference::{Cause, Certified, Difference, SignedHeader, first_difference};
use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use quorate_crypto::header_hash;
use quorate_proof::TrustRoot;
use quorate_proof::chain::match_header;
use quorate_storage::blocks::Entry;
use quorate_storage::blocks::audit::{AuditError, Tail, read_entries};
use quorate_storage::{RealDisk, StoredBlock};
use quorate_types::{BlockCertificate, Header, Seq};
use std::cmp::Ordering;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{Scope, ScopedJoinHandle};

/// How many entries a reader thread may buffer ahead of the comparison.
const QUEUE_ENTRIES: usize = 256;

/// One of the two ledgers, read block by block.
pub(super) struct Side {
    entries: Receiver<Entry>,
    /// The header of the last pruned block, if old blocks were pruned. `next` returns this header
    /// first.
    removed: Option<Header>,
    /// The certificate of the last pruned block.
    certificate: Option<BlockCertificate>,
    /// The height of the last block that `next` returned, or zero if it has returned none.
    height: Seq,
}

/// What a ledger still has of one block: either the whole block, or only its header.
enum Known {
    /// Only the header, since the block was pruned.
    Header(Header),
    Stored(StoredBlock),
}

/// The result of comparing the blocks of two ledgers.
pub(super) enum Comparison {
    /// The ledgers are equal up to the last block that both have. The field is the height of that
    /// block, or zero if neither ledger has a block.
    Equal(Seq),
    /// The ledgers differ. The field describes the first block in which they do.
    Different(Difference),
    /// The ledgers have no block in common. Each string describes where one ledger begins or ends.
    Disjoint([String; 2]),
}

impl Known {
    fn header(&self) -> &Header {
        match self {
            Self::Header(header) => header,
            Self::Stored(stored) => &stored.block.header,
        }
    }

    fn stored(&self) -> Option<&StoredBlock> {
        match self {
            Self::Header(_) => None,
            Self::Stored(stored) => Some(stored),
        }
    }
}

impl Side {
    /// Starts a thread that reads the blocks of a ledger. The thread's result says whether the
    /// thread reached the end of the ledger.
    pub(super) fn open<'scope, 'env>(
        scope: &'scope Scope<'scope, 'env>,
        files: &'env LedgerFiles,
        trust: &'env TrustRoot,
    ) -> Result<(Self, ScopedJoinHandle<'scope, Result<Tail, AuditError>>)> {
        let disk = RealDisk::open(&files.blocks).map_err(|error| Failure::io(&files.blocks, &error))?;
        let (removed, certificate) = files.base(trust)?.map(|base| (base.header, base.certificate)).unzip();
        let (into, entries) = sync_channel(QUEUE_ENTRIES);
        let reader =
            scope.spawn(move || read_entries(&disk, trust.ledger(), |entry, _| into.send(entry).is_ok()));
        Ok((Self { entries, removed, certificate, height: Seq::ZERO }, reader))
    }

    /// Returns the next block. If old blocks were pruned, the first call returns the header of the
    /// last pruned block.
    fn next(&mut self) -> Option<Known> {
        let stored = || {
            self.entries.iter().find_map(|entry| match entry {
                Entry::Block(stored) => Some(Known::Stored(stored)),
                Entry::Certificate(_) => None,
            })
        };
        let next = self.removed.take().map(Known::Header).or_else(stored)?;
        self.height = next.header().height;
        Some(next)
    }

    /// Finds the first certificate that proves `header`. That is either the block's own
    /// certificate, or the certificate of a later block whose chain of parent hashes leads back to
    /// `header` (M8). `header` must belong to the block that [`Side::next`] returned last. The
    /// search reads ahead in the ledger, so do not call `next` afterwards: it would skip blocks.
    fn signed(&mut self, header: &Header, trust: &TrustRoot) -> SignedHeader {
        let hash = header_hash(header);
        // The hash of `header`, followed by the hashes of the later headers that link back to it.
        let mut linked = vec![hash];
        let own = self.certificate.take().map(Entry::Certificate);
        let certified = own.into_iter().chain(self.entries.iter()).find_map(|entry| match entry {
            Entry::Block(stored) => {
                let next = &stored.block.header;
                if linked.last() == Some(&next.parent) {
                    linked.push(header_hash(next));
                }
                None
            }
            Entry::Certificate(certificate) => {
                let above = certificate.height.get().checked_sub(header.height.get())?;
                let proven = linked.get(usize::try_from(above).ok()?)?;
                if certificate.header != *proven {
                    return None;
                }
                let signers = trust.check_certificate(&certificate).ok()?;
                let members = trust.members_of(certificate.epoch)?;
                let signers = signers.iter().filter_map(|signer| Some(members.get(*signer)?.name.clone()));
                Some(Certified { height: certificate.height, signers: signers.collect() })
            }
        });
        SignedHeader { hash, certified }
    }

    /// Says where this ledger begins or ends, to explain why the two ledgers have no common block.
    /// `next` is the block at which the comparison stopped, or `None` if this ledger has no more
    /// blocks.
    fn extent(&self, next: Option<&Known>) -> String {
        match next {
            Some(Known::Header(header)) => format!("begins after block {}", header.height),
            Some(Known::Stored(stored)) => format!("begins at block {}", stored.block.header.height),
            None if self.height == Seq::ZERO => "has no blocks".to_owned(),
            None => format!("ends at block {}", self.height),
        }
    }
}

/// Compares the blocks that both ledgers have, up to the first difference.
pub(super) fn compare(mut left: Side, mut right: Side, trust: &TrustRoot) -> Comparison {
    let (mut a, mut b) = (left.next(), right.next());
    let mut equal = None;
    while let (Some(one), Some(other)) = (&a, &b) {
        let height = one.header().height;
        match height.cmp(&other.header().height) {
            // The ledgers may begin at different heights, because one has pruned more blocks.
            // Advance the ledger that is at the lower height, until the heights match.
            Ordering::Less => a = left.next(),
            Ordering::Greater => b = right.next(),
            Ordering::Equal => {
                if let Some(difference) = difference((&mut left, one), (&mut right, other), trust) {
                    return Comparison::Different(difference);
                }
                equal = Some(height);
                (a, b) = (left.next(), right.next());
            }
        }
    }
    match equal {
        Some(height) => Comparison::Equal(height),
        None if a.is_none() && b.is_none() => Comparison::Equal(Seq::ZERO),
        None => Comparison::Disjoint([left.extent(a.as_ref()), right.extent(b.as_ref())]),
    }
}

/// How two blocks of the same height differ; `None` if they are equal. If one side has pruned the
/// block, only the headers are compared.
fn difference(
    (left, a): (&mut Side, &Known),
    (right, b): (&mut Side, &Known),
    trust: &TrustRoot,
) -> Option<Difference> {
    let height = a.header().height;
    let stored = a.stored().zip(b.stored());
    if a.header() != b.header() {
        let first = stored.map_or_else(
            || "the headers differ, and one side has removed the block".to_owned(),
            |(a, b)| first_difference(a, b),
        );
        let headers = [left.signed(a.header(), trust), right.signed(b.header(), trust)];
        return Some(Difference { height, first, cause: Cause::Headers(headers) });
    }
    let (a, b) = stored.filter(|(a, b)| a != b)?;
    let faults = [a, b].map(|stored| match_header(&stored.block, &stored.results).err());
    Some(Difference { height, first: first_difference(a, b), cause: Cause::Contents(faults) })
}
