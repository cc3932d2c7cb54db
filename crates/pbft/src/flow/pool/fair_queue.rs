//! Queues whose owners take turns by the cost of their requests: fair queueing.
//!
//! A virtual clock counts what each queue would have got if all were served at once. A queue's first request is
//! due when that clock has advanced by its cost. So a small request overtakes large ones, however many wait.

use crate::flow::weight::Weight;
use quorate_types::TransactionId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Queue {
    /// By ticket.
    requests: BTreeMap<u64, (TransactionId, Weight)>,
    bytes: usize,
    /// The virtual time at which the first request began to wait for its turn.
    start: u64,
}

impl Queue {
    /// The virtual time of this queue's turn. The older ticket breaks a tie.
    fn turn(&self) -> Option<(u64, u64)> {
        let (ticket, (_, weight)) = self.requests.first_key_value()?;
        Some((self.start + weight.cost(), *ticket))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FairQueue<K> {
    queues: BTreeMap<K, Queue>,
    order: BTreeSet<((u64, u64), K)>,
    /// The virtual clock.
    time: u64,
    len: usize,
    weight: Weight,
}

impl<K> Default for FairQueue<K> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), order: BTreeSet::new(), time: 0, len: 0, weight: Weight::default() }
    }
}

impl<K: Copy + Ord> FairQueue<K> {
    /// Queues a request. Within its queue, the lower `ticket` goes first.
    pub(super) fn insert(&mut self, owner: K, ticket: u64, id: TransactionId, weight: Weight) {
        self.len += 1;
        self.weight += weight;
        self.change(owner, |queue| {
            queue.bytes += weight.bytes;
            queue.requests.insert(ticket, (id, weight));
        });
    }

    /// Removes a request, if it is queued. That costs `owner` no turn.
    pub(super) fn remove(&mut self, owner: K, ticket: u64) {
        self.take(owner, ticket, None);
    }

    /// Takes the request whose turn it is, among the first requests that `may_go`.
    pub(super) fn next(&mut self, may_go: impl Fn(&K, &TransactionId) -> bool) -> Option<TransactionId> {
        let mut firsts =
            self.order.iter().map(|&(turn, owner)| (turn, owner, self.queues[&owner].requests[&turn.1].0));
        let ((due, ticket), owner, id) = firsts.find(|(_, owner, id)| may_go(owner, id))?;
        self.time += (due - self.queues[&owner].start).div_ceil(self.queues.len() as u64);
        self.take(owner, ticket, Some(self.time));
        Some(id)
    }

    fn take(&mut self, owner: K, ticket: u64, start: Option<u64>) {
        let Some(&(_, weight)) = self.queues.get(&owner).and_then(|queue| queue.requests.get(&ticket)) else {
            return;
        };
        self.len -= 1;
        self.weight -= weight;
        self.change(owner, |queue| {
            queue.bytes -= weight.bytes;
            queue.requests.remove(&ticket);
            queue.start = start.unwrap_or(queue.start);
        });
        if self.len == 0 {
            self.time = 0;
        }
    }

    fn change(&mut self, owner: K, change: impl FnOnce(&mut Queue)) {
        let queue =
            self.queues.entry(owner).or_insert_with(|| Queue { start: self.time, ..Queue::default() });
        let before = queue.turn();
        change(queue);
        let after = queue.turn();
        if let Some(turn) = before.filter(|_| before != after) {
            self.order.remove(&(turn, owner));
        }
        match after {
            Some(turn) => _ = self.order.insert((turn, owner)),
            None => _ = self.queues.remove(&owner),
        }
    }

    /// The owners, in the order of their turns.
    pub(super) fn owners(&self) -> impl Iterator<Item = K> {
        self.order.iter().map(|(_, owner)| *owner)
    }

    pub(super) fn owners_in(&self, range: RangeInclusive<K>) -> impl Iterator<Item = K> {
        self.queues.range(range).map(|(owner, _)| *owner)
    }

    /// The requests of `owner`, in order.
    pub(super) fn of(&self, owner: K) -> impl Iterator<Item = &TransactionId> {
        self.queues.get(&owner).into_iter().flat_map(|queue| queue.requests.values().map(|(id, _)| id))
    }

    /// The first request of each queue.
    pub(super) fn firsts(&self) -> impl Iterator<Item = &TransactionId> {
        self.queues.values().filter_map(|queue| queue.requests.values().next().map(|(id, _)| id))
    }

    /// The number of requests that `owner` has queued, and their bytes.
    pub(super) fn held_by(&self, owner: K) -> (usize, usize) {
        self.queues.get(&owner).map_or((0, 0), |queue| (queue.requests.len(), queue.bytes))
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn weight(&self) -> Weight {
        self.weight
    }
}
