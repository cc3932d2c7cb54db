//! Runs a sample of the seeds that draw pairs and clusters of one to three members. To run more:
//! `cargo run --release --bin quorate-sim -- --pairs --count 10000`.

mod allocator;
mod parallel;

use quorate_simulator::seed::pairs::{PairDraw, REACHED};
use quorate_simulator::{Report, run_pair_seed};

fn must_pass(seed: u64) -> Report {
    run_pair_seed(seed).unwrap_or_else(|failure| {
        panic!("--pairs --seed {seed}: {}: {}", failure.violation.property, failure.violation.what)
    })
}

#[test]
fn some_seeds_pass_and_reach_every_kind_of_event() {
    let seeds: Vec<u64> = (0..20).collect();
    let reports = parallel::map(&seeds, |seed| must_pass(*seed));
    for (what, _) in REACHED {
        assert!(reports.iter().any(|report| report.probes.contains_key(what)), "no seed ran {what}");
    }
    assert_eq!(must_pass(0).trace, reports[0].trace, "a seed runs the same way each time");
}

#[test]
fn ordinary_clusters_of_one_to_three_members_pass() {
    for members in 1..=3 {
        let is_wanted = |seed: &u64| {
            let drawn = PairDraw::of(*seed);
            !drawn.standby && drawn.members == members && drawn.draw.crashes > 0
        };
        let report = must_pass((0..1_000).find(is_wanted).expect("some seed draws this size"));
        assert!(report.answered > 0, "{report:?}");
    }
}
