//! Disputed blocks (K4). After a restart, a replica executes its stored blocks again. If a
//! resulting header differs from the stored one, that block and all later ones are disputed. The
//! replica keeps the disputed blocks only as evidence. It replaces them with certified blocks,
//! which it fetches from the members. The replica may already have signed the disputed headers. To
//! avoid contradicting those signatures, it signs nothing more at the disputed heights.

use super::{BlockStore, name_of, numbers_on, remove_places, small_file};
use crate::disk::Disk;
use bincode::{Decode, Encode};
use quorate_types::{LedgerId, Seq};
use std::io;

pub(super) const NAME: &str = "disputed";
/// The file name suffix for copies of disputed blocks. The store keeps the copies as evidence.
const EVIDENCE_SUFFIX: &str = ".disputed";

/// The heights at which a replica may have signed wrong headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Disputed {
    /// The first height.
    pub from: Seq,
    /// The last height, inclusive.
    pub to: Seq,
}

pub(crate) fn read_disputed<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<Option<Disputed>> {
    small_file::read(disk, ledger, NAME)
}

/// Durably extends the disputed range to cover `from..=to`, and returns the new range.
fn widen<D: Disk>(disk: &mut D, ledger: LedgerId, from: Seq, to: Seq) -> io::Result<Disputed> {
    let earlier = read_disputed(disk, ledger)?.unwrap_or(Disputed { from, to });
    let disputed = Disputed { from: earlier.from.min(from), to: earlier.to.max(to) };
    small_file::write(disk, ledger, NAME, &disputed).map(|()| disputed)
}

/// Marks all heights up to `to` as disputed, so that the replica signs nothing more at these
/// heights. A replica whose state is damaged calls this function first, and then sets aside its
/// state and blocks.
pub(crate) fn abstain_up_to<D: Disk>(disk: &mut D, ledger: LedgerId, to: Seq) -> io::Result<()> {
    widen(disk, ledger, Seq::new(1), to).map(drop)
}

/// If the list of disputed heights is damaged, replaces it with all heights up to `to`. Returns
/// whether it was damaged.
pub(crate) fn replace_damaged_dispute<D: Disk>(disk: &mut D, ledger: LedgerId, to: Seq) -> io::Result<bool> {
    match read_disputed(disk, ledger) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            small_file::write(disk, ledger, NAME, &Disputed { from: Seq::new(1), to }).map(|()| true)
        }
        read => read.map(|_| false),
    }
}

impl<D: Disk> BlockStore<D> {
    /// The heights at which this replica signs nothing more.
    pub fn disputed(&self) -> Option<Disputed> {
        self.disputed
    }

    /// Sets aside all blocks from `height` on: copies their files as evidence, and removes these
    /// blocks from the store. The change is durable when this function returns. If the process
    /// crashes during this call, recovery finds the same header mismatch and repeats the call.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    ///
    /// # Panics
    /// If the block at `height` is not stored, or a stored certificate proves it.
    pub fn dispute(&mut self, height: Seq) -> io::Result<Disputed> {
        assert!(height > self.proven(), "a certified block cannot be disputed");
        let place = self.locate(height)?.expect("the disputed block must be stored").block;
        if self.sealed.iter().any(|head| head.reach > place.start()) {
            // Remove the `*.places` files, because they point to frames that are about to be
            // deleted.
            self.sync()?;
            remove_places(&mut self.disk)?;
            self.load(self.tip())?;
        }
        let at = self.at(height).expect("the disputed block must not be sealed");
        for file in numbers_on(&self.disk)?.into_iter().filter(|file| *file >= place.file()) {
            self.keep_as_evidence(&name_of(file))?;
        }
        let tip = self.tip();
        let disputed = widen(&mut self.disk, self.ledger, height, tip)?;
        self.disputed = Some(disputed);
        self.truncate(at).map(|()| disputed)
    }

    /// Durably removes the block with the index `at` in `self.blocks`, and all frames after it. No
    /// sealed file may point to these frames.
    pub(super) fn truncate(&mut self, at: usize) -> io::Result<()> {
        let place = self.blocks[at].block;
        let (file, offset) = (place.file(), place.offset());
        // The newest file is removed first, so that a crash leaves no gap between files.
        for later in numbers_on(&self.disk)?.into_iter().rev().filter(|other| *other > file) {
            self.disk.remove(&name_of(later))?;
        }
        self.disk.truncate(&name_of(file), offset as u64)?;
        self.disk.sync(&name_of(file))?;
        self.disk.sync_directory()?;
        self.blocks.truncate(at);
        for kept in &mut self.blocks {
            kept.certificate = kept.certificate.filter(|other| other.is_before(place));
        }
        (self.file, self.offset) = (file, offset);
        self.closed.retain(|end| end.file < file);
        self.synced = self.synced.min(self.end());
        self.certified = self.below_first();
        self.advance_certified();
        self.dirty.retain(|other| *other < file);
        Ok(())
    }

    fn keep_as_evidence(&mut self, name: &str) -> io::Result<()> {
        let copy = format!("{name}{EVIDENCE_SUFFIX}");
        if self.disk.list()?.contains(&copy) {
            self.disk.remove(&copy)?;
        }
        let bytes = self.disk.read(name)?;
        self.disk.create(&copy, 0)?;
        self.disk.write_at(&copy, 0, &bytes)?;
        self.disk.sync(&copy)
    }
}
