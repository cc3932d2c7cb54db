use super::*;
use clap::Parser;

#[test]
fn a_slow_or_large_block_breaks_a_bound() {
    let crate::Command::Worst(plan) =
        crate::Options::parse_from(["bench", "worst", "--cache-mib=64"]).command
    else {
        panic!()
    };
    let cost = |cpu_ms, peak_mib| Cost { cpu_ms, peak_mib, disk_mib: 1.0 };
    for (case, cost_of_case, broken) in [
        (&CASES[1], cost(400.0, 320.0), 0),
        (&CASES[1], cost(401.0, 320.0), 1),
        (&CASES[1], cost(401.0, 321.0), 2),
        (&CASES[1], cost(400.0, 321.0), 1),
        (&coord::CASES[0], cost(200.0, 320.0), 0),
        (&coord::CASES[0], cost(201.0, 320.0), 1),
    ] {
        let report = compare(&[(&CASES[0], cost(100.0, 90.0)), (case, cost_of_case)], &plan);
        assert_eq!(report.broken.len(), broken, "{}", report.text);
    }
}
