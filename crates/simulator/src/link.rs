//! Simulates the network: delay, loss, duplicates, replays and partitions.

use crate::random::Random;
use quorate_types::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};

/// The delay and the fault rates of the network. Times are in microseconds, rates in permille.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkFaults {
    pub min_delay: u64,
    /// Each delay is `min_delay` plus a uniform random time of up to `jitter`.
    pub jitter: u64,
    /// The share of messages that are lost.
    pub loss: u64,
    /// The share of messages that are delivered twice.
    pub duplicates: u64,
    /// The share of messages that get an extra delay of up to 2 seconds.
    pub stragglers: u64,
    /// Each time a message is sent, the network also delivers an older message again with this
    /// probability.
    pub replays: u64,
    /// The number of messages that can be in flight on one directed link. Further messages are
    /// lost.
    pub capacity: Option<u64>,
    /// Directed links that drop every message.
    pub cut: BTreeSet<(ReplicaId, ReplicaId)>,
    /// Members whose NEW-VIEW messages are all lost.
    pub no_new_views_of: BTreeSet<ReplicaId>,
    /// Directed links that hold back all messages until the given time.
    pub clogged: BTreeMap<(ReplicaId, ReplicaId), u64>,
}

impl LinkFaults {
    /// A network without faults, whose delays lie between `delay / 2` and `1.5 * delay`
    /// microseconds.
    pub fn healthy(delay: u64) -> Self {
        Self { min_delay: delay / 2, jitter: delay, ..Self::default() }
    }

    /// Decides how often a message is delivered, and when. Returns one delay per delivery: none if
    /// the message is lost, and two if it is duplicated.
    pub(crate) fn deliveries(
        &self,
        (from, to): (ReplicaId, ReplicaId),
        now: u64,
        random: &mut Random,
    ) -> Vec<u64> {
        if self.cut.contains(&(from, to)) || random.permille(self.loss) {
            return Vec::new();
        }
        let copies = if random.permille(self.duplicates) { 2 } else { 1 };
        let clogged = self.clogged.get(&(from, to)).map_or(0, |until| until.saturating_sub(now));
        (0..copies)
            .map(|_| {
                let straggles = if random.permille(self.stragglers) { random.below(2_000_000) } else { 0 };
                clogged + self.min_delay + random.below(self.jitter + 1) + straggles
            })
            .collect()
    }

    /// Partitions the network: cuts all links between the two given groups of replicas, in both
    /// directions.
    pub fn split(&mut self, one: &[ReplicaId], other: &[ReplicaId]) {
        for a in one {
            for b in other {
                self.cut.insert((*a, *b));
                self.cut.insert((*b, *a));
            }
        }
    }
}
