//! Replaces the stored state without having the whole new state in memory.

use super::{LEAVES, META, StateError, StateFile, encoded};
use quorate_ledger::StateProof;
use quorate_types::{Digest, Seq};
use redb::WriteTransaction;

/// How many bytes of keys and values are sorted and written at a time.
const BYTES_PER_WRITE: usize = if cfg!(test) { 64 << 10 } else { 16 << 20 };

/// A new state that will replace the stored one. The stored state does not change before
/// [`StateDraft::finish`]. Until then, nothing else can be written to the state file.
pub struct StateDraft {
    write: WriteTransaction,
    /// The key-value pairs that have not been written yet.
    pending: Vec<(Vec<u8>, Vec<u8>)>,
    /// The total size of the keys and values in `pending`.
    bytes: usize,
}

impl std::fmt::Debug for StateDraft {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateDraft").field("pending", &self.pending.len()).finish_non_exhaustive()
    }
}

impl StateFile {
    /// Begins to replace the stored state.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn begin_replacing(&self) -> Result<StateDraft, StateError> {
        let write = self.database.begin_write()?;
        write.delete_table(LEAVES)?;
        write.open_table(LEAVES)?;
        Ok(StateDraft { write, pending: Vec::new(), bytes: 0 })
    }
}

impl StateDraft {
    /// Adds the key-value pairs in `leaves`, which may be in any order.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn add(&mut self, leaves: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<(), StateError> {
        for (key, value) in leaves {
            self.bytes += key.len() + value.len();
            self.pending.push((key, value));
            if self.bytes >= BYTES_PER_WRITE {
                self.write_pending()?;
            }
        }
        Ok(())
    }

    fn write_pending(&mut self) -> Result<(), StateError> {
        // redb stores neighbouring keys on the same page, so inserting the keys in order needs
        // fewer page writes.
        self.pending.sort_unstable();
        let mut leaves = self.write.open_table(LEAVES)?;
        for (key, value) in self.pending.drain(..) {
            leaves.insert(&key[..], &value[..])?;
        }
        self.bytes = 0;
        Ok(())
    }

    /// Replaces the stored state, atomically and durably. `height` and `header_hash` identify the
    /// last block applied to the new state.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish(
        mut self,
        (height, header_hash): (Seq, Digest),
        proof: Option<&StateProof>,
    ) -> Result<(), StateError> {
        self.write_pending()?;
        {
            let position = [&height.get().to_be_bytes()[..], &header_hash.0].concat();
            let mut meta = self.write.open_table(META)?;
            meta.insert("position", &position[..])?;
            match proof {
                Some(proof) => meta.insert("proof", &encoded(proof)[..])?,
                None => meta.remove("proof")?,
            };
        }
        self.write.commit()?;
        Ok(())
    }
}
