//! The transfer of a certified state to a replica that lacks it (T2). The replica's peers cut the
//! state into parts. The replica checks each part against the state root in a certified header, and
//! notes which parts it has. A part that fits no frame comes in slices.

pub mod slices;

use crate::store::StoredState;
use quorate_crypto::sparse::parts::{MAX_DEPTH, hash_of, part_with, root_of};
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{
    BlockCertificate, Digest, Header, Message, Seq, StatePart, StateParts, StateSlice, limits,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Keys with their values.
pub type PartLeaves = Vec<(Vec<u8>, Vec<u8>)>;

/// A completely fetched state, ready for its installation.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The header of the last block applied to the state.
    pub header: Header,
    /// The certificate for `header`.
    pub certificate: BlockCertificate,
    /// The state.
    pub state: StoredState,
}

/// A transfer that a replica has read back from its records and verified again.
#[derive(Clone, Debug)]
pub struct ResumedTransfer {
    /// The header of the last block applied to the state.
    pub header: Header,
    /// The certificate for `header`.
    pub certificate: BlockCertificate,
    /// What the records hold of the state.
    pub assembly: Assembly,
}

/// A record of a transfer in progress. The records are the only copy of the fetched leaves, so a
/// running replica must lose none. They need not be durable, since a restarted replica fetches lost
/// parts again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferRecord {
    /// A transfer has begun or has switched to a later state.
    Begin {
        /// The state's list of parts.
        parts: Box<StateParts>,
        /// The indexes of the parts whose earlier records stay valid.
        kept: BTreeSet<usize>,
    },
    /// A verified part or slice. A whole part replaces the earlier slices of that part.
    Add(Message),
    /// The transfer is over.
    End,
}

/// A snapshot of a state, cut into parts. The leaves stay on disk until a peer asks for them.
///
/// # Errors
/// The methods fail like those of [`crate::tree::Tree`].
#[derive(Debug)]
pub struct PartedState {
    state: StoredState,
    parts: Vec<StatePart>,
}

impl PartedState {
    /// Cuts a state into parts of about [`limits::STATE_PART_BYTES`].
    pub fn new(state: StoredState) -> io::Result<Self> {
        let bytes = usize::try_from(state.tree.bytes()).unwrap_or(usize::MAX);
        Self::cut(state, depth_for(bytes))
    }

    fn cut(state: StoredState, depth: usize) -> io::Result<Self> {
        Ok(Self { parts: state.tree.parts(depth)?, state })
    }

    /// The height of the last block applied to the state.
    pub fn height(&self) -> Seq {
        self.state.height
    }

    /// The total size of the keys and values.
    pub fn bytes(&self) -> u64 {
        self.state.tree.bytes()
    }

    /// All parts. The number of parts is a power of two.
    pub fn parts(&self) -> &[StatePart] {
        &self.parts
    }

    /// The depth of the parts in the tree.
    pub fn depth(&self) -> usize {
        self.parts.len().trailing_zeros() as usize
    }

    /// The slice that begins at `from`: see [`crate::tree::Tree::slice`]. A whole part has no
    /// siblings.
    pub fn slice(&self, from: &Digest, max_bytes: usize) -> io::Result<Option<(Vec<Digest>, PartLeaves)>> {
        self.state.tree.slice(self.depth(), from, max_bytes)
    }
}

/// The depth at which a state of `bytes` bytes is cut into parts. This is the smallest depth at
/// which the average part is no larger than [`limits::STATE_PART_BYTES`]. A cut at depth `d` makes
/// `2^d` parts.
pub fn depth_for(bytes: usize) -> usize {
    (0..MAX_DEPTH).find(|depth| bytes >> depth <= limits::STATE_PART_BYTES).unwrap_or(MAX_DEPTH)
}

fn borrowed(leaves: &PartLeaves) -> impl Iterator<Item = (&[u8], &[u8])> {
    leaves.iter().map(|(key, value)| (&key[..], &value[..]))
}

/// Why a replica refuses parts or leaves of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The parts do not hash to the certified state root, so the sender lied.
    #[error("the parts do not lead to the state root in the header")]
    OtherRoot,
    /// The state has no part with the given index.
    #[error("there is no part {0}")]
    NoSuchPart(usize),
    /// The leaves do not match the part with the given index, so the sender lied.
    #[error("part {0} does not consist of these leaves")]
    OtherPart(usize),
}

/// Tracks which parts of a state a replica has verified. The assembly keeps no leaves.
#[derive(Clone, Debug)]
pub struct Assembly {
    height: Seq,
    parts: Vec<StatePart>,
    /// The parts that are complete.
    held: BTreeSet<usize>,
    /// The parts that are incomplete, each with the key hash at which its next slice begins.
    missing: BTreeMap<usize, Digest>,
    /// Whether [`Mutant::AcceptOtherStatePart`] has let false leaves pass.
    spoiled: bool,
}

impl Assembly {
    /// Starts assembling the state whose root is in `header`. `parts` has the hashes of all parts.
    /// The caller must have verified the certificate of `header`.
    ///
    /// # Errors
    /// If `parts` does not hash to the state root in `header`.
    pub fn new(header: &Header, parts: Vec<StatePart>) -> Result<Self, TransferError> {
        if root_of(&parts) != Some(header.state_root) {
            return Err(TransferError::OtherRoot);
        }
        Ok(Self::empty(header.height, parts))
    }

    fn empty(height: Seq, parts: Vec<StatePart>) -> Self {
        let depth = parts.len().trailing_zeros() as usize;
        let wanted = (0..parts.len()).filter(|index| parts[*index] != StatePart::Empty);
        let missing = wanted.map(|index| (index, slices::start_of(depth, index))).collect();
        Self { height, parts, held: BTreeSet::new(), missing, spoiled: false }
    }

    /// The height of the last block applied to the state.
    pub fn height(&self) -> Seq {
        self.height
    }

    fn depth(&self) -> usize {
        self.parts.len().trailing_zeros() as usize
    }

    /// The incomplete parts in order. Each has its index and its cursor, which is the key hash at
    /// which its next slice begins.
    pub fn missing(&self) -> impl Iterator<Item = (usize, Digest)> + '_ {
        self.missing.iter().map(|(index, cursor)| (*index, *cursor))
    }

    /// The cursor of part `index`, if that part is incomplete.
    pub fn cursor(&self, index: usize) -> Option<Digest> {
        self.missing.get(&index).copied()
    }

    /// How many parts this replica has, and how many there are in total. Empty parts do not count.
    pub fn progress(&self) -> (usize, usize) {
        (self.held.len(), self.held.len() + self.missing.len())
    }

    /// Verifies that `leaves` are the contents of part `index`, and notes the part as complete.
    ///
    /// # Errors
    /// If `leaves` does not match part `index`.
    pub fn accept(&mut self, index: usize, leaves: &PartLeaves) -> Result<(), TransferError> {
        // Only the hashes are compared, since a peer may have listed a single-leaf part as
        // [`StatePart::Many`].
        self.compare(index, part_with(self.depth(), index, borrowed(leaves)).as_ref().map(hash_of))?;
        self.complete(index);
        Ok(())
    }

    /// Verifies `slice`, and moves the cursor of its part to the end of the slice.
    ///
    /// # Errors
    /// If `slice` is not a subtree of its part that begins at the cursor.
    pub fn accept_slice(&mut self, slice: &StateSlice) -> Result<(), TransferError> {
        let (index, depth) = (slice.index as usize, self.depth());
        let bottom = depth + slice.siblings.len();
        if self.cursor(index) != Some(slice.from) || !slices::begins_at(bottom, &slice.from) {
            return Err(TransferError::OtherPart(index));
        }
        self.compare(index, slices::part_hash(depth, slice))?;
        match slices::cursor_after(depth, slice) {
            Some(cursor) => drop(self.missing.insert(index, cursor)),
            None => self.complete(index),
        }
        Ok(())
    }

    fn compare(&mut self, index: usize, found: Option<Digest>) -> Result<(), TransferError> {
        let expected = self.parts.get(index).ok_or(TransferError::NoSuchPart(index))?;
        if found != Some(hash_of(expected)) {
            if !mutant(Mutant::AcceptOtherStatePart) {
                return Err(TransferError::OtherPart(index));
            }
            self.spoiled = true;
        }
        Ok(())
    }

    fn complete(&mut self, index: usize) {
        if self.missing.remove(&index).is_some() {
            self.held.insert(index);
        }
    }

    /// Switches the assembly to the later state that `header` and `parts` describe. Keeps the
    /// complete parts that have not changed, if both states have the same number of parts.
    ///
    /// # Errors
    /// As [`Assembly::new`]. The assembly is then unchanged.
    pub fn retarget(&mut self, header: &Header, parts: Vec<StatePart>) -> Result<(), TransferError> {
        let mut next = Self::new(header, parts)?;
        if next.depth() == self.depth() && !self.spoiled {
            for &index in &self.held {
                if hash_of(&self.parts[index]) == hash_of(&next.parts[index]) {
                    next.complete(index);
                }
            }
        }
        *self = next;
        Ok(())
    }

    /// The indexes of the complete parts.
    pub fn held(&self) -> &BTreeSet<usize> {
        &self.held
    }

    /// The hashes of all parts, including parts that the replica still lacks.
    pub fn parts(&self) -> &[StatePart] {
        &self.parts
    }

    /// Whether the replica has all parts.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Forgets all parts if one of them is false, and returns whether it did. Only the deliberately
    /// injected bug [`Mutant::AcceptOtherStatePart`] lets a false part in.
    pub fn reset_if_spoiled(&mut self) -> bool {
        let spoiled = self.spoiled;
        if spoiled {
            *self = Self::empty(self.height, std::mem::take(&mut self.parts));
        }
        spoiled
    }
}

#[cfg(test)]
mod tests;
