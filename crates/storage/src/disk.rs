//! The file access trait used by the log and the block store, and its implementation for the real
//! file system.

mod handles;
mod suffixed;
mod unchanged;

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

pub use handles::{Access, OpenFile, SharedDisk};
pub(crate) use suffixed::Suffixed;
pub(crate) use unchanged::Unchanged;

/// A soft limit on how many files a [`RealDisk`] keeps open. While more files are open, it closes
/// each file after syncing it.
const MAX_OPEN_FILES: usize = 16;

/// Files in one flat directory.
pub trait Disk {
    /// The names of the files.
    ///
    /// # Errors
    /// If the directory cannot be read.
    fn list(&self) -> io::Result<Vec<String>>;

    /// A file's whole content.
    ///
    /// # Errors
    /// If the file is missing or cannot be read.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Reads exactly `len` bytes from the file `name`, starting at `offset`.
    ///
    /// # Errors
    /// If the file is missing, too short, or cannot be read.
    fn read_at(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Creates a file of `len` zero bytes, so that later writes into it need no allocation.
    ///
    /// # Errors
    /// If the file exists or the disk fails.
    fn create(&mut self, name: &str, len: u64) -> io::Result<()>;

    /// Like [`Disk::create`], but need not write the zeros. A later write may then find the disk full.
    ///
    /// # Errors
    /// If the file exists or the disk fails.
    fn create_sparse(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.create(name, len)
    }

    /// Writes `bytes` to the file `name` at `offset`. The bytes are durable after the next
    /// [`Disk::sync`].
    ///
    /// # Errors
    /// If the disk fails or is full.
    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes a file's content durable.
    ///
    /// # Errors
    /// If the disk fails. The content of the file on disk is then unknown (D3).
    fn sync(&mut self, name: &str) -> io::Result<()>;

    /// Makes creations, renames and removals durable.
    ///
    /// # Errors
    /// If the disk fails.
    fn sync_directory(&mut self) -> io::Result<()>;

    /// Renames the file `from` to `to`. Replaces any existing file named `to`.
    ///
    /// # Errors
    /// If the disk fails.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// If the disk fails.
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Truncates the file `name` to `len` bytes.
    ///
    /// # Errors
    /// If the disk fails.
    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()>;

    /// Gives the content of the file `from` the second name `to`. The two may share their bytes.
    ///
    /// # Errors
    /// If the file `to` exists, or the disk fails.
    fn link(&mut self, from: &str, to: &str) -> io::Result<()> {
        let bytes = self.read(from)?;
        self.create(to, 0)?;
        self.write_at(to, 0, &bytes)?;
        self.sync(to)
    }
}

/// Whether `error` says that the disk has no room.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Replaces a file atomically and durably.
///
/// The content is synced under another name first, so the file `name` is never incomplete. If the
/// process is killed after the rename, the rename may not be durable yet. The next process can make
/// it durable by syncing the directory.
///
/// # Errors
/// If the disk fails.
pub(crate) fn replace_file<D: Disk + ?Sized>(disk: &mut D, name: &str, bytes: &[u8]) -> io::Result<()> {
    replace_through(disk, &format!("{name}.new"), name, bytes)
}

/// Like [`replace_file`], with `draft` as the other name.
pub(crate) fn replace_through<D: Disk + ?Sized>(
    disk: &mut D,
    draft: &str,
    name: &str,
    bytes: &[u8],
) -> io::Result<()> {
    if disk.list()?.iter().any(|listed| listed == draft) {
        disk.remove(draft)?;
    }
    disk.create(draft, 0)?;
    disk.write_at(draft, 0, bytes)?;
    disk.sync(draft)?;
    disk.rename(draft, name)?;
    disk.sync_directory()
}

/// Makes the first `len` bytes of the file `name` durable, even if an earlier process failed to
/// sync them. After a failed sync, the operating system treats the unwritten pages as clean, so
/// later syncs skip them. This function therefore writes the bytes again before syncing.
pub(crate) fn write_again<D: Disk>(disk: &mut D, name: &str, len: u64) -> io::Result<()> {
    const CHUNK: usize = 1 << 20;
    for offset in (0..len).step_by(CHUNK) {
        let count = usize::try_from(len - offset).unwrap_or(CHUNK).min(CHUNK);
        let bytes = disk.read_at(name, offset, count)?;
        disk.write_at(name, offset, &bytes)?;
    }
    disk.sync(name)
}

/// A directory of the file system.
#[derive(Debug)]
pub struct RealDisk {
    directory: PathBuf,
    open: BTreeMap<String, File>,
    /// The name and handle of the file that was read last, not counting the files in `self.open`.
    /// Keeping the handle lets a reader continue even if another process removes the file.
    last_read: Mutex<Option<(String, File)>>,
}

impl RealDisk {
    /// Opens an existing directory.
    ///
    /// # Errors
    /// If there is no such directory.
    pub fn open(directory: &Path) -> io::Result<Self> {
        if !directory.is_dir() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("no directory {}", directory.display()),
            ));
        }
        Ok(Self::at(directory))
    }

    fn at(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), open: BTreeMap::new(), last_read: Mutex::default() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn file(&mut self, name: &str) -> io::Result<&File> {
        if !self.open.contains_key(name) {
            let file = OpenOptions::new().read(true).write(true).open(self.path(name))?;
            self.open.insert(name.to_owned(), file);
        }
        Ok(&self.open[name])
    }
}

impl Disk for RealDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.directory)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        std::fs::read(self.path(name))
    }

    fn read_at(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        if let Some(file) = self.open.get(name) {
            return file.read(offset, len);
        }
        let mut last = self.last_read.lock().unwrap_or_else(PoisonError::into_inner);
        match &*last {
            Some((read, file)) if read == name => file.read(offset, len),
            _ => last.insert((name.to_owned(), File::open(self.path(name))?)).1.read(offset, len),
        }
    }

    fn create(&mut self, name: &str, len: u64) -> io::Result<()> {
        const CHUNK: usize = 1 << 20;
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(self.path(name))?;
        let zeros = vec![0; CHUNK];
        let mut offset = 0;
        while offset < len {
            let step = CHUNK.min(usize::try_from(len - offset).unwrap_or(CHUNK));
            file.write_all_at(&zeros[..step], offset)?;
            offset += step as u64;
        }
        self.open.insert(name.to_owned(), file);
        Ok(())
    }

    fn create_sparse(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.create(name, 0)?;
        self.file(name)?.set_len(len)
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file(name)?.write_all_at(bytes, offset)
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        match self.open.get(name) {
            Some(file) if self.open.len() <= MAX_OPEN_FILES => file.sync_data(),
            Some(file) => file.sync_data().map(|()| drop(self.open.remove(name))),
            // Open the file only for this sync, without keeping the handle. A store syncs all its
            // files when it starts, and thousands of open files could exceed the process's file
            // descriptor limit.
            None => File::open(self.path(name))?.sync_data(),
        }
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        File::open(&self.directory)?.sync_all()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path(from), self.path(to))?;
        self.last_read = Mutex::default();
        self.open.remove(to);
        if let Some(file) = self.open.remove(from) {
            self.open.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.last_read = Mutex::default();
        self.open.remove(name);
        std::fs::remove_file(self.path(name))
    }

    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.file(name)?.set_len(len)
    }

    /// Copies the file on a file system without hard links.
    fn link(&mut self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.path(from), self.path(to));
        std::fs::hard_link(&from, &to).or_else(|_| {
            let mut copy = File::create_new(&to)?;
            io::copy(&mut File::open(&from)?, &mut copy).and_then(|_| copy.sync_all())
        })
    }
}
