use super::*;
use clap::Parser;

#[test]
fn a_slow_or_large_block_breaks_a_bound() {
    let crate::Command::Worst(plan) =
        crate::Options::parse_from(["bench", "worst", "--cache-mib=64"]).command
    else {
        panic!()
    };
    let cost = |cpu_ms, peak_mib| Cost { cpu_ms, peak_mib, disk_mib: 1.0, fuel: 0.0 };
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

#[test]
fn slow_fuel_breaks_a_bound() {
    let cost = |cpu_ms, fuel| Cost { cpu_ms, peak_mib: 1.0, disk_mib: 1.0, fuel };
    for (cpu_ms, broken) in [(14_900.0, 0), (15_000.0, 1)] {
        let mut report = Report::default();
        compare_fuel(
            &[(&contracts::CASES[0], cost(100.0, 1e8)), (&contracts::CASES[1], cost(cpu_ms, 1e9))],
            &mut report,
        );
        assert_eq!(report.broken.len(), broken, "{}", report.text);
    }
}
