//! Builds a tree from a state file that must not change.

use super::buckets::Buckets;
use super::{FileReader, StateError, StateFile};
use crate::state::folder::damaged;
use quorate_crypto::sparse::key_hash;
use quorate_crypto::sparse::parts::part_of_key;
use quorate_ledger::transfer::depth_for;
use quorate_ledger::tree::{Tree, TreeBuilder};
use std::fs::File;
use std::io;
use std::path::Path;

/// Progress is reported after this many keys.
const KEYS_PER_REPORT: u64 = 4_096;

/// An error of the temporary folder, which must not pass for damage to the state file.
fn of_folder(folder: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::other(format!("cannot use a temporary file in {}: {error}", folder.display()))
}

impl FileReader {
    /// Like [`FileReader::open`], but also reads a file whose writer was killed. That needs a repair,
    /// which is made on a copy in `folder`.
    pub(crate) fn open_or_copy(path: &Path, folder: &Path) -> io::Result<Self> {
        match Self::open(path) {
            Err(error) if error.is_not_closed() => {}
            opened => return Ok(opened?),
        }
        let mut original = File::open(path)?;
        let mut copy = tempfile::NamedTempFile::new_in(folder).map_err(of_folder(folder))?;
        io::copy(&mut original, copy.as_file_mut()).map_err(of_folder(folder))?;
        let reopen = || -> Result<Self, StateError> {
            drop(StateFile::open(copy.path())?);
            Self::open(copy.path())
        };
        Ok(reopen()?)
    }

    /// Builds the state's tree beside `empty`. The keys first go to temporary buckets in `folder`,
    /// since a tree that gets them in the order of their hashes writes each page once. `bytes` is the
    /// size of the file. `report` gets the steps that are done, and the number of all steps.
    pub(crate) fn tree(
        &self,
        (folder, bytes): (&Path, u64),
        empty: &Tree,
        mut report: impl FnMut(u64, u64),
    ) -> io::Result<Tree> {
        let (depth, keys) = (depth_for(usize::try_from(bytes).unwrap_or(usize::MAX)), self.counts()?.0);
        let (mut buckets, mut done) = (Buckets::new(folder, 1 << depth), 0);
        for leaf in self.leaves_below(&[])? {
            let leaf = leaf?;
            let encoded = quorate_codec::encode(&leaf);
            let fields: [&[u8]; 2] = [&(encoded.len() as u64).to_be_bytes(), &encoded];
            buckets.add(part_of_key(&key_hash(&leaf.0), depth), &fields).map_err(of_folder(folder))?;
            done += 1;
            if done % KEYS_PER_REPORT == 0 {
                report(done, keys.saturating_mul(2));
            }
        }
        let mut builder = TreeBuilder::beside(empty);
        for index in 0..1 << depth {
            let bucket = buckets.read(index).map_err(of_folder(folder))?;
            let (mut rest, mut leaves) = (&bucket[..], Vec::new());
            while let Some((length, later)) = rest.split_first_chunk() {
                let encoded;
                (encoded, rest) =
                    later.split_at(usize::try_from(u64::from_be_bytes(*length)).map_err(damaged)?);
                leaves.push(quorate_codec::decode(encoded).map_err(damaged)?);
            }
            done += leaves.len() as u64;
            builder.add(leaves)?;
            report(done, keys.saturating_mul(2));
        }
        builder.finish()
    }
}
