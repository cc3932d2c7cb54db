//! The status that a replica reports about itself. It is used by the host's message prefilter, by
//! `quorate status` and by the metrics.

use quorate_types::{Epoch, ReplicaId, Seq, Suspicion, View};

/// A replica's progress and current activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaStatus {
    pub me: ReplicaId,
    pub epoch: Epoch,
    pub view: View,
    pub active: bool,
    pub primary: ReplicaId,
    pub phase: Phase,
    /// The highest checkpoint with a certificate. Members vote in the slots of the window above it.
    pub stable_checkpoint: Seq,
    /// The highest checkpoint whose state this replica can restore from its disk.
    pub local_checkpoint: Seq,
    /// The highest slot that has a proposal or has been executed.
    pub proposed: Seq,
    /// The highest slot with a prepared certificate, or else the last executed one.
    pub prepared: Seq,
    /// The slot up to which the replica has committed every slot.
    pub committed: Seq,
    pub executed: Seq,
    /// The height up to which every block is certified. A block counts as certified if this replica
    /// holds its certificate or that of a later block, because a certificate also proves all
    /// earlier blocks (M8).
    pub certified: Seq,
    /// The lowest uncertified block for which replicas computed different results.
    pub two_results: Option<Seq>,
    /// How many requests are waiting for execution at this replica (C2).
    pub pool_requests: usize,
    pub pool_bytes: usize,
    /// Whether requests wait for execution at this replica, or a proposal waits for its commit.
    pub waiting: bool,
    pub suspicion: Option<Suspicion>,
    /// Whether another member suspects the primary of this view.
    pub doubted: bool,
    pub view_timeout_ms: u64,
    /// How many members have sent a VIEW-CHANGE for this view or a higher one.
    pub view_changes: u16,
    /// How many answers to HELLO this replica still needs before it may vote (D6).
    pub hello_missing: u16,
    /// Whether this replica must fetch a later state, because peers have pruned the blocks that it
    /// lacks (T1).
    pub needs_state: bool,
    /// The host is installing a fetched state (T3).
    pub installing: bool,
    /// Whether this replica may report its executed height for linearizable reads (X1). After a
    /// restart, the executed height may be below a block that the replica has already attested. So
    /// the replica must first execute every slot that had a certificate in its log (N9, F2).
    pub may_serve_read_index: bool,
}

/// What a replica is currently doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Phase {
    /// Waits for answers to HELLO and sends no statement (D6).
    Starting,
    Normal,
    ViewChange,
    /// Fetches certified blocks and executes them, or waits for a fetched state (T1).
    CatchingUp,
    /// Follows the ledger without voting: its log has lost votes (L1), or the members have not
    /// admitted its data directory to this epoch (L2).
    Learner,
    /// Has permanently stopped voting. There are three possible causes: a certificate contradicts
    /// the replica's state (K4), a certificate contradicts a committed slot (N9), or the view
    /// number has reached its maximum.
    Halted,
}
