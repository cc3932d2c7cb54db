//! Replays the plans in `tests/scenarios/worst`. Each has once exceeded a limit. To search for more:
//! `cargo run --release --bin quorate-sim -- --worst 600`.

use crate::parallel;
use quorate_simulator::worst::{Verdict, play};
use std::path::{Path, PathBuf};

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/scenarios/worst")
}

fn replay(path: &Path) -> Verdict {
    play(&serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap())
}

#[cfg(feature = "mutants")]
pub(crate) fn stays_within_limits(name: &str) -> bool {
    replay(&directory().join(format!("{name}.json"))).excess().is_none()
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v14_no_stored_plan_exceeds_a_limit() {
    let paths = Vec::from_iter(std::fs::read_dir(directory()).unwrap().map(|entry| entry.unwrap().path()));
    assert!(paths.len() >= 6, "{paths:?}");
    for (path, verdict) in paths.iter().zip(parallel::map(&paths, |path| replay(path))) {
        assert_eq!(verdict.excess(), None, "{}: {verdict:?}", path.display());
    }
}

#[cfg(feature = "mutants")]
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn the_search_finds_and_shrinks_a_plan_against_a_mutant() {
    use quorate_types::mutants::{Mutant, activate};

    activate(Some(Mutant::IgnoreBlockTime));
    let mut search = quorate_simulator::worst::Search::new(4, 1, play);
    let finding = (0..100).find_map(|_| search.step()).expect("a primary freezes ledger time");
    activate(None);
    assert_eq!(Vec::from_iter(finding.plan.tactics()), ["backdate"]);
    assert_eq!(play(&finding.plan).excess(), None);
}
