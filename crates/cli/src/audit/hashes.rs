//! Keeps old header hashes in a temporary file, so that memory use does not grow with the ledger.
//! The hashes cannot simply be discarded: to check a certificate, the verifier needs the hash of
//! the certified block, and that block may lie arbitrarily far back in the block files.

use quorate_proof::chain::Chain;
use quorate_types::{Digest, Seq};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// How many hashes to collect in memory before writing them to the file.
const HASHES_PER_WRITE: u64 = 8_192;

pub(super) struct OldHashes {
    folder: PathBuf,
    file: Option<File>,
    count: u64,
}

impl OldHashes {
    /// The temporary file will be in `folder`.
    pub(super) fn new(folder: PathBuf) -> Self {
        Self { folder, file: None, count: 0 }
    }

    /// Moves old hashes from `chain` to the file, once `HASHES_PER_WRITE` of them have accumulated.
    pub(super) fn take_from(&mut self, chain: &mut Chain) -> io::Result<()> {
        if chain.certified() < chain.start().plus(self.count + HASHES_PER_WRITE) {
            return Ok(());
        }
        self.append(&chain.take_old_hashes())
    }

    fn append(&mut self, hashes: &[Digest]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(&self.folder)?),
        };
        self.count += hashes.len() as u64;
        file.write_all(&hashes.iter().flat_map(|hash| hash.0).collect::<Vec<_>>())
    }

    /// Returns the header hash of the block at `height`, if the file contains that hash. `start` is
    /// the height at which the chain begins.
    pub(super) fn get(&self, start: Seq, height: Seq) -> io::Result<Option<Digest>> {
        let index = height.get().checked_sub(start.get()).filter(|index| *index < self.count);
        let Some((file, index)) = self.file.as_ref().zip(index) else { return Ok(None) };
        let mut hash = Digest::ZERO;
        file.read_exact_at(&mut hash.0, index * size_of::<Digest>() as u64)?;
        Ok(Some(hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_found_by_height() {
        let mut hashes = OldHashes::new(std::env::temp_dir());
        hashes.append(&[Digest([5; 32]), Digest([6; 32])]).unwrap();
        hashes.append(&[Digest([7; 32])]).unwrap();
        let first_byte = |height| hashes.get(Seq::new(5), Seq::new(height)).unwrap().map(|hash| hash.0[0]);
        assert_eq!([4, 5, 7, 8].map(first_byte), [None, Some(5), Some(7), None]);
    }
}
