use super::shuffle::shuffled;
use super::{Space, Variant, Walk};
use std::collections::BTreeSet;

#[test]
fn the_order_visits_every_number_once() {
    for size in [1, 2, 3, 41, 1_000, 1_025] {
        let visited: BTreeSet<u128> = (0..size).map(|place| shuffled(place, size)).collect();
        assert_eq!(visited.len() as u128, size);
        assert!(visited.last() < Some(&size));
    }
    // There are too many numbers to visit. Check that the sampled numbers are distinct and spread
    // over the whole range.
    let size = 1 << 110;
    let visited: BTreeSet<u128> = (0..1_000).map(|place| shuffled(place, size)).collect();
    assert_eq!(visited.len(), 1_000);
    assert!(
        visited.iter().any(|number| *number > size / 2) && visited.iter().any(|number| *number < size / 2)
    );
}

#[test]
fn no_place_of_the_walk_repeats_a_scenario() {
    let walk = Walk::default();
    let scenarios: Vec<String> = (0..2_000).map(|place| format!("{:?}", walk.scenario(place))).collect();
    assert_eq!(scenarios.iter().collect::<BTreeSet<_>>().len(), scenarios.len());
    let of_seven = scenarios.iter().filter(|scenario| scenario.contains("members: 7")).count();
    assert_eq!(of_seven, 250);
}

#[test]
fn variants_are_all_drawn() {
    let walk = Walk::default();
    let drawn: Vec<Variant> = (0..200).map(|place| walk.scenario(place).variant).collect();
    let count = |wanted: fn(&Variant) -> bool| drawn.iter().filter(|variant| wanted(variant)).count();
    assert!(count(|variant| *variant == Variant::Plain) > 10);
    assert!(count(|variant| *variant == Variant::TwinRestarts) > 10);
    assert!(count(|variant| *variant == Variant::TwinForgets) > 10);
    assert!(count(|variant| matches!(variant, Variant::MemberRestarts(_))) > 10);
}

#[test]
fn scripts_that_differ_by_swaps_count_once() {
    // There are 41 partitions of five processes. Swapping the two copies leaves 15 partitions
    // unchanged: 14 in which the copies share a part, and one in which each copy is alone. A script
    // has nine partitions. Scripts that differ only by the swap count as one. By Burnside's lemma,
    // the number of distinct scripts is the average of `all` (all scripts) and `kept` (the scripts
    // that the swap leaves unchanged).
    let (all, kept) = (41u128.pow(9), 15u128.pow(9));
    let (whole, halved) = (all, all.midpoint(kept));
    // Any of the four members can have the twin, and there are six variants. Two variants affect
    // only the second copy. In these variants a swap changes the scenario, so every script counts.
    // The other four variants treat both copies alike, so scripts that differ only by a swap count
    // once.
    assert_eq!(Space::new(4).size(), 4 * (2 * whole + 4 * halved));
}
