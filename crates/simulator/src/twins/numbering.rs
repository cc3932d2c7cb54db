//! Assigns a number to every Twins scenario for a given cluster size. In such a scenario, some
//! members are *twinned*: each of them runs as two copies that share one key. Scenarios that differ
//! only by swapping the two copies of a member count as one.
//!
//! A *script* is the sequence of network partitions in a scenario. A *swap* exchanges the two
//! copies of a member in all partitions of a script. The copies are identical, so the swapped
//! script describes the same scenario. The following rules give each scenario exactly one number:
//! - Two partitions are equivalent if a swap turns one into the other. Only one representative of
//!   each equivalence class may begin a script.
//! - The second partition of a script is chosen in the same way, but with fewer swaps: only those
//!   that leave the first partition unchanged. Each later partition uses only the swaps that leave
//!   all earlier partitions unchanged.

use super::{PHASES, Scenario, Twinned, Variant};
use crate::partitions::Partition;
use quorate_types::{Quorums, ReplicaId};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The number of views for which a scenario prescribes network partitions. With more views, a
/// cluster of seven members would have too many scenarios to number with a `u128`.
pub(crate) const VIEWS: usize = 3;
const LENGTH: usize = VIEWS * PHASES;
/// The maximum number of parts in a partition.
const MAX_PARTS: u8 = 3;

/// A set of swaps. Each swap is a bit mask: if bit `i` is set, the swap exchanges the two copies of
/// the `i`-th twinned member. The set is closed under composition (XOR of the masks).
type Swaps = BTreeSet<u8>;

/// Network partitions that remain distinct even if the two copies of a twinned member are swapped.
/// They are grouped by the set of swaps that leave them unchanged.
type Distinct = BTreeMap<Swaps, Vec<Partition>>;

/// All Twins scenarios for one cluster size. In each scenario, `f` members run as two copies.
#[derive(Debug)]
pub struct Space {
    members: u16,
    /// The partitions that can come next in a script. The key is the set of swaps that leave all
    /// earlier partitions unchanged.
    distinct: BTreeMap<Swaps, Distinct>,
    /// Maps `(length, swaps)` to the number of distinct scripts of that length. Two scripts count
    /// as one if a swap from the set turns one into the other.
    counts: BTreeMap<(usize, Swaps), u128>,
    /// Every way to choose the twinned members and an additional fault ([`Variant`]). Each entry
    /// also lists the swaps that do not change the scenario.
    settings: Vec<(Twinned, Variant, Swaps)>,
}

impl Space {
    /// Creates the scenario space for clusters of size `members`.
    ///
    /// # Panics
    /// If `members` is not a valid cluster size.
    pub fn new(members: u16) -> Self {
        let twins = Quorums::new(members).expect("a cluster can have this number of members").weak() - 1;
        let partitions = Partition::all(usize::from(members) + twins, MAX_PARTS);
        let all: Swaps = (0..1 << twins).collect();
        let mut distinct = BTreeMap::new();
        let mut open = vec![all.clone(), unswapped_first(&all)];
        while let Some(swaps) = open.pop() {
            let Entry::Vacant(entry) = distinct.entry(swaps) else { continue };
            let found = distinct_under(entry.key(), &partitions, usize::from(members), twins);
            open.extend(found.keys().cloned());
            entry.insert(found);
        }
        let counts = count(&distinct);
        Self { members, distinct, counts, settings: settings(members, twins, &all) }
    }

    /// The number of scenarios.
    pub fn size(&self) -> u128 {
        self.settings.iter().map(|(_, _, swaps)| self.counts[&(LENGTH, swaps.clone())]).sum()
    }

    /// Returns scenario `number`. Numbers range from 0 up to, but not including, [`Self::size`].
    ///
    /// # Panics
    /// If `number` is out of range.
    pub fn scenario(&self, number: u128) -> Scenario {
        let mut rest = number;
        for (twinned, variant, swaps) in &self.settings {
            let scripts = self.counts[&(LENGTH, swaps.clone())];
            if rest < scripts {
                let script = self.script(rest, swaps);
                let script: Vec<Partition> =
                    script.into_iter().map(|partition| placed(partition, twinned)).collect();
                let views = script.chunks(PHASES).map(<[Partition]>::to_vec).collect();
                return Scenario {
                    members: self.members,
                    twinned: twinned.clone(),
                    variant: *variant,
                    views,
                };
            }
            rest -= scripts;
        }
        panic!("there are only {} scenarios", self.size());
    }

    fn script(&self, mut number: u128, swaps: &Swaps) -> Vec<Partition> {
        let mut swaps = swaps;
        let mut script = Vec::new();
        while script.len() < LENGTH {
            let after = LENGTH - script.len() - 1;
            for (unchanging, partitions) in &self.distinct[swaps] {
                let rests = self.counts[&(after, unchanging.clone())];
                let here = rests * partitions.len() as u128;
                if number < here {
                    script.push(partitions[usize::try_from(number / rests).unwrap_or(0)].clone());
                    (number, swaps) = (number % rests, unchanging);
                    break;
                }
                number -= here;
            }
        }
        script
    }
}

/// Returns `swaps` without the swaps that exchange the two copies of the first twinned member.
fn unswapped_first(swaps: &Swaps) -> Swaps {
    swaps.iter().copied().filter(|swap| swap & 1 == 0).collect()
}

fn swapped(partition: &Partition, swap: u8, members: usize, twins: usize) -> Partition {
    let chosen = (0..twins).filter(|twin| (swap >> twin) & 1 == 1);
    chosen.fold(partition.clone(), |partition, twin| partition.swapped(twin, members + twin))
}

/// Renumbers the processes in `partition`. A `Space` builds its partitions as if the twinned
/// members had the lowest IDs. This function gives these members their real IDs, which `twinned`
/// lists. The last twinned member moves first, so that no move undoes another.
fn placed(partition: Partition, twinned: &[ReplicaId]) -> Partition {
    let places = twinned.iter().enumerate().rev();
    places.fold(partition, |partition, (at, member)| partition.swapped(at, member.index()))
}

/// Divides `partitions` into equivalence classes under `swaps`. Returns the smallest partition of
/// each class.
fn distinct_under(swaps: &Swaps, partitions: &[Partition], members: usize, twins: usize) -> Distinct {
    let mut distinct = Distinct::new();
    for partition in partitions {
        let images: Vec<(u8, Partition)> =
            swaps.iter().map(|swap| (*swap, swapped(partition, *swap, members, twins))).collect();
        if images.iter().all(|(_, image)| image >= partition) {
            let unchanging = images.iter().filter(|(_, image)| image == partition).map(|(swap, _)| *swap);
            distinct.entry(unchanging.collect()).or_default().push(partition.clone());
        }
    }
    distinct
}

/// Computes [`Space::counts`], from short scripts to long ones. A script is a first partition
/// followed by a shorter script, so each count is a sum of counts for the next shorter length.
fn count(distinct: &BTreeMap<Swaps, Distinct>) -> BTreeMap<(usize, Swaps), u128> {
    let mut counts: BTreeMap<(usize, Swaps), u128> =
        distinct.keys().map(|swaps| ((0, swaps.clone()), 1)).collect();
    for length in 1..=LENGTH {
        for (swaps, choices) in distinct {
            let ways = choices
                .iter()
                .map(|(unchanging, partitions)| {
                    partitions.len() as u128 * counts[&(length - 1, unchanging.clone())]
                })
                .sum();
            counts.insert((length, swaps.clone()), ways);
        }
    }
    counts
}

/// Lists every way to choose the twinned members and an additional fault. `TwinRestarts` and
/// `TwinForgets` hit only one copy of the first twinned member. Swapping that member's copies would
/// then change the scenario, so these entries leave out such swaps.
fn settings(members: u16, twins: usize, all: &Swaps) -> Vec<(Twinned, Variant, Swaps)> {
    let mut settings = Vec::new();
    for twinned in choices(members, twins) {
        for variant in [Variant::TwinRestarts, Variant::TwinForgets] {
            settings.push((twinned.clone(), variant, unswapped_first(all)));
        }
        settings.push((twinned.clone(), Variant::Plain, all.clone()));
        for correct in ReplicaId::all(members).filter(|member| !twinned.contains(member)) {
            settings.push((twinned.clone(), Variant::MemberRestarts(correct), all.clone()));
        }
    }
    settings
}

/// Lists every subset of the members that has `count` elements.
fn choices(members: u16, count: usize) -> Vec<Twinned> {
    let mut found: Vec<Twinned> = vec![Vec::new()];
    for _ in 0..count {
        found = found
            .iter()
            .flat_map(|chosen| {
                let above = chosen.last().map_or(0, |last| last.get() + 1);
                (above..members).map(move |next| {
                    let mut longer = chosen.clone();
                    longer.push(ReplicaId::new(next));
                    longer
                })
            })
            .collect();
    }
    found
}

#[cfg(test)]
mod tests;
