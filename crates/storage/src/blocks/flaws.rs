//! Keeps track of the block files that are known to be damaged, and looks for damage (D8).

use super::location::FrameLocation;
use super::old::{Keeper, unless_damaged};
use super::places::Head;
use super::reader::FrameReader;
use super::{BlockStore, base, dispute, is_unreadable, small_file};
use crate::disk::Disk;
use quorate_types::{LedgerId, Seq};
use std::collections::BTreeSet;
use std::io;
use std::sync::{MutexGuard, PoisonError};

/// The small file that lists the damaged files, so that a restart does not forget them.
const NAME: &str = "flawed";

/// Reads the list. A damaged list counts as empty, since [`check`] finds the damage again.
pub(super) fn read<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<BTreeSet<u64>> {
    match small_file::read::<Vec<u64>, D>(disk, ledger, NAME) {
        Err(error) if is_unreadable(&error) => Ok(BTreeSet::new()),
        files => Ok(files?.into_iter().flatten().collect()),
    }
}

pub(super) fn write<D: Disk>(disk: &mut D, ledger: LedgerId, files: &BTreeSet<u64>) -> io::Result<()> {
    if !files.is_empty() {
        return small_file::write(disk, ledger, NAME, &files.iter().copied().collect::<Vec<_>>());
    }
    remove(disk)
}

pub(super) fn remove<D: Disk>(disk: &mut D) -> io::Result<()> {
    if disk.list()?.iter().any(|name| name == NAME) {
        disk.remove(NAME).and_then(|()| disk.sync_directory())
    } else {
        Ok(())
    }
}

impl<D: Disk> BlockStore<D> {
    /// The numbers of the block files, oldest first.
    pub fn files(&self) -> Vec<u64> {
        let closed = self.sealed.iter().map(|head| &head.end).chain(&self.closed);
        closed.map(|end| end.file).chain((self.offset > 0).then_some(self.file)).collect()
    }

    /// The length of block file `file`, and its head if it is sealed.
    pub(super) fn extent(&self, file: u64) -> Option<(usize, Option<Head>)> {
        if let Ok(at) = self.sealed.binary_search_by_key(&file, |head| head.end.file) {
            return Some((self.sealed[at].end.offset, Some(self.sealed[at])));
        }
        let open = Some(self.end()).filter(|end| end.offset > 0);
        self.closed.iter().chain(&open).find(|end| end.file == file).map(|end| (end.offset, None))
    }

    pub(super) fn flaws(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.flawed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes on the `result` of a read in `file` or in its `*.places` file, and notes any damage.
    pub(super) fn noting<T>(&self, file: u64, result: io::Result<T>) -> io::Result<T> {
        if result.as_ref().is_err_and(is_unreadable) {
            self.flaws().insert(file);
        }
        result
    }

    /// The file whose mending brings back the certificate of block `height`, which should be at `place`. A
    /// certificate may come a file later than its block. If that file is gone, the block's own file takes it.
    pub(super) fn file_to_mend(&self, height: Seq, place: FrameLocation) -> u64 {
        let own = self.sealed_from(height).first().filter(|_| self.extent(place.file()).is_none());
        own.map_or(place.file(), |head| head.end.file)
    }

    /// The numbers of the block files that are known to be damaged, oldest first.
    pub fn damaged_files(&self) -> Vec<u64> {
        self.flaws().iter().copied().filter(|file| self.extent(*file).is_some()).collect()
    }

    /// The heights of the first and the last block in block file `file`.
    pub fn heights_in(&self, file: u64) -> (Seq, Seq) {
        if let Some((_, Some(head))) = self.extent(file) {
            return (head.first, head.last());
        }
        let last_of = |file| self.last_sealed().plus(self.unsealed_up_to(file) as u64);
        (last_of(file - 1).next(), last_of(file))
    }

    /// Stores the list of damaged files, if it has changed.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn store_damaged_files(&mut self) -> io::Result<()> {
        let files = self.damaged_files().into_iter().collect();
        if read(&self.disk, self.ledger)? == files {
            Ok(())
        } else {
            write(&mut self.disk, self.ledger, &files)
        }
    }

    /// Checks the files `base` and `disputed`, and writes them again from memory if they are
    /// damaged or missing. Returns the names of the files that it has written.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn restore_small_files(&mut self) -> io::Result<Vec<&'static str>> {
        let (disk, ledger, mut written) = (&mut self.disk, self.ledger, Vec::new());
        if let Some(base) = &self.base
            && !base::read_base(disk, ledger).is_ok_and(|read| read.is_some())
        {
            base::write_base(disk, ledger, base)?;
            written.push(base::NAME);
        }
        if let Some(disputed) = &self.disputed
            && !dispute::read_disputed(disk, ledger).is_ok_and(|read| read.is_some())
        {
            small_file::write(disk, ledger, dispute::NAME, disputed)?;
            written.push(dispute::NAME);
        }
        Ok(written)
    }
}

/// Reads block file `file` and its `*.places` file through `disk`, a second handle on the store's
/// directory. Any damage then shows in [`BlockStore::damaged_files`].
///
/// # Errors
/// If the disk or `keeper` fails.
pub fn check<D: Disk>(disk: &D, keeper: &mut impl Keeper<D>, file: u64) -> io::Result<()> {
    let (ledger, extent) = keeper.with_store(|store| Ok((store.ledger, store.extent(file))))?;
    let Some((length, head)) = extent else { return Ok(()) };
    let mut is_intact = || {
        let (mut reader, mut offset) = (FrameReader::new(disk, ledger, file, 0)?, 0);
        while offset < length {
            let Some(frame) = reader.next(disk)? else { return Ok(false) };
            offset += frame.bytes.len();
            keeper.pace(frame.bytes.len())?;
        }
        let Some(head) = head else { return Ok(true) };
        let locations = head.locations(disk, ledger)?;
        for (height, kept) in (head.first.get()..).map(Seq::new).zip(&locations) {
            // No check of a later file shows that it lacks such a certificate. The read notes that.
            if kept.certificate.is_some_and(|place| place.file() != file) {
                keeper.with_store(|store| unless_damaged(store.stored_certificate(height)))?;
            }
        }
        let has_holes = locations.iter().any(|kept| kept.block.is_hole());
        Ok(!has_holes && Head::read(disk, ledger, file).is_some())
    };
    if !is_intact().or_else(|error| if is_unreadable(&error) { Ok(false) } else { Err(error) })? {
        keeper.with_store(|store| Ok(store.flaws().insert(file)))?;
    }
    Ok(())
}
