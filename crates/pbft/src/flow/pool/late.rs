//! Finds the own requests that have waited too long, and selects those to rebroadcast (V14).

use super::fair_queue::FairQueue;
use super::{Request, RequestPool};
use crate::flow::weight::Weight;
use quorate_crypto::HashedTransaction;
use quorate_types::{LedgerTime, Monotonic, PublicKey, Seq, TransactionId};
use std::time::Duration;

/// A rebroadcast considers this many sources in the waiting room, and as many requests of each. This bounds
/// the work of selecting from a full room.
const IN_SIGHT: usize = 64;

impl RequestPool {
    pub(crate) fn has_timed(&self) -> bool {
        !self.measures.timed.is_empty()
    }

    /// Since when the oldest request is timed. Stops timing those in the slots up to `done`.
    pub(crate) fn oldest_timed(&mut self, done: Seq) -> Option<Monotonic> {
        loop {
            let (&(since, _), &id) = self.measures.timed.first_key_value()?;
            if self.proposed.get(&id).is_none_or(|seq| *seq > done) {
                return Some(since);
            }
            self.measures.stop_timing(self.requests.get_mut(&id)?);
        }
    }

    /// The requests that have been timed for `after`, and are in no slot up to `committed`. Oldest first.
    fn late(&self, committed: Seq, after: Duration) -> impl Iterator<Item = &Request> {
        let late = self
            .measures
            .timed
            .iter()
            .take_while(move |((since, _), _)| self.measures.now.since(*since) >= after);
        let is_open = move |id: &&TransactionId| self.proposed.get(id).is_none_or(|seq| *seq > committed);
        late.map(|(_, id)| id).filter(is_open).map(|id| &*self.requests[id])
    }

    /// Removes the late requests that expired before `time`, even from a slot. No other member would take them.
    pub(crate) fn remove_late_expired(&mut self, committed: Seq, after: Duration, time: LedgerTime) {
        let late = self.late(committed, after).map(|request| &request.transaction);
        let expired = late.filter(|one| one.signed().transaction.valid_until < time);
        for id in Vec::from_iter(expired.map(HashedTransaction::id)) {
            self.drop_request(&id, Seq::ZERO);
        }
    }

    /// Selects the requests to rebroadcast, up to a minimum window of them. Returns none unless a request has
    /// been timed for `after`. The candidates are such requests, and the small ones in the waiting room. A
    /// large request must have been timed for `long`. Keys take turns, so a primary cannot fill the
    /// rebroadcast with requests of its own.
    ///
    /// Lighter requests could still crowd a heavier one out for ever. So the first place rotates among the
    /// keys: it goes to the next key after `led`.
    pub(crate) fn select_rebroadcast(
        &self,
        committed: Seq,
        [after, long]: [Duration; 2],
        led: Option<PublicKey>,
    ) -> Vec<&HashedTransaction> {
        if self.late(committed, after).next().is_none() {
            return Vec::new();
        }
        let is_small = |request: &&Request| request.weight.bytes < Weight::MIN_WINDOW.bytes;
        let waiting =
            self.room.owners().take(IN_SIGHT).flat_map(|source| self.room.of(source).take(IN_SIGHT));
        let waiting = waiting.map(|id| &*self.requests[id]).filter(|request| request.timed.key.is_none());
        let small = self.late(committed, after).chain(waiting).filter(is_small);
        let large = self.late(committed, long).filter(|request| !is_small(request));
        let all = Vec::from_iter(small.chain(large));
        let key = |request: &Request| request.transaction.signed().transaction.sender;
        let leader = all.iter().copied().min_by_key(|one| (Some(key(one)) <= led, key(one)));
        let leader = leader.map(|request| &request.transaction);
        let mut turns = FairQueue::default();
        for (ticket, request) in (0..).zip(all) {
            turns.insert(key(request), ticket, request.transaction.id(), request.weight);
        }
        let in_turn = std::iter::from_fn(|| turns.next(|_, _| true));
        let first = self.first_of(in_turn.map(|id| &self.requests[&id].transaction), Weight::MIN_WINDOW);
        let others = first.into_iter().filter(|one| leader.is_none_or(|leader| leader.id() != one.id()));
        leader.into_iter().chain(others).collect()
    }

    /// Notes when the requests `ids` were first rebroadcast, if some request has been timed for `late`. If
    /// one of them later expires, its wait counts from then. Otherwise a primary could keep the forward
    /// window full, and let one request after another expire in the waiting room, where none is timed.
    pub(crate) fn note_rebroadcast(&mut self, ids: &[TransactionId], committed: Seq, late: Duration) {
        if self.late(committed, late).next().is_none() {
            return;
        }
        for id in ids {
            if let Some(request) = self.requests.get_mut(id) {
                request.timed.rebroadcast_at.get_or_insert(self.measures.now);
            }
        }
    }
}
