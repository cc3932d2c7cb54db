//! The append-only log that holds the pages of the state tree, as a sequence of files. Each file is
//! named after the address of its first page.
//!
//! Files that hold only garbage can be removed from the middle of the log, which leaves a *hole*.
//! The files of a manifest must cover all its addresses, so a commit puts a sparse file into each
//! hole. Such a file takes no space, and is removed in its turn like any other.

use super::folder::{Folder, damaged, unreadable};
use crate::disk::{Access, OpenFile};
use quorate_ledger::tree::{PageLog, PageReader};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(super) const SUFFIX: &str = ".pages";
/// How many bytes of pages the log buffers before it writes them.
const WRITE_BYTES: usize = 256 << 10;
/// The log starts a new page file only when the current file holds at least `1 / FILES_PER_LOG` of
/// the bytes in all page files. A large log therefore has large files, which limits the number of
/// open files.
const FILES_PER_LOG: u64 = 24;

pub(super) fn name_of(start: u64) -> String {
    format!("{start:016x}{SUFFIX}")
}

/// Consecutive page files, each with the address of its first page.
#[derive(Clone, Default)]
struct Files(Vec<(u64, Arc<dyn OpenFile>)>);

impl Files {
    /// The index of the file that contains `address`, or zero if all files begin above `address`.
    fn index_of(&self, address: u64) -> usize {
        self.0.partition_point(|(start, _)| *start <= address).saturating_sub(1)
    }

    /// The files that overlap with `addresses`.
    fn within(&self, addresses: &Range<u64>) -> Self {
        let later = self.0[self.index_of(addresses.start)..].iter();
        Self(later.take_while(|(start, _)| *start < addresses.end).cloned().collect())
    }
}

impl PageReader for Files {
    fn read(&self, address: u64, page: &mut [u8]) -> io::Result<()> {
        let missing = || damaged(format!("the page at address {address:#x} is missing"));
        let (start, file) = self.0.get(self.index_of(address)).ok_or_else(missing)?;
        match file.read_into(address.checked_sub(*start).ok_or_else(missing)?, page) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(missing()),
            read => read.map_err(|error| unreadable(name_of(*start), error)),
        }
    }
}

struct Tail {
    files: Files,
    /// The address of the next page.
    end: u64,
    /// The pages below this address are durable or are being synced.
    synced: u64,
    /// The newest pages, which have not been written to a file yet.
    unwritten: Vec<u8>,
    /// The holes that this process has made.
    holes: Vec<Range<u64>>,
    /// A manifest may refer to the files that begin below this address.
    listed_below: u64,
    /// Whether the next page begins a new file, however small the last one is.
    closes_file: bool,
}

impl Tail {
    /// The size of all files, without the holes between them.
    fn bytes(&self) -> u64 {
        let first = self.files.0.first().map_or(self.end, |(start, _)| *start);
        let holes = self.holes.iter().filter(|hole| hole.start >= first);
        self.end - first - holes.map(|hole| hole.end - hole.start).sum::<u64>()
    }
}

/// The files that hold the pages of the state tree. Two threads share them: the execution thread
/// appends pages, and the checkpoint thread syncs and removes files. The checkpoint thread holds no
/// lock while it waits for the disk.
pub(super) struct PageFiles {
    folder: Arc<Folder>,
    file_bytes: u64,
    tail: Mutex<Tail>,
}

impl PageFiles {
    /// Opens the existing page files. `starts` holds the address of each file's first page, and
    /// `end` is the address at which the next page will be written.
    pub(super) fn open(
        folder: &Arc<Folder>,
        (starts, end): (&[u64], u64),
        file_bytes: u64,
        access: Access,
    ) -> io::Result<Self> {
        let mut files = Files::default();
        for (start, next) in starts.iter().zip(starts.iter().skip(1).chain([&end])) {
            files.0.push((*start, folder.open(&name_of(*start), next.saturating_sub(*start), access)?));
        }
        Ok(Self {
            folder: folder.clone(),
            file_bytes,
            tail: Mutex::new(Tail {
                files,
                end,
                synced: end,
                unwritten: Vec::new(),
                holes: Vec::new(),
                listed_below: end,
                closes_file: false,
            }),
        })
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn flush(&self, tail: &mut Tail) -> io::Result<()> {
        if let Some((start, file)) = tail.files.0.last().filter(|_| !tail.unwritten.is_empty()) {
            self.folder.write(&**file, tail.end - tail.unwritten.len() as u64 - start, &tail.unwritten)?;
            tail.unwritten.clear();
        }
        Ok(())
    }

    /// The first address of each file that overlaps with `addresses`, for a manifest. First fills the
    /// holes among them with durable sparse files.
    pub(super) fn starts(&self, addresses: &Range<u64>) -> io::Result<Vec<u64>> {
        let holes: Vec<_> = {
            let tail = &mut *self.tail();
            tail.listed_below = tail.listed_below.max(addresses.end);
            let is_open = |hole: &&Range<u64>| tail.files.0.iter().all(|(start, _)| *start != hole.start);
            tail.holes
                .iter()
                .filter(|hole| addresses.contains(&hole.start))
                .filter(is_open)
                .cloned()
                .collect()
        };
        for hole in holes {
            let file = self.folder.open(&name_of(hole.start), 0, Access::Create)?;
            self.folder.write(&*file, hole.end - hole.start - 1, &[0])?;
            file.sync()?;
            let files = &mut self.tail().files.0;
            files.insert(files.partition_point(|(start, _)| *start < hole.start), (hole.start, file));
        }
        Ok(self.tail().files.within(addresses).0.iter().map(|(start, _)| *start).collect())
    }

    /// How many bytes were appended after the last sync began.
    pub(super) fn unsynced_bytes(&self) -> u64 {
        let tail = self.tail();
        tail.end - tail.synced
    }

    /// Syncs all pages that have been written to a file. Does not sync the directory, so the names
    /// of new files may not be durable yet.
    pub(super) fn sync(&self) -> io::Result<()> {
        let files = {
            let tail = &mut *self.tail();
            let written = tail.end - tail.unwritten.len() as u64;
            tail.files.within(&(std::mem::replace(&mut tail.synced, written)..written))
        };
        files.0.iter().try_for_each(|(_, file)| file.sync())
    }

    /// Removes the files that end at or below `address`. Their disk space is freed once no snapshot
    /// has them open.
    pub(super) fn remove_below(&self, address: u64) -> io::Result<()> {
        let old: Vec<_> = {
            let tail = &mut *self.tail();
            tail.holes.retain(|hole| hole.end > address);
            let count = tail.files.index_of(address);
            tail.files.0.drain(..count).collect()
        };
        self.remove(old)
    }

    fn remove(&self, old: Vec<(u64, Arc<dyn OpenFile>)>) -> io::Result<()> {
        old.into_iter().try_for_each(|(start, _)| self.folder.disk.by_name().remove(&name_of(start)))
    }
}

impl PageLog for PageFiles {
    fn append(&self, page: &[u8]) -> io::Result<u64> {
        let tail = &mut *self.tail();
        let address = tail.end;
        let is_full = std::mem::take(&mut tail.closes_file)
            || tail.files.0.last().is_none_or(|(last, _)| {
                address - last >= self.file_bytes && address - last >= tail.bytes() / FILES_PER_LOG
            });
        if is_full || tail.unwritten.len() >= WRITE_BYTES {
            self.flush(tail)?;
        }
        if is_full {
            tail.files.0.push((address, self.folder.open(&name_of(address), 0, Access::Create)?));
        }
        tail.unwritten.extend_from_slice(page);
        tail.end += page.len() as u64;
        Ok(address)
    }

    fn reader(&self, oldest: u64) -> io::Result<Arc<dyn PageReader>> {
        let tail = &mut *self.tail();
        self.flush(tail)?;
        Ok(Arc::new(tail.files.within(&(oldest..u64::MAX))))
    }

    /// Removes the files that lie wholly within `addresses`.
    fn release(&self, addresses: Range<u64>) -> io::Result<()> {
        let old = {
            let tail = &mut *self.tail();
            let from = addresses.start.max(tail.listed_below);
            let first = tail.files.0.partition_point(|(start, _)| *start < from);
            let kept = tail.files.index_of(addresses.end);
            // Garbage in the last file can go only after that file has ended.
            tail.closes_file = kept + 1 == tail.files.0.len();
            if first >= kept {
                return Ok(());
            }
            // A hole ends where a file begins, so only its start can reach beyond these files.
            let (start, end) = (tail.files.0[first].0, tail.files.0[kept].0);
            let joined = tail.holes.extract_if(.., |hole| (start..=end).contains(&hole.end));
            let start = joined.fold(start, |start, hole| start.min(hole.start));
            tail.holes.push(start..end);
            tail.files.0.drain(first..kept).collect()
        };
        self.remove(old)
    }
}
