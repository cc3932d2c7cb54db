//! A congestion window, which limits the weight under way to what the ledger has finished lately (C6). So the
//! limit follows the slowest of links and execution, without measuring either.

use crate::flow::weight::Weight;
use quorate_types::{Monotonic, Seq};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The weight under way, by its owner `K`.
#[derive(Clone, Debug)]
pub(crate) struct FlowWindow<K> {
    under_way: Weight,
    owners: BTreeMap<K, Weight>,
    /// The part of `under_way` that is in each slot.
    slots: BTreeMap<Seq, Vec<(K, Weight)>>,
    returns: VecDeque<(Monotonic, Weight)>,
    /// The sum of `returns`.
    returned: Weight,
}

impl<K> Default for FlowWindow<K> {
    fn default() -> Self {
        let none = Weight::default();
        Self {
            under_way: none,
            owners: BTreeMap::new(),
            slots: BTreeMap::new(),
            returns: VecDeque::new(),
            returned: none,
        }
    }
}

impl<K: Copy + Ord> FlowWindow<K> {
    pub(crate) fn under_way(&self) -> Weight {
        self.under_way
    }

    pub(crate) fn of(&self, owner: &K) -> Weight {
        self.owners.get(owner).copied().unwrap_or_default()
    }

    /// The weight that has finished within the horizon.
    pub(crate) fn returned(&self) -> Weight {
        self.returned
    }

    /// While the weight under way is below this limit, a request of any size may join it.
    pub(crate) fn limit(&self) -> Weight {
        (Weight::MIN_WINDOW + self.returned).bounded()
    }

    pub(crate) fn take(&mut self, owner: K, weight: Weight) {
        self.under_way += weight;
        *self.owners.entry(owner).or_default() += weight;
    }

    /// Notes that taken weight is freed when block `seq` finishes.
    pub(crate) fn place(&mut self, seq: Seq, owner: K, weight: Weight) {
        self.slots.entry(seq).or_default().push((owner, weight));
    }

    /// Frees taken weight that is in no slot. The limit does not grow.
    pub(crate) fn cancel(&mut self, owner: K, weight: Weight) {
        self.under_way -= weight;
        let held = self.owners.entry(owner).or_default();
        *held -= weight;
        if *held == Weight::default() {
            self.owners.remove(&owner);
        }
    }

    /// Frees placed weight, unless it was freed already. The limit does not grow.
    pub(crate) fn cancel_in(&mut self, seq: Seq, owner: K, weight: Weight) {
        let Some(parts) = self.slots.get_mut(&seq) else { return };
        if let Some(at) = parts.iter().position(|part| *part == (owner, weight)) {
            parts.swap_remove(at);
            self.cancel(owner, weight);
        }
    }

    /// Frees the weight of the slots up to `last`, and returns it. The limit does not grow.
    pub(crate) fn cancel_through(&mut self, last: Seq) -> Weight {
        let mut freed = Weight::default();
        while let Some(first) = self.slots.first_entry().filter(|first| *first.key() <= last) {
            for (owner, weight) in first.remove() {
                self.cancel(owner, weight);
                freed += weight;
            }
        }
        freed
    }

    /// Frees the weight of the blocks up to `done`. It raises the limit for the time `horizon`.
    pub(crate) fn finish(&mut self, done: Seq, now: Monotonic, horizon: Duration) {
        let freed = self.cancel_through(done);
        if freed != Weight::default() {
            self.returns.push_back((now, freed));
            self.returned += freed;
        }
        while let Some(&(_, weight)) = self.returns.front().filter(|(at, _)| now.since(*at) > horizon) {
            self.returned -= weight;
            self.returns.pop_front();
        }
    }

    /// Shrinks the limit to the minimum window. Only the slots up to `committed` stay under way.
    pub(crate) fn restart(&mut self, committed: Seq) {
        for (seq, parts) in std::mem::take(self).slots.into_iter().take_while(|(seq, _)| *seq <= committed) {
            for (owner, weight) in parts {
                self.take(owner, weight);
                self.place(seq, owner, weight);
            }
        }
    }
}
