//! The status that a replica reports about itself. `quorate status` and the metrics display this
//! status. The host also uses it to filter incoming messages before they reach the core.

use crate::monitor::service::BadService;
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
    /// The highest checkpoint with a certificate. The window, in which members vote, begins above
    /// this checkpoint.
    pub stable_checkpoint: Seq,
    /// The highest checkpoint whose state this replica can restore from its disk.
    pub local_checkpoint: Seq,
    /// The highest slot for which this replica holds a proposal, or which it has executed.
    pub proposed: Seq,
    /// The highest slot for which this replica holds a prepared certificate, or which it has
    /// executed.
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
    /// True if this replica has pending work: a request that is not executed yet, or a proposal
    /// that is not committed yet.
    pub waiting: bool,
    pub suspicion: Option<Suspicion>,
    /// Whether this backup suspects the view because its term is over, which is no fault (V15).
    pub is_term_overdue: bool,
    /// What is wrong with the view's service, if that has lasted for half of what ends a view (V14).
    pub bad_service: Option<BadService>,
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
    /// How the pair stands, if the members are one (P1).
    pub pair: Option<PairStanding>,
}

/// How a pair stands, as one of its members sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PairStanding {
    pub state: PairState,
    /// The standby's last block, as far as this replica knows. A primary that has not heard from
    /// the standby since its start knows of none.
    pub stored: Seq,
}

/// The primary tells one of the first three states, and the standby one of the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum PairState {
    /// The primary waits for STORED, and the standby has every certified block (P4).
    InStep,
    /// The standby may lack certified blocks. A primary that is starting, is a learner or has
    /// halted says this too, although it commits nothing: see [`Phase`].
    Alone,
    /// The primary has executed the epoch's last block, and another store is to take over (P7).
    HandingOver,
    /// The standby hears the primary.
    Following,
    /// The standby does not hear the primary, and refuses transactions (P3).
    PrimaryAway,
}

/// What a replica is currently doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Phase {
    /// The replica has just started. It waits for its peers to answer its HELLO, and sends no
    /// statement in the meantime (D6).
    Starting,
    Normal,
    ViewChange,
    /// The replica is behind. It is fetching and executing certified blocks, or is waiting for a
    /// state transfer (T1).
    CatchingUp,
    /// The replica follows the ledger without voting. Either votes are missing from its log (L1),
    /// or the members have not yet admitted its data directory, which they must do before it may
    /// vote in this epoch (L2).
    Learner,
    /// The replica has permanently stopped voting. There are three possible causes: a certificate
    /// contradicts the replica's state (K4), a certificate contradicts a committed slot (N9), or
    /// the view number has reached its maximum.
    Halted,
}
