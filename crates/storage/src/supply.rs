//! Sends the state of a checkpoint to peers, in parts (T2). The node and the simulator call the
//! same code.

use crate::blocks::BlockStore;
use crate::disk::Disk;
use crate::state::StateStore;
use quorate_codec::Caps;
use quorate_crypto::header_hash;
use quorate_crypto::sparse::parts::part_of_key;
use quorate_ledger::PartedState;
use quorate_ledger::transfer::slices::start_of;
use quorate_types::{
    BlockCertificate, Digest, Fetch, Header, Message, Seq, StateLeaves, StateParts, StateSlice,
};
use std::collections::VecDeque;
use std::io;
use std::time::Duration;

/// The maximum number of snapshots kept for peers. The limit saves disk space: old page files stay
/// on disk as long as a snapshot uses them.
const MAX_STATES: usize = 2;

/// How long a replica keeps a state that peers fetch, and the blocks after it.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    /// The time of a transfer at 2 MB/s. The hold lasts this long after the last request.
    step: Duration,
    until: Duration,
    /// The end of a transfer at an eighth of that rate. No peer can prolong the hold beyond it.
    limit: Duration,
}

impl Hold {
    /// Begins a hold for a state of `bytes`.
    pub fn new(bytes: u64, now: Duration) -> Self {
        let step = Duration::from_secs(bytes / 2_000_000);
        Self { step, until: now + step, limit: now + 8 * step }
    }

    /// Notes that the transfer goes on.
    pub fn prolong(&mut self, now: Duration) {
        self.until = (now + self.step).min(self.limit);
    }

    /// Whether the replica must still keep the data.
    pub fn lasts(&self, now: Duration) -> bool {
        now < self.until
    }
}

/// Holds snapshots of this replica's state for peers to fetch. A snapshot is taken when a peer
/// first requests the stored state.
#[derive(Debug)]
pub struct StateSupply {
    /// The snapshots, the newest one last.
    kept: VecDeque<ServedState>,
    now: Duration,
    /// A part is sent in one message if its leaves take at most this many bytes.
    part_bytes: usize,
    /// The size limit for the leaves of one slice, in bytes.
    slice_bytes: usize,
}

#[derive(Debug)]
struct ServedState {
    state: PartedState,
    /// While this lasts, no newer snapshot evicts this one.
    hold: Hold,
    header: Header,
    certificate: BlockCertificate,
}

/// Why a stored state cannot be supplied.
#[derive(Debug, thiserror::Error)]
pub enum SupplyError {
    /// The blocks cannot be read.
    #[error("{0}")]
    Blocks(io::Error),
    /// The state cannot be read.
    #[error("{0}")]
    State(#[from] io::Error),
}

/// A source of block headers and block certificates.
pub trait CertifiedHeaders {
    /// Returns the header of the block at `height`, and the certificate that is stored with that
    /// block, if any.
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
    /// Creates an empty `StateSupply`. Its answers will stay within the message size limits in
    /// `caps`.
    pub fn new(caps: &Caps) -> Self {
        Self {
            kept: VecDeque::new(),
            now: Duration::ZERO,
            part_bytes: caps.part_bytes(),
            slice_bytes: caps.slice_bytes(),
        }
    }

    /// Like [`Self::new`], but with an explicit size limit: a part of the state that exceeds
    /// `max_bytes` is sent in several slices. Tests set a low limit, so that even a small state
    /// needs slices.
    pub fn with_limit(max_bytes: usize) -> Self {
        Self { kept: VecDeque::new(), now: Duration::ZERO, part_bytes: max_bytes, slice_bytes: max_bytes }
    }

    /// Sets the current time. The caller may measure `now` from any fixed starting point.
    pub fn set_time(&mut self, now: Duration) {
        self.now = now;
    }

    /// Answers `fetch`, or returns `None` if this replica cannot. For [`Fetch::StateParts`], the
    /// answer lists the stored state's parts. The replica sends the list only if that state is
    /// certified and is above the height in `fetch`. For [`Fetch::StateLeaves`], the answer
    /// contains the leaves of one part. The requested state must be in `store` or in a snapshot. If
    /// the part is too large for a frame, the answer is [`StateLeaves::too_large`]. The peer then
    /// requests the part in slices, with [`Fetch::StateSlice`].
    ///
    /// # Errors
    /// If a store cannot be read.
    pub fn answer(
        &mut self,
        fetch: &Fetch,
        blocks: &impl CertifiedHeaders,
        store: &StateStore,
    ) -> Result<Option<Message>, SupplyError> {
        match fetch {
            Fetch::StateParts { above } => {
                if store.position() > Some(*above) {
                    self.load(blocks, store)?;
                }
                let newest = self.kept.back().filter(|kept| kept.state.height() > *above);
                Ok(newest.map(ServedState::parts))
            }
            Fetch::StateLeaves { height, index } | Fetch::StateSlice { height, index, .. } => {
                // This replica normally takes the snapshot when a peer asks for the list of parts.
                // If the peer got that list from another replica, take the snapshot now. It will
                // match the list, because all members have the same state at a given height.
                if !self.heights().any(|kept| kept == *height) && store.position() == Some(*height) {
                    self.load(blocks, store)?;
                }
                let kept = self.kept.iter_mut().find(|kept| kept.state.height() == *height);
                let Some(kept) = kept else { return Ok(None) };
                kept.hold.prolong(self.now);
                Ok(match fetch {
                    Fetch::StateSlice { from, .. } => Some(kept.slice(*index, *from, self.slice_bytes)?),
                    _ => kept.leaves(*index, self.part_bytes)?,
                })
            }
            Fetch::Batch { .. } | Fetch::ViewChange { .. } | Fetch::Blocks { .. } => Ok(None),
        }
    }

    /// Takes a snapshot of the stored state. Does nothing if that snapshot already exists, or if
    /// `kept` has no room for it.
    fn load(&mut self, blocks: &impl CertifiedHeaders, store: &StateStore) -> Result<(), SupplyError> {
        let newest = self.kept.back().map(|kept| kept.state.height());
        let stored = store.stored().filter(|(state, _)| newest < Some(state.height));
        let Some((state, proof)) = stored else { return Ok(()) };
        let found = blocks.certified_header(state.height).map_err(SupplyError::Blocks)?;
        let Some((header, own)) = found else { return Ok(()) };
        // Two certificates may exist: one stored with the state, and one stored with the block.
        // Prefer the state's, because the block's may consist of ATTESTs. Only CHECKPOINTs prove
        // that a quorum has durably stored all blocks up to this height.
        let known =
            proof.filter(|proof| proof.header == header && proof.certificate.header == header_hash(&header));
        let Some(certificate) = known.map(|proof| proof.certificate).or(own) else { return Ok(()) };
        if self.kept.len() == MAX_STATES {
            let Some(at) = self.kept.iter().position(|kept| !kept.hold.lasts(self.now)) else {
                return Ok(());
            };
            self.kept.remove(at);
        }
        let hold = Hold::new(state.tree.bytes(), self.now);
        self.kept.push_back(ServedState { state: PartedState::new(state)?, hold, header, certificate });
        Ok(())
    }

    /// Drops all snapshots. Call this method when no peer has requested parts for a while.
    pub fn forget(&mut self) {
        self.kept.clear();
    }

    /// The newest snapshot.
    pub fn newest(&self) -> Option<&PartedState> {
        self.kept.back().map(|kept| &kept.state)
    }

    /// The block heights of the snapshots that peers can fetch.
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

    fn leaves(&self, index: u32, max_bytes: usize) -> io::Result<Option<Message>> {
        if index as usize >= self.state.parts().len() {
            return Ok(None);
        }
        let (height, depth) = (self.state.height(), self.state.depth());
        let first = self.state.slice(&start_of(depth, index as usize), max_bytes)?;
        Ok(first.map(|(siblings, leaves)| {
            let answer = if siblings.is_empty() {
                StateLeaves { height, index, leaves }
            } else {
                StateLeaves::too_large(height, index)
            };
            Message::StateLeaves(Box::new(answer))
        }))
    }

    /// Returns a slice of the state's part number `index`, starting at the key hash `from`. If no
    /// such slice exists, the returned slice is empty. This can happen if the requesting peer has a
    /// wrong list of the state's parts. The empty slice then fails the peer's check against that
    /// list.
    fn slice(&self, index: u32, from: Digest, max_bytes: usize) -> io::Result<Message> {
        let (height, depth) = (self.state.height(), self.state.depth());
        let in_part = part_of_key(&from, depth) == index as usize;
        let found = if in_part { self.state.slice(&from, max_bytes)? } else { None };
        let (siblings, leaves) = found.unwrap_or_default();
        Ok(Message::StateSlice(Box::new(StateSlice { height, index, from, siblings, leaves })))
    }
}

#[cfg(test)]
mod tests;
