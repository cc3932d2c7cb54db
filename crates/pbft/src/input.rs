//! The inputs of a replica. The signed statements in an input have already been verified: see
//! `quorate_crypto::verify_all`.

use crate::transfer::Installed;
use quorate_crypto::{CheckedMessage, CheckedRecord, HashedTransaction, Verified};
use quorate_types::{
    Digest, LedgerTime, PendingWork, PublicKey, ReplicaId, Seq, TransactionNonce, ViewTimeouts,
};

/// One input of [`crate::Replica::handle`].
#[derive(Clone, Debug)]
pub enum Input {
    /// Requests that clients submitted to this replica (C2). The host has admitted them.
    Requests(Vec<Verified<HashedTransaction>>),
    /// A message that came over the authenticated connection of peer `from`. The statements in the
    /// message may be signed by members other than `from`.
    Message { from: ReplicaId, message: Verified<CheckedMessage> },
    /// The deadline that [`crate::Replica::next_deadline`] returned has been reached.
    Deadline,
    /// Requests are waiting, and the host has not heard from the current primary for too long (V1).
    PrimarySilent,
    /// The host has heard from the primary again.
    PrimaryHeard,
    /// A peer connected. The replica sends its STATUS to the peer.
    PeerConnected { peer: ReplicaId },
    /// The result of [`crate::Effect::Execute`].
    Executed(ExecutedSlot),
    /// The last executed block revoked the listed senders' right to send transactions (A). A block
    /// could still include their pending requests, but would not execute them.
    SendersRemoved(Vec<PublicKey>),
    /// Operators have changed the view timeouts of the ledger (A9). A replica starts with the
    /// timeouts of the genesis.
    ViewTimeouts(ViewTimeouts),
    /// The blocks up to `seq` are durable, so a restarted replica can recompute the state after
    /// block `seq` (K1).
    CheckpointDurable { seq: Seq },
    /// The host has fetched the state after block `seq` and checked it against the block's
    /// certified header (T2).
    StateFetched { seq: Seq },
    /// The result of [`crate::Effect::InstallState`].
    Installed(Box<Installed>),
}

/// What the host reports about an executed block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutedSlot {
    pub seq: Seq,
    pub header_hash: Digest,
    /// The block's time (N11).
    pub time: LedgerTime,
    /// The transaction numbers that this block used up (C1).
    pub consumed: Vec<TransactionNonce>,
    /// The ledger time at which the state needs another block, if any (K6). Also names the epoch's
    /// last slot once a membership change has determined that slot (G1).
    pub pending_work: PendingWork,
}

/// What the host found on disk when the process started.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The records of the log in order. The first one is an anchor, which names the view and the
    /// checkpoints as they were when the log began. The list is empty only at the first start with
    /// a new store.
    pub records: Vec<Verified<CheckedRecord>>,
    /// The height, header hash and time of the last intact block. The host has executed all blocks
    /// up to this one. A new ledger begins with block 0.
    pub executed: (Seq, Digest, LedgerTime),
    /// The batch digests of the blocks from the log's local checkpoint up to `executed`, in order
    /// (N9).
    pub batches: Vec<(Seq, Digest)>,
    /// The block store has the certificate of every block up to this one.
    pub certified: Seq,
    /// The header hashes of blocks up to `executed`, in order. The list starts at the lower of
    /// `certified` and the log's local checkpoint. The replica uses the hashes to attest
    /// uncertified blocks again (M8), and to compare its blocks with checkpoints (K4).
    pub headers: Vec<(Seq, Digest)>,
    /// The ledger time at which the executed state needs another block, if any (K6). Also names the
    /// epoch's last slot, if known (G1). `pending_work.closes` must not refer to an earlier epoch.
    pub pending_work: PendingWork,
    /// The height up to which this replica may have signed wrong headers before the restart. The
    /// replica signs no ATTEST or CHECKPOINT at or below this height (K4).
    ///
    /// If the replica has discarded a damaged state, this field is the height of the stable
    /// checkpoint. There are two reasons to use that height (D4). The replica may have reported the
    /// blocks up to the checkpoint as executed. It has also dropped its votes for some of those
    /// blocks.
    pub disputed: Seq,
}
