//! An in-memory page log into which tests can inject faults.

use crate::tree::{Leaf, PageLog, PageReader, Tree, TreeSizes, damaged};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

/// The contents of a [`MemoryLog`], its counters and its faults.
#[derive(Default)]
pub struct Disk {
    /// All pages.
    pub bytes: Vec<u8>,
    /// The number of reads so far.
    pub reads: usize,
    /// The size of all reads so far.
    pub bytes_read: usize,
    /// The addresses that were released. Readers made afterwards cannot read them.
    pub released: Vec<Range<u64>>,
    /// The reads that must fail. Reads are numbered in the order in which they happen, from zero.
    pub failing_reads: Range<usize>,
    /// Whether appends fail.
    pub full: bool,
}

/// A page log in memory. Its clones share one [`Disk`].
#[derive(Clone, Default)]
pub struct MemoryLog(Arc<Mutex<Disk>>);

impl MemoryLog {
    /// Locks the disk, to read its counters or to set a fault.
    pub fn disk(&self) -> MutexGuard<'_, Disk> {
        self.0.lock().unwrap()
    }

    /// An empty tree with a cache of its own.
    pub fn tree(&self, sizes: TreeSizes) -> Tree {
        Tree::empty_in(Arc::new(self.clone()), sizes)
    }

    /// Opens `saved` with an empty cache.
    pub fn reopen(&self, saved: &Tree, sizes: TreeSizes) -> Tree {
        self.tree(sizes).open(&saved.roots().unwrap()).unwrap()
    }
}

/// All leaves of `tree`, sorted by key.
pub fn all_leaves(tree: &Tree) -> Vec<Leaf> {
    tree.leaves(&[], &[]).map(Result::unwrap).collect()
}

impl PageLog for MemoryLog {
    fn append(&self, page: &[u8]) -> io::Result<u64> {
        let mut disk = self.disk();
        if disk.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let address = disk.bytes.len() as u64;
        disk.bytes.extend_from_slice(page);
        Ok(address)
    }

    fn reader(&self, oldest: u64) -> io::Result<Arc<dyn PageReader>> {
        let disk = self.disk();
        let (readable, released) = (oldest..disk.bytes.len() as u64, disk.released.clone());
        Ok(Arc::new(Reader { log: self.clone(), readable, released }))
    }

    fn release(&self, addresses: Range<u64>) -> io::Result<()> {
        let released = &mut self.disk().released;
        released.retain(|earlier| earlier.start != addresses.start);
        released.push(addresses);
        Ok(())
    }
}

/// Reads only the pages that [`PageLog::reader`] promises to keep readable. Reading any other page
/// fails, even if the page is still in memory.
struct Reader {
    log: MemoryLog,
    readable: Range<u64>,
    released: Vec<Range<u64>>,
}

impl PageReader for Reader {
    fn read(&self, address: u64, page: &mut [u8]) -> io::Result<()> {
        let length = page.len();
        let mut disk = self.log.disk();
        let fails = disk.failing_reads.contains(&disk.reads);
        disk.reads += 1;
        disk.bytes_read += length;
        if fails {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let is_released = self.released.iter().any(|released| released.contains(&address));
        if is_released || address < self.readable.start || address + length as u64 > self.readable.end {
            return Err(damaged("the page is missing"));
        }
        page.copy_from_slice(&disk.bytes[usize::try_from(address).unwrap()..][..length]);
        Ok(())
    }
}
