//! What the threads of a node send each other.

use quorate_crypto::{CheckedMessage, HashedBatch, HashedTransaction, Malformed, Verified};
use quorate_engine::Event;
use quorate_ledger::StateProof;
use quorate_pbft::Waits;
use quorate_types::{BlockCertificate, Epoch, Fetch, Message, ReplicaId, Seq};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// An item whose signatures must be verified before the core may see it.
#[derive(Debug)]
pub(crate) enum Unverified {
    /// A peer's message, and its size on the wire.
    Message { from: ReplicaId, message: Message, bytes: usize },
    /// A client's transaction, with the id of its stream and the token of the waiting call.
    Transaction { client: u64, token: u64, transaction: HashedTransaction },
}

/// The results of one batch of verification.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    /// Each message with the peer that sent it.
    pub(crate) messages: Vec<(ReplicaId, Result<Verified<CheckedMessage>, Malformed>)>,
    /// Each transaction with the token of the call that waits for its outcome.
    pub(crate) transactions: Vec<(u64, Result<Verified<HashedTransaction>, Malformed>)>,
}

/// Work for the core thread.
pub(crate) enum CoreInput {
    Checked(Checked),
    /// Tells the core thread that items are waiting for verification.
    Verify,
    Event(Event),
    /// An operator asks what the replica waits for.
    Explain(oneshot::Sender<Explanation>),
    /// End the thread. The log thread then empties its queue, and ends as well.
    Stop,
}

/// What the replica waits for, and the state of its links.
#[derive(Clone, Debug)]
pub(crate) struct Explanation {
    pub(crate) waits: Waits,
    /// For each other member: whether it is connected, and the time since its last message.
    pub(crate) links: Vec<(ReplicaId, bool, Option<Duration>)>,
}

/// Work for the execution thread.
pub(crate) enum ExecutionInput {
    Execute {
        seq: Seq,
        batch: Option<Arc<HashedBatch>>,
    },
    MakeDurable {
        seq: Seq,
    },
    StoreState {
        seq: Seq,
        certificate: Option<BlockCertificate>,
    },
    Certificate(BlockCertificate),
    ReadBlocks {
        to: ReplicaId,
        from: Seq,
    },
    /// Replace the executed state with a fetched one (T3).
    Install(Box<StateProof>),
    /// Make all written blocks durable, close the stores, and end.
    Stop,
}

/// Work for the state server.
pub(crate) enum StateInput {
    /// Read a part of the state for a peer.
    ReadForPeer { to: ReplicaId, fetch: Fetch },
    /// Read a part of the state for a client.
    ReadForClient { fetch: Fetch, to: oneshot::Sender<Option<Message>> },
    /// Read the certificate that ended `epoch`, for a peer that is still in that epoch.
    ReadHandover { to: ReplicaId, epoch: Epoch },
    /// End the thread. The thread cannot just wait for its channel to close, because client
    /// connections may still hold a `Sender`.
    Stop,
}
