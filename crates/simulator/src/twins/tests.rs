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
    // A range of 2^110 numbers is too large to check completely. Check only that the first 1,000
    // shuffled numbers are distinct and fall into both halves of the range.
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
    // Four members run as five processes, because one member has two copies. There are 41 allowed
    // ways to partition these processes. Swapping the two copies leaves 15 partitions unchanged: 14
    // in which the copies are in the same group, and one in which each copy is alone. A script is a
    // sequence of nine partitions. Two scripts are equivalent if swapping the copies turns one into
    // the other. By Burnside's lemma, the number of distinct scripts is the average of `all` (all
    // scripts) and `kept` (the scripts that the swap leaves unchanged).
    let (all, kept) = (41u128.pow(9), 15u128.pow(9));
    let (whole, halved) = (all, all.midpoint(kept));
    // A scenario combines a script, one of six `Variant`s, and a choice of which of the four
    // members has two copies. Two variants treat the second copy differently from the first, so
    // swapping the copies gives a new scenario. Each of these variants has `whole` scripts. The
    // other four treat both copies alike, so each has only `halved` distinct scripts.
    assert_eq!(Space::new(4).size(), 4 * (2 * whole + 4 * halved));
}
