//! How a replica that is behind fetches certified blocks. If peers have removed these blocks, the
//! replica must fetch the state of a checkpoint instead (K5, T1). If it lacks very many, it fetches
//! both, and the quicker way wins.

use crate::flow::weight::crossing_time;
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::{Fetch, Message, Monotonic, Notice, Now, ReplicaId, Seq, Status, limits};
use std::time::Duration;

/// How long one peer supplies blocks. A faulty one could keep a replica just behind the ledger.
const LONGEST_TURN: Duration = Duration::from_secs(16);
/// A replica that lacks more blocks than this asks for a state too.
const FAR_BEHIND: u64 = 8_192;
/// For how many of [`Tuning::fetch`](crate::Tuning::fetch) a replica without blocks asks only for a state.
const HEAD_START: u32 = 4;

/// A replica that is far behind asks for a state although its peers have the blocks (T1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Shortcut {
    /// When it began to ask for one.
    since: Option<Monotonic>,
    /// How many states it has installed while catching up. Peers offer them in turn, and a faulty one
    /// may offer an old state. So f + 1 are enough.
    taken: usize,
}

impl Shortcut {
    pub(crate) fn installed(&mut self) {
        *self = Self { since: None, taken: self.taken + 1 };
    }
}

impl<S: Signer> Replica<S> {
    /// Starts fetching certified blocks from peers (K5, T1). Called when this replica has fallen
    /// behind: the stable checkpoint has passed, or is about to pass, the last slot that the
    /// replica executed.
    pub(crate) fn start_catching_up(&mut self, to: Seq, out: &mut Outbox) {
        if !self.catching_up {
            self.catching_up = true;
            out.report(Report::CatchingUp { from: self.progress.executed(), to });
        }
    }

    /// Whether this replica lacks earlier blocks and therefore cannot execute the slots that the
    /// other members are voting on.
    fn is_behind(&self) -> bool {
        let end = self.facts().window_end();
        let beyond = self.checkpoints.beyond.values().filter(|seq| **seq > end).count();
        self.progress.stable_checkpoint() > self.progress.executed() || beyond >= self.quorums().weak()
    }

    /// Requests the next blocks when a FETCH is due, and detects when this replica has caught up.
    pub(crate) fn catch_up(&mut self, now: Now, out: &mut Outbox) {
        const FETCH_DELAY: Duration = Duration::from_millis(10);
        if self.halted {
            return;
        }
        if self.catching_up && !self.is_behind() {
            self.catching_up = false;
            out.report(Report::CaughtUp { at: self.progress.executed() });
        }
        self.choose_shortcut(now);
        let wanted = self.catching_up || self.peers.fetch.is_wanted;
        if let Some(bytes) = self.peers.fetch.brought.take().filter(|_| wanted) {
            let fetch = &mut self.peers.fetch;
            // A peer keeps its turn while it keeps up with the slowest allowed link.
            let earned = fetch.until.plus(crossing_time(bytes, self.view.timeout()));
            let most = now.monotonic.plus(crossing_time(usize::MAX, self.view.timeout()));
            fetch.until = earned.min(most).min(fetch.since.plus(LONGEST_TURN));
            self.timers.set_no_later(Timer::Fetch, now.monotonic.plus(FETCH_DELAY));
        }
        if wanted && !self.timers.is_set(Timer::Fetch) {
            self.fetch_blocks(now, out);
        }
    }

    fn choose_shortcut(&mut self, now: Now) {
        let committed = self.progress.committed();
        let lacking = self.progress.stable_checkpoint().above(committed);
        let is_far = lacking > FAR_BEHIND || (lacking > 0 && committed == Seq::ZERO);
        let (weak, shortcut) = (self.quorums().weak(), &mut self.peers.fetch.shortcut);
        if !self.catching_up {
            *shortcut = Shortcut::default();
        } else if is_far
            && shortcut.taken < weak
            && (shortcut.since.is_none() || self.peers.status.is_empty())
        {
            // The head start begins once there is somebody to ask.
            shortcut.since = Some(now.monotonic);
        }
    }

    fn awaits_first_state(&self, now: Now) -> bool {
        let is_young = |since: Monotonic| now.monotonic < since.plus(self.config.tuning.fetch * HEAD_START);
        self.progress.committed() == Seq::ZERO && self.peers.fetch.shortcut.since.is_some_and(is_young)
    }

    pub(crate) fn on_fetch_timer(&mut self, now: Now, out: &mut Outbox) {
        if !self.halted && (self.catching_up || self.peers.fetch.is_wanted) {
            self.fetch_blocks(now, out);
        }
    }

    /// Asks a peer for more blocks, unless enough slots are already queued for execution.
    fn fetch_blocks(&mut self, now: Now, out: &mut Outbox) {
        // A peer that has no newer block says nothing, so it is asked several times in its turn.
        self.timers.set(Timer::Fetch, now.monotonic.plus(self.config.tuning.fetch / 4));
        if self.is_before_epoch()
            || self.awaits_first_state(now)
            || self.progress.committed().above(self.progress.executed()) > limits::FETCH_BLOCKS as u64
        {
            return;
        }
        let uncertified = self.attestations.certified().next();
        let from = if self.lacks_certificates() && !self.is_pruned(uncertified) {
            uncertified
        } else {
            self.progress.committed().next()
        };
        self.peers.fetch.is_wanted = false;
        // Only the peer that was asked last knows which blocks are on their way (R3), so ask it while its
        // turn lasts.
        let asked = self.peers.fetch.asked;
        let source =
            asked.filter(|peer| now.monotonic < self.peers.fetch.until && !self.peers.lacks(*peer, from));
        if let Some(peer) = source.or_else(|| self.new_source(from)) {
            if source.is_none() {
                let fetch = &mut self.peers.fetch;
                (fetch.asked, fetch.since) = (Some(peer), now.monotonic);
                fetch.until = now.monotonic.plus(self.config.tuning.fetch);
            }
            out.send(peer, Message::Notice(Notice::Fetch(Fetch::Blocks { from })));
        }
    }

    /// The primary's uplink limits the ledger's throughput, so it gets a turn only after one that brought
    /// nothing.
    fn new_source(&mut self, from: Seq) -> Option<ReplicaId> {
        let fetch = &self.peers.fetch;
        let has_failed = fetch.asked.is_some() && fetch.until <= fetch.since.plus(self.config.tuning.fetch);
        let (primary, first) = (self.primary(), self.next_source(from)?);
        if first != primary || has_failed {
            return Some(first);
        }
        (0..2).find_map(|_| self.next_source(from).filter(|peer| *peer != primary)).or(Some(primary))
    }

    fn lacks_certificates(&self) -> bool {
        self.attestations.certified() < self.progress.executed() && !self.catching_up
    }

    /// Handles a peer's reply that it has pruned the requested blocks (T1). The next FETCH goes to
    /// another peer. Once f + 1 members have given this reply, this replica must fetch a state
    /// instead.
    pub(crate) fn on_pruned(&mut self, from: ReplicaId, first: Seq) -> Verdict {
        if !self.catching_up && !self.peers.fetch.is_wanted && !self.lacks_certificates() {
            return Verdict::Ignored(Ignored::Unasked);
        }
        self.peers.pruned.insert(from, first);
        Verdict::Accepted
    }

    /// Whether this replica asks for a state. It must if it lacks blocks of earlier epochs, or if f + 1
    /// members report that they have pruned the next block it needs. With f + 1 reports, at least one
    /// comes from an honest member.
    pub(crate) fn needs_state(&self) -> bool {
        self.catching_up
            && (self.is_before_epoch()
                || self.is_pruned(self.progress.committed().next())
                || self.peers.fetch.shortcut.since.is_some())
    }

    /// T2: whether the last STATUS of `peer` shows that it has no state of this epoch at or above `height`.
    pub fn lacks_state(&self, peer: ReplicaId, height: Seq) -> bool {
        let least = height.max(self.config.members.after());
        self.peers
            .status
            .get(&peer)
            .is_some_and(|status| status.executed.max(status.local_checkpoint) < least)
    }

    fn is_pruned(&self, block: Seq) -> bool {
        self.peers.pruned.values().filter(|first| **first > block).count() >= self.quorums().weak()
    }

    /// Whether this replica lacks blocks of earlier epochs. The replica can verify only
    /// certificates of its own epoch, so it fetches a state instead of those blocks. It does the same
    /// before the opening of a reopened ledger, to which no blocks lead (O6).
    fn is_before_epoch(&self) -> bool {
        self.progress.committed() < self.config.members.after()
            || (self.config.has_opening && self.progress.committed() == Seq::ZERO)
    }

    /// Picks the next peer, in round-robin order, that may still have block `from`. A STATUS may be a second
    /// old, so a peer is asked even if none has claimed the block.
    fn next_source(&mut self, from: Seq) -> Option<ReplicaId> {
        let (n, first) = (self.n(), self.peers.fetch.next_peer);
        let in_turn = (first..first + n).map(|index| ReplicaId::new(index % n));
        let mut peers = in_turn.filter(|peer| *peer != self.me() && !self.peers.lacks(*peer, from));
        let has = |status: &Status| status.certified.max(status.local_checkpoint) >= from;
        let peer = peers.clone().find(|peer| self.peers.status.get(peer).is_none_or(has)).or(peers.next())?;
        self.peers.fetch.next_peer = (peer.get() + 1) % n;
        Some(peer)
    }
}
