//! Summarises a stored state for an audit.

use super::removed::{self, Removed};
use crate::ledger_files::{LedgerFiles, Result};
use quorate_crypto::header_hash;
use quorate_proof::TrustRoot;
use quorate_storage::reopened::TopicAudit;
use quorate_storage::state::{OpenedState, StateReader};
use quorate_types::{Digest, Header, Seq};
use std::fmt;
use std::path::Path;

/// The result of reading a state file.
pub(super) struct FoundState {
    pub(super) stored: StoredState,
    pub(super) summary: Option<Summary>,
    pub(super) topics: Option<TopicAudit>,
}

/// Describes a stored state. The summary does not include the state's keys and values.
pub(super) struct Summary {
    pub(super) height: Seq,
    header_hash: Digest,
    /// The state root, computed from the stored keys and values.
    root: Digest,
    pub(super) removed: Vec<Removed>,
}

impl FoundState {
    /// Reads the state file and closes it immediately. Closing the file lets the node start while
    /// the audit is still verifying blocks.
    pub(super) fn read(files: &LedgerFiles, trust: &TrustRoot) -> Result<Self> {
        let opened = files.open_state(trust)?;
        let stored = StoredState::of(&opened);
        let OpenedState::Open(state) = opened else {
            return Ok(Self { stored, summary: None, topics: None });
        };
        let summary = Summary::of(&state, &files.scratch).map_err(|error| files.unreadable_state(error))?;
        Ok(Self {
            stored,
            summary: Some(summary),
            topics: super::opening::begin_audit(files, trust, &state)?,
        })
    }
}

impl Summary {
    fn of(state: &StateReader, scratch: &Path) -> std::io::Result<Self> {
        let (height, header_hash) = state.position();
        state.check_index()?;
        let root = state.root(scratch)?;
        Ok(Self { height, header_hash, root, removed: removed::in_file(state)? })
    }

    /// Whether this state belongs to the block with `header`. Compares the header hash and the
    /// state root.
    pub(super) fn matches(&self, header: &Header) -> bool {
        (self.header_hash, self.root) == (header_hash(header), header.state_root)
    }
}

/// The state in a copy of a ledger, or why none can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoredState {
    /// The state after this block.
    After(u64),
    /// The copy has only blocks.
    Missing,
    /// A running node has the file open.
    InUse,
    /// The node has not closed the file.
    NotClosed,
}

impl StoredState {
    pub(crate) fn of(state: &OpenedState) -> Self {
        match state {
            OpenedState::Open(state) => Self::After(state.position().0.get()),
            OpenedState::Empty => Self::Missing,
            OpenedState::InUse => Self::InUse,
            OpenedState::NotClosed => Self::NotClosed,
        }
    }
}

impl fmt::Display for StoredState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(height) => write!(f, "after block {height}"),
            Self::Missing => f.write_str("none is stored"),
            Self::InUse => f.write_str("a running node has the file open"),
            Self::NotClosed => f.write_str("the file was not closed; the node repairs it when it starts"),
        }
    }
}
