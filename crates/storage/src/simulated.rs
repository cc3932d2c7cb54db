//! A simulated disk in memory. It behaves like a real disk behind a page cache, and tests can make
//! it fail.
//!
//! Until a power cut, all writes are visible to every process, whether or not they were synced. A
//! power cut can undo unsynced directory operations, and all or part of each unsynced write. If a
//! sync fails, the disk gives up on the pending writes: later syncs succeed without making them
//! durable. The affected bytes become durable only if they are written again. Linux behaves the
//! same way: it reports each failure once, and then treats the unwritten pages as clean.

mod handles;

use crate::disk::Disk;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const EIO: i32 = 5;

#[derive(Clone, Debug, Default)]
struct Content {
    durable: Vec<u8>,
    current: Vec<u8>,
    /// The changes that a power cut can undo, in order.
    pending: Vec<Change>,
    /// The offset of a byte that cannot be read.
    unreadable: Option<usize>,
}

/// An unsynced write or truncation, which a power cut can undo.
#[derive(Clone, Debug)]
enum Change {
    Write {
        offset: usize,
        bytes: Vec<u8>,
        /// Whether a sync of this write has failed. If so, later syncs skip the write.
        clean: bool,
    },
    /// The file was truncated to this length. The next successful sync makes the truncation
    /// durable, even if an earlier sync failed. Truncations differ from writes in this respect,
    /// because file systems record them in their journal.
    Truncate(usize),
}

impl Change {
    fn write(offset: usize, bytes: &[u8]) -> Self {
        Self::Write { offset, bytes: bytes.to_vec(), clean: false }
    }

    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes, .. } => overwrite(content, *offset, bytes),
            Self::Truncate(len) => content.truncate(*len),
        }
    }

    /// Cuts the byte range `start..end` out of this write, and returns the remaining pieces. Used
    /// when a later change overwrites that range. Returns a truncation unchanged.
    fn without(self, start: usize, end: usize) -> Vec<Self> {
        let Self::Write { offset, bytes, clean } = self else { return vec![self] };
        let piece = |from: usize, to: usize| {
            let bytes = bytes.get(from..to).filter(|bytes| !bytes.is_empty())?.to_vec();
            Some(Self::Write { offset: offset + from, bytes, clean })
        };
        let before = piece(0, start.saturating_sub(offset).min(bytes.len()));
        let after = piece(end.saturating_sub(offset), bytes.len());
        before.into_iter().chain(after).collect()
    }
}

impl Content {
    /// Makes all pending changes durable, except writes whose sync has failed.
    fn sync(&mut self) {
        let mut clean: Vec<Change> = Vec::new();
        for change in std::mem::take(&mut self.pending) {
            let (start, end) = match &change {
                Change::Write { clean: true, .. } => {
                    clean.push(change);
                    continue;
                }
                Change::Write { offset, bytes, .. } => (*offset, offset + bytes.len()),
                Change::Truncate(len) => (*len, usize::MAX),
            };
            change.apply(&mut self.durable);
            clean = clean.into_iter().flat_map(|earlier| earlier.without(start, end)).collect();
        }
        self.pending = clean;
    }

    /// Syncs the file, and returns both copies of its bytes so that the caller can corrupt them.
    /// The caller must change both copies: reads use `current`, and a power cut restores `durable`.
    fn at_rest(&mut self) -> [&mut Vec<u8>; 2] {
        self.sync();
        [&mut self.durable, &mut self.current]
    }

    /// Simulates a failed sync. The operating system then marks the unwritten pages as clean, so
    /// later syncs skip them. This method marks all pending writes in the same way.
    fn fail_sync(&mut self) {
        for change in &mut self.pending {
            if let Change::Write { clean, .. } = change {
                *clean = true;
            }
        }
    }
}

#[derive(Debug, Default)]
struct Files {
    contents: BTreeMap<u64, Content>,
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    /// One copy of `names` for each change to the directory since its last sync. A power cut can
    /// return the directory to any of these copies.
    unsynced_names: Vec<BTreeMap<String, u64>>,
    /// The open files, as keys into `contents`. As on Unix, an open file keeps its content even
    /// after its name is removed.
    open: Vec<u64>,
    next: u64,
    operations: u64,
    fail_at: Option<u64>,
    fail_syncs: bool,
    /// If set, syncs return an error and do nothing.
    omit_syncs: bool,
    /// If set, syncs report success but make nothing durable.
    lie: bool,
    capacity: Option<usize>,
    syncs: u64,
    written: u64,
}

/// A handle on a simulated disk. Clones are handles on the same disk.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk(Arc<Mutex<Files>>);

impl SimulatedDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cuts the power. `choose` decides which unsynced changes survive. The first call passes it
    /// the number of unsynced directory operations, if there are any. If it returns `n`, the first
    /// `n` operations survive. Then each unsynced write passes its length, and its first `n` bytes
    /// survive. Each unsynced truncation passes 1, and survives unless `choose` returns 0.
    pub fn crash(&self, mut choose: impl FnMut(usize) -> usize) {
        let mut files = self.files();
        let unsynced = std::mem::take(&mut files.unsynced_names);
        if !unsynced.is_empty() {
            let kept = choose(unsynced.len()).min(unsynced.len());
            if let Some(last) = kept.checked_sub(1) {
                files.durable_names = unsynced[last].clone();
            }
        }
        files.names = files.durable_names.clone();
        for content in files.contents.values_mut() {
            for change in std::mem::take(&mut content.pending) {
                match change {
                    Change::Write { offset, bytes, .. } => {
                        let kept = choose(bytes.len()).min(bytes.len());
                        overwrite(&mut content.durable, offset, &bytes[..kept]);
                    }
                    Change::Truncate(_) if choose(1) == 0 => {}
                    Change::Truncate(len) => content.durable.truncate(len),
                }
            }
            content.current = content.durable.clone();
        }
        files.mend();
    }

    /// Clears all simulated faults and keeps all writes, whether synced or not. Tests call this
    /// method to simulate a new process that takes over the disk from a killed one.
    pub fn mend(&self) {
        self.files().mend();
    }

    /// Makes all operations fail once the disk's total operation count reaches `operation`.
    pub fn fail_at(&self, operation: u64) {
        self.files().fail_at = Some(operation);
    }

    /// Makes every later sync fail. Once a sync has failed, the writes that it should have flushed
    /// stay unsynced, even if a later sync succeeds.
    pub fn fail_syncs(&self) {
        self.files().fail_syncs = true;
    }

    /// Makes every later sync return an error and do nothing, as if the process were killed before
    /// the sync. Unlike with [`SimulatedDisk::fail_syncs`], a later successful sync still makes the
    /// pending writes durable.
    pub fn omit_syncs(&self) {
        self.files().omit_syncs = true;
    }

    /// Makes every later sync succeed without making anything durable, until
    /// [`SimulatedDisk::mend`] is called.
    pub fn lie_about_syncs(&self) {
        self.files().lie = true;
    }

    /// Limits the disk to `capacity` bytes, until [`SimulatedDisk::mend`] lifts the limit.
    pub fn limit(&self, capacity: usize) {
        self.files().capacity = Some(capacity);
    }

    /// Whether a simulated fault is switched on. [`SimulatedDisk::omit_syncs`] does not count as a
    /// fault here.
    pub fn fails(&self) -> bool {
        let files = self.files();
        files.fail_at.is_some() || files.fail_syncs || files.lie || files.capacity.is_some()
    }

    /// The size of all files, in bytes.
    pub fn used(&self) -> usize {
        self.files().used()
    }

    /// How many operations have been attempted on this disk so far.
    pub fn operations(&self) -> u64 {
        self.files().operations
    }

    /// The number of successful syncs so far.
    pub fn syncs(&self) -> u64 {
        self.files().syncs
    }

    /// The number of bytes written so far. The count excludes the zeros with which a new file is
    /// filled.
    pub fn written(&self) -> u64 {
        self.files().written
    }

    /// Flips one bit on the disk.
    pub fn flip(&self, name: &str, offset: usize, bit: u8) {
        let mut files = self.files();
        let Some(content) = files.names.get(name).copied().and_then(|id| files.contents.get_mut(&id)) else {
            return;
        };
        for bytes in content.at_rest() {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }

    /// Simulates a bad sector: every read of the byte at `offset` fails with EIO.
    ///
    /// # Panics
    /// If the file is missing.
    pub fn make_unreadable(&self, name: &str, offset: usize) {
        self.files().content(name).expect("the file must exist").unreadable = Some(offset);
    }

    /// Simulates a misdirected write: copies `len` bytes from offset `from` to offset `to`.
    pub fn misdirect(&self, name: &str, from: usize, to: usize, len: usize) {
        let mut files = self.files();
        let Some(content) = files.names.get(name).copied().and_then(|id| files.contents.get_mut(&id)) else {
            return;
        };
        for bytes in content.at_rest() {
            let len = len.min(bytes.len().saturating_sub(from.max(to)));
            if len > 0 {
                bytes.copy_within(from..from + len, to);
            }
        }
    }

    /// A copy of the disk, including unsynced writes.
    #[must_use]
    pub fn fork(&self) -> Self {
        let files = self.files();
        Self(Arc::new(Mutex::new(Files {
            contents: files.contents.clone(),
            names: files.names.clone(),
            durable_names: files.durable_names.clone(),
            unsynced_names: files.unsynced_names.clone(),
            next: files.next,
            ..Files::default()
        })))
    }
}

fn overwrite(target: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if target.len() < offset + bytes.len() {
        target.resize(offset + bytes.len(), 0);
    }
    target[offset..offset + bytes.len()].copy_from_slice(bytes);
}

impl Files {
    fn mend(&mut self) {
        self.fail_at = None;
        self.fail_syncs = false;
        self.omit_syncs = false;
        self.lie = false;
        self.capacity = None;
    }

    fn operate(&mut self) -> io::Result<()> {
        self.operations += 1;
        match self.fail_at {
            Some(at) if self.operations > at => Err(io::Error::other("simulated disk failure")),
            _ => Ok(()),
        }
    }

    /// Records an unsynced directory operation.
    fn renamed(&mut self) {
        self.unsynced_names.push(self.names.clone());
    }

    fn id_of(&self, name: &str) -> io::Result<u64> {
        Ok(self.names.get(name).copied().ok_or(io::ErrorKind::NotFound)?)
    }

    fn content(&mut self, name: &str) -> io::Result<&mut Content> {
        Ok(self.content_of(self.id_of(name)?))
    }

    fn content_of(&mut self, id: u64) -> &mut Content {
        self.contents.get_mut(&id).expect("every named or open file must have a content")
    }

    fn read(&mut self, id: u64, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let start = position(offset);
        let content = self.content_of(id);
        if content.unreadable.is_some_and(|at| (start..start + len).contains(&at)) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        let bytes = content.current.get(start..start + len).map(<[u8]>::to_vec);
        bytes.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&mut self, id: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.operate()?;
        self.written += bytes.len() as u64;
        let (used, capacity) = (self.used(), self.capacity);
        let content = self.content_of(id);
        let start = position(offset);
        let growth = (start + bytes.len()).saturating_sub(content.current.len());
        if capacity.is_some_and(|capacity| growth > 0 && used + growth > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        overwrite(&mut content.current, start, bytes);
        content.pending.push(Change::write(start, bytes));
        Ok(())
    }

    fn sync(&mut self, id: u64) -> io::Result<()> {
        if self.omit_syncs {
            return Err(io::Error::other("killed before the sync"));
        }
        let failed = self.operate().is_err() || self.fail_syncs;
        let lies = self.lie;
        self.syncs += u64::from(!failed);
        let content = self.content_of(id);
        if failed {
            content.fail_sync();
            return Err(io::Error::other("simulated sync failure"));
        }
        if !lies {
            content.sync();
        }
        Ok(())
    }

    fn used(&self) -> usize {
        self.contents.values().map(|content| content.current.len()).sum()
    }
}

fn position(offset: u64) -> usize {
    usize::try_from(offset).expect("the size of a simulated disk must fit into a usize")
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files().names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut files = self.files();
        let (id, len) = (files.id_of(name)?, files.content(name)?.current.len());
        files.read(id, 0, len)
    }

    fn read_at(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut files = self.files();
        let id = files.id_of(name)?;
        files.read(id, offset, len)
    }

    fn create(&mut self, name: &str, len: u64) -> io::Result<()> {
        let mut files = self.files();
        files.operate()?;
        if files.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let len = position(len);
        if files.capacity.is_some_and(|capacity| files.used() + len > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let id = files.next;
        files.next += 1;
        let zeros = vec![0; len];
        files.contents.insert(
            id,
            Content {
                durable: Vec::new(),
                pending: vec![Change::write(0, &zeros)],
                current: zeros,
                unreadable: None,
            },
        );
        files.names.insert(name.to_owned(), id);
        files.renamed();
        Ok(())
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut files = self.files();
        let id = files.id_of(name)?;
        files.write(id, offset, bytes)
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let mut files = self.files();
        let id = files.id_of(name)?;
        files.sync(id)
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        let mut files = self.files();
        files.operate()?;
        if files.lie {
            return Ok(());
        }
        files.durable_names = files.names.clone();
        files.unsynced_names.clear();
        let named: BTreeSet<u64> = files.names.values().chain(&files.open).copied().collect();
        files.contents.retain(|id, _| named.contains(id));
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files();
        files.operate()?;
        let id = files.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.names.insert(to.to_owned(), id);
        files.renamed();
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut files = self.files();
        files.operate()?;
        files.names.remove(name).ok_or(io::ErrorKind::NotFound)?;
        files.renamed();
        Ok(())
    }

    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        let mut files = self.files();
        files.operate()?;
        let content = files.content(name)?;
        let cut = Change::Truncate(position(len));
        cut.apply(&mut content.current);
        content.pending.push(cut);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
