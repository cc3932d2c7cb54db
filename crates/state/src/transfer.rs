//! Transfers a certified state to a replica that lacks it (T2). The replica's peers split the state
//! into parts. The replica verifies each part against the state root in a certified header, and
//! tracks which parts have arrived. A part that is too large for one network frame is sent in
//! slices.

pub mod slices;

use crate::store::StoredState;
use quorate_crypto::sparse::parts::{MAX_DEPTH, hash_of, part_with, root_of};
use quorate_types::{
    BlockCertificate, Digest, Header, Message, Seq, StatePart, StateParts, StateSlice, limits,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The leaves of a part of the state, as key-value pairs.
pub type PartLeaves = Vec<(Vec<u8>, Vec<u8>)>;

/// A state that is fully fetched and ready to install.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The header of the last block applied to the state.
    pub header: Header,
    /// The certificate for `header`.
    pub certificate: BlockCertificate,
    /// The state.
    pub state: StoredState,
}

/// An interrupted transfer, rebuilt from its `TransferRecord`s and verified again.
#[derive(Clone, Debug)]
pub struct ResumedTransfer {
    /// The header of the last block applied to the state.
    pub header: Header,
    /// The certificate for `header`.
    pub certificate: BlockCertificate,
    /// Which parts of the state the replica had fetched before the interruption.
    pub assembly: Assembly,
}

/// A log record of a transfer in progress. The records hold the only copy of the fetched leaves, so
/// a running replica must not lose any record. The records need not survive a crash, since a
/// restarted replica fetches lost parts again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferRecord {
    /// A transfer has begun or has switched to a later state.
    Begin {
        /// The state's list of parts.
        parts: Box<StateParts>,
        /// After a switch to a later state, the indexes of the fetched parts that did not change.
        /// Their earlier records remain valid, so the replica need not fetch these parts again.
        kept: BTreeSet<usize>,
    },
    /// The replica has received and verified a part of the state, or a slice of a part. A record of
    /// a whole part supersedes earlier records of that part's slices.
    Add(Message),
    /// The transfer is over.
    End,
}

/// A snapshot of a state, cut into parts. The leaves stay on disk until a peer asks for them.
///
/// # Errors
/// The methods return the same errors as the methods of [`crate::tree::Tree`].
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

    /// The tree depth at which the state is cut into parts.
    pub fn depth(&self) -> usize {
        self.parts.len().trailing_zeros() as usize
    }

    /// Returns a slice (a subtree of one part), as its sibling hashes and its leaves. The slice
    /// begins at the key hash `from`; see [`crate::tree::Tree::slice`]. If the slice covers a whole
    /// part, there are no sibling hashes.
    pub fn slice(&self, from: &Digest, max_bytes: usize) -> io::Result<Option<(Vec<Digest>, PartLeaves)>> {
        self.state.tree.slice(self.depth(), from, max_bytes)
    }
}

/// The tree depth at which to cut a state into parts. `bytes` is the size of the state. Returns the
/// smallest depth at which the average part is no larger than [`limits::STATE_PART_BYTES`]. A cut
/// at depth `d` makes `2^d` parts.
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
    #[error("the parts do not hash to the state root in the header")]
    OtherRoot,
    /// The state has no part with the given index.
    #[error("there is no part {0}")]
    NoSuchPart(usize),
    /// The leaves do not match the part with the given index, so the sender lied.
    #[error("the received leaves do not match part {0}")]
    OtherPart(usize),
}

/// Tracks which parts of a state a replica has verified. An `Assembly` does not store the leaves
/// themselves.
#[derive(Clone, Debug)]
pub struct Assembly {
    height: Seq,
    parts: Vec<StatePart>,
    /// The parts that are complete.
    held: BTreeSet<usize>,
    /// Maps each incomplete part to the key hash where the part's next slice begins.
    missing: BTreeMap<usize, Digest>,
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
        let depth = parts.len().trailing_zeros() as usize;
        let wanted = (0..parts.len()).filter(|index| parts[*index] != StatePart::Empty);
        let missing = wanted.map(|index| (index, slices::start_of(depth, index))).collect();
        Ok(Self { height: header.height, parts, held: BTreeSet::new(), missing })
    }

    /// The height of the last block applied to the state.
    pub fn height(&self) -> Seq {
        self.height
    }

    fn depth(&self) -> usize {
        self.parts.len().trailing_zeros() as usize
    }

    /// Yields `(index, cursor)` for each incomplete part, in order. The cursor is the key hash
    /// where the part's next slice begins.
    pub fn missing(&self) -> impl Iterator<Item = (usize, Digest)> + '_ {
        self.missing.iter().map(|(index, cursor)| (*index, *cursor))
    }

    /// The key hash where the next slice of part `index` begins. `None` if the part is complete, is
    /// empty or does not exist.
    pub fn cursor(&self, index: usize) -> Option<Digest> {
        self.missing.get(&index).copied()
    }

    /// How many parts this replica has, and how many there are in total. Empty parts do not count.
    pub fn progress(&self) -> (usize, usize) {
        (self.held.len(), self.held.len() + self.missing.len())
    }

    /// Verifies that `leaves` are the contents of part `index`, and marks the part as complete.
    ///
    /// # Errors
    /// If `leaves` does not match part `index`.
    pub fn accept(&mut self, index: usize, leaves: &PartLeaves) -> Result<(), TransferError> {
        // Compare only the hashes of the two `StatePart` values. In its list of parts, the peer may
        // have used the variant `Many`, with the right hash, for a part that has a single leaf. The
        // part rebuilt from `leaves` would then be a different variant, so `==` would refuse
        // correct leaves.
        self.compare(index, part_with(self.depth(), index, borrowed(leaves)).as_ref().map(hash_of))?;
        self.complete(index);
        Ok(())
    }

    /// Verifies `slice`, and advances the part's cursor past the slice.
    ///
    /// # Errors
    /// If `slice` does not begin at the part's cursor, or is not a subtree of the part.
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

    fn compare(&self, index: usize, found: Option<Digest>) -> Result<(), TransferError> {
        let expected = self.parts.get(index).ok_or(TransferError::NoSuchPart(index))?;
        if found != Some(hash_of(expected)) {
            return Err(TransferError::OtherPart(index));
        }
        Ok(())
    }

    fn complete(&mut self, index: usize) {
        if self.missing.remove(&index).is_some() {
            self.held.insert(index);
        }
    }

    /// Switches the assembly to the later state that `header` and `parts` describe. If the old and
    /// new states have the same number of parts, the assembly keeps every complete part that is
    /// unchanged.
    ///
    /// # Errors
    /// Fails like [`Assembly::new`]. A failure leaves the assembly unchanged.
    pub fn retarget(&mut self, header: &Header, parts: Vec<StatePart>) -> Result<(), TransferError> {
        let mut next = Self::new(header, parts)?;
        if next.depth() == self.depth() {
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
}

#[cfg(test)]
mod tests;
