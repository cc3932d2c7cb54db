//! A file of frames. Each has its length, a checksum and a body.
//!
//! Each checksum is the seed of the next. So a frame is valid only at its place, in a file that was
//! opened with the same seed.

use quorate_crypto::keys::owner_only;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::Path;
use twox_hash::XxHash3_64;

pub(super) struct FrameWriter {
    file: File,
    seed: u64,
}

impl FrameWriter {
    pub(super) fn create(path: &Path, seed: u64) -> io::Result<Self> {
        let file = owner_only().create(true).truncate(true).open(path)?;
        Ok(Self { file, seed })
    }

    pub(super) fn write(&mut self, body: &[u8]) -> io::Result<()> {
        self.seed = XxHash3_64::oneshot_with_seed(self.seed, body);
        self.file.write_all([(body.len() as u64).to_be_bytes(), self.seed.to_be_bytes()].as_flattened())?;
        self.file.write_all(body)
    }
}

pub(super) struct FrameReader {
    file: BufReader<File>,
    seed: u64,
}

impl FrameReader {
    pub(super) fn open(path: &Path, seed: u64) -> io::Result<Self> {
        Ok(Self { file: BufReader::new(File::open(path)?), seed })
    }

    /// The next body. Fails with [`io::ErrorKind::UnexpectedEof`] if the file ends before it does.
    pub(super) fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut header = [[0; 8]; 2];
        self.file.read_exact(header.as_flattened_mut())?;
        let [length, checksum] = header.map(u64::from_be_bytes);
        // The length may be damaged, so it must not decide what is allocated.
        let mut body = Vec::new();
        if (self.file.by_ref().take(length).read_to_end(&mut body)? as u64) < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.seed = XxHash3_64::oneshot_with_seed(self.seed, &body);
        if self.seed == checksum { Ok(body) } else { Err(io::Error::other("a checksum is wrong")) }
    }
}
