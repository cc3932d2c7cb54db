//! Open files that several threads share.

use super::{Disk, RealDisk};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::Arc;

/// How [`SharedDisk::open_file`] opens a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a file, and opens it for reading and writing.
    Create,
}

/// An open file. It stays readable after its name is removed. The methods behave and fail like
/// those of [`Disk`].
pub trait OpenFile: Send + Sync {
    fn length(&self) -> io::Result<u64>;
    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>>;
    /// Like [`OpenFile::read`], but fills `bytes`.
    fn read_into(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read(offset, bytes.len()).map(|read| bytes.copy_from_slice(&read))
    }
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;
}

/// A directory that several threads use without waiting for each other.
pub trait SharedDisk: Send + Sync {
    /// Opens the file `name`.
    ///
    /// # Errors
    /// If the disk fails, or the file is missing. [`Access::Create`] fails if the file exists.
    fn open_file(&self, name: &str, access: Access) -> io::Result<Arc<dyn OpenFile>>;

    /// Returns a `Disk` for the same directory, to access files by name.
    fn by_name(&self) -> Box<dyn Disk>;
}

impl OpenFile for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    fn read_into(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(bytes, offset)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

impl SharedDisk for RealDisk {
    fn open_file(&self, name: &str, access: Access) -> io::Result<Arc<dyn OpenFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(access != Access::Read).create_new(access == Access::Create).mode(0o600);
        Ok(Arc::new(options.open(self.path(name))?))
    }

    fn by_name(&self) -> Box<dyn Disk> {
        Box::new(Self::at(&self.directory))
    }
}
