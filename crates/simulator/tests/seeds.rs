//! Runs a sample of seeds, including those that once exposed a bug. To run more:
//! `cargo run --release --bin quorate-sim -- --count 10000`.

use crate::parallel;
use quorate_simulator::run_seed;
use support::sizes::size;

fn must_pass(seed: u64) -> quorate_simulator::Report {
    match run_seed(seed) {
        Ok(report) => report,
        Err(failure) => panic!("seed {seed}: {}: {}", failure.violation.property, failure.violation.what),
    }
}

/// Each of these seeds once found a bug that is now fixed. A comment beside a seed describes that
/// old bug, not the current behaviour. These seeds are only weak regression tests: after a change
/// to the simulator, a seed may inject different faults and no longer exercise the old bug.
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn seeds_with_past_defects_pass() {
    let seeds = [
        9,  // If one event compacts the log and then appends records, those records are lost.
        15, // A new primary asks again and again for a batch that it cannot store.
        52,
        60, // A primary panics on blocks of a later view.
        156,
        348,               // A replica lacks PREPAREs of slots that it executed in an older view.
        534,               // An uncertified state replaces the last state that peers can fetch.
        566,               // A client never learns the outcome of a transaction in a pruned block.
        707,               // A restart mistakes blocks older than a fetched state for damage.
        764,               // The checker refuses a VIEW-CHANGE that is sent again after compaction.
        915,               // Peers can send only blocks that have their own certificate.
        968,               // A replica requests missing blocks only from peers that also lack them.
        1_403,             // The simulator leaves a replica with failed memory in an old epoch.
        1_620,             // The process stops when it reads a certificate whose block is gone.
        1_793,             // A fetched state is not a local checkpoint if a later one is certified.
        1_821,             // A state transfer drops answers that take longer than a second.
        1_843,             // Only the peer that sent the parts of a state can send its leaves.
        3_054,             // The log holds a NEW-VIEW before the batches that it names.
        4_378,             // The checker finds conflicts with statements from the previous epoch.
        5_702,             // One silent peer doubles the response timeout for all other peers.
        5_726,             // The declared bound on slots is too low after a restart.
        7_353,             // A fetched state brings a certificate that no current key can verify.
        10_266,            // The request timer pauses while a skipped slot blocks execution.
        10_291,            // The checker demands a COMMIT's record after its slot is re-prepared.
        11_890,            // The checker demands votes at or below a certified checkpoint.
        14_829,            // The checker mistakes a bit flip after a torn compaction for a loss.
        23_613,            // A halted replica goes on to fetch and execute blocks.
        24_091,            // The checker rejects a state that more than f liars made on their own.
        36_438,            // A replica panics if it has executed more than its damaged log shows.
        38_033,            // The checker expects a liar to serve receipts for a pruned block.
        74_640,            // Clients wait for ever for a block whose ATTESTs were lost.
        88_912,            // A replica that waits for a state keeps all its votes.
        90_312,            // No replica stores the state with which an epoch begins.
        91_250,            // The checker demands a NEW-VIEW's record after a higher view is logged.
        98_324,            // A replica that lacks one certificate keeps too many older ones.
        100_359,           // A replica that waits for a state keeps all ATTESTs from its peers.
        115_222,           // Frames of an undone compaction are mistaken for log records.
        153_074,           // Executed slots do not reach a replica whose primary is dead.
        156_855,           // After a restart, a replica counts CHECKPOINTs of certified slots.
        1_010_541,         // A restart mistakes an interrupted state transfer for lost blocks.
        2_000_011,         // Committed slots pile up in a replica with a slow disk.
        2_000_185,         // The checker demands a PREPARE's record after a higher view is logged.
        2_000_349,         // The checker demands batches at or below a certified checkpoint.
        3_000_213,         // The healed network is slower than the longest timeout allows.
        7_000_211,         // A restarted replica cannot verify the checkpoint that opens its epoch.
        7_001_710,         // The checker demands batches of slots beyond the end of an epoch.
        8_000_080,         // On a slow network, backups suspect the clock of every primary.
        9_000_161,         // The checker forbids a new ATTEST after a power cut erased the block.
        9_000_363,         // One missing certificate makes a replica keep all later ones.
        38_005_794,        // The checker misses that a block revokes a lease that it has renewed.
        50_002_499,        // Headers that travel with a block are left out of the repair budget.
        50_002_629,        // The checker objects when a log opens despite damage in two places.
        70_000_418,        // A replica that has lost votes still sends an old VIEW-CHANGE.
        72_000_511,        // After a power loss, no timer runs for a prepared request.
        1_795_730_757_147, // Small batches skip the oldest request in one view after another.
        // A start takes the files for damaged that pruning has removed to make room.
        179_912_360_800_193,
    ];
    parallel::map(&seeds, |seed| must_pass(*seed));
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn some_seeds_pass_and_have_enough_faults() {
    let reports: Vec<_> = (1_000..).take(size(16, 40)).map(must_pass).collect();
    let percent = |wanted: fn(&quorate_simulator::Report) -> bool| {
        100 * reports.iter().filter(|report| wanted(report)).count() / reports.len()
    };
    assert!(percent(|report| report.view_changes > 0) >= 37, "view changes");
    assert!(percent(|report| report.crashes > 0) >= 37, "crashes");
    assert!(percent(|report| report.height >= 20) >= 75, "blocks");
    assert!(percent(|report| !report.lies.is_empty()) >= 30, "liars");
}

/// Checks that simulations are deterministic. The trace of a simulation is a hash of all sent
/// messages and their times. A given seed must produce the same trace on every machine and in every
/// build. `tests/traces/seeds.txt` has the traces of the first 20 seeds. After changing the
/// code's behaviour, regenerate the file:
/// `quorate-sim --from 0 --count 20 --traces tests/traces/seeds.txt`.
#[test]
fn the_first_seeds_keep_their_traces() {
    let stored = include_str!("../../../tests/traces/seeds.txt");
    for (seed, line) in (0..8).zip(stored.lines()) {
        let trace = must_pass(seed).trace;
        assert_eq!(format!("{seed} {trace:016x}"), line);
    }
}

/// A device may draw its nonces, so a replica that restarts can sign the same vote in another way.
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn seeds_pass_with_a_signer_that_never_repeats_a_signature() {
    let seeds = Vec::from_iter(0..size(8, 24));
    let signed = parallel::map(&seeds, |seed| quorate_test_signer::never_repeating(|| must_pass(*seed)).1);
    assert!(signed.iter().all(|count| *count > 0));
}
