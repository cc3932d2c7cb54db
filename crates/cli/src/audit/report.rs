//! What an audit has found in a valid copy of a ledger.

use super::{Opening, Removed, StoredState};
use quorate_types::Digest;

/// The result of an audit that has found nothing false. A valid copy can still be old, so compare
/// `certified` with the height that you expect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The height of the last block.
    pub blocks: u64,
    /// The copy begins after this block.
    pub pruned: u64,
    /// The last block that a certificate proves. Nothing proves the later ones.
    pub certified: u64,
    /// The hash of that block's header.
    pub head: Digest,
    /// How many transactions were checked.
    pub transactions: u64,
    /// How many certificates were checked.
    pub certificates: u64,
    /// How many signatures they have together.
    pub signatures: u64,
    /// The signatures of the smallest certificate.
    pub fewest_signatures: usize,
    /// The members that have signed a certificate in any epoch.
    pub signers: Vec<String>,
    /// The state that was checked, or why none was.
    pub state: StoredState,
    /// Whether every block was executed again.
    pub replayed: bool,
    /// The removed clients, in order of removal. `None` without a state or a replay.
    pub removed_clients: Option<Vec<Removed>>,
    /// `None` unless the files show that the ledger was reopened.
    pub opening: Option<Opening>,
    /// How many topics lack entries, if the inherited entries were compared with a state.
    pub unproven_topics: Option<usize>,
    /// What the copy lacks. That leaves out the blocks that a node has pruned or given up.
    pub warnings: Vec<String>,
    /// How many bytes at the end are not a whole block.
    pub torn_bytes: usize,
}
