//! How a replica forwards requests to the primary, as fast as the ledger finishes them (C6), and how it
//! rebroadcasts them to the other members if the primary does not order them (C7).
//!
//! A request counts as *forwarded* from when it leaves the waiting room until it has a proposal. The
//! primary's own requests pass the same limits, but need no message.

use super::{Flow, Links, Post};
use crate::facts::Facts;
use crate::flow::pool::Source;
use crate::flow::senders::Senders;
use crate::flow::uplink::Uplink;
use crate::flow::weight::{Weight, crossing_time};
use quorate_crypto::HashedTransaction;
use quorate_types::{
    Message, Monotonic, Now, PublicKey, ReplicaId, Seq, SignedTransaction, TransactionNonce, limits,
};
use std::cell::Cell;
use std::time::Duration;

/// The shortest horizon, in round trips. A request is under way for two and a half, so a forward window that
/// holds the requests of four keeps a link full.
const ROUND_TRIPS: u32 = 4;
/// How long a key in debt keeps waiting after another key was served. A busy client sends its next request
/// within this time after its last one was executed.
const RETURN_TIME: Duration = Duration::from_millis(30);

/// The largest FORWARD with several requests, in bytes. It is small because the receiver can use the first
/// request only when the whole message has arrived.
const FORWARD_BYTES: usize = 16 << 10;

#[derive(Clone, Debug, Default)]
pub(super) struct Forwarder {
    senders: Senders,
    /// An executed block that no quorum has attested, and when this replica noticed it.
    unproven: Option<(Seq, Monotonic)>,
    uplink: Uplink,
    /// Whether this replica doubts the primary or has left the view, and has begun to rebroadcast (C7).
    is_rebroadcasting: bool,
    /// The key whose request came first in the last rebroadcast of late requests (V14).
    led: Option<PublicKey>,
}

impl Forwarder {
    pub(super) fn begin_view(&mut self) {
        self.uplink = Uplink::default();
    }
}

/// V14: how long a small and a large request must have been timed before this replica rebroadcasts it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ages {
    pub(crate) small: Duration,
    pub(crate) large: Duration,
    /// The age at which a request counts as late.
    pub(crate) late: Duration,
}

impl Flow {
    /// C6: the horizon T, for which finished weight enlarges a window.
    pub(crate) fn horizon(&self, facts: &Facts<'_>) -> Duration {
        (facts.config.parameters.view_timeout() / 2).max(self.links.round_trip * ROUND_TRIPS)
    }

    /// C6: frees the part of the forward and proposal windows that finished blocks hold. A block is finished
    /// once a quorum has executed it, even if this replica has not.
    fn free_windows(&mut self, facts: &Facts<'_>, now: Monotonic) {
        let done = facts.done();
        let (horizon, executed, leads) = (self.horizon(facts), facts.progress.executed(), facts.is_primary());
        let measures = &mut *self.pool.measures;
        // While requests take over two horizons, free their weight without enlarging the forward window.
        // Otherwise each finished large request would let two new ones in. The primary serves the members in
        // turn, so the second would wait for two large requests of every other member.
        if measures.last_wait > 2 * horizon {
            measures.forward_window.cancel_through(done);
        }
        measures.forward_window.finish(done, now, horizon);
        measures.proposal_window.finish(done, now, horizon);
        // Some blocks never get a quorum of ATTESTs, and only a later block proves them (M8, K4). Full
        // windows could prevent that later block. So a block's weight is also freed one view timeout after
        // this replica has executed it.
        let (unproven, timeout) =
            (&mut self.links.forwarder.unproven, facts.config.parameters.view_timeout());
        if let Some((seq, _)) = unproven.take_if(|(seq, since)| *seq <= done || now.since(*since) >= timeout)
        {
            measures.forward_window.cancel_through(seq);
            if leads {
                measures.proposal_window.cancel_through(seq);
            }
        }
        *unproven = unproven.or((executed > done).then_some((executed, now)));
    }

    /// Frees the bytes on the uplink that the primary has confirmed, and sends a barrier if one is due.
    fn confirm_forwards(&mut self, facts: &Facts<'_>, now: Monotonic, out: &mut impl Post) {
        let (primary, times) =
            (facts.primary(), (self.horizon(facts), facts.config.parameters.view_timeout()));
        let Links { forwarder, copies, .. } = &mut *self.links;
        forwarder.uplink.confirm(now, times, |since| copies.forwards_arrived(primary, since, now, out));
    }

    /// C6: the bytes of requests that no longer wait for a proposal, but may still be on the link to the
    /// primary. They delay the requests that were forwarded after them.
    pub(crate) fn stray_bytes(&self) -> usize {
        self.links.forwarder.uplink.beside(self.pool.forwarded_bytes())
    }

    /// C6: the weight that finishes in [`ROUND_TRIPS`] round trips, which is enough to keep the links full. A
    /// key may have that under way on top of its share. More would form a queue, and delay other keys.
    fn on_the_links(&self, facts: &Facts<'_>) -> Weight {
        let travel = self.links.round_trip * ROUND_TRIPS;
        let percent = 100 * travel.as_micros() / self.horizon(facts).as_micros().max(1);
        self.pool.measures.forward_window.returned().percent(u8::try_from(percent).unwrap_or(100))
    }

    /// Charges the senders of the executed block `seq`, and removes its requests. The last arguments are those of
    /// [`crate::ExecutedSlot`].
    pub(crate) fn note_executed(
        &mut self,
        facts: &Facts<'_>,
        now: Now,
        seq: Seq,
        consumed: &[TransactionNonce],
        costs: Vec<u32>,
    ) {
        self.batch_timer.note_executed(self.pool.count_under_way());
        if let Some((batch, committed)) = self.pool.batch_of(seq) {
            // C6: behind a backlog, a key's next request takes longer to appear.
            let horizons = if facts.progress.committed() > seq { 16 } else { 0 };
            let horizon = self.horizon(facts);
            self.links.forwarder.senders.expire(now.monotonic, horizon * horizons);
            let until = now.monotonic.plus(horizon);
            // Void entries cost their senders nothing, since a faulty primary can repeat anybody's old requests.
            let mut costs = consumed.iter().zip(costs.into_iter().chain(std::iter::repeat(0))).peekable();
            let block = Vec::from_iter(batch.batch().transactions.iter().map(|one| {
                (one, costs.next_if(|(nonce, _)| **nonce == one.transaction.nonce()).map(|(_, cost)| cost))
            }));
            let extra = self.on_the_links(facts);
            self.links.forwarder.senders.note_executed(&block, extra, [committed, now.monotonic, until]);
        }
        self.pool.release(seq, consumed);
    }

    /// C6: forwards waiting requests while the forward window has room. Runs after every input. `reading` is
    /// the time on the monitor's stopwatch, from which V12 times them. Returns when to call again for a key
    /// that is held back.
    pub(crate) fn forward_waiting(
        &mut self,
        facts: &Facts<'_>,
        reading: Duration,
        now: Now,
        out: &mut impl Post,
    ) -> Option<Monotonic> {
        let now = now.monotonic;
        self.free_windows(facts, now);
        self.confirm_forwards(facts, now, out);
        let (on_the_links, timeout) = (self.on_the_links(facts), facts.view.timeout());
        let (stray, Forwarder { senders, uplink, .. }) = (self.stray_bytes(), &mut self.links.forwarder);
        // A debt holds a key back only while the ledger has other work, or is about to.
        let pause = senders.contested.map(|at| at.plus(RETURN_TIME)).filter(|end| *end > now);
        let is_busy = pause.is_some() || self.pool.count_under_way() > 0;
        let first_rested = Cell::new(None::<Monotonic>);
        let rests = |key: &PublicKey| {
            let until = senders.costs.rests_until(key, now);
            first_rested.set(first_rested.get().into_iter().chain(until).min());
            until.is_some()
        };
        // A peer's rebroadcast requests are neither delayed nor scaled by their key's costs. This replica
        // must forward them in order to time the primary (C7).
        let scale = |source: &Source, weight: Weight| match source {
            Source::Client(key) => senders.costs.scale(key, weight),
            Source::Rebroadcast(..) => weight,
        };
        let share = |source: &Source| match source {
            Source::Client(key) if rests(key) => Weight::default(),
            Source::Client(key) if is_busy && senders.is_in_debt(key, now) => Weight::default(),
            Source::Client(key) => senders.share(Some(key)) + on_the_links,
            Source::Rebroadcast(..) => senders.share(None) + on_the_links,
        };
        let sends = facts.view.is_active() && !facts.is_primary();
        let mut forwarded = Vec::new();
        while (!sends || uplink.is_open())
            && let Some(request) = self
                .pool
                .forward_next(now, share, scale, |bytes| reading + crossing_time(bytes + stray, timeout))
        {
            if sends {
                uplink.send(request.signed().size());
                forwarded.push(request.signed().clone());
            }
        }
        if !forwarded.is_empty() {
            self.links.copies.note_forward(facts.primary(), now);
            self.forward(facts, facts.primary(), forwarded, out);
            self.confirm_forwards(facts, now, out);
        }
        pause.into_iter().chain(first_rested.get()).min()
    }

    /// C7: begins to rebroadcast as soon as this replica `doubts` the primary or has left the view, if it has
    /// forwarded requests.
    pub(crate) fn rebroadcast_in_doubt(
        &mut self,
        facts: &Facts<'_>,
        doubts: bool,
        now: Now,
        out: &mut impl Post,
    ) {
        let rebroadcasts = (!facts.view.is_active() || doubts) && self.pool.has_ready();
        if !std::mem::replace(&mut self.links.forwarder.is_rebroadcasting, rebroadcasts) && rebroadcasts {
            self.rebroadcast(facts, now, out);
        }
    }

    /// C7: repeats the rebroadcast. If a forwarded request `is_late`, rebroadcasts even though this replica
    /// does not suspect the primary yet.
    pub(crate) fn rebroadcast_again(
        &mut self,
        facts: &Facts<'_>,
        is_late: bool,
        now: Now,
        out: &mut impl Post,
    ) {
        if self.links.forwarder.is_rebroadcasting || is_late {
            self.rebroadcast(facts, now, out);
        }
    }

    /// C7: sends the forwarded requests to the primary again, and the oldest of them to all other members.
    /// Those members then time these requests too.
    fn rebroadcast(&mut self, facts: &Facts<'_>, now: Now, out: &mut impl Post) {
        let me = facts.config.me;
        for peer in ReplicaId::all(facts.n()).filter(|peer| *peer != me) {
            self.forward_again(facts, peer, now, out);
        }
    }

    /// V14: rebroadcasts to the other backups while a request is late, even if it has a proposal.
    pub(crate) fn rebroadcast_late(&mut self, facts: &Facts<'_>, ages: Ages, now: Now, out: &mut impl Post) {
        let (past, committed, now) = (facts.surely_past(now), facts.progress.committed(), now.monotonic);
        self.pool.remove_late_expired(committed, ages.small, past);
        let requests =
            self.pool.select_rebroadcast(committed, [ages.small, ages.large], self.links.forwarder.led);
        let leads = |peer: ReplicaId| facts.view.is_active() && peer == facts.primary();
        for peer in ReplicaId::all(facts.n()).filter(|peer| *peer != facts.config.me && !leads(*peer)) {
            if self.links.copies.allows(peer, &requests, now, out) {
                self.links.forwarder.led = requests.first().map(|first| first.signed().transaction.sender);
                self.forward(facts, peer, requests.iter().map(|one| one.signed().clone()).collect(), out);
            }
        }
        let ids = Vec::from_iter(requests.into_iter().map(HashedTransaction::id));
        self.pool.note_rebroadcast(&ids, committed, ages.late);
    }

    /// Sends the oldest forwarded requests to `to`, unless a copy may still be on its way (R3). An active
    /// primary gets up to a maximum window of them, and any other member a minimum window.
    pub(crate) fn forward_again(&mut self, facts: &Facts<'_>, to: ReplicaId, now: Now, out: &mut impl Post) {
        let most = if to == facts.primary() && facts.view.is_active() {
            Weight::MAX_WINDOW
        } else {
            Weight::MIN_WINDOW
        };
        let requests = self.pool.first_of(self.pool.forwarded().map(|(request, _)| request), most);
        if self.links.copies.allows(to, &requests, now.monotonic, out) {
            self.forward(facts, to, requests.iter().map(|request| request.signed().clone()).collect(), out);
        }
    }

    /// Sends `transactions` in FORWARDs. A peer would close the connection for one larger than a batch (M4).
    fn forward(
        &self,
        facts: &Facts<'_>,
        to: ReplicaId,
        transactions: Vec<SignedTransaction>,
        out: &mut impl Post,
    ) {
        let mut groups: Vec<Vec<SignedTransaction>> = Vec::new();
        let mut room = 0;
        for transaction in transactions {
            let bytes = transaction.size() + limits::TRANSACTION_ENCODING_BYTES;
            match groups.last_mut().filter(|_| bytes <= room) {
                Some(group) => group.push(transaction),
                None => {
                    groups.push(vec![transaction]);
                    room = FORWARD_BYTES.min(facts.config.parameters.block_max_bytes as usize);
                }
            }
            room = room.saturating_sub(bytes);
        }
        groups.into_iter().for_each(|group| out.send(to, Message::Forward(group)));
    }
}
