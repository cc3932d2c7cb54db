//! The messages that the threads of a node send to each other.

use crate::pipeline::channel::Sender;
use quorate_crypto::{CheckedMessage, HashedBatch, HashedTransaction, Malformed, Verified};
use quorate_engine::Event;
use quorate_ledger::StateProof;
use quorate_pbft::Waits;
use quorate_storage::StoredBlock;
use quorate_types::{BlockCertificate, Epoch, Fetch, Message, ReplicaId, Seq};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// An item whose signatures must be verified before the core may see it.
#[derive(Debug)]
pub(crate) enum Unverified {
    /// A peer's message, and its size on the wire.
    Message { from: ReplicaId, message: Message, bytes: usize },
    /// A client's transaction. `client` identifies the stream on which it arrived, and `token`
    /// identifies the API call that awaits its outcome.
    Transaction { client: u64, token: u64, transaction: HashedTransaction },
}

/// The results for a group of messages and transactions that were verified together.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    /// For each message: the peer that sent it, and the result of verifying it.
    pub(crate) messages: Vec<(ReplicaId, Result<Verified<CheckedMessage>, Malformed>)>,
    /// For each transaction: a token that identifies the API call awaiting its outcome, and the
    /// result of verifying the transaction.
    pub(crate) transactions: Vec<(u64, Result<Verified<HashedTransaction>, Malformed>)>,
}

/// Work for the core thread.
pub(crate) enum CoreInput {
    Checked(Checked),
    /// Tells the core thread that items are waiting for verification.
    Verify,
    Event(Event),
    /// An operator's request for a diagnosis. The core thread replies with an [`Explanation`].
    Explain(oneshot::Sender<Explanation>),
    /// End the thread. The log thread then empties its queue, and ends as well.
    Stop,
}

/// A diagnosis for operators: what the replica is waiting for, and which members it is connected
/// to.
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
    /// Replace the executed state with a fetched one (T3).
    Install(Box<StateProof>),
    /// Execute blocks of earlier epochs that were set aside, and answer when that is done (D9).
    Kept(Vec<(StoredBlock, Option<BlockCertificate>)>, Sender<()>),
    /// Make all written blocks durable, and end the thread, which returns the open stores.
    Stop,
}

/// Work for the state server, the thread that reads stored data for peers and clients.
pub(crate) enum StateInput {
    /// Read a part of the state for a peer.
    ReadForPeer { to: ReplicaId, fetch: Fetch },
    /// Read certified blocks for a peer.
    ReadBlocks { to: ReplicaId, from: Seq },
    /// Read a part of the state for a client.
    ReadForClient { fetch: Fetch, to: oneshot::Sender<Option<Message>> },
    /// Read the certificate that ended `epoch`, for a peer that is still in that epoch.
    ReadHandover { to: ReplicaId, epoch: Epoch },
    /// End the thread. The thread cannot just wait for its channel to close, because client
    /// connections may still hold a `Sender`.
    Stop,
}
