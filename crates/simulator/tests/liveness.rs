//! Tests that the simulator's liveness check really detects a ledger that is stuck. The check must
//! report a violation if all NEW-VIEWs are lost, but not if only one primary's NEW-VIEWs are lost.

use quorate_simulator::draw::Draw;
use quorate_simulator::run_draw;
use quorate_types::ReplicaId;

fn members(ids: &[u16]) -> Vec<ReplicaId> {
    ids.iter().copied().map(ReplicaId::new).collect()
}

/// Returns three simulator configurations in which the first primary is dead. It stays dead in the
/// healing phase, when the simulator has stopped injecting faults. A transaction is still pending
/// in that phase, so a view change is needed.
fn without_the_first_primary() -> impl Iterator<Item = (u64, Draw)> {
    let quiet = |seed: &u64| {
        let draw = Draw::of(*seed);
        draw.calm && draw.n == 4
    };
    let drawn = (0..10_000).filter(quiet).map(|seed| {
        let dead = members(&[0]);
        let draw = Draw { calm: false, dead, load_while_healing: true, term: None, ..Draw::of(seed) };
        (seed, draw)
    });
    // Keep only the runs with a view change, in which a new primary replaces the dead one.
    let needs_one = |(seed, draw): &(u64, Draw)| {
        let report = run_draw(*seed, draw).unwrap_or_else(|failure| panic!("{:?}", failure.violation));
        report.view_changes > 0
    };
    drawn.filter(needs_one).take(3)
}

#[test]
fn the_next_primary_takes_over() {
    assert_eq!(without_the_first_primary().count(), 3);
}

/// The first primary is dead, and all NEW-VIEWs of the second primary are lost. The replicas must
/// time out and move on to the third primary (V6).
#[test]
fn new_views_of_one_primary_may_be_lost() {
    for (seed, draw) in without_the_first_primary() {
        let draw = Draw { no_new_views_of: members(&[1]), ..draw };
        let report = run_draw(seed, &draw).unwrap_or_else(|failure| panic!("{:?}", failure.violation));
        assert!(report.view_changes > 0, "seed {seed} had no view change");
    }
}

/// If the NEW-VIEWs of all primaries are lost, no view change can complete. The simulator must then
/// report that the ledger makes no progress.
#[test]
fn new_views_of_every_primary_may_not_be_lost() {
    for (seed, draw) in without_the_first_primary() {
        let draw = Draw { no_new_views_of: members(&[1, 2, 3]), ..draw };
        let failure = run_draw(seed, &draw).expect_err("no view can open");
        assert_eq!(failure.violation.property, "L1 progress", "{}", failure.violation.what);
    }
}
