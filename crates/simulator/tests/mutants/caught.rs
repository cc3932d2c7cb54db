//! Checks that each mutant is detected. These tests need the copy of the sources that has the mutants.

use super::{IMITATED_FRAMES, SCRIPTS, SEEDS, seeds_hold};
use crate::parallel;
use quorate_simulator::draw::Draw;
use quorate_simulator::mutants::{Mutant, activate, run_against};
use quorate_simulator::run_seed;
use quorate_simulator::twins::{self, Walk};
use quorate_simulator::worst::{Search, play};
use std::panic::catch_unwind;

fn with<T>(mutant: Mutant, run: impl FnOnce() -> T) -> T {
    activate(Some(mutant));
    let result = run();
    activate(None);
    result
}

#[test]
#[ignore = "needs the mutants: `.ci/full mutants` runs it"]
fn scripts_detect_their_mutants() {
    let survivors = parallel::map(SCRIPTS, |&(mutant, test)| with(mutant, test).then_some(mutant));
    let survivors = Vec::from_iter(survivors.into_iter().flatten());
    assert!(survivors.is_empty(), "unnoticed: {survivors:?}");
}

/// A change to the simulator can make a seed draw something else. Later seeds then stand in for it.
#[test]
#[ignore = "needs the mutants: `.ci/full mutants` runs it"]
fn seeds_detect_their_mutants() {
    let survivors = parallel::map(SEEDS, |&(mutant, first, property)| {
        let notices = |seed: &u64| {
            let violated = || run_against(mutant, *seed).err().map(|failure| failure.violation.property);
            with(mutant, || catch_unwind(violated)).is_ok_and(|violated| violated == Some(property))
        };
        let Some(seed) = (first..first + 500).find(notices) else { return Some(mutant) };
        if seed != first {
            println!("seed {seed} detects {mutant:?} now: note it in SEEDS");
            assert!(run_against(mutant, seed).is_ok(), "the unmodified code fails seed {seed} of {mutant:?}");
        }
        None
    });
    let survivors = Vec::from_iter(survivors.into_iter().flatten());
    assert!(
        survivors.is_empty(),
        "unnoticed: {survivors:?}; `quorate-sim --mutant ID --count N` finds new seeds"
    );
}

#[test]
#[ignore = "needs the mutants: `.ci/full mutants` runs it"]
fn seeds_detect_messages_that_are_not_durable() {
    for mutant in [Mutant::SendBeforeSync, Mutant::ForgetViewChange] {
        assert!(!with(mutant, seeds_hold), "{mutant:?} goes unnoticed");
    }
}

#[test]
#[ignore = "needs the mutants: `.ci/full mutants` runs it"]
fn imitated_frames_stop_a_log_without_its_salt() {
    let notices = |seed: &u64| {
        let failure = with(Mutant::IgnoreSalt, || run_seed(*seed)).err();
        failure.is_some_and(|failure| failure.violation.what.contains("in a part that was synced"))
    };
    let mut seeds = (IMITATED_FRAMES..).take(3_000).filter(|seed| Draw::of(*seed).workload.imitations > 0);
    let seed = seeds.find(notices).expect("some client imitates a frame at the right offset");
    println!("seed {seed} detects IgnoreSalt");
    assert!(run_seed(seed).is_ok(), "the unmodified code fails seed {seed}");
}

#[test]
#[ignore = "needs the mutants: `.ci/full mutants` runs it"]
fn twins_detect_mutants() {
    let walk = Walk::default();
    for mutant in [Mutant::IgnoreVotedDigest, Mutant::VoteAfterViewChange] {
        let notices = |place: &u64| {
            let scenario = walk.scenario(*place);
            let passes = || catch_unwind(|| twins::run(&scenario, *place).is_ok()).ok();
            with(mutant, passes) == Some(false) && passes() == Some(true)
        };
        let place = (0..300).find(notices).unwrap_or_else(|| panic!("{mutant:?} goes unnoticed"));
        println!("scenario {place} detects {mutant:?}");
    }
}

#[test]
#[ignore = "needs the mutants: `.ci/full mutants` runs it"]
fn the_search_finds_and_shrinks_a_plan_against_a_mutant() {
    let finding = with(Mutant::IgnoreBlockTime, || {
        let mut search = Search::new(4, 1, play);
        (0..100).find_map(|_| search.step()).expect("a primary freezes ledger time")
    });
    assert_eq!(Vec::from_iter(finding.plan.tactics()), ["backdate"]);
    assert_eq!(play(&finding.plan).excess(), None);
}
