//! Keeps the pages of a state in temporary files without names, which vanish however the process ends.

use quorate_ledger::tree::{PageLog, PageReader, Tree, TreeSizes};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Space is freed file by file.
const FILE_BYTES: u64 = if cfg!(test) { 4 << 10 } else { 64 << 20 };
const BUFFER_BYTES: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };
/// The operating system caches the files too, so a small cache costs little.
const CACHE_BYTES: usize = 24 << 20;

/// The files by their first address.
#[derive(Clone, Default)]
struct Files(BTreeMap<u64, Arc<File>>);

#[derive(Default)]
struct Log {
    files: Arc<Files>,
    /// The address at which `buffer` belongs.
    written: u64,
    buffer: Vec<u8>,
}

/// A temporary place for the pages of a state.
#[derive(Default)]
pub struct Scratch(Mutex<Log>);

impl Scratch {
    pub(crate) fn new() -> (Arc<Self>, Tree) {
        Self::with_sizes(TreeSizes { cache_bytes: CACHE_BYTES, ..TreeSizes::default() })
    }

    /// Also returns an empty tree that keeps its pages there.
    pub fn with_sizes(sizes: TreeSizes) -> (Arc<Self>, Tree) {
        let scratch = Arc::new(Self::default());
        (scratch.clone(), Tree::empty_in(scratch, sizes))
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Scratch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scratch").finish_non_exhaustive()
    }
}

impl Log {
    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        if self.files.0.last_key_value().is_none_or(|(start, _)| self.written - start >= FILE_BYTES) {
            Arc::make_mut(&mut self.files).0.insert(self.written, Arc::new(tempfile::tempfile()?));
        }
        let (start, file) = self.files.0.last_key_value().expect("a file was just added");
        file.write_all_at(&self.buffer, self.written - start)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

impl PageLog for Scratch {
    fn append(&self, page: &[u8]) -> io::Result<u64> {
        let mut log = self.log();
        if log.buffer.len() >= BUFFER_BYTES {
            log.flush()?;
        }
        let address = log.written + log.buffer.len() as u64;
        log.buffer.extend_from_slice(page);
        Ok(address)
    }

    fn reader(&self, _oldest: u64) -> io::Result<Arc<dyn PageReader>> {
        let mut log = self.log();
        log.flush()?;
        Ok(log.files.clone())
    }

    fn release(&self, addresses: Range<u64>) -> io::Result<()> {
        let mut log = self.log();
        let starts: Vec<u64> = log.files.0.range(addresses.start..).map(|(start, _)| *start).collect();
        // A file ends before the next one begins.
        for pair in starts.windows(2).take_while(|pair| pair[1] <= addresses.end) {
            Arc::make_mut(&mut log.files).0.remove(&pair[0]);
        }
        Ok(())
    }
}

impl PageReader for Files {
    fn read(&self, address: u64, page: &mut [u8]) -> io::Result<()> {
        let (start, file) = self.0.range(..=address).next_back().ok_or(io::ErrorKind::InvalidData)?;
        file.read_exact_at(page, address - start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_released_files_go_and_older_readers_keep_them() {
        let scratch = Scratch::default();
        let addresses: Vec<u64> = (0..=255).map(|byte| scratch.append(&[byte; 300]).unwrap()).collect();
        let readable = |reader: &dyn PageReader| -> Vec<u8> {
            let mut page = [0; 300];
            let holds =
                |byte: &u8| reader.read(addresses[*byte as usize], &mut page).is_ok() && page == [*byte; 300];
            (0..=255).filter(holds).collect()
        };
        let before = scratch.reader(0).unwrap();
        scratch.release(addresses[50]..addresses[200]).unwrap();
        assert_eq!(readable(&*before).len(), 256);
        let left = readable(&*scratch.reader(0).unwrap());
        assert!((0..50).chain(200..=255).all(|byte| left.contains(&byte)));
        assert!((70..180).all(|byte| !left.contains(&byte)));
    }
}
