//! Distributes bytes among numbered buckets. The buckets spill to a temporary file to limit memory
//! use.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// How many bytes are buffered in memory before they are written to the file.
const BYTES_PER_WRITE: usize = if cfg!(test) { 64 << 10 } else { 16 << 20 };

#[derive(Clone, Debug, Default)]
struct Bucket {
    /// The ranges of the file that hold this bucket's bytes, as pairs of offset and length.
    written: Vec<(u64, usize)>,
    /// The rest of the bucket's bytes, which are still in memory.
    pending: Vec<u8>,
}

/// A set of append-only byte buffers (buckets) that spill to an unnamed temporary file. The disk
/// space is freed as soon as the set is dropped or the process exits.
#[derive(Debug)]
pub(super) struct Buckets {
    folder: PathBuf,
    /// `None` until the first write.
    file: Option<File>,
    file_bytes: u64,
    pending_bytes: usize,
    buckets: Vec<Bucket>,
}

impl Buckets {
    /// Makes `count` empty buckets, whose file will be in `folder`.
    pub(super) fn new(folder: &Path, count: usize) -> Self {
        let buckets = vec![Bucket::default(); count];
        Self { folder: folder.to_owned(), file: None, file_bytes: 0, pending_bytes: 0, buckets }
    }

    /// Appends `fields` to the bucket at `index`.
    pub(super) fn add(&mut self, index: usize, fields: &[&[u8]]) -> io::Result<()> {
        for field in fields {
            self.buckets[index].pending.extend_from_slice(field);
            self.pending_bytes += field.len();
        }
        if self.pending_bytes >= BYTES_PER_WRITE { self.flush() } else { Ok(()) }
    }

    /// Moves all bytes from memory to the file.
    fn flush(&mut self) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(self.pending_bytes);
        for bucket in self.buckets.iter_mut().filter(|bucket| !bucket.pending.is_empty()) {
            bucket.written.push((self.file_bytes + bytes.len() as u64, bucket.pending.len()));
            // `take` frees this bucket's buffer. Keeping the buffer for reuse could waste memory,
            // because the bucket may never receive more data.
            bytes.extend(std::mem::take(&mut bucket.pending));
        }
        let with_folder = |error: io::Error| {
            let what = format!("cannot write a temporary file in {}: {error}", self.folder.display());
            io::Error::new(error.kind(), what)
        };
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(&self.folder).map_err(with_folder)?),
        };
        file.write_all_at(&bytes, self.file_bytes).map_err(with_folder)?;
        self.file_bytes += bytes.len() as u64;
        self.pending_bytes = 0;
        Ok(())
    }

    /// Returns the bytes of the bucket at `index`, in the order in which they were added.
    pub(super) fn read(&self, index: usize) -> io::Result<Vec<u8>> {
        let (bucket, mut bytes) = (&self.buckets[index], Vec::new());
        if let Some(file) = &self.file {
            for (offset, length) in &bucket.written {
                let begin = bytes.len();
                bytes.resize(begin + length, 0);
                file.read_exact_at(&mut bytes[begin..], *offset)?;
            }
        }
        bytes.extend_from_slice(&bucket.pending);
        Ok(bytes)
    }
}
