//! Sends the state of a checkpoint to peers, in parts (T2). The node and the simulator call the
//! same code.

use crate::blocks::BlockStore;
use crate::disk::Disk;
use crate::state::{RedbStateStore, StateError, StateInParts};
use quorate_codec::Caps;
use quorate_crypto::header_hash;
use quorate_crypto::sparse::parts::part_of_key;
use quorate_ledger::transfer::slices::{slice_of, start_of};
use quorate_ledger::{Interrupted, MemoryStateStore, PartLeaves, PartedState, StateStore};
use quorate_types::{
    BlockCertificate, Digest, Fetch, Header, Message, Seq, StateLeaves, StatePart, StateParts, StateSlice,
};
use std::collections::VecDeque;
use std::io;

/// The maximum number of states kept for peers. When a new state is stored, the previous one is
/// kept, so that peers can fetch the parts that they still lack.
const MAX_STATES: usize = 2;

/// A copy of a stored state, cut into parts.
pub trait Parts: std::fmt::Debug + Send {
    /// The height of the last block applied to the state.
    fn height(&self) -> Seq;

    /// All parts.
    fn parts(&self) -> &[StatePart];

    /// Reads the largest subtree at or below `depth` that begins at the key hash `from` and has at
    /// most `max_bytes` or at most one leaf. `depth` is the depth of the parts. A leaf counts as
    /// its key, its value and 16 bytes.
    ///
    /// Returns the siblings from `depth` downwards, and the leaves. A whole part has no siblings.
    /// Returns `None` if no subtree begins at `from`.
    ///
    /// # Errors
    /// If the disk fails.
    fn slice(
        &self,
        depth: usize,
        from: &Digest,
        max_bytes: usize,
    ) -> io::Result<Option<(Vec<Digest>, PartLeaves)>>;
}

/// A store that can cut its state into parts.
pub trait SupplyStore: StateStore {
    /// Returns a copy of the stored state, split into parts, or `None` if no state is stored.
    ///
    /// # Errors
    /// If the store cannot be read, or the copy cannot be written.
    fn in_parts(&self) -> Result<Option<Box<dyn Parts>>, Self::Error>;
}

impl Parts for PartedState {
    fn height(&self) -> Seq {
        Self::height(self)
    }

    fn parts(&self) -> &[StatePart] {
        Self::parts(self)
    }

    fn slice(
        &self,
        depth: usize,
        from: &Digest,
        max_bytes: usize,
    ) -> io::Result<Option<(Vec<Digest>, PartLeaves)>> {
        let part = self.leaves_of(part_of_key(from, depth)).cloned();
        Ok(part.and_then(|leaves| slice_of(leaves, depth, from, max_bytes)))
    }
}

impl Parts for StateInParts {
    fn height(&self) -> Seq {
        self.position().0
    }

    fn parts(&self) -> &[StatePart] {
        Self::parts(self)
    }

    fn slice(
        &self,
        depth: usize,
        from: &Digest,
        max_bytes: usize,
    ) -> io::Result<Option<(Vec<Digest>, PartLeaves)>> {
        let part = self.leaves_of(part_of_key(from, depth))?;
        Ok(part.and_then(|leaves| slice_of(leaves, depth, from, max_bytes)))
    }
}

/// Used by the simulator, which keeps its states in memory.
impl SupplyStore for MemoryStateStore {
    fn in_parts(&self) -> Result<Option<Box<dyn Parts>>, Interrupted> {
        Ok(self.load()?.map(|stored| Box::new(PartedState::new(stored)) as Box<dyn Parts>))
    }
}

impl SupplyStore for RedbStateStore {
    fn in_parts(&self) -> Result<Option<Box<dyn Parts>>, StateError> {
        Ok(self.cut()?.map(|parts| Box::new(parts) as Box<dyn Parts>))
    }
}

fn position<S: StateStore>(store: &S) -> Result<Option<Seq>, SupplyError> {
    store.position().map_err(|error| SupplyError::State(error.to_string()))
}

/// The states that peers can fetch. The stored state is copied the first time a peer requests it.
#[derive(Debug)]
pub struct StateSupply {
    /// The copies, the newest one last.
    kept: VecDeque<ServedState>,
    /// The most bytes of leaves in a whole part.
    part_bytes: usize,
    /// The most bytes of leaves in a slice.
    slice_bytes: usize,
}

#[derive(Debug)]
struct ServedState {
    state: Box<dyn Parts>,
    header: Header,
    certificate: BlockCertificate,
}

/// Why a stored state cannot be supplied.
#[derive(Debug, thiserror::Error)]
pub enum SupplyError {
    /// The blocks cannot be read.
    #[error("{0}")]
    Blocks(#[from] io::Error),
    /// The state cannot be read.
    #[error("{0}")]
    State(String),
}

/// A source of block headers and block certificates.
pub trait CertifiedHeaders {
    /// Returns the header of the block at `height`, and the block's own certificate if there is
    /// one.
    ///
    /// # Errors
    /// If the header or the certificate cannot be read.
    fn certified_header(&self, height: Seq) -> io::Result<Option<(Header, Option<BlockCertificate>)>>;
}

impl<D: Disk> CertifiedHeaders for BlockStore<D> {
    fn certified_header(&self, height: Seq) -> io::Result<Option<(Header, Option<BlockCertificate>)>> {
        let Some(header) = self.header(height)? else { return Ok(None) };
        Ok(Some((header, self.certificate(height)?)))
    }
}

impl StateSupply {
    /// A supply whose answers fit into the frames that `caps` allows.
    pub fn new(caps: &Caps) -> Self {
        Self { kept: VecDeque::new(), part_bytes: caps.part_bytes(), slice_bytes: caps.slice_bytes() }
    }

    /// A supply that slices every part above `max_bytes`. Tests use it to slice small states.
    pub fn with_limit(max_bytes: usize) -> Self {
        Self { kept: VecDeque::new(), part_bytes: max_bytes, slice_bytes: max_bytes }
    }

    /// Answers `fetch`, or returns `None` if this replica cannot. For [`Fetch::StateParts`], the
    /// answer lists the stored state's parts, provided that the state is certified and is above the
    /// height in `fetch`. For [`Fetch::StateLeaves`], the answer contains the leaves of one part,
    /// provided that the requested state is in `store` or is still kept as a copy.
    /// If the part fits no frame, the answer is [`StateLeaves::too_large`]. The peer then asks with
    /// [`Fetch::StateSlice`].
    ///
    /// # Errors
    /// If a store cannot be read.
    pub fn answer<S: SupplyStore>(
        &mut self,
        fetch: &Fetch,
        blocks: &impl CertifiedHeaders,
        store: &S,
    ) -> Result<Option<Message>, SupplyError> {
        match fetch {
            Fetch::StateParts { above } => {
                self.load(blocks, store)?;
                let newest = self.kept.back().filter(|kept| kept.state.height() > *above);
                Ok(newest.map(ServedState::parts))
            }
            Fetch::StateLeaves { height, index } | Fetch::StateSlice { height, index, .. } => {
                // The peer may have the list of parts from another replica. All members store the
                // same states, so this replica can still send the leaves.
                if !self.heights().any(|kept| kept == *height) && position(store)? == Some(*height) {
                    self.load(blocks, store)?;
                }
                let kept = self.kept.iter().find(|kept| kept.state.height() == *height);
                let Some(kept) = kept else { return Ok(None) };
                Ok(match fetch {
                    Fetch::StateSlice { from, .. } => Some(kept.slice(*index, *from, self.slice_bytes)?),
                    _ => kept.leaves(*index, self.part_bytes)?,
                })
            }
            Fetch::Batch { .. } | Fetch::ViewChange { .. } | Fetch::Blocks { .. } => Ok(None),
        }
    }

    /// Copies the stored state into `kept`, split into parts, unless `kept` already holds that
    /// state.
    fn load<S: SupplyStore>(&mut self, blocks: &impl CertifiedHeaders, store: &S) -> Result<(), SupplyError> {
        let newest = self.kept.back().map(|kept| kept.state.height());
        let Some(height) = position(store)?.filter(|height| newest < Some(*height)) else { return Ok(()) };
        let Some((header, own)) = blocks.certified_header(height)? else { return Ok(()) };
        // Prefer a certificate of CHECKPOINTs to one of ATTESTs. Only CHECKPOINTs prove that a
        // quorum has durably stored the blocks up to `height`.
        let proof = store.proof().map_err(|error| SupplyError::State(error.to_string()))?;
        let known =
            proof.filter(|proof| proof.header == header && proof.certificate.header == header_hash(&header));
        let Some(certificate) = known.map(|proof| proof.certificate).or(own) else { return Ok(()) };
        let parts = store.in_parts().map_err(|error| SupplyError::State(error.to_string()))?;
        // Another thread may have stored a later state since `height` was read. In that case,
        // `header` and `certificate` do not match `parts`.
        let Some(state) = parts.filter(|parts| parts.height() == height) else { return Ok(()) };
        self.kept.push_back(ServedState { state, header, certificate });
        if self.kept.len() > MAX_STATES {
            self.kept.pop_front();
        }
        Ok(())
    }

    /// Drops all copies. Call this method when no peer has requested parts for a while.
    pub fn forget(&mut self) {
        self.kept.clear();
    }

    /// The heights of the kept states.
    pub fn heights(&self) -> impl Iterator<Item = Seq> + '_ {
        self.kept.iter().map(|kept| kept.state.height())
    }
}

impl ServedState {
    fn parts(&self) -> Message {
        Message::StateParts(Box::new(StateParts {
            header: self.header.clone(),
            certificate: self.certificate.clone(),
            parts: self.state.parts().to_vec(),
        }))
    }

    fn depth(&self) -> usize {
        self.state.parts().len().trailing_zeros() as usize
    }

    fn leaves(&self, index: u32, max_bytes: usize) -> io::Result<Option<Message>> {
        if index as usize >= self.state.parts().len() {
            return Ok(None);
        }
        let (height, depth) = (self.state.height(), self.depth());
        let first = self.state.slice(depth, &start_of(depth, index as usize), max_bytes)?;
        Ok(first.map(|(siblings, leaves)| {
            let answer = if siblings.is_empty() {
                StateLeaves { height, index, leaves }
            } else {
                StateLeaves::too_large(height, index)
            };
            Message::StateLeaves(Box::new(answer))
        }))
    }

    /// The slice of part `index` that begins at `from`. If there is none, the peer has a false list
    /// of parts. The answer is then an empty slice, which contradicts that list.
    fn slice(&self, index: u32, from: Digest, max_bytes: usize) -> io::Result<Message> {
        let (height, depth) = (self.state.height(), self.depth());
        let in_part = part_of_key(&from, depth) == index as usize;
        let found = if in_part { self.state.slice(depth, &from, max_bytes)? } else { None };
        let (siblings, leaves) = found.unwrap_or_default();
        Ok(Message::StateSlice(Box::new(StateSlice { height, index, from, siblings, leaves })))
    }
}

#[cfg(test)]
mod tests;
