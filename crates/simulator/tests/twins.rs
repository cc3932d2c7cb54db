//! Runs Twins scenarios, in which some members run as two copies. To run more:
//! `cargo run --release --bin quorate-sim -- --twins 10000`.

use crate::parallel;
use quorate_simulator::Partition;
use quorate_simulator::twins::{Report, Scenario, Variant, Walk, run};
use quorate_types::ReplicaId;
use support::sizes::size;

fn must_pass(scenario: &Scenario, place: u64) -> Report {
    match run(scenario, place) {
        Ok(report) => report,
        Err(failure) => {
            panic!("scenario {place}: {}: {}", failure.violation.property, failure.violation.what)
        }
    }
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn some_scenarios_pass_and_have_enough_conflicts() {
    let walk = Walk::default();
    let reports: Vec<Report> =
        parallel::map(&Vec::from_iter(0..size(40, 120)), |place| must_pass(&walk.scenario(*place), *place));
    let share = |wanted: fn(&Report) -> bool| reports.iter().filter(|report| wanted(report)).count();
    let (all, conflicts) = (reports.len(), share(|report| report.conflicts > 0));
    assert!(conflicts >= all / 4, "only {conflicts} scenarios have conflicts");
    assert!(share(|report| report.convicted > 0) >= all / 2, "half must convict a member");
    assert!(share(|report| report.view_changes > 0) >= all * 5 / 6, "five in six must change the view");
    assert!(share(|report| report.script_ended) >= all * 5 / 6, "five in six must complete their script");
    assert!(
        share(|report| report.amnesiacs > 0) >= all / 8,
        "one in eight must have a process that lost its votes"
    );
    assert!(
        reports.iter().all(|report| report.height > 0 && report.answered > 0),
        "each scenario must commit blocks and answer clients"
    );
}

#[test]
fn one_scenario_has_one_trace() {
    let walk = Walk::default();
    for place in [0, 7] {
        let scenario = walk.scenario(place);
        assert_eq!(must_pass(&scenario, place), must_pass(&scenario, place));
    }
}

/// A scenario in which two of the four members are twinned: each runs as two copies with the same
/// key. The network is split in half. Each half contains one correct member and one copy of each
/// twinned member, so both halves have a quorum of three.
fn halves() -> Scenario {
    let half = Partition::labelled(&[0, 0, 0, 1, 1, 1]);
    Scenario {
        members: 4,
        twinned: vec![ReplicaId::new(0), ReplicaId::new(1)],
        variant: Variant::Plain,
        views: vec![vec![half; 3]; 3],
    }
}

#[test]
fn more_than_f_twins_fork_the_ledger_and_are_convicted() {
    let mut forks = 0;
    for seed in 0..5 {
        // If the ledger forks, the signed statements must prove that at least f + 1 members are
        // faulty (property S19 in `docs/internals/assurance.md`).
        let report = must_pass(&halves(), seed);
        forks += usize::from(report.disagreements > 0);
        assert!(report.disagreements == 0 || report.convicted >= 2, "{report:?}");
    }
    assert!(forks > 0, "no run forked the ledger");
}
