//! What a block did to the state, for programs that keep a copy of it. See [`crate::Machine::follow`].

use quorate_state::tree::Changes;
use quorate_types::Digest;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The changes of one block. All keys are whole [`quorate_types::StateKey`]s.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Trace {
    /// What each committed transaction of an application has changed, with its place in the block.
    pub writes: Vec<(u32, Writes)>,
    /// The hashes of the keys that the block has removed because they had expired. These removals
    /// come before `leaves`.
    pub swept: Vec<Digest>,
    /// The state of all other leaves that the block has changed, the ledger's own too.
    pub leaves: Changes,
}

/// The changes of one transaction, by key.
pub type Writes = BTreeMap<Vec<u8>, Write>;

/// What a transaction has done to one leaf.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Write {
    /// It has left this value.
    Set(Arc<[u8]>),
    /// It has removed the leaf, which had this value.
    Removed(Arc<[u8]>),
}
