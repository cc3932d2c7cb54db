//! What each key's requests have really cost (C6).
//!
//! A request can cost far more than its estimate, and nothing interrupts its execution. With fair queueing
//! alone, every light write would wait for a costly one. So a costly key also *rests*: its requests are not
//! forwarded for a while, which leaves the execution idle for the other keys.

use crate::flow::weight::Weight;
use quorate_types::{Monotonic, PublicKey};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A request may cost this many times its estimate, since estimates are rough. What it costs beyond that is
/// its *excess*.
const TOLERANCE: u64 = 2;
/// A divisor: beside a lighter key, the excess of all keys together gets a fifth of the time. Most light
/// writes then meet no costly request.
const PARTS: u64 = 5;
/// A key is *lighter* than another if its excess is smaller by more than this factor. So keys with similar
/// costs do not make each other rest.
const LIGHTER: u64 = 8;
/// How long a lighter key makes others rest after its last request. This is below the 5 s after which nodes
/// report a stall.
const REGARD: Duration = Duration::from_secs(3);
/// A key rests only for what it owes beyond this time, so that an occasional excess delays nothing.
const ALLOWANCE: Duration = Duration::from_millis(125);
/// The most time that a key can owe, which bounds how long one rest delays its requests. Those may renew a lease.
const LONGEST_REST: Duration = Duration::from_secs(3);
/// How long an excess is remembered, so that a key cannot shed it by a short pause.
const MEMORY: Duration = Duration::from_secs(60);
/// For how many keys an excess is remembered, which bounds the memory.
const COSTLY_KEYS: usize = 1_024;
/// The microseconds that syncs and threads may add to any block. They say nothing about the speed of
/// execution, so no key is charged for them.
const OVERHEAD_MICROS: u64 = 10_000;
/// A factor: a block's time counts up to this many times its counted cost. A block that takes longer was held
/// up by something else.
const SLOWEST: u64 = 16;

/// The excess of a request with the estimate `weight`, which has cost so many microseconds.
pub(super) fn excess(weight: Weight, cost: u32) -> u64 {
    u64::from(cost).saturating_sub(TOLERANCE * weight.cost())
}

/// A key that has had an excess lately.
#[derive(Clone, Copy, Debug, Default)]
struct Costly {
    /// Sums over the key's blocks. Each block counts a quarter less than the next.
    estimate: u64,
    excess: u64,
    served: Monotonic,
    /// When the key will have rested for all its excess.
    paid: Monotonic,
    /// How much of that it may put off until its next rest.
    early: Duration,
    forgotten: Monotonic,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Costs {
    costly: BTreeMap<PublicKey, Costly>,
    /// The last two other keys that were served, and when. One of them may turn out to be costly.
    light: [Option<(PublicKey, Monotonic)>; 2],
    /// The least excess among the keys that were served lately, and until when that key counts.
    lightest: Option<(u64, Monotonic)>,
    /// When the last block was executed.
    executed: Monotonic,
}

impl Costs {
    pub(super) fn knows(&self, key: &PublicKey) -> bool {
        self.costly.contains_key(key)
    }

    /// What a request of `key` with the estimate `weight` will cost, if it is like the key's last ones.
    pub(crate) fn scale(&self, key: &PublicKey, weight: Weight) -> Weight {
        self.costly.get(key).map_or(weight, |key| {
            let excess = weight.cost().saturating_mul(key.excess) / key.estimate;
            Weight { work: weight.work + excess.min(Weight::MAX_WINDOW.work), ..weight }
        })
    }

    /// Until when no request of `key` is forwarded, if it rests.
    pub(crate) fn rests_until(&self, key: &PublicKey, now: Monotonic) -> Option<Monotonic> {
        let key = self.costly.get(key)?;
        let left = key.paid.since(now).checked_sub(ALLOWANCE + key.early).filter(|left| !left.is_zero())?;
        Some(self.regard(key, now)?.min(now.plus(left)))
    }

    /// Charges the estimate and the excess of each costly key in `block`, whose entries cost `total`.
    pub(super) fn charge(
        &mut self,
        block: &BTreeMap<PublicKey, (u64, u64)>,
        total: u64,
        committed: Monotonic,
        now: Monotonic,
    ) {
        let began = committed.max(std::mem::replace(&mut self.executed, now));
        for (name, (estimate, excess)) in block {
            let key = self.costly.entry(*name).or_default();
            key.estimate = (3 * key.estimate).div_ceil(4) + estimate;
            key.excess = (3 * key.excess).div_ceil(4) + excess;
            key.served = now;
            if *excess > 0 {
                key.forgotten = now.plus(MEMORY);
            }
        }
        for light in &mut self.light {
            *light = light.filter(|(name, _)| !block.contains_key(name));
        }
        let light = self.light.iter().flatten().map(|(_, served)| (0, *served));
        let all = light.chain(self.costly.values().map(|key| (key.excess, key.served)));
        self.lightest = all
            .map(|(excess, served)| (excess, served.plus(REGARD)))
            .filter(|(_, until)| *until > now)
            .min_by_key(|(excess, until)| (*excess, Reverse(*until)));

        // The costs divide the block's time among its keys. The clock tells how fast this machine is.
        let elapsed = now.0.saturating_sub(began.0);
        let took = elapsed.min(total).max(elapsed.saturating_sub(OVERHEAD_MICROS)).min(SLOWEST * total);
        let owing = self.costly.iter().filter(|(name, key)| {
            let owes = key.paid > now || block.get(*name).is_some_and(|(_, excess)| *excess > 0);
            owes && self.regard(key, now).is_some()
        });
        let sharers = owing.count().max(1) as u64;
        for (name, (_, excess)) in block {
            let mut key = self.costly[name];
            // What a key has taken while nobody else asked does not add up.
            let since = self.regard(&key, now).map_or(began, |_| key.paid.max(began));
            let owed = (took.saturating_mul(*excess) / total.max(1)).saturating_mul(PARTS * sharers);
            let owed = Duration::from_micros(owed).min(LONGEST_REST);
            key.paid = since.plus(owed).min(now.plus(LONGEST_REST));
            // Rests of one length would lock a periodic writer into meeting every costly request. So a hash of
            // the time puts off up to half of each.
            let [chance, ..] = now.0.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
            key.early = owed * u32::from(chance) / 512;
            self.costly.insert(*name, key);
        }
        self.forget(now);
    }

    /// Forgets old excesses. If too many keys remain, keeps those that owe most.
    fn forget(&mut self, now: Monotonic) {
        self.costly.retain(|_, key| key.forgotten > now || key.served.plus(REGARD) > now);
        if self.costly.len() > COSTLY_KEYS {
            let mut all = Vec::from_iter(std::mem::take(&mut self.costly));
            all.sort_by_key(|(_, key)| Reverse((key.paid, key.excess)));
            self.costly.extend(all.into_iter().take(COSTLY_KEYS));
        }
    }

    pub(super) fn note_light(&mut self, name: PublicKey, now: Monotonic) {
        let other = self.light.into_iter().flatten().find(|(other, _)| *other != name);
        self.light = [Some((name, now)), other];
    }

    /// Until when a lighter key than `key` counts, if one does.
    fn regard(&self, key: &Costly, now: Monotonic) -> Option<Monotonic> {
        let (least, until) = self.lightest?;
        (least * LIGHTER < key.excess && until > now).then_some(until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flow::senders::Senders;
    use crate::testing::transaction;

    fn key(id: u8) -> PublicKey {
        transaction(id, 0).transaction.sender
    }

    /// Executes a block of keys with their costs in µs, from `began_ms` to `ended_ms`.
    fn execute(senders: &mut Senders, [began_ms, ended_ms]: [u64; 2], costs: &[(u8, Option<u32>)]) {
        let batch = Vec::from_iter(costs.iter().map(|(id, cost)| (transaction(*id, 0), *cost)));
        let block = Vec::from_iter(batch.iter().map(|(signed, cost)| (signed, *cost)));
        let times = [began_ms, ended_ms, ended_ms + 500].map(|ms| Monotonic(1_000 * ms));
        senders.note_executed(&block, Weight::default(), times);
    }

    /// How long a key rests if it puts nothing off.
    fn rest_ms(senders: &Senders, id: u8, at_ms: u64) -> u64 {
        let mut senders = senders.clone();
        senders.costs.costly.values_mut().for_each(|key| key.early = Duration::ZERO);
        senders
            .costs
            .rests_until(&key(id), Monotonic(1_000 * at_ms))
            .map_or(0, |until| until.0 / 1_000 - at_ms)
    }

    #[test]
    fn c6_a_rest_follows_the_time_that_the_excess_took() {
        let (light, costly) = ((1, Some(100)), (2, Some(100_000)));
        for (what, took_ms, block, rest) in [
            ("as counted", 100, vec![light, costly], 270..280),
            ("a fast machine", 50, vec![light, costly], 70..80),
            ("a slow machine", 410, vec![light, costly], 1_450..1_470),
            ("two costly keys", 200, vec![light, costly, (3, Some(100_000))], 665..680),
            ("alone", 100, vec![(2, Some(100)), costly], 0..1),
            ("beside its like", 200, vec![costly, (3, Some(100_000))], 0..1),
            ("beside a far lighter one", 105, vec![costly, (3, Some(5_000))], 260..275),
            ("beside void entries", 100, vec![(1, None), costly], 0..1),
            ("void itself", 100, vec![light, (2, None)], 0..1),
            ("a small excess in a block that was held up", 2_000, vec![light, (2, Some(1_000))], 0..1),
        ] {
            let mut senders = Senders::default();
            execute(&mut senders, [0, took_ms], &block);
            let found = rest_ms(&senders, 2, took_ms);
            assert!(rest.contains(&found), "{what}: {found} ms");
            assert_eq!(rest_ms(&senders, 1, took_ms), 0, "{what}");
        }
    }

    #[test]
    fn c6_what_a_key_took_alone_is_no_debt_and_a_rest_ends_when_the_others_leave() {
        let mut senders = Senders::default();
        (0..50).for_each(|at| execute(&mut senders, [100 * at, 100 * at + 100], &[(2, Some(100_000))]));
        execute(&mut senders, [5_000, 5_001], &[(1, Some(100))]);
        assert!((1..300).contains(&rest_ms(&senders, 2, 5_001)));
        execute(&mut senders, [5_001, 7_001], &[(2, Some(2_000_000))]);
        assert_eq!((rest_ms(&senders, 2, 7_001), rest_ms(&senders, 2, 8_001)), (1_000, 0));
    }

    #[test]
    fn c6_a_keys_weights_follow_its_costs_across_a_pause() {
        let (mut senders, estimate) = (Senders::default(), Weight::of(&transaction(2, 0)));
        execute(&mut senders, [0, 100], &[(2, Some(100_000))]);
        execute(&mut senders, [30_000, 30_001], &[(1, Some(100))]);
        assert!((99_000..=100_000).contains(&senders.costs.scale(&key(2), estimate).work));
        assert_eq!(senders.costs.scale(&key(1), estimate), estimate);
        (0..3).for_each(|_| execute(&mut senders, [30_001, 30_001], &[(2, Some(100)); 500]));
        assert!(senders.costs.scale(&key(2), estimate).work < 2 * estimate.work);
        execute(&mut senders, [61_000, 61_001], &[(1, Some(100))]);
        assert!(senders.costs.costly.is_empty());
    }

    #[test]
    fn c6_only_the_costliest_keys_are_remembered() {
        let mut senders = Senders::default();
        let of_key = |number: u32| {
            let mut signed = transaction(1, 0);
            signed.transaction.sender.0[..4].copy_from_slice(&number.to_be_bytes());
            signed
        };
        let batch = Vec::from_iter((0..3_000).map(of_key));
        let block = Vec::from_iter(batch.iter().zip((1_000..).map(Some)));
        senders.note_executed(&block, Weight::default(), [0, 1_000_000, 1_500_000].map(Monotonic));
        assert_eq!(senders.costs.costly.len(), COSTLY_KEYS);
        assert!(senders.costs.costly.contains_key(&batch[2_999].transaction.sender));
    }
}
