//! What a replica knows about its peers, and a buffer for messages that arrive too early (R2).

use crate::outbox::Outbox;
use crate::recovery::catching_up::Shortcut;
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{CheckedMessage, Signer};
use quorate_types::probes::hit;
use quorate_types::{
    Digest, Fetch, Monotonic, Now, ReplicaId, Seq, SignedStatement, Status, Suspicion, View, limits,
};
use std::collections::{BTreeMap, VecDeque};

/// What a replica knows of its peers, and what it has asked them for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Peers {
    /// The latest STATUS of each peer.
    pub(crate) status: BTreeMap<ReplicaId, Status>,
    /// When this replica last resent missing messages to each peer.
    pub(crate) repaired: BTreeMap<ReplicaId, Monotonic>,
    /// For each peer, how much of its FETCH budget is used: the start of the current interval, and
    /// the bytes sent in answer to the peer's FETCHes during that interval.
    pub(crate) fetched: BTreeMap<ReplicaId, (Monotonic, usize)>,
    /// Each peer's deferred state-transfer requests. They wait until the peer's byte budget is
    /// refilled.
    pub(crate) deferred: BTreeMap<ReplicaId, Vec<Fetch>>,
    /// For each peer, the last time that this replica sent it certified blocks without being asked.
    pub(crate) supplied: BTreeMap<ReplicaId, Monotonic>,
    /// R2: messages for views or slots that this replica has not reached yet. Only a few are kept
    /// per peer.
    pub(crate) future: BTreeMap<ReplicaId, VecDeque<CheckedMessage>>,
    /// Each peer's highest PRE-PREPARE, PREPARE or COMMIT. When the peer restarts and sends HELLO,
    /// this replica sends the statement back, so that the peer can check its log for losses (D6).
    pub(crate) highest_vote: BTreeMap<ReplicaId, SignedStatement>,
    /// Each peer's highest VIEW-CHANGE or NEW-VIEW. When the peer restarts and sends HELLO, this
    /// replica sends the statement back, so that the peer can check its log for losses (D6).
    pub(crate) highest_view: BTreeMap<ReplicaId, SignedStatement>,
    /// Maps each peer that has pruned old blocks to the first block that it still has.
    pub(crate) pruned: BTreeMap<ReplicaId, Seq>,
    pub(crate) requested_batches: BTreeMap<Seq, Digest>,
    pub(crate) fetch: BlockFetch,
}

/// Tracks which peer this replica asks for blocks, and whether any blocks have arrived. One peer
/// supplies them at a time (T1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BlockFetch {
    /// The peer to ask next.
    pub(crate) next_peer: u16,
    /// The size of the block that the current input has delivered.
    pub(crate) brought: Option<usize>,
    /// Whether a peer claims blocks that repair does not bring. The claim has no say in who is asked.
    pub(crate) is_wanted: bool,
    /// The peer that was asked last.
    pub(crate) asked: Option<ReplicaId>,
    /// The turn of the peer in `asked`.
    pub(crate) since: Monotonic,
    pub(crate) until: Monotonic,
    pub(crate) shortcut: Shortcut,
}

impl Peers {
    /// The largest number of messages buffered from any one peer for future views or slots (R2).
    pub(crate) fn most_future(&self) -> usize {
        self.future.values().map(VecDeque::len).max().unwrap_or(0)
    }

    /// Whether `peer` has pruned `block`.
    pub(crate) fn lacks(&self, peer: ReplicaId, block: Seq) -> bool {
        self.pruned.get(&peer).is_some_and(|first| *first > block)
    }

    pub(crate) fn forget_pruned(&mut self) {
        self.pruned.clear();
    }

    pub(crate) fn pruned_count(&self) -> usize {
        self.pruned.len()
    }

    /// The peers that suspect `view`, that is, want to leave it, each with its reason.
    pub(crate) fn suspicions(&self, view: View) -> impl Iterator<Item = (ReplicaId, Suspicion)> + '_ {
        let of_view = self.status.iter().filter(move |(_, status)| status.view == view);
        of_view.filter_map(|(peer, status)| Some((*peer, status.suspicion?)))
    }

    /// Whether `peer` suspects `view`, according to its latest STATUS (V1).
    pub(crate) fn suspects(&self, peer: ReplicaId, view: View) -> bool {
        self.status.get(&peer).is_some_and(|status| status.view == view && status.suspicion.is_some())
    }
}

impl<S: Signer> Replica<S> {
    /// R2: buffers `message`, which belongs to a `view` that this replica has not reached yet. The
    /// buffer holds only a few messages per peer. Dropping a message is harmless: the peer resends
    /// it when this replica's STATUS shows that it is missing.
    pub(crate) fn buffer_future(&mut self, from: ReplicaId, view: View, message: CheckedMessage) -> Verdict {
        const MAX_VIEWS_AHEAD: u64 = 1_024;
        if view.above(self.view.number()) > MAX_VIEWS_AHEAD {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        self.buffer(from, message)
    }

    /// N2: buffers a message whose slot is just beyond the window. The message waits until the
    /// window moves.
    pub(crate) fn buffer_beyond_window(
        &mut self,
        from: ReplicaId,
        seq: Seq,
        message: CheckedMessage,
    ) -> Verdict {
        if seq > self.facts().window_end().plus(self.config.parameters.checkpoint_every) {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        self.buffer(from, message)
    }

    fn buffer(&mut self, from: ReplicaId, message: CheckedMessage) -> Verdict {
        let most_proposals = usize::try_from(self.config.parameters.depth).unwrap_or(usize::MAX);
        let is_proposal = |message: &CheckedMessage| matches!(message, CheckedMessage::Proposal { .. });
        let queue = self.peers.future.entry(from).or_default();
        if is_proposal(&message) && queue.iter().filter(|held| is_proposal(held)).count() >= most_proposals {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        if queue.len() >= limits::FUTURE_MESSAGES_PER_PEER {
            queue.pop_front();
            hit("a message of the future is dropped");
        }
        queue.push_back(message);
        Verdict::Ignored(Ignored::TooFarAhead)
    }

    /// Handles the buffered messages again, after this replica has entered a view or its window has
    /// moved.
    pub(crate) fn replay_buffered(&mut self, now: Now, out: &mut Outbox) {
        for (from, messages) in std::mem::take(&mut self.peers.future) {
            for message in messages {
                hit("a message of the future is taken up again");
                let _ = match message {
                    CheckedMessage::Proposal { pre_prepare, batch } => {
                        self.on_proposal(now, from, pre_prepare, batch, out)
                    }
                    CheckedMessage::Vote(signed) => self.on_vote(signed, out),
                    _ => Verdict::Ignored(Ignored::Unasked),
                };
            }
        }
    }
}
