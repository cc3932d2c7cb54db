//! Tests that the model checker finds deliberately injected bugs (mutants). For each mutant, the
//! checker must report that a specific property is violated. Without the mutant, a search with the
//! same bounds finds no violation.

use quorate_model::{check, row};

fn finds(mutant: &'static str, name: &str, property: &str) {
    let (row, most) = (row(name), crate::TIME_LIMIT);
    let outcome = check(&row, "", most);
    assert!(outcome.took < most && outcome.discoveries.is_empty(), "{name}: {outcome:?}");
    let outcome = check(&row, mutant, most);
    assert!(
        outcome.discoveries.iter().any(|(found, _)| *found == property),
        "{mutant} in {name}: {outcome:?}"
    );
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m1_a_prepare_of_the_primary_counts() {
    finds("m1", "1 view, liar 0, no decisions", "S8 one prepared digest");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m6_votes_count_whatever_their_digest() {
    finds("m6", "1 view, liar 0, no decisions", "S8 one prepared digest");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m16_effects_before_the_sync() {
    finds("m16", "1 view, crash 1", "D durable before sent");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m14_a_vote_after_the_own_view_change() {
    finds("m14", "2 views, liar 3, no decisions, to depth 7", "S7 left view");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m28_a_new_view_is_believed() {
    finds("m28", "2 views, liar 1 opens the second, no decisions, to depth 7", "S9 committed slots stay");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m54_a_lost_prepare_may_be_contradicted() {
    finds("m54", "1 view, crash 1", "D durable before sent");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m55_a_lost_proposal_may_be_contradicted() {
    finds("m55", "2 views, crash 0, no decisions, to depth 4", "D durable before sent");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn m91_a_primary_does_not_wait_for_its_standby() {
    finds("m91", "pair, 2 slots, a crash of each", "P4 on two disks");
}
