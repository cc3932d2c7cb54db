//! How a replica hands requests over to the primary, as fast as the ledger finishes them (C6), and how it
//! pleads with the other members if the primary does not order them (C7).

use super::{Flow, Links, Post};
use crate::facts::Facts;
use crate::flow::pool::Source;
use crate::flow::senders::Senders;
use crate::flow::uplink::Uplink;
use crate::flow::weight::{Weight, crossing_time};
use quorate_crypto::HashedTransaction;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{
    Message, Monotonic, Now, PublicKey, ReplicaId, Seq, SignedTransaction, TransactionNonce, limits,
};
use std::cell::Cell;
use std::time::Duration;

/// A request is under way for two and a half round trips. A credit of four fills a link.
const ROUND_TRIPS: u32 = 4;
/// A busy client sends its next request within this time after the last was executed.
const RETURN_TIME: Duration = Duration::from_millis(30);

/// A FORWARD of several requests has at most this size, since the first waits until the last has arrived.
const FORWARD_BYTES: usize = 16 << 10;

#[derive(Clone, Debug, Default)]
pub(super) struct Forwarder {
    senders: Senders,
    /// An executed block that no quorum has attested, and when this replica noticed it.
    unproven: Option<(Seq, Monotonic)>,
    uplink: Uplink,
    /// Whether this replica has pleaded since it began to doubt the primary.
    rebroadcast: bool,
    /// The key that led the last plea of V14.
    led: Option<PublicKey>,
}

impl Forwarder {
    pub(super) fn begin_view(&mut self) {
        self.uplink = Uplink::default();
    }
}

/// V14: how long a request must have been timed before this replica pleads with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ages {
    pub(crate) small: Duration,
    pub(crate) large: Duration,
    /// From when it counts as late.
    pub(crate) late: Duration,
}

impl Flow {
    /// C6: how long finished weight raises a credit.
    pub(crate) fn horizon(&self, facts: &Facts<'_>) -> Duration {
        (facts.config.parameters.view_timeout() / 2).max(self.links.round_trip * ROUND_TRIPS)
    }

    /// C6: frees the credit of the blocks that a quorum has executed, even if this replica has not.
    fn free_windows(&mut self, facts: &Facts<'_>, now: Monotonic) {
        let done = facts.done();
        let (horizon, executed, leads) = (self.horizon(facts), facts.progress.executed(), facts.is_primary());
        let measures = &mut *self.pool.measures;
        // A large request would make room for two, and each member's second would wait for all the others' twice.
        if measures.last_wait > 2 * horizon {
            measures.forward_window.cancel_through(done);
        }
        measures.forward_window.finish(done, now, horizon);
        measures.proposal_window.finish(done, now, horizon);
        // Some blocks are proven only by a later one (M8, K4), so they must not hold the credit for ever.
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

    fn confirm_forwards(&mut self, facts: &Facts<'_>, now: Monotonic, out: &mut impl Post) {
        let (primary, times) =
            (facts.primary(), (self.horizon(facts), facts.config.parameters.view_timeout()));
        let Links { forwarder, copies, .. } = &mut *self.links;
        forwarder.uplink.confirm(now, times, |since| copies.forwards_arrived(primary, since, now, out));
    }

    /// C6: the bytes that have left the lane, but may still delay it on the link to the primary.
    pub(crate) fn stray_bytes(&self) -> usize {
        self.links.forwarder.uplink.beside(self.pool.forwarded_bytes())
    }

    /// C6: the weight that fills the links. A key may have that under way on top of its share. More would form
    /// a queue, in which the others wait.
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

    /// C6: hands over the requests for which there is credit. Runs after every input. `reading` is that of the
    /// monitor's stopwatch. Returns when a key's wait ends.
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
            let until = senders.rests_until(key, now);
            first_rested.set(first_rested.get().into_iter().chain(until).min());
            until.is_some()
        };
        // A plea neither rests nor is scaled, since it must get the primary timed (C7).
        let scale = |source: &Source, weight: Weight| match source {
            Source::Client(key) => senders.scale(key, weight),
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
        while (!sends || uplink.is_open() || mutant(Mutant::HandOverEverything))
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

    /// C7: pleads as soon as this replica `doubts` the primary or has left the view, and has requests.
    pub(crate) fn rebroadcast_in_doubt(
        &mut self,
        facts: &Facts<'_>,
        doubts: bool,
        now: Now,
        out: &mut impl Post,
    ) {
        let rebroadcasts = (!facts.view.is_active() || doubts) && self.pool.has_ready();
        if !std::mem::replace(&mut self.links.forwarder.rebroadcast, rebroadcasts) && rebroadcasts {
            self.rebroadcast(facts, now, out);
        }
    }

    /// C7: repeats a plea, or begins one if the lane `is_late`, before this replica suspects the primary.
    pub(crate) fn rebroadcast_again(
        &mut self,
        facts: &Facts<'_>,
        is_late: bool,
        now: Now,
        out: &mut impl Post,
    ) {
        if self.links.forwarder.rebroadcast || is_late {
            self.rebroadcast(facts, now, out);
        }
    }

    /// C7: sends the lane to the primary again, and its first floor to all other members. They then time
    /// these requests too.
    fn rebroadcast(&mut self, facts: &Facts<'_>, now: Now, out: &mut impl Post) {
        let me = facts.config.me;
        for peer in ReplicaId::all(facts.n()).filter(|peer| *peer != me) {
            self.forward_again(facts, peer, now, out);
        }
    }

    /// V14: pleads with the other backups while a request is late, proposed or not.
    pub(crate) fn rebroadcast_late(&mut self, facts: &Facts<'_>, ages: Ages, now: Now, out: &mut impl Post) {
        let (past, committed, now) = (facts.surely_past(now), facts.progress.committed(), now.monotonic);
        self.pool.remove_late_expired(committed, ages.small, past);
        let (rebroadcast, spared) = (
            self.pool.rebroadcast(committed, [ages.small, ages.large], self.links.forwarder.led),
            [facts.config.me, facts.primary()],
        );
        for peer in ReplicaId::all(facts.n()).filter(|peer| !spared.contains(peer)) {
            if self.links.copies.allows(peer, &rebroadcast, now, out) {
                self.links.forwarder.led = rebroadcast.first().map(|first| first.signed().transaction.sender);
                self.forward(
                    facts,
                    peer,
                    rebroadcast.iter().map(|request| request.signed().clone()).collect(),
                    out,
                );
            }
        }
        let rebroadcast = Vec::from_iter(rebroadcast.into_iter().map(HashedTransaction::id));
        self.pool.note_rebroadcast(&rebroadcast, committed, ages.late);
    }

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
