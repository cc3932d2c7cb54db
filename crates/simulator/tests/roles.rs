//! Runs a sample of the seeds that change roles and budgets. To run more:
//! `cargo run --release --bin quorate-sim -- --roles --count 10000`.

mod allocator;
mod parallel;

use quorate_simulator::seed::roles::REACHED;
use quorate_simulator::{Report, run_roles_seed};

fn must_pass(seed: u64) -> Report {
    run_roles_seed(seed).unwrap_or_else(|failure| {
        panic!("--roles --seed {seed}: {}: {}", failure.violation.property, failure.violation.what)
    })
}

#[test]
fn some_seeds_pass_and_reach_every_kind_of_event() {
    // Few seeds hide the holder of a lease. The last one here does.
    let reports = parallel::map(&Vec::from_iter((0..40).chain([103])), |seed| must_pass(*seed));
    for (what, _) in REACHED {
        assert!(reports.iter().any(|report| report.probes.contains_key(what)), "no seed ran {what}");
    }
    assert_eq!(must_pass(0), reports[0], "a seed must run the same way twice");
}
