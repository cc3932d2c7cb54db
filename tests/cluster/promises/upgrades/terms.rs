//! Primaries take turns beside members of release 0.4, which know no terms.
// Until 0.6: this file.

use super::{Mixed, OLD, THIS};
use std::time::{Duration, Instant};
use support::harness::Place;
use support::load::Load;

/// A term lasts from 100 to 122 s.
const SHORTEST_TERM: Duration = Duration::from_secs(95);
const LONGEST_TERM: Duration = Duration::from_secs(130);
const PAUSE: Duration = Duration::from_millis(100);

fn log(mixed: &Mixed<'_>) -> String {
    std::fs::read_to_string(mixed.net.dir().join("node0/node.log")).unwrap()
}

/// Waits under `load` until node0 logs `line`, which must take a term.
fn after_a_term(mixed: &Mixed<'_>, load: &Load, line: &str) {
    let start = Instant::now();
    while !log(mixed).contains(line) {
        assert!(start.elapsed() < LONGEST_TERM, "no {line:?} in {}", log(mixed));
        load.progress(1);
    }
    assert!(start.elapsed() > SHORTEST_TERM, "{line:?} after {:?}: {}", start.elapsed(), log(mixed));
}

fn rotates(programs: [&str; 4]) {
    let place = Place::new();
    let mixed = Mixed::start(&place, programs);
    let load = Load::light(&mixed.net, PAUSE);
    for view in 1..=4 {
        after_a_term(&mixed, &load, &format!("view {view}: primary is node{}", view % 4));
    }
    load.progress(10);
    load.stop();
    mixed.verify_ledger();
}

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn a_ledger_with_one_old_member_rotates_through_a_round() {
    rotates([THIS, OLD, THIS, THIS]);
}

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn a_ledger_with_two_old_members_rotates_through_a_round() {
    rotates([THIS, OLD, OLD, THIS]);
}

/// One member's suspicion must not end a view.
#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn among_three_old_members_the_new_one_abdicates_and_the_view_then_stays() {
    let place = Place::new();
    let mixed = Mixed::start(&place, [THIS, OLD, OLD, OLD]);
    let load = Load::light(&mixed.net, PAUSE);
    after_a_term(&mixed, &load, "view 1: primary is node1");
    after_a_term(&mixed, &load, "term_overdue");
    // These writes take longer than the longest view timeout.
    load.progress(100);
    assert_eq!(mixed.views(), Some(1));
    mixed.net.succeed(&["health"]);
    assert!(!log(&mixed).contains("event=\"suspects\""), "{}", log(&mixed));
    load.stop();
    mixed.verify_ledger();
}
