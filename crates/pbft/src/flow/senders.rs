//! The keys whose requests were executed lately, and how much one may have under way beside the others (C6).

mod costs;

use crate::flow::weight::Weight;
use costs::{Costs, excess};
use quorate_types::{Monotonic, PublicKey, SignedTransaction};
use std::collections::BTreeMap;
use std::time::Duration;

/// The weight that the active keys divide equally: 512 KiB, and 30 ms of execution. It is far below the
/// maximum window, so that one key's flood forms no long queue ahead of the others.
const SHARED: Weight = Weight { bytes: 512 << 10, work: 30_000 };

/// A request of an executed block, with its cost in microseconds. A void one has none.
pub(crate) type Executed<'b> = (&'b SignedTransaction, Option<u32>);

#[derive(Clone, Copy, Debug, Default)]
struct Active {
    /// The key's weight in its last block.
    weight: Weight,
    /// What it has had beyond one share for each block: by a large request, or through several gateways.
    debt: Weight,
    until: Monotonic,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Senders {
    active: BTreeMap<PublicKey, Active>,
    /// The two heaviest of them.
    heaviest: [Option<(PublicKey, Weight)>; 2],
    /// When a key without debt was last served, if another is in debt.
    pub(crate) contested: Option<Monotonic>,
    pub(crate) costs: Costs,
}

impl Senders {
    /// Forgets the keys whose time has been over for `grace`. Call [`Self::note_executed`] next.
    pub(crate) fn expire(&mut self, now: Monotonic, grace: Duration) {
        self.active.retain(|_, key| key.until.plus(grace) > now);
    }

    /// Charges the keys of a `block`, which was `committed` then. They are active `until` then. Each may have
    /// `extra` on top of its share.
    pub(crate) fn note_executed(
        &mut self,
        block: &[Executed<'_>],
        extra: Weight,
        [committed, now, until]: [Monotonic; 3],
    ) {
        let weigh = |(signed, cost): &Executed<'_>| (signed.transaction.sender, Weight::of(signed), *cost);
        let weighed = Vec::from_iter(block.iter().map(weigh));
        let (mut costly, mut total) = (BTreeMap::<PublicKey, (u64, u64)>::new(), 0);
        for &(name, weight, cost) in &weighed {
            total += weight.work.max(cost.map_or(0, u64::from));
            if cost.is_some_and(|cost| excess(weight, cost) > 0 || self.costs.knows(&name)) {
                costly.insert(name, (0, 0));
            }
        }
        for (name, mut weight, cost) in weighed {
            let Some(excess) = cost.map(|cost| excess(weight, cost)) else { continue };
            match costly.get_mut(&name) {
                Some(sums) => *sums = (sums.0 + weight.cost(), sums.1 + excess),
                None => self.costs.note_light(name, now),
            }
            weight.work += excess;
            let key = self.active.entry(name).or_default();
            let before = if key.until == until { key.weight } else { Weight::default() };
            *key = Active { weight: before + weight, debt: key.debt + weight, until };
        }
        self.costs.charge(&costly, total, committed, now);
        let all = self.active.iter().map(|(name, key)| (*name, key.weight));
        let first = all.clone().max_by_key(|(_, weight)| weight.cost());
        self.heaviest =
            [first, all.filter(|one| Some(*one) != first).max_by_key(|(_, weight)| weight.cost())];
        let (of_first, of_others) = (self.share(first.as_ref().map(|(name, _)| name)), self.share(None));
        let (mut owes, mut served) = (false, false);
        for (name, key) in &mut self.active {
            let share = if first.is_some_and(|(first, _)| first == *name) { of_first } else { of_others };
            key.debt = key.debt.above(share + extra);
            owes |= key.debt != Weight::default();
            served |= key.debt == Weight::default() && key.until == until;
        }
        self.contested = served.then_some(now).or(self.contested).filter(|_| owes);
    }

    pub(crate) fn is_in_debt(&self, key: &PublicKey, now: Monotonic) -> bool {
        self.active.get(key).is_some_and(|key| key.debt != Weight::default() && key.until > now)
    }

    /// The weight that `key` may have under way: an equal part of [`SHARED`], plus twice the weight of the
    /// heaviest other key. So keys with similar loads raise each other's share, and a single flood gets
    /// little. Only the forward window limits a key that is alone.
    pub(crate) fn share(&self, key: Option<&PublicKey>) -> Weight {
        let other = self.heaviest.iter().flatten().find(|(other, _)| Some(other) != key);
        other.map_or(Weight::MAX_WINDOW, |&(_, weight)| {
            let count = self.active.len();
            Weight { bytes: SHARED.bytes / count, work: SHARED.work / count as u64 } + weight + weight
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transaction;

    #[test]
    fn c6_a_flood_gets_little_beside_light_keys_and_all_once_they_have_left() {
        let (mut senders, flooder) = (Senders::default(), transaction(1, 0).transaction.sender);
        let mut share_after = |at: u64, loads: &[u64]| {
            let of_key = |(key, &count)| (0..count).map(move |number| transaction(key, number));
            let batch = Vec::from_iter((1..).zip(loads).flat_map(of_key));
            senders.expire(Monotonic(at), Duration::ZERO);
            let block = Vec::from_iter(batch.iter().map(|signed| (signed, Some(0))));
            senders.note_executed(&block, Weight::default(), [at, at, at + 10].map(Monotonic));
            (senders.share(Some(&flooder)).work, senders.is_in_debt(&flooder, Monotonic(at)))
        };
        let one = Weight::of(&transaction(1, 0)).work;
        assert_eq!(share_after(0, &[150, 1, 1]), (10_000 + 2 * one, true));
        assert_eq!(share_after(1, &[0, 1, 1]), (10_000 + 2 * one, false));
        assert_eq!(share_after(5, &[90, 80]), (10_000 + 160 * one, false));
        assert_eq!(share_after(15, &[90]), (Weight::MAX_WINDOW.work, false));
    }
}
