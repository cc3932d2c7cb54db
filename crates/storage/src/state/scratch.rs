//! A state that can be executed on, while the store from which it came stays unchanged. Old pages
//! are read in place. New pages go to temporary files, so the state may be larger than memory.

use super::DAMAGE_MARK;
use super::folder::Folder;
use super::manifest::Manifest;
use super::page_files::PageFiles;
use crate::disk::{Access, OpenFile, SharedDisk};
use quorate_ledger::tree::{PageLog, PageReader, Tree, TreeSizes};
use quorate_ledger::{StateProof, StoredState};
use quorate_types::{Digest, LedgerId, Seq};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How many bytes of pages are buffered before they are written.
const WRITE_BYTES: usize = 256 << 10;
/// A file has at least this share of all the files' bytes, which limits the number of open files.
const FILES_PER_LOG: u64 = 24;

/// Where temporary data goes.
#[derive(Clone)]
#[non_exhaustive]
pub enum Scratch {
    /// An existing folder. The files have no names, so they vanish with the process.
    Folder(PathBuf),
    /// An empty disk, for simulations.
    Disk(Arc<dyn SharedDisk>),
}

impl std::fmt::Debug for Scratch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Scratch").field(&self.folder()).finish()
    }
}

impl Scratch {
    pub(crate) fn folder(&self) -> PathBuf {
        match self {
            Self::Folder(folder) => folder.clone(),
            Self::Disk(_) => std::env::temp_dir(),
        }
    }

    fn file(&self) -> io::Result<Arc<dyn OpenFile>> {
        const NAME: &str = "scratch";
        match self {
            // The kind must not pass for damage to the state.
            Self::Folder(folder) => Ok(Arc::new(tempfile::tempfile_in(folder).map_err(|error| {
                io::Error::other(format!("cannot write a temporary file in {}: {error}", folder.display()))
            })?)),
            Self::Disk(disk) => {
                let file = disk.open_file(NAME, Access::Create)?;
                disk.by_name().remove(NAME).map(|()| file)
            }
        }
    }
}

/// The pages of the store, then the temporary files, each with the address of its first page.
#[derive(Clone)]
struct Pages {
    stored: Option<(Arc<dyn PageReader>, u64)>,
    files: Vec<(u64, Arc<dyn OpenFile>)>,
}

impl PageReader for Pages {
    fn read(&self, address: u64, page: &mut [u8]) -> io::Result<()> {
        match (&self.stored, self.files.iter().rfind(|(start, _)| *start <= address)) {
            (Some((stored, end)), _) if address < *end => stored.read(address, page),
            (_, Some((start, file))) => file.read_into(address - start, page),
            _ => Err(super::folder::damaged(format!("the page at address {address:#x} is missing"))),
        }
    }
}

struct Tail {
    pages: Pages,
    /// The address of the next page.
    end: u64,
    unwritten: Vec<u8>,
}

impl Tail {
    fn flush(&mut self) -> io::Result<()> {
        if let Some((start, file)) = self.pages.files.last().filter(|_| !self.unwritten.is_empty()) {
            file.write(self.end - self.unwritten.len() as u64 - start, &self.unwritten)?;
            self.unwritten.clear();
        }
        Ok(())
    }
}

/// The page log of a temporary state.
pub(crate) struct ScratchPages {
    scratch: Scratch,
    file_bytes: u64,
    tail: Mutex<Tail>,
}

impl ScratchPages {
    /// Returns a new log, and an empty tree in it.
    pub(crate) fn empty(scratch: &Scratch, sizes: TreeSizes) -> (Arc<Self>, Tree) {
        Self::after(None, scratch, sizes)
    }

    fn after(
        stored: Option<(Arc<dyn PageReader>, u64)>,
        scratch: &Scratch,
        sizes: TreeSizes,
    ) -> (Arc<Self>, Tree) {
        let end = stored.as_ref().map_or(0, |(_, end)| *end);
        let tail =
            Mutex::new(Tail { pages: Pages { stored, files: Vec::new() }, end, unwritten: Vec::new() });
        let log =
            Arc::new(Self { scratch: scratch.clone(), file_bytes: sizes.min_garbage_bytes as u64, tail });
        (log.clone(), Tree::empty_in(log, sizes))
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PageLog for ScratchPages {
    fn append(&self, page: &[u8]) -> io::Result<u64> {
        let tail = &mut *self.tail();
        let (address, files) = (tail.end, &tail.pages.files);
        let is_full = files.first().zip(files.last()).is_none_or(|((first, _), (last, _))| {
            address - last >= self.file_bytes.max((address - first) / FILES_PER_LOG)
        });
        if is_full || tail.unwritten.len() >= WRITE_BYTES {
            tail.flush()?;
        }
        if is_full {
            tail.pages.files.push((address, self.scratch.file()?));
        }
        tail.unwritten.extend_from_slice(page);
        tail.end += page.len() as u64;
        Ok(address)
    }

    fn reader(&self, _oldest: u64) -> io::Result<Arc<dyn PageReader>> {
        let tail = &mut *self.tail();
        tail.flush().map(|()| Arc::new(tail.pages.clone()) as _)
    }

    fn release(&self, addresses: Range<u64>) -> io::Result<()> {
        let files = &mut self.tail().pages.files;
        let first = files.partition_point(|(start, _)| *start < addresses.start);
        let kept = files.partition_point(|(start, _)| *start <= addresses.end).saturating_sub(1);
        files.drain(first.min(kept)..kept);
        Ok(())
    }
}

/// The state in a state store that must not change.
pub(crate) struct Borrowed {
    folder: Arc<Folder>,
    manifest: Manifest,
}

impl Borrowed {
    /// Reads the manifest; `None` if the store has no state.
    pub(crate) fn open(disk: Arc<dyn SharedDisk>, ledger: LedgerId) -> io::Result<Option<Self>> {
        let folder = Folder::new(disk, ledger);
        Ok(Manifest::read(&folder)?.map(|manifest| Self { folder, manifest }))
    }

    /// Whether the node has found damage in the store on `disk`, and has not repaired it yet.
    pub(crate) fn is_marked(disk: &dyn SharedDisk) -> io::Result<bool> {
        Ok(disk.by_name().list()?.iter().any(|name| name == DAMAGE_MARK))
    }

    /// The height and the header hash of the state's last block.
    pub(crate) fn position(&self) -> (Seq, Digest) {
        (self.manifest.height, self.manifest.header_hash)
    }

    pub(crate) fn proof(&self) -> Option<StateProof> {
        self.manifest.proof.clone().map(|(header, certificate)| StateProof { header, certificate })
    }

    /// Opens the state. Does not verify its pages.
    pub(crate) fn state(
        &self,
        scratch: &Scratch,
        sizes: TreeSizes,
    ) -> io::Result<(Arc<ScratchPages>, StoredState)> {
        let Manifest { page_files, end, .. } = &self.manifest;
        let stored = PageFiles::open(&self.folder, (page_files, *end), 0, Access::Read)?.reader(0)?;
        let (pages, empty) = ScratchPages::after(Some((stored, *end)), scratch, sizes);
        Ok((pages, self.manifest.state(&empty)?.0))
    }
}
