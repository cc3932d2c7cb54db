//! Runs a few seeds with greedy clients. To run many more:
//! `cargo run --release --bin quorate-sim -- --greedy --count 5000`.

use quorate_simulator::run_greedy_seed;

#[test]
fn some_seeds_pass() {
    // In 39 and 70, a small request shared its FORWARD with large ones, and seemed overdue. 1318 and 202018 lose large
    // proposals with a connection, and in 1447 a variant follows a request that has expired on its way. In
    // 101118, batches overshot the proposal window. In the next, the light client waited for a large request of
    // each key. Then two batches raised each other's size, and rebroadcasts of large requests filled the links.
    let later = [179_870_000_001_141, 179_899_400_000_606, 179_899_400_001_370];
    for seed in (0..4).chain([39, 70, 1_318, 1_447, 101_118, 202_018]).chain(later) {
        let report = run_greedy_seed(seed).unwrap_or_else(|failure| panic!("{failure:?}"));
        assert!(report.answered > 4, "{report:?}");
    }
}
