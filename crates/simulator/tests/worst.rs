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
