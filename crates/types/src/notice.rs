//! Notices (M2): messages without a signature. Unlike a statement, a notice makes no promise, so
//! replicas do not log it. The receiver knows the sender from the authenticated connection.

use crate::bytes::Digest;
use crate::ids::{Epoch, ReplicaId, Seq, View};
use crate::statement::SignedStatement;
use bincode::{Decode, Encode};

/// A notice from one replica to another. FORWARD is not a notice but a separate
/// [`Message`](crate::Message), since the receiver must verify the signatures of the forwarded
/// transactions.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Notice {
    /// Reports the sender's progress and the messages that it has received.
    Status(Status),
    /// Asks for a PONG with the same number, to measure the round trip.
    Ping {
        /// A number that the sender chooses.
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
    /// The status of the slots that follow `executed`. The list also includes an executed slot if
    /// the NEW-VIEW for `view` proposes that slot again. The slot stays in the list until the
    /// sender has sent its COMMIT for the slot in `view` (R1). The list is sorted by slot and has
    /// at most [`crate::limits::STATUS_SLOTS`] entries.
    pub slots: Vec<SlotStatus>,
    /// The members whose CHECKPOINT the sender has received. The field refers to the sender's
    /// lowest checkpoint without a certificate.
    pub checkpoints: u128,
    /// The members from which the sender has an ATTEST for block `certified + 1`.
    pub attests: u128,
}

/// Why a replica suspects its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum Suspicion {
    /// The request timer expired (V10).
    RequestTimeout,
    /// The primary is silent although requests are waiting (V1).
    Silence,
    /// Two statements of the primary contradict each other.
    Misbehaviour,
    /// The primary's proposals have bad timestamps. Either a timestamp is too old (N2), or two
    /// empty batches are less than half a `tick` apart (K6). A timestamp is too old if it lags this
    /// replica's clock by more than the view timeout plus twice `max-clock-skew`.
    BadTime,
    /// The replica restarted during this view, and may have sent PREPAREs that never reached its
    /// log. It therefore sends no new PREPARE for slots in which it may already have voted. Without
    /// those PREPAREs, the view may lack a quorum (D7).
    Abstention,
    /// The primary has not proposed a request that has been waiting for several times the usual
    /// commit latency (V12).
    Slow,
    /// Another member waits in the next view, so its vote is missing in the current view. The
    /// replica wants to join that member in the next view (V13).
    LeftBehind,
}

impl Suspicion {
    /// Whether this reason blames the primary. `Abstention` and `LeftBehind` do not. They mean that
    /// too few members may be able to vote in the view, even if the primary is correct (D7, V13).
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
    /// Whether the sender knows that the slot is committed. The sender may still lack earlier
    /// slots, which it must execute first.
    pub committed: bool,
    /// The digest of a batch that the sender lacks. Set only if the sender knows that the members
    /// have agreed on that batch for the slot.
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
    /// A VIEW-CHANGE that a NEW-VIEW names (V8).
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
    /// One slice of a state part (T2). A replica sends this request only to a peer that has
    /// answered with [`crate::StateLeaves::too_large`].
    StateSlice {
        /// The height of the last block applied to the requested state.
        height: Seq,
        /// The part's index.
        index: u32,
        /// The key hash at which the slice must begin.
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
    /// The asking replica's VIEW-CHANGE or NEW-VIEW with the highest epoch and view.
    pub view: Option<SignedStatement>,
    /// The asking replica's PRE-PREPARE, PREPARE or COMMIT with the highest epoch, view and slot.
    pub vote: Option<SignedStatement>,
    /// All of the asking replica's COMMITs that the answering replica still has, sorted by slot. If
    /// the asking replica's log lacks one of these COMMITs, the log has lost votes. Checking only
    /// the highest COMMIT would not be enough: a replica can commit slots out of order, so a lost
    /// COMMIT may be for a lower slot.
    pub commits: Vec<SignedStatement>,
}
