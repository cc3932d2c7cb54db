//! The transfer of a certified state to a replica that lacks it (T2). The replica's peers cut the
//! state into parts. The replica checks each part against the state root in a certified header, and
//! puts the parts together.

use crate::store::StoredState;
use quorate_crypto::header_hash;
use quorate_crypto::sparse::key_hash;
use quorate_crypto::sparse::parts::{MAX_DEPTH, hash_of, part_of_key, part_with, root_of};
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{BlockCertificate, Digest, Header, Message, Seq, StatePart, limits};
use std::collections::BTreeMap;

/// Keys with their values.
pub type PartLeaves = Vec<(Vec<u8>, Vec<u8>)>;

/// A state that was fetched completely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// The header of the last block applied to the state.
    pub header: Header,
    /// The certificate for `header`.
    pub certificate: BlockCertificate,
    /// The state.
    pub state: StoredState,
}

/// A record of a transfer in progress. With these records, a replica can continue the transfer
/// after a restart. The records need not be durable, since the replica can fetch lost parts again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferRecord {
    /// A transfer has begun or has switched to a later state. The record holds that state's list of
    /// parts and the leaves that the replica already has, all encoded as messages. It replaces all
    /// earlier records.
    Begin(Vec<Message>),
    /// The leaves of one more part.
    Add(Message),
    /// The transfer is over.
    End,
}

/// A stored state that is cut into parts. A replica keeps this copy in memory while peers fetch the
/// state.
#[derive(Debug)]
pub struct PartedState {
    height: Seq,
    header_hash: Digest,
    leaves: Vec<PartLeaves>,
    parts: Vec<StatePart>,
}

impl PartedState {
    /// Cuts a state into parts of about [`limits::STATE_PART_BYTES`].
    pub fn new(stored: StoredState) -> Self {
        let bytes: usize = stored.leaves.iter().map(|(key, value)| key.len() + value.len()).sum();
        Self::cut(stored, depth_for(bytes))
    }

    fn cut(stored: StoredState, depth: usize) -> Self {
        let StoredState { height, header_hash, leaves } = stored;
        let leaves = by_part(depth, leaves);
        let parts = leaves.iter().enumerate().map(|(index, leaves)| {
            part_with(depth, index, borrowed(leaves))
                .expect("each leaf must be in its own part, and no key may occur twice")
        });
        let parts = parts.collect();
        Self { height, header_hash, leaves, parts }
    }

    /// The height of the last block applied to the state.
    pub fn height(&self) -> Seq {
        self.height
    }

    /// The hash of the header of the block at [`PartedState::height`].
    pub fn header_hash(&self) -> Digest {
        self.header_hash
    }

    /// All parts. The number of parts is a power of two.
    pub fn parts(&self) -> &[StatePart] {
        &self.parts
    }

    /// The keys and values of one part.
    pub fn leaves_of(&self, index: usize) -> Option<&PartLeaves> {
        self.leaves.get(index)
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

fn by_part(depth: usize, leaves: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Vec<PartLeaves> {
    let mut parts = vec![PartLeaves::new(); 1 << depth];
    for (key, value) in leaves {
        let index = part_of_key(&key_hash(&key), depth);
        parts[index].push((key, value));
    }
    parts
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

/// A state that a replica puts together from parts.
#[derive(Clone, Debug)]
pub struct Assembly {
    height: Seq,
    header_hash: Digest,
    parts: Vec<StatePart>,
    held: BTreeMap<usize, PartLeaves>,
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
        Ok(Self { height: header.height, header_hash: header_hash(header), parts, held: BTreeMap::new() })
    }

    /// The height of the last block applied to the state.
    pub fn height(&self) -> Seq {
        self.height
    }

    fn depth(&self) -> usize {
        self.parts.len().trailing_zeros() as usize
    }

    /// The indexes of the parts that are still missing, in order.
    pub fn missing(&self) -> impl Iterator<Item = usize> + '_ {
        let wanted = |(index, part): &(usize, &StatePart)| {
            **part != StatePart::Empty && !self.held.contains_key(index)
        };
        self.parts.iter().enumerate().filter(wanted).map(|(index, _)| index)
    }

    /// How many parts this replica has, and how many there are in total. Empty parts do not count.
    pub fn progress(&self) -> (usize, usize) {
        (self.held.len(), self.parts.iter().filter(|part| **part != StatePart::Empty).count())
    }

    /// Adds `leaves` as the contents of part `index`.
    ///
    /// # Errors
    /// If `leaves` does not match part `index`.
    pub fn accept(&mut self, index: usize, leaves: PartLeaves) -> Result<(), TransferError> {
        let expected = self.parts.get(index).ok_or(TransferError::NoSuchPart(index))?;
        let found = part_with(self.depth(), index, borrowed(&leaves));
        // Only the hashes are compared, since a peer may have listed a single-leaf part as
        // [`StatePart::Many`].
        if found.as_ref().map(hash_of) != Some(hash_of(expected)) && !mutant(Mutant::AcceptOtherStatePart) {
            return Err(TransferError::OtherPart(index));
        }
        if !leaves.is_empty() {
            self.held.insert(index, leaves);
        }
        Ok(())
    }

    /// Switches the assembly to the later state that `header` and `parts` describe. Keeps the parts
    /// that have not changed.
    ///
    /// # Errors
    /// As [`Assembly::new`]. The assembly is then unchanged.
    pub fn retarget(&mut self, header: &Header, parts: Vec<StatePart>) -> Result<(), TransferError> {
        let mut next = Self::new(header, parts)?;
        next.accept_all(std::mem::take(&mut self.held).into_values());
        *self = next;
        Ok(())
    }

    /// Fills in every part for which `held` supplies all the leaves. The leaves in `held` come from
    /// an earlier state or were fetched before a restart.
    pub fn accept_all(&mut self, held: impl IntoIterator<Item = PartLeaves>) {
        for (index, leaves) in by_part(self.depth(), held.into_iter().flatten()).into_iter().enumerate() {
            // An error means that the part has changed, or that some of its leaves are missing. The
            // part then stays missing, so the replica fetches it.
            let _ = self.accept(index, leaves);
        }
    }

    /// The parts that this replica has, each with its index and leaves.
    pub fn held(&self) -> impl Iterator<Item = (usize, &PartLeaves)> {
        self.held.iter().map(|(index, leaves)| (*index, leaves))
    }

    /// The hashes of all parts, including parts that the replica still lacks.
    pub fn parts(&self) -> &[StatePart] {
        &self.parts
    }

    /// Whether all parts have the expected hashes. This check is needed only with the deliberately
    /// injected bug [`Mutant::AcceptOtherStatePart`], which skips the check of each arriving part.
    fn is_whole(&self) -> bool {
        let hash = |(index, leaves): (&usize, &PartLeaves)| {
            part_with(self.depth(), *index, borrowed(leaves)).as_ref().map(hash_of)
        };
        self.held.iter().all(|held| hash(held) == self.parts.get(*held.0).map(hash_of))
    }

    /// The whole state.
    ///
    /// # Errors
    /// If a part is missing. The error is the unchanged assembly.
    pub fn finish(self) -> Result<StoredState, Self> {
        if self.missing().next().is_some() {
            return Err(self);
        }
        if mutant(Mutant::AcceptOtherStatePart) && !self.is_whole() {
            return Err(Self { held: BTreeMap::new(), ..self });
        }
        let leaves = self.held.into_values().flatten().collect();
        Ok(StoredState { height: self.height, header_hash: self.header_hash, leaves })
    }
}

#[cfg(test)]
mod tests;
