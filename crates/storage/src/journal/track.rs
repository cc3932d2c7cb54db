//! The files of one kind of record. Each is named after its first block, and has a frame for each record: the block's
//! height, and the record. A block belongs to the last file that begins at or before it, up to that file's first damage.

use super::lock;
use crate::frame::{Checksum, FrameBinding, Position};
use quorate_types::LedgerId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// A file ends after this many bytes or blocks.
const FILE_BYTES: usize = 4 << 20;
const FILE_BLOCKS: u64 = 16_384;
const CACHED_FILES: usize = 2;

#[derive(Clone, Copy)]
pub(super) struct Kind {
    extension: &'static str,
    /// Whether a file has all blocks up to its last frame, so that those without a frame have an empty record.
    is_gapless: bool,
}

pub(super) const EXPIRIES: Kind = Kind { extension: "expiries", is_gapless: true };
pub(super) const WRITES: Kind = Kind { extension: "writes", is_gapless: false };

struct Records {
    first: u64,
    last: u64,
    by_height: BTreeMap<u64, Arc<[u8]>>,
}

/// A file that is being written.
pub(super) struct Open {
    file: Arc<File>,
    records: Records,
    bytes: usize,
    /// The height in its last frame.
    written: u64,
}

pub(super) struct Track {
    folder: PathBuf,
    ledger: LedgerId,
    kind: Kind,
    firsts: Mutex<BTreeSet<u64>>,
    /// The file of the newest blocks.
    open: Mutex<Option<Open>>,
    /// The files with frames that are not durable, by their first blocks.
    unsynced: Mutex<BTreeMap<u64, Arc<File>>>,
    has_new_file: Mutex<bool>,
    cached: Mutex<VecDeque<Arc<Records>>>,
}

impl Track {
    pub(super) fn open(folder: &Path, ledger: LedgerId, kind: Kind) -> Self {
        let paths = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let firsts = paths.filter(|path| path.extension().is_some_and(|found| found == kind.extension));
        let firsts = Mutex::new(firsts.filter_map(|path| path.file_stem()?.to_str()?.parse().ok()).collect());
        let (open, unsynced, has_new_file, cached) = Default::default();
        Self { folder: folder.to_owned(), ledger, kind, firsts, open, unsynced, has_new_file, cached }
    }

    fn path(&self, first: u64) -> PathBuf {
        self.folder.join(format!("{first:020}.{}", self.kind.extension))
    }

    fn binding(&self, first: u64) -> FrameBinding {
        FrameBinding::new(self.ledger, first).writing(Checksum::Quick)
    }

    pub(super) fn next_first(&self, height: u64) -> Option<u64> {
        lock(&self.firsts).range(height.checked_add(1)?..).next().copied()
    }

    pub(super) fn add(&self, height: u64, record: &[u8]) {
        self.add_to(&mut lock(&self.open), height, record);
    }

    /// Adds a record to `open`, or to a new file, which replaces one of the same name. Returns whether it has.
    pub(super) fn add_to(&self, open: &mut Option<Open>, height: u64, record: &[u8]) -> bool {
        let goes_on = |Open { records: Records { first, last, .. }, bytes, .. }: &Open| {
            (height == last + 1 || (height > *last && !self.kind.is_gapless))
                && *bytes < FILE_BYTES
                && height - first < FILE_BLOCKS
                && self.next_first(*first).is_none_or(|next| next > height)
        };
        if !open.as_ref().is_some_and(goes_on) {
            self.close(open.take());
            *open = self.create(height).ok();
        }
        let Some(file) = open else { return false };
        file.records.last = height;
        if !record.is_empty() {
            file.records.by_height.insert(height, record.into());
            if self.write(file, record).is_err() {
                *open = None;
            }
        }
        open.is_some()
    }

    fn create(&self, first: u64) -> io::Result<Open> {
        std::fs::create_dir_all(&self.folder)?;
        let file = Arc::new(File::create(self.path(first))?);
        lock(&self.firsts).insert(first);
        lock(&self.cached).retain(|records| records.first != first);
        *lock(&self.has_new_file) = true;
        Ok(Open {
            file,
            records: Records { first, last: first, by_height: BTreeMap::new() },
            bytes: 0,
            written: 0,
        })
    }

    /// Writes the frame of the file's last block.
    fn write(&self, open: &mut Open, record: &[u8]) -> io::Result<()> {
        let (Records { first, last, .. }, mut frame) = (&open.records, Vec::new());
        self.binding(*first).write_with(open.bytes, Position::default(), &mut frame, |payload| {
            payload.extend(last.to_be_bytes());
            payload.extend(record);
        });
        (&*open.file).write_all(&frame)?;
        lock(&self.unsynced).insert(*first, open.file.clone());
        (open.bytes, open.written) = (open.bytes + frame.len(), *last);
        Ok(())
    }

    /// Lets the file say that it has the blocks after its last record.
    fn write_end(&self, open: &mut Open) -> io::Result<()> {
        if open.written == open.records.last { Ok(()) } else { self.write(open, &[]) }
    }

    pub(super) fn close(&self, open: Option<Open>) {
        _ = open.map(|mut open| self.write_end(&mut open));
    }

    pub(super) fn sync(&self) {
        lock(&self.open).take_if(|open| self.write_end(open).is_err());
        let files = std::mem::take(&mut *lock(&self.unsynced));
        files.values().for_each(|file| _ = file.sync_data());
        if std::mem::take(&mut *lock(&self.has_new_file)) {
            _ = File::open(&self.folder).and_then(|folder| folder.sync_all());
        }
    }

    pub(super) fn prune(&self, first_kept: u64) {
        let ends =
            |first: u64| self.next_first(first).unwrap_or(u64::MAX).min(first.saturating_add(FILE_BLOCKS));
        let oldest = || lock(&self.firsts).first().copied();
        while let Some(first) = oldest().filter(|first| ends(*first) <= first_kept) {
            lock(&self.open).take_if(|open| open.records.first == first);
            lock(&self.firsts).remove(&first);
            _ = std::fs::remove_file(self.path(first));
        }
    }

    /// Looks at the file to which `height` belongs.
    fn with_file<T>(&self, height: u64, look: impl FnOnce(&Records) -> T) -> Option<T> {
        let first = *lock(&self.firsts).range(..=height).next_back()?;
        if let Some(open) = lock(&self.open).as_ref().filter(|open| open.records.first == first) {
            return Some(look(&open.records));
        }
        let cached = lock(&self.cached).iter().find(|one| one.first == first && one.last >= height).cloned();
        let records = cached.unwrap_or_else(|| {
            let (read, mut cached) = (Arc::new(self.read(first)), lock(&self.cached));
            cached.truncate(CACHED_FILES - 1);
            cached.push_front(read.clone());
            read
        });
        Some(look(&records))
    }

    fn read(&self, first: u64) -> Records {
        let (bytes, mut offset) = (std::fs::read(self.path(first)).unwrap_or_default(), 0);
        let mut records = Records { first, last: first.saturating_sub(1), by_height: BTreeMap::new() };
        while let Some(frame) = self.binding(first).read(&bytes, offset)
            && let Some((height, record)) = frame.payload.split_first_chunk()
        {
            (records.last, offset) = (u64::from_be_bytes(*height), frame.end);
            records.by_height.insert(records.last, record.into());
        }
        records
    }

    pub(super) fn get(&self, height: u64) -> Option<Arc<[u8]>> {
        self.with_file(height, |records| {
            let is_covered = self.kind.is_gapless && height <= records.last;
            records.by_height.get(&height).cloned().or_else(|| is_covered.then(Arc::default))
        })?
    }

    /// The first block of the gap in which `height` lies.
    pub(super) fn gap_begins(&self, height: u64) -> u64 {
        self.with_file(height, |records| records.last + 1).unwrap_or(1)
    }
}
