//! Splits a stored state into parts, which are kept in a temporary file to save memory.

use super::buckets::Buckets;
use super::{LEAVES, META, StateError, position_from};
use quorate_crypto::sha256;
use quorate_crypto::sparse::key_hash;
use quorate_crypto::sparse::parts::{part_of_key, part_with, part_with_hashes, root_of};
use quorate_ledger::PartLeaves;
use quorate_ledger::transfer::depth_for;
use quorate_types::{Digest, Seq, StatePart};
use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata};
use std::io;
use std::path::Path;

/// The size of a length field, in bytes. Such a field precedes each key and each value.
const LENGTH_BYTES: usize = 4;

/// A state that is cut into parts (T2). The keys and values are in a temporary file.
#[derive(Debug)]
pub struct StateInParts {
    position: (Seq, Digest),
    parts: Vec<StatePart>,
    /// The leaves of each part, in the order of their keys.
    leaves: Buckets,
}

impl StateInParts {
    /// Reads the state from a single snapshot of `database`, so concurrent writes do no harm.
    pub(super) fn new(database: &impl ReadableDatabase, folder: &Path) -> Result<Option<Self>, StateError> {
        let read = database.begin_read()?;
        let position = read.open_table(META)?.get("position")?;
        let Some(position) = position.and_then(|position| position_from(position.value())) else {
            return Ok(None);
        };
        let leaves = read.open_table(LEAVES)?;
        let mut size = 0;
        for leaf in leaves.iter()? {
            let (key, value) = leaf?;
            size += key.value().len() + value.value().len();
        }
        let depth = depth_for(size);
        let mut buckets = Buckets::new(folder, 1 << depth);
        for leaf in leaves.iter()? {
            let (key, value) = leaf?;
            let (key, value) = (key.value(), value.value());
            let index = part_of_key(&key_hash(key), depth);
            buckets.add(index, &[&length(key), key, &length(value), value]).map_err(redb::Error::Io)?;
        }
        buckets.flush().map_err(redb::Error::Io)?;
        let mut cut = Self { position, parts: Vec::new(), leaves: buckets };
        for index in 0..1 << depth {
            let leaves = cut.read(index).map_err(redb::Error::Io)?;
            let borrowed = leaves.iter().map(|(key, value)| (&key[..], &value[..]));
            let part = part_with(depth, index, borrowed);
            cut.parts.push(part.ok_or_else(key_twice)?);
        }
        Ok(Some(cut))
    }

    /// The height and the header hash of the last block applied to the state.
    pub fn position(&self) -> (Seq, Digest) {
        self.position
    }

    /// All parts. The number of parts is a power of two.
    pub fn parts(&self) -> &[StatePart] {
        &self.parts
    }

    /// The keys and values of the part at `index`, or `None` if there is no such part.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn leaves_of(&self, index: usize) -> io::Result<Option<PartLeaves>> {
        (index < self.parts.len()).then(|| self.read(index)).transpose()
    }

    fn read(&self, index: usize) -> io::Result<PartLeaves> {
        let mut leaves = PartLeaves::new();
        let mut rest = &self.leaves.read(index)?[..];
        while let (Some(key), Some(value)) = (next(&mut rest), next(&mut rest)) {
            leaves.push((key.to_vec(), value.to_vec()));
        }
        Ok(leaves)
    }
}

/// Removes one length-prefixed field from the front of `rest`, and returns the field's content.
fn next<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk::<LENGTH_BYTES>()?;
    let (taken, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after;
    Some(taken)
}

fn length(bytes: &[u8]) -> [u8; LENGTH_BYTES] {
    u32::try_from(bytes.len()).expect("keys and values must be below 4 GiB").to_be_bytes()
}

fn key_twice() -> StateError {
    redb::Error::Corrupted("a key occurs twice".to_owned()).into()
}

/// Computes the root hash of the stored state. Only the hashes of the leaves are sorted into parts,
/// not the leaves themselves.
pub(super) fn root(database: &impl ReadableDatabase, folder: &Path) -> Result<Digest, StateError> {
    let leaves = database.begin_read()?.open_table(LEAVES)?;
    let count = usize::try_from(leaves.len()?).unwrap_or(usize::MAX);
    let depth = depth_for(count.saturating_mul(2 * size_of::<Digest>()));
    let mut buckets = Buckets::new(folder, 1 << depth);
    for leaf in leaves.iter()? {
        let (key, value) = leaf?;
        let (key, value) = (key_hash(key.value()), sha256(value.value()));
        buckets.add(part_of_key(&key, depth), &[&key.0, &value.0]).map_err(redb::Error::Io)?;
    }
    let mut parts = Vec::new();
    for index in 0..1 << depth {
        let bytes = buckets.read(index).map_err(redb::Error::Io)?;
        let pairs = bytes.as_chunks().0.chunks(2).map(|pair| (Digest(pair[0]), Digest(pair[1])));
        parts.push(part_with_hashes(depth, index, pairs.collect()).ok_or_else(key_twice)?);
    }
    Ok(root_of(&parts).expect("each leaf must be in its own part"))
}
