//! Starts a new ledger from the last state of an old one (O4, O5).
//!
//! [`genesis_after`] derives the new genesis, and [`opening_height`] the height of the new ledger's
//! first block, the *opening*. [`opening_header`] computes that block, and [`open`] also copies its
//! state. All four are deterministic, so every signer of an opening can repeat them.

mod successor;
mod time;

use crate::config::LedgerConfig;
use crate::error::LedgerError;
use crate::genesis::{genesis_header, genesis_leaf};
use crate::leaves::prefixed;
use crate::state::State;
use quorate_crypto::{header_hash, null_batch_digest};
use quorate_state::store::StoredState;
use quorate_state::transfer::slices::in_hash_order;
use quorate_state::tree::{Changes, Tree, TreeBuilder};
use quorate_types::coord::{self, Head};
use quorate_types::genesis::GenesisError;
use quorate_types::{Epoch, Genesis, Header, OperatorRecord, PublicKey, Seq, StateKey};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

pub use crate::opening_mark::{has_opening, listed_clients};
pub use successor::{Successor, genesis_after, knows_key};

/// How many heights an opening skips at least, so that its fencing tokens exceed all lost ones (O5).
pub const GAP: u64 = 1_000_000_000;
/// The highest opening. Fencing tokens leave 44 bits for the height.
pub const MAX_HEIGHT: Seq = Seq::new(1 << 42);
/// From this height on, fencing tokens do not fit into a JavaScript number.
pub const INEXACT_TOKENS_FROM: Seq = Seq::new(1 << 33);
/// How many revisions of `coord` an opening allows for each height. At [`MAX_HEIGHT`], revisions are still
/// below 2⁵², and so fit into a JavaScript number.
const REVISIONS_PER_HEIGHT: i64 = 1_000;

/// How many bytes of the state [`open`] copies in one step.
const STEP_BYTES: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };

/// Why a ledger cannot be reopened as asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpeningError {
    /// The new genesis breaks a rule, or a page of a state cannot be read or written.
    #[error("{0}")]
    Ledger(#[from] LedgerError),
    /// The named member has a key that the old ledger knows, or that an operator has.
    #[error("member {0:?} needs new keys: one of its keys is known to the ledger")]
    KnownMemberKey(String),
    /// The named operator has a key that was removed, frozen or replaced, or is a member's.
    #[error("operator {0:?} needs a new key: the old ledger has withdrawn this one, or a member had it")]
    KnownOperatorKey(String),
    /// The operators could never approve a change.
    #[error("{needed} approvals are needed, but the operators' keys belong to {persons} persons")]
    TooFewOperators {
        /// How many operators must approve a change.
        needed: u16,
        /// How many there are. Spare keys do not count.
        persons: usize,
    },
    /// The opening would lie above [`MAX_HEIGHT`].
    #[error("the opening would lie above block {MAX_HEIGHT}, where fencing tokens could overflow")]
    TooHigh,
    /// The state, the end, the new genesis and the height do not belong together.
    #[error("{0}")]
    Mismatch(&'static str),
}

impl From<io::Error> for OpeningError {
    fn from(error: io::Error) -> Self {
        Self::Ledger(error.into())
    }
}

impl From<GenesisError> for OpeningError {
    fn from(error: GenesisError) -> Self {
        Self::Ledger(error.into())
    }
}

/// O5: the height of the opening that follows `end`, the last block of the old ledger. `genesis` is
/// the new one. The opening is a checkpoint, and lies above `above`. A clone skips no heights.
///
/// # Errors
/// If the genesis has bad parameters, or the height would exceed [`MAX_HEIGHT`].
pub fn opening_height(
    end: &Header,
    genesis: &Genesis,
    is_clone: bool,
    above: Option<Seq>,
) -> Result<Seq, OpeningError> {
    genesis.parameters.check()?;
    let gap = if is_clone { 1 } else { GAP.saturating_add(genesis.created.0.saturating_sub(end.time.0)) };
    let least =
        end.height.get().saturating_add(gap).max(above.map_or(0, |above| above.get().saturating_add(1)));
    let height = least.checked_next_multiple_of(genesis.parameters.checkpoint_every).map(Seq::new);
    height.filter(|height| *height <= MAX_HEIGHT).ok_or(OpeningError::TooHigh)
}

/// O5: the opening of the ledger with `genesis`, at `height`. `old` is the state after `end`. Reads
/// only a few pages of that state, unless `genesis` is created before `end`, which moves all times back (O9).
///
/// # Errors
/// If the arguments do not belong together, or a page cannot be read.
pub fn opening_header(
    old: &State,
    end: &Header,
    genesis: &Genesis,
    height: Seq,
) -> Result<Header, OpeningError> {
    opening(old, end, genesis, height).map(|(header, _)| header)
}

/// The header of the opening, and its state among the pages of `old`.
fn opening(
    old: &State,
    end: &Header,
    genesis: &Genesis,
    height: Seq,
) -> Result<(Header, Tree), OpeningError> {
    let config = LedgerConfig::new(genesis)?;
    let demands = [
        (old.header_hash() == header_hash(end), "the state is not that of the last block"),
        (config.ledger != end.ledger, "the new ledger has the old genesis"),
        (genesis.app == old.config.application, "the new ledger has another application"),
        (genesis.parameters == old.config.parameters, "the new ledger has other parameters"),
        (height > end.height, "the opening is not above the last block"),
        (height.is_checkpoint(genesis.parameters.checkpoint_every), "the opening is not at a checkpoint"),
    ];
    if let Some((_, why)) = demands.into_iter().find(|(holds, _)| !holds) {
        return Err(OpeningError::Mismatch(why));
    }
    let mut tree = time::set_back(old, end.time.0.saturating_sub(genesis.created.0))?;
    tree.apply(&changes(old, end, genesis, height)?)?;
    let first = config.genesis_header(genesis.created, tree.root());
    Ok((Header { height, parent: old.header_hash(), ..first }, tree))
}

/// Like [`opening_header`], but also copies the state into the page log of `beside`. The memory that
/// this takes does not depend on the size of the state. Calls `progress` with the number of keys
/// copied so far, and the number of all keys.
///
/// # Errors
/// As [`opening_header`]. Also if a page cannot be written, or the old pages do not hash to their root.
pub fn open(
    old: &State,
    end: &Header,
    genesis: &Genesis,
    height: Seq,
    beside: &Tree,
    mut progress: impl FnMut(u64, u64),
) -> Result<(Header, StoredState), OpeningError> {
    let (header, source) = opening(old, end, genesis, height)?;
    let (mut builder, mut done) = (TreeBuilder::beside(beside), 0);
    for leaves in in_hash_order(&source, STEP_BYTES) {
        let leaves = leaves?;
        done += leaves.len() as u64;
        builder.add(leaves)?;
        progress(done, source.key_count());
    }
    let tree = builder.finish()?;
    // The header's root comes from the hashes in the old pages, and this one from their leaves.
    if tree.root() != header.state_root {
        let why = "the keys and values of the old state do not match its root";
        return Err(io::Error::new(io::ErrorKind::InvalidData, why).into());
    }
    let state = StoredState { height, header_hash: header_hash(&header), tree };
    Ok((header, state))
}

/// Whether `header`, a certified header of the ledger with `genesis`, is an opening. Null batches
/// from block 1 on give headers that look alike, but they leave the state of the genesis as it is.
pub fn is_opening(header: &Header, genesis: &Genesis) -> bool {
    (header.epoch, header.time, header.batch_digest) == (Epoch::ZERO, genesis.created, null_batch_digest())
        && (header.height.get() >= GAP
            || genesis_header(genesis).is_ok_and(|first| first.state_root != header.state_root))
}

/// O4: how the opening's state differs from `old`. Sessions, registered keys and their records,
/// settings, roles, the versions of the rules and all applications with their keys stay.
fn changes(old: &State, end: &Header, genesis: &Genesis, height: Seq) -> io::Result<Changes> {
    let dropped = [
        StateKey::MEMBER_SETS,
        StateKey::PROPOSALS,
        StateKey::ACCESS_PROPOSALS,
        StateKey::OWN_PROPOSALS,
        StateKey::RECOVERIES,
        quorate_types::decisions::PROPOSED,
        quorate_types::decisions::DECIDED,
    ];
    let dropped = dropped.iter().flat_map(|kind| prefixed(old.leaves(), kind, &[]));
    let mut changes: Changes = dropped.map(|(key, _)| (key.to_vec(), None)).collect();
    changes.extend([genesis_leaf(genesis)]);
    let mut set =
        |key: StateKey<'_>, value: Option<&[u8]>| changes.insert(key.to_bytes(), value.map(Arc::from));
    // The record keeps the key of a replaced operator from being registered again (A3).
    let listed: BTreeSet<PublicKey> = genesis.operators.iter().map(|named| named.key).collect();
    for (key, name, person) in old.operators().filter(|(key, ..)| !listed.contains(key)) {
        set(StateKey::Operator(key), None);
        set(
            StateKey::OperatorRecord(key),
            Some(&OperatorRecord { person, left: Some(height), name }.to_bytes()),
        );
    }
    for named in &genesis.operators {
        set(StateKey::Operator(named.key), Some(named.name.as_bytes()));
    }
    if old.approvals() != genesis.approvals.max(1) {
        set(StateKey::Approvals, None);
    }
    if height.get() - end.height.get() >= GAP {
        changes.extend(later_coord_head(old, height)?);
    }
    Ok(changes)
}

/// The head of `coord` for an opening at `height`, with at least [`GAP`] revisions skipped and compacted.
/// So lost revisions do not repeat, a higher opening has higher ones, and watchers list the keys again.
/// A ledger that does not run `coord` gets the head too, since a lost block may have added it.
fn later_coord_head(old: &State, height: Seq) -> io::Result<Changes> {
    // A custom application may have that name.
    if old.config.application == coord::APP {
        return Ok(Changes::new());
    }
    let key = [&quorate_types::state::namespace(coord::APP), coord::HEAD_KEY].concat();
    let head = old.tree.get(&key)?.map_or(Ok(Head::EMPTY), |leaf| Head::from_bytes(&leaf));
    let head = head.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let revision = (head.revision + GAP.cast_signed())
        .max(height.get().cast_signed().saturating_mul(REVISIONS_PER_HEIGHT));
    Ok([(key, Some(Head { revision, compacted: revision, ..head }.to_bytes().into()))].into())
}

#[cfg(test)]
mod tests;
