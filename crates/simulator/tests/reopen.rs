//! Runs a sample of the seeds that reopen a ledger. To run more:
//! `cargo run --release --bin quorate-sim -- --reopen --count 10000`.

use crate::parallel;
use quorate_simulator::seed::reopening::REACHED;
use quorate_simulator::{Report, run_reopening_seed};

fn must_pass(seed: u64) -> Report {
    match run_reopening_seed(seed) {
        Ok(report) => report,
        Err(failure) => panic!("seed {seed}: {}: {}", failure.violation.property, failure.violation.what),
    }
}

#[test]
fn some_seeds_pass_and_reach_the_common_events() {
    let reports = parallel::map(&Vec::from_iter(0..25), |seed| must_pass(*seed));
    for (name, _) in REACHED.into_iter().filter(|(_, least)| *least >= 5) {
        assert!(reports.iter().any(|report| report.probes.contains_key(name)), "no seed ran {name}");
    }
    assert_eq!(must_pass(0), reports[0], "a seed must run the same way twice");
}

#[test]
fn seeds_with_past_defects_pass() {
    // A check expected a replica to remember its CHECKPOINT for its stable checkpoint.
    must_pass(107_563);
}
