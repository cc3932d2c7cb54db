//! How a replica hands requests over to the primary, as fast as the ledger finishes them (C6), and how it
//! pleads with the other members if the primary does not order them (C7).

use crate::normal::request_pool::Source;
use crate::normal::senders::Senders;
use crate::normal::uplink::Uplink;
use crate::normal::weight::{Weight, crossing_time};
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::timers::Timer;
use quorate_crypto::{HashedTransaction, Signer};
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{Message, Monotonic, Now, PublicKey, ReplicaId, Seq, SignedTransaction, limits};
use std::cell::Cell;
use std::time::Duration;

/// A request is under way for two and a half round trips. A credit of four fills a link.
const ROUND_TRIPS: u32 = 4;
/// A busy client sends its next request within this time after the last was executed.
const RETURN_TIME: Duration = Duration::from_millis(30);

/// A FORWARD of several requests has at most this size, since the first waits until the last has arrived.
const FORWARD_BYTES: usize = 16 << 10;

#[derive(Clone, Debug, Default)]
pub(crate) struct Lane {
    /// The round trip to the median peer, without queues.
    pub(crate) round_trip: Duration,
    pub(crate) senders: Senders,
    /// An executed block that no quorum has attested, and when this replica noticed it.
    unproven: Option<(Seq, Monotonic)>,
    pub(crate) uplink: Uplink,
    /// Whether this replica has pleaded since it began to doubt the primary.
    pleaded: bool,
    /// The key that led the last plea of V14.
    led: Option<PublicKey>,
}

crate::measured::alike!(Lane);

impl<S: Signer> Replica<S> {
    /// C6: how long finished weight raises a credit.
    pub(crate) fn horizon(&self) -> Duration {
        (self.config.parameters.view_timeout() / 2).max(self.lane.round_trip * ROUND_TRIPS)
    }

    /// C6: the last block that a quorum is known to have executed.
    pub(crate) fn done(&self) -> Seq {
        self.attestations.agreed.max(self.attestations.proven()).max(self.progress.stable_checkpoint())
    }

    /// C6: frees the credit of the blocks that a quorum has executed, even if this replica has not.
    fn free_credit(&mut self, now: Monotonic) {
        let done = self.done();
        let (horizon, executed, leads) = (self.horizon(), self.progress.executed(), self.is_primary());
        let flow = &mut self.pool.flow;
        // A large request would make room for two, and each member's second would wait for all the others' twice.
        if flow.last_wait > 2 * horizon {
            flow.credit.cancel_through(done);
        }
        flow.credit.finish(done, now, horizon);
        flow.pace.finish(done, now, horizon);
        // Some blocks are proven only by a later one (M8, K4), so they must not hold the credit for ever.
        let (unproven, timeout) = (&mut self.lane.unproven, self.config.parameters.view_timeout());
        if let Some((seq, _)) = unproven.take_if(|(seq, since)| *seq <= done || now.since(*since) >= timeout)
        {
            flow.credit.cancel_through(seq);
            if leads {
                flow.pace.cancel_through(seq);
            }
        }
        *unproven = unproven.or((executed > done).then_some((executed, now)));
    }

    fn confirm_forwards(&mut self, now: Monotonic, out: &mut Outbox) {
        let (primary, times) = (self.primary(), (self.horizon(), self.config.parameters.view_timeout()));
        self.lane.uplink.confirm(now, times, |since| self.copies.forwards_arrived(primary, since, now, out));
    }

    /// C6: the bytes that have left the lane, but may still delay it on the link to the primary.
    pub(crate) fn stray_bytes(&self) -> usize {
        self.lane.uplink.beside(self.pool.lane_bytes())
    }

    /// C6: the weight that fills the links. A key may have that under way on top of its share. More would form
    /// a queue, in which the others wait.
    pub(crate) fn on_the_links(&self) -> Weight {
        let travel = self.lane.round_trip * ROUND_TRIPS;
        let percent = 100 * travel.as_micros() / self.horizon().as_micros().max(1);
        self.pool.flow.credit.returned().percent(u8::try_from(percent).unwrap_or(100))
    }

    /// C6: hands over the requests for which there is credit. Runs after every input.
    pub(crate) fn hand_over(&mut self, now: Now, out: &mut Outbox) {
        let now = now.monotonic;
        self.free_credit(now);
        self.confirm_forwards(now, out);
        let (on_the_links, readings, timeout) =
            (self.on_the_links(), self.turnaround.readings(now), self.view.timeout());
        // A debt holds a key back only while the ledger has other work, or is about to.
        let pause = self.lane.senders.contested.map(|at| at.plus(RETURN_TIME)).filter(|end| *end > now);
        if let Some(end) = pause {
            self.timers.set_no_later(Timer::Forward, end);
        }
        let (senders, is_busy) = (&self.lane.senders, pause.is_some() || self.pool.count_under_way() > 0);
        let first_rested = Cell::new(None::<Monotonic>);
        let rests = |key: &PublicKey| {
            let until = senders.rests_until(key, now);
            first_rested.set(first_rested.get().into_iter().chain(until).min());
            until.is_some()
        };
        // A plea neither rests nor is scaled, since it must get the primary timed (C7).
        let scale = |source: &Source, weight: Weight| match source {
            Source::Client(key) => senders.scale(key, weight),
            Source::Plea(..) => weight,
        };
        let share = |source: &Source| match source {
            Source::Client(key) if rests(key) => Weight::default(),
            Source::Client(key) if is_busy && senders.is_in_debt(key, now) => Weight::default(),
            Source::Client(key) => senders.share(Some(key)) + on_the_links,
            Source::Plea(..) => senders.share(None) + on_the_links,
        };
        let sends = self.view.is_active() && !self.is_primary();
        let (mut handed, stray) = (Vec::new(), self.stray_bytes());
        while (!sends || self.lane.uplink.is_open() || mutant(Mutant::HandOverEverything))
            && let Some(request) = self
                .pool
                .hand_over(now, share, scale, |bytes| readings.after(crossing_time(bytes + stray, timeout)))
        {
            if sends {
                self.lane.uplink.send(request.signed().size());
                handed.push(request.signed().clone());
            }
        }
        if let Some(end) = first_rested.get() {
            self.timers.set_no_later(Timer::Forward, end);
        }
        if !handed.is_empty() {
            self.copies.note_forward(self.primary(), now);
            self.forward(self.primary(), handed, out);
            self.confirm_forwards(now, out);
        }
    }

    /// C7: pleads as soon as this replica doubts the primary or has left the view, and has requests.
    pub(crate) fn plead_in_doubt(&mut self, now: Now, out: &mut Outbox) {
        let pleads = (!self.view.is_active() || self.doubts_primary()) && self.pool.has_ready();
        if !std::mem::replace(&mut self.lane.pleaded, pleads) && pleads {
            self.plead(now, out);
        }
    }

    /// C7: repeats a plea, or begins one before this replica suspects the primary.
    pub(crate) fn on_forward_timer(&mut self, now: Now, out: &mut Outbox) {
        if self.lane.pleaded || self.lane_is_late(now.monotonic) {
            self.plead(now, out);
        }
        self.plead_with_late(now, out);
    }

    /// C7: sends the lane to the primary again, and its first floor to all other members. They then time
    /// these requests too.
    fn plead(&mut self, now: Now, out: &mut Outbox) {
        let me = self.me();
        for peer in ReplicaId::all(self.n()).filter(|peer| *peer != me) {
            self.resend_lane(peer, now, out);
        }
    }

    /// V14: pleads with the other backups while a request is late, proposed or not.
    fn plead_with_late(&mut self, now: Now, out: &mut Outbox) {
        let (past, committed, now) = (self.surely_past(now), self.progress.committed(), now.monotonic);
        let Some([after, long]) = self.pleads_after(now).filter(|_| !mutant(Mutant::KeepLateRequests)) else {
            return;
        };
        self.pool.remove_late_expired(committed, after, past);
        let (plea, spared) =
            (self.pool.plea(committed, [after, long], self.lane.led), [self.me(), self.primary()]);
        for peer in ReplicaId::all(self.n()).filter(|peer| !spared.contains(peer)) {
            if self.copies.allows(peer, &plea, now, out) {
                self.lane.led = plea.first().map(|first| first.signed().transaction.sender);
                self.forward(peer, plea.iter().map(|request| request.signed().clone()).collect(), out);
            }
        }
        let plea = Vec::from_iter(plea.into_iter().map(HashedTransaction::id));
        self.pool.note_plea(&plea, committed, self.late_after());
    }

    pub(crate) fn resend_lane(&mut self, to: ReplicaId, now: Now, out: &mut Outbox) {
        let most =
            if to == self.primary() && self.view.is_active() { Weight::CEILING } else { Weight::FLOOR };
        let requests = self.pool.first_of(self.pool.lane().map(|(request, _)| request), most);
        if self.copies.allows(to, &requests, now.monotonic, out) {
            self.forward(to, requests.iter().map(|request| request.signed().clone()).collect(), out);
        }
    }

    /// Sends `transactions` in FORWARDs. A peer would close the connection for one larger than a batch (M4).
    fn forward(&self, to: ReplicaId, transactions: Vec<SignedTransaction>, out: &mut Outbox) {
        let mut groups: Vec<Vec<SignedTransaction>> = Vec::new();
        let mut room = 0;
        for transaction in transactions {
            let bytes = transaction.size() + limits::TRANSACTION_ENCODING_BYTES;
            match groups.last_mut().filter(|_| bytes <= room) {
                Some(group) => group.push(transaction),
                None => {
                    groups.push(vec![transaction]);
                    room = FORWARD_BYTES.min(self.config.parameters.block_max_bytes as usize);
                }
            }
            room = room.saturating_sub(bytes);
        }
        groups.into_iter().for_each(|group| out.send(to, Message::Forward(group)));
    }
}
