//! Runs the model checker exhaustively on its small configurations, which the code calls *rows*.
//! Each test also checks the exact number of reachable states, to detect changes in the core's
//! behaviour.

use quorate_model::{check, row};

fn explored(name: &str, unique: usize, max_silent_stimuli: usize) {
    let outcome = check(&row(name), "", crate::TIME_LIMIT);
    assert!(outcome.discoveries.is_empty(), "{name}: {:?}", outcome.discoveries);
    assert!(outcome.complete && !outcome.figures.capped, "{name}: {outcome:?}");
    assert_eq!(
        (outcome.unique, outcome.figures.longest_silent_prefix),
        (unique, max_silent_stimuli),
        "{name}: {outcome:?}"
    );
}

#[test]
fn one_view() {
    explored("1 view", 462, 5);
}

#[test]
fn a_pair_with_two_slots_and_a_crash_of_each() {
    explored("pair, 2 slots, a crash of each", 2_659, 3);
}

#[test]
fn one_view_two_slots() {
    explored("1 view, 2 slots, no decisions", 59_536, 2);
}

#[test]
fn one_view_and_a_crash() {
    explored("1 view, crash 1", 2_753, 5);
}

#[test]
fn one_view_and_a_lying_primary() {
    explored("1 view, liar 0, no decisions", 1_377, 3);
}

#[test]
fn one_view_a_lying_primary_and_a_crash() {
    explored("1 view, liar 0, crash 1, no decisions", 6_246, 4);
}
