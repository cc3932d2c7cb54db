//! The trait for state storage, and an in-memory implementation of that trait.

use quorate_types::{BlockCertificate, Digest, Header, Seq};
use std::collections::BTreeMap;

/// The changes between two stored states: each key with its new value, or `None` if it is removed.
/// Removing an absent key is not an error.
pub type StateChanges = crate::tree::Changes;

/// A stored state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredState {
    /// The height of the last block applied to the state.
    pub height: Seq,
    /// The hash of the header of block `height`.
    pub header_hash: Digest,
    /// All keys with their values, in any order.
    pub leaves: Vec<(Vec<u8>, Vec<u8>)>,
}

/// Identifies the last block that a commit covers.
#[derive(Clone, Copy, Debug)]
pub struct Checkpointed<'a> {
    /// The block's height.
    pub height: Seq,
    /// The hash of the block's header.
    pub header_hash: Digest,
    /// A proof that lets anyone verify the stored state without having the blocks.
    pub proof: Option<&'a StateProof>,
}

/// The proof of a state: the header and the certificate of the last block applied to the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateProof {
    /// The header, which has the state root.
    pub header: Header,
    /// The certificate of the block.
    pub certificate: BlockCertificate,
}

/// Durable storage of one state, which each commit replaces.
pub trait StateStore {
    /// The error of a failed read or write.
    type Error: std::error::Error + Send + Sync + 'static;

    /// The stored state; `None` if there is none yet.
    ///
    /// # Errors
    /// If the store cannot be read or is damaged.
    fn load(&self) -> Result<Option<StoredState>, Self::Error>;

    /// The height of the stored state; `None` if there is none yet.
    ///
    /// # Errors
    /// If the store cannot be read or is damaged.
    fn position(&self) -> Result<Option<Seq>, Self::Error>;

    /// Replaces the stored state with `state`, atomically and durably. Also stores the proof of the
    /// new state, since the replica may lack the blocks that led to that state (T3).
    ///
    /// # Errors
    /// As [`StateStore::commit`].
    fn replace(&mut self, state: StoredState, proof: &StateProof) -> Result<(), Self::Error>;

    /// The proof of the stored state, if it was stored with one.
    ///
    /// # Errors
    /// If the store cannot be read or is damaged.
    fn proof(&self) -> Result<Option<StateProof>, Self::Error>;

    /// Applies `changes` to the stored state, atomically and durably. `after` identifies the last
    /// block whose changes are included.
    ///
    /// # Errors
    /// If the store cannot be written. The store may then have the old or the new state, and the
    /// process must stop (D3).
    fn commit(&mut self, after: Checkpointed<'_>, changes: &StateChanges) -> Result<(), Self::Error>;
}

/// A state store in memory, for tests and simulations. A clone has its own copy of the stored
/// state.
#[derive(Clone, Debug, Default)]
pub struct MemoryStateStore {
    meta: Option<(Seq, Digest)>,
    proof: Option<StateProof>,
    leaves: BTreeMap<Vec<u8>, Vec<u8>>,
    interruption: Option<Interruption>,
}

/// The moment at which a simulated commit fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    /// The commit fails before it stores anything.
    Before,
    /// The commit fails after it has stored everything. The caller gets an error nevertheless.
    After,
}

/// The error of a commit that a test has interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the commit was interrupted")]
pub struct Interrupted;

impl MemoryStateStore {
    /// An empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes the next commit fail.
    pub fn interrupt_next_commit(&mut self, interruption: Interruption) {
        self.interruption = Some(interruption);
    }

    /// The height of the stored state, if there is one.
    pub fn height(&self) -> Option<Seq> {
        self.meta.map(|(height, _)| height)
    }

    /// Calls `work`. If a test has requested an interruption, this function fails either before or
    /// after that call.
    fn interrupted(&mut self, work: impl FnOnce(&mut Self)) -> Result<(), Interrupted> {
        let interruption = self.interruption.take();
        if interruption != Some(Interruption::Before) {
            work(self);
        }
        interruption.map_or(Ok(()), |_| Err(Interrupted))
    }
}

impl StateStore for MemoryStateStore {
    type Error = Interrupted;

    fn load(&self) -> Result<Option<StoredState>, Interrupted> {
        Ok(self.meta.map(|(height, header_hash)| StoredState {
            height,
            header_hash,
            leaves: self.leaves.iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
        }))
    }

    fn position(&self) -> Result<Option<Seq>, Interrupted> {
        Ok(self.height())
    }

    fn proof(&self) -> Result<Option<StateProof>, Interrupted> {
        Ok(self.proof.clone())
    }

    fn replace(&mut self, state: StoredState, proof: &StateProof) -> Result<(), Interrupted> {
        self.interrupted(|store| {
            store.proof = Some(proof.clone());
            store.meta = Some((state.height, state.header_hash));
            store.leaves = state.leaves.into_iter().collect();
        })
    }

    fn commit(&mut self, after: Checkpointed<'_>, changes: &StateChanges) -> Result<(), Interrupted> {
        self.interrupted(|store| {
            for (key, value) in changes {
                match value {
                    Some(value) => store.leaves.insert(key.clone(), value.to_vec()),
                    None => store.leaves.remove(key),
                };
            }
            store.meta = Some((after.height, after.header_hash));
            store.proof = after.proof.cloned();
        })
    }
}
