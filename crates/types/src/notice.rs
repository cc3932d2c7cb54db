//! Notices (M2): messages without a signature. Unlike a statement, a notice makes no promise, so
//! replicas do not log it. The receiver knows the sender from the authenticated connection.

use crate::bytes::Digest;
use crate::ids::{Epoch, ReplicaId, Seq, View};
use crate::statement::SignedStatement;
use bincode::{Decode, Encode};

/// A notice from one replica to another. FORWARD is not a notice but a separate kind of
/// [`Message`](crate::Message), because the receiver must verify the signatures of the forwarded
/// transactions.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Notice {
    /// Reports the sender's progress and the messages that it has received.
    Status(Status),
    /// Asks for a PONG with the same number, to measure the round trip.
    Ping {
        /// A number that the sender chooses, so that it can match the PONG to this PING.
        number: u64,
    },
    /// Answers a PING.
    Pong {
        /// The number of the PING.
        number: u64,
    },
    /// Asks for a batch, blocks or other data that the sender lacks.
    Fetch(Fetch),
    /// Asks a peer to return statements that the asking replica signed earlier. A replica sends a
    /// HELLO every time it starts (D6).
    Hello(Hello),
    /// Answers a HELLO. The reply is boxed, since it is rare and twice as large as any other
    /// notice.
    HelloReply(Box<HelloReply>),
    /// Answers a FETCH for blocks that have already been pruned (T1).
    Pruned {
        /// The first block that the answering replica still has.
        first: Seq,
    },
    /// Tells a pair's primary the last block that the standby has durably (P3).
    Stored {
        /// The standby's epoch.
        epoch: Epoch,
        /// The height of the block.
        height: Seq,
        /// The hash of the block's header.
        header: Digest,
    },
}

/// Reports a replica's progress and the messages that it holds (R1). Peers respond with the
/// messages that the replica lacks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Status {
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The sender's view.
    pub view: View,
    /// Whether the sender votes in `view`. If false, the sender is still waiting for the NEW-VIEW.
    pub active: bool,
    /// Why the sender suspects the current view, if it does (V1).
    pub suspicion: Option<Suspicion>,
    /// The sender's stable checkpoint: the highest one with a certificate.
    pub stable_checkpoint: Seq,
    /// The sender's local checkpoint: the highest certified block whose state it can restore from
    /// its disk.
    pub local_checkpoint: Seq,
    /// The last block that the sender has executed.
    pub executed: Seq,
    /// The sender has certificates of all blocks up to and including this height.
    pub certified: Seq,
    /// The members from which the sender has a VIEW-CHANGE for `view` or a higher view. Like every
    /// member set in this file, the field is a bitmap with one bit per member index.
    pub view_changes: u128,
    /// The status of the slots above `executed`, sorted by slot. The NEW-VIEW for `view` may
    /// propose a slot that the sender has already executed. The list then includes that slot too,
    /// until the sender has sent a COMMIT for it in `view` (R1). The list has at most
    /// [`crate::limits::STATUS_SLOTS`] entries.
    pub slots: Vec<SlotStatus>,
    /// The members from which the sender has a CHECKPOINT. Only one checkpoint counts: the lowest
    /// one for which the sender has no certificate yet.
    pub checkpoints: u128,
    /// The members from which the sender has an ATTEST for block `certified + 1`.
    pub attests: u128,
}

/// Why a replica suspects that its current view has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum Suspicion {
    /// The request timer expired (V10). The replica has waited too long for a request to be
    /// executed, for a block that is due (K6), or for a checkpoint that would move a full window.
    RequestTimeout,
    /// The primary is silent although requests are waiting (V1).
    Silence,
    /// Two statements of the primary contradict each other.
    Misbehaviour,
    /// The primary's proposals have bad timestamps. No replica gives this reason, but it keeps its number.
    BadTime,
    /// The replica restarted during this view, and may have sent PREPAREs that never reached its
    /// log. To avoid contradicting itself, it sends no new PREPARE for any slot in which it may
    /// already have voted. Without this replica's PREPAREs, the view may lack a quorum (D7).
    Abstention,
    /// A request has waited several times as long as a commit usually takes, and the primary has
    /// still not proposed it (V12). Or the view has served badly for too long (V14), or has outlasted its term (V15).
    Slow,
    /// Another member has already moved to the next view, so its vote is missing in the current
    /// view. The replica has suspected the view before, and wants to join that member (V13).
    LeftBehind,
}

impl Suspicion {
    /// Whether this reason blames the primary. Returns `false` for `Abstention` and `LeftBehind`.
    /// These two reasons mean that the view may lack a quorum of voters, which can happen even with
    /// a correct primary (D7, V13).
    pub fn is_of_primary(self) -> bool {
        !matches!(self, Self::Abstention | Self::LeftBehind)
    }
}

/// Which messages the sender of a [`Status`] has for one slot of its current view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct SlotStatus {
    /// The slot.
    pub seq: Seq,
    /// Whether the sender has both the current view's proposal and the proposed batch.
    pub proposal: bool,
    /// Whether the sender knows that the slot is committed. A committed slot may still be
    /// unexecuted, because the sender must execute all earlier slots first.
    pub committed: bool,
    /// The digest of the slot's batch, if the sender lacks that batch. The field is `None` unless
    /// the sender knows that the members have agreed on the batch.
    pub wants_batch: Option<Digest>,
    /// The members from which the sender has a PREPARE, as a bitmap by member index.
    pub prepares: u128,
    /// The members from which the sender has a COMMIT, as a bitmap by member index.
    pub commits: u128,
}

/// A request for one thing that the sender lacks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Fetch {
    /// A batch (V9).
    Batch {
        /// The slot of the batch.
        seq: Seq,
        /// The digest of the batch.
        digest: Digest,
    },
    /// A VIEW-CHANGE whose digest is listed in a NEW-VIEW (V8).
    ViewChange {
        /// The member that signed the VIEW-CHANGE.
        sender: ReplicaId,
        /// The digest of the VIEW-CHANGE, as listed in the NEW-VIEW.
        digest: Digest,
    },
    /// Blocks with their certificates (T1).
    Blocks {
        /// The first block wanted.
        from: Seq,
    },
    /// The list of parts that make up a certified state (T2).
    StateParts {
        /// The requested state must be newer than the block at this height.
        above: Seq,
    },
    /// The keys and values of one part of a state (T2).
    StateLeaves {
        /// The height of the last block applied to the requested state.
        height: Seq,
        /// The part's index.
        index: u32,
    },
    /// One slice of a state part (T2). A replica asks for slices only after the peer has answered
    /// that the part is too large to send at once ([`crate::StateLeaves::too_large`]).
    StateSlice {
        /// The height of the last block applied to the requested state.
        height: Seq,
        /// The part's index.
        index: u32,
        /// Where the slice must begin, given as the hash of a key.
        from: Digest,
    },
}

/// Asks peers to return statements that the asking replica signed earlier. A replica sends a HELLO
/// every time it starts (D6). If a returned statement is missing from the replica's log, its disk
/// has lost votes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Hello {
    /// A random number that the replica draws at each start. The replica ignores answers with a
    /// different nonce, since they belong to a HELLO from before the restart.
    pub nonce: [u8; 32],
}

/// The answer to a [`Hello`]: statements that the asking replica has signed earlier (D6).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct HelloReply {
    /// The nonce of the [`Hello`].
    pub nonce: [u8; 32],
    /// The latest VIEW-CHANGE or NEW-VIEW that the asking replica has signed, ordered by epoch and
    /// then by view.
    pub view: Option<SignedStatement>,
    /// The latest PRE-PREPARE, PREPARE or COMMIT that the asking replica has signed, ordered by
    /// epoch, view and slot.
    pub vote: Option<SignedStatement>,
    /// All of the asking replica's COMMITs that the answering replica still has, sorted by slot.
    /// The asking replica looks for each one in its log, to find out whether the log has lost
    /// votes. Checking only the highest COMMIT would not be enough: a replica can commit slots out
    /// of order, so a lost COMMIT may be for a lower slot.
    pub commits: Vec<SignedStatement>,
}
