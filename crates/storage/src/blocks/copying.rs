//! Fills a new store with the blocks of another folder, in one pass (D10). The pass checks all hashes
//! and no signature. So the blocks are proven only once the caller has verified a certificate.

use super::audit::{AuditError, read_frames};
use super::location::{BlockLocation, FrameLocation};
use super::old::matches_header;
use super::reader::{ReadFrame, WINDOW_BYTES};
use super::{BlockStore, Entry, StoredBlock, read_entry};
use crate::disk::Disk;
use crate::frame::{FrameBinding, Position};
use quorate_crypto::header_hash;
use quorate_types::{BlockCertificate, Digest, Seq};
use std::collections::VecDeque;
use std::io;

/// Why blocks cannot be copied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error("{0}")]
    Source(AuditError),
    #[error("{0}")]
    Target(#[from] io::Error),
    /// The frames are intact, but this block does not fit into one chain with the rest.
    #[error("block {0}: {1}")]
    Unchained(Seq, &'static str),
}

struct Copier<'a, D> {
    store: &'a mut BlockStore<D>,
    /// The frames that follow the store's last one, and are not written yet.
    pending: Vec<u8>,
    /// The header hash of each unsealed block.
    hashes: VecDeque<Digest>,
    sealed_below: Seq,
    late: u64,
}

impl<D: Disk> Copier<'_, D> {
    /// Adds `entry`, which the source has in `frame` of the block file `file`.
    fn add(&mut self, entry: &Entry, file: u64, frame: &ReadFrame<'_>) -> Result<(), CopyError> {
        if self.store.offset + self.pending.len() >= self.store.file_bytes {
            self.flush()?;
            self.store.continue_with(self.store.file + 1);
            self.seal()?;
        }
        let at = Position { file: self.store.file, offset: self.store.offset + self.pending.len() };
        let place = FrameLocation::new(at.file, at.offset, frame.bytes.len());
        match entry {
            Entry::Block(stored) => self.add_block(stored, place)?,
            Entry::Certificate(certificate) => self.add_certificate(certificate, place)?,
        }
        // A checksum covers the position of its frame, so a frame that moves needs a new one.
        if (at.file, at.offset) == (file, frame.offset) {
            self.pending.extend_from_slice(frame.bytes);
        } else {
            let binding = FrameBinding::new(self.store.ledger, at.file).writing(self.store.checksum);
            binding.write(at.offset, Position::default(), frame.payload, &mut self.pending);
        }
        if self.pending.len() >= WINDOW_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn add_block(&mut self, stored: &StoredBlock, place: FrameLocation) -> Result<(), CopyError> {
        let (header, height) = (&stored.block.header, self.store.tip().next());
        // The last block is never sealed. Block 1 needs no parent, since later hashes prove it.
        let of_base = || self.store.base().map(|base| header_hash(&base.header));
        let parent = self.hashes.back().copied().or_else(of_base);
        if header.height != height || parent.is_some_and(|parent| parent != header.parent) {
            return Err(CopyError::Unchained(height, "it does not follow the previous block"));
        }
        if !matches_header(stored) {
            return Err(CopyError::Unchained(height, "its transactions or results do not match its header"));
        }
        self.hashes.push_back(header_hash(header));
        self.store.blocks.push_back(BlockLocation { block: place, certificate: None });
        Ok(())
    }

    fn add_certificate(
        &mut self,
        &BlockCertificate { height, header: named, .. }: &BlockCertificate,
        place: FrameLocation,
    ) -> Result<(), CopyError> {
        let at = self.store.at(height);
        let hash = match at {
            Some(at) => Some(self.hashes[at]),
            // A pruned store may still have certificates of the blocks that it has removed.
            None if height < self.store.below_first() => return Ok(()),
            None => self.store.header_by_hash(height, named)?.as_ref().map(header_hash),
        };
        if hash != Some(named) {
            return Err(CopyError::Unchained(height, "its certificate is for another header"));
        }
        if let Some(at) = at {
            self.store.blocks[at].certificate = Some(place);
            self.store.advance_certified();
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.pending.is_empty() {
            self.store.write_frames(&self.pending)?;
            self.pending.clear();
        }
        Ok(())
    }

    /// Syncs the store, and seals the files that expect no more certificates. Neither the memory nor
    /// the open files then grow with the ledger, and the first start reads only the last files.
    fn seal(&mut self) -> io::Result<()> {
        let settled = self.store.certified().max(self.store.tip().minus(self.late));
        self.store.sync()?;
        self.store.seal(settled.min(self.sealed_below))?;
        self.hashes.drain(..self.hashes.len() - self.store.blocks.len());
        Ok(())
    }
}

impl<D: Disk> BlockStore<D> {
    /// Durably copies the entries of `source` into this store, which must have the same base and no
    /// block. Checks that they form one chain, and that each certificate names its block. `see` gets
    /// each entry, and the number of bytes read so far.
    ///
    /// Seals files below the block `sealed_below`. A block's certificate may come `late` blocks after it.
    pub(crate) fn copy_from(
        &mut self,
        source: &impl Disk,
        (sealed_below, late): (Seq, u64),
        mut see: impl FnMut(Entry, u64),
    ) -> Result<(), CopyError> {
        let (ledger, mut added) = (self.ledger, Ok(()));
        let mut copier =
            Copier { store: self, pending: Vec::new(), hashes: VecDeque::new(), sealed_below, late };
        let read = read_frames(source, ledger, |entry, file, frame, read| {
            added = copier.add(&entry, file, frame).map(|()| see(entry, read));
            added.is_ok()
        });
        read.map_err(CopyError::Source).and(added)?;
        copier.flush()?;
        Ok(copier.seal()?)
    }

    /// Durably removes the blocks above `last`, and keeps the certificates of the others. `last` must
    /// not be below the `sealed_below` of [`BlockStore::copy_from`].
    pub(crate) fn keep_up_to(&mut self, last: Seq) -> io::Result<()> {
        let Some(at) = self.at(last.next()) else { return Ok(()) };
        let places = self.blocks.range(..at).filter_map(|kept| kept.certificate);
        let late: Vec<Entry> = places
            .filter(|place| self.blocks[at].block.is_before(*place))
            .map(|place| read_entry(&self.disk, self.ledger, place))
            .collect::<io::Result<_>>()?;
        self.truncate(at)?;
        for entry in late {
            if let Entry::Certificate(certificate) = entry {
                self.append_certificate(certificate)?;
            }
        }
        self.sync()
    }
}
