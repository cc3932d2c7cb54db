use super::{Space, Swaps, swapped};
use crate::partitions::Partition;
use crate::twins::Variant;
use std::collections::BTreeSet;

/// The canonical form of `script`, a sequence of network partitions. A *swap* exchanges the two
/// copies of one or more twinned members, and so yields an equivalent script. This function applies
/// each of `swaps` and returns the smallest result, so equivalent scripts have the same canonical
/// form.
fn class(script: &[Partition], swaps: &Swaps, members: usize, twins: usize) -> Vec<Partition> {
    let images = swaps
        .iter()
        .map(|swap| script.iter().map(|partition| swapped(partition, *swap, members, twins)).collect());
    images.min().unwrap()
}

#[test]
fn scripts_that_differ_by_swaps_have_one_number() {
    // Enumerate all scripts of two steps. Each step partitions the network of five processes. Two
    // of the five are twins: they run as the same replica.
    let space = Space::new(4);
    let partitions = Partition::all(5, 3);
    let swaps: Swaps = [0, 1].into();
    let every =
        partitions.iter().flat_map(|one| partitions.iter().map(move |other| [one.clone(), other.clone()]));
    let classes: BTreeSet<_> = every.map(|script| class(&script, &swaps, 4, 1)).collect();
    assert_eq!(space.counts[&(2, swaps)], classes.len() as u128);
}

#[test]
fn swaps_of_two_pairs_are_counted_too() {
    let space = Space::new(7);
    let partitions = Partition::all(9, 3);
    let swaps: Swaps = [0, 1, 2, 3].into();
    let classes: BTreeSet<_> =
        partitions.iter().map(|one| class(std::slice::from_ref(one), &swaps, 7, 2)).collect();
    assert_eq!(space.counts[&(1, swaps.clone())], classes.len() as u128);
    // Count the classes of equivalent scripts with Burnside's lemma. For each way to swap twins,
    // count the scripts that it leaves unchanged. The number of classes is the average of these
    // counts.
    let alone = |swap: u8| partitions.iter().filter(|one| swapped(one, swap, 7, 2) == **one).count() as u128;
    let kept: u128 = swaps.iter().map(|swap| alone(*swap).pow(9)).sum();
    assert_eq!(space.counts[&(9, swaps)], kept / 4);
}

#[test]
fn neighbouring_numbers_are_different_scenarios_up_to_swaps() {
    for (members, twins) in [(4, 1), (7, 2)] {
        let space = Space::new(members);
        let stride = space.size() / 997;
        let mut seen = BTreeSet::new();
        for number in (0..997).flat_map(|at| [at * stride, at * stride + 1]) {
            let scenario = space.scenario(number);
            assert_eq!(scenario.twinned.len(), twins);
            assert!(scenario.views.iter().all(|phases| phases.len() == 3) && scenario.views.len() == 3);
            // Two scenarios count as equal if they differ only in which copy of a twinned member is
            // which. So reduce each scenario to a canonical form before comparing.
            let swaps: Swaps = match scenario.variant {
                Variant::TwinRestarts | Variant::TwinForgets => {
                    (0..1u8 << twins).filter(|swap| swap & 1 == 0).collect()
                }
                _ => (0..1u8 << twins).collect(),
            };
            let images = swaps.iter().map(|swap| {
                let image = |partition: &Partition| {
                    let chosen = (0..twins).filter(|twin| (swap >> twin) & 1 == 1);
                    chosen.fold(partition.clone(), |partition, twin| {
                        partition.swapped(scenario.twinned[twin].index(), usize::from(members) + twin)
                    })
                };
                scenario.views.iter().flatten().map(image).collect::<Vec<_>>()
            });
            let class = images.min();
            assert!(
                seen.insert(format!("{:?} {:?} {class:?}", scenario.twinned, scenario.variant)),
                "{number} of {members} members repeats a scenario"
            );
        }
    }
}
