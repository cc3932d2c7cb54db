//! Runs samples of the seeds that change roles and budgets, and contracts. To run more:
//! `cargo run --release --bin quorate-sim -- --roles --count 10000`, or the same with `--contracts`.

use crate::parallel;
use quorate_simulator::seed::{contracts, roles, trades};
use quorate_simulator::{Failure, Report, run_contracts_seed, run_roles_seed};

fn pass_and_reach(run: fn(u64) -> Result<Report, Box<Failure>>, seeds: &[u64], reached: &[(&str, u64)]) {
    let must_pass = |seed: &u64| {
        run(*seed).unwrap_or_else(|failure| {
            panic!("--seed {seed}: {}: {}", failure.violation.property, failure.violation.what)
        })
    };
    let reports = parallel::map(seeds, must_pass);
    for (what, _) in reached {
        assert!(reports.iter().any(|report| report.probes.contains_key(what)), "no seed ran {what}");
    }
    assert_eq!(must_pass(&seeds[0]), reports[0], "a seed must run the same way twice");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn some_seeds_pass_and_reach_every_kind_of_event() {
    // Few seeds hide the holder of a lease, or remove a client that has roles.
    pass_and_reach(run_roles_seed, &Vec::from_iter((0..=40).chain([44])), &roles::REACHED);
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn some_seeds_with_contracts_pass_and_reach_every_kind_of_event() {
    pass_and_reach(run_contracts_seed, &Vec::from_iter(0..41), &contracts::REACHED);
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn some_seeds_with_trades_pass_and_reach_every_kind_of_event() {
    // In seed 349, a block's result is due just as a member's pause ends.
    pass_and_reach(trades::run_trades_seed, &Vec::from_iter((0..30).chain([32, 349])), &trades::REACHED);
}
