//! The inputs of a replica. The signed statements in an input have already been verified: see
//! `quorate_crypto::verify_all`.

use crate::recovery::transfer::Installed;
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
    /// In a pair: the standby's link to the primary is down (P3).
    PrimarySilent,
    /// The host has heard from the primary again.
    PrimaryHeard,
    /// A peer connected. The replica sends its STATUS to the peer.
    PeerConnected { peer: ReplicaId },
    /// The round trip to the median peer, without queues, has changed (C6).
    RoundTrip(std::time::Duration),
    /// The result of [`crate::Effect::Execute`].
    Executed(ExecutedSlot),
    /// The last executed block revoked the listed senders' right to send transactions (protocol
    /// section A). Their pending requests would not be executed even if a block included them, so
    /// the replica drops these requests.
    SendersRemoved(Vec<PublicKey>),
    /// Operators have changed the view timeouts of the ledger (A9). Until it receives this input, a
    /// replica uses the timeouts in the genesis.
    ViewTimeouts(ViewTimeouts),
    /// This replica is a pair's primary whose epoch closes, and no other store is the primary of a
    /// next pair. So the last CHECKPOINT need not wait for the standby (P7).
    StaysPrimary,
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
    /// The sender, session and number of each transaction that used up its number in this block, in
    /// the block's order. No other transaction can be executed under those numbers (C1).
    pub consumed: Vec<TransactionNonce>,
    /// What each transaction in `consumed` cost, in microseconds by the ledger's count (C6). Where the list
    /// ends early, the estimates hold.
    pub costs: Vec<u32>,
    /// The ledger time, if any, at which a block is due even without new transactions (K6). After a
    /// membership change, this field also holds the epoch's last slot (G1).
    pub pending_work: PendingWork,
}

/// What the host found on disk when the process started.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The records of the log, in order. The first record, called the anchor, holds the view and
    /// the checkpoints that the replica had when it began this log. The list is empty only when the
    /// replica starts for the first time on a new data directory.
    pub records: Vec<Verified<CheckedRecord>>,
    /// The height, header hash and time of the last intact block. The host has executed all blocks
    /// up to this one. A new ledger begins with block 0.
    pub executed: (Seq, Digest, LedgerTime),
    /// The height and batch digest of each recent block, in order (N9). The list runs from the
    /// local checkpoint that the log records up to the block in `executed`.
    pub batches: Vec<(Seq, Digest)>,
    /// The block store has the certificate of every block up to this one.
    pub certified: Seq,
    /// The height and header hash of each recent block, in order, up to the block in `executed`.
    /// The list starts at the height in `certified` or at the local checkpoint that the log
    /// records, whichever is lower. The replica needs the hashes to repeat its attestations of
    /// blocks that lack a certificate (M8), and to compare its blocks with checkpoints (K4).
    pub headers: Vec<(Seq, Digest)>,
    /// The ledger time, if any, at which a block is due even without new transactions (K6), and the
    /// epoch's last slot, if known (G1). That slot, `pending_work.closes`, must not belong to an
    /// earlier epoch.
    pub pending_work: PendingWork,
    /// The height up to which this replica may have signed wrong headers before the restart. The
    /// replica signs no ATTEST or CHECKPOINT at or below this height (K4).
    ///
    /// A replica that has discarded a damaged state treats all blocks up to its stable checkpoint
    /// as disputed, so this field is then that checkpoint's height (D4). The replica no longer has
    /// the results of those blocks, although it may have reported them as executed. It has also
    /// dropped its votes for some of them.
    pub disputed: Seq,
}
