//! Runs a seed of `quorate-sim --contracts`: a run like those of [`super::roles`], in which the ledger rises
//! to version 6 of its rules. Operators mostly upload, deploy and pause, and clients call.

use super::roles::roles_draw;
use super::{Failure, Report, Run};
use crate::council::CONTRACT_RULES;
use crate::draw::Draw;

/// What a seed can reach, and the share of seeds that must reach it in a long run, in percent.
pub const REACHED: [(&str, u64); 17] = [
    ("with a view change", 30),
    ("with a crash", 30),
    ("with a Byzantine member", 30),
    ("with a fetched state", 2),
    ("with a deployment", 60),
    ("with an upgrade", 25),
    ("with a pause", 25),
    ("with a resumption", 10),
    ("with a stale change of a contract", 10),
    ("with a refused module", 10),
    ("with an approval that ends a bad proposal", 1),
    ("with a committed call", 35),
    ("with a committed heavy call", 30),
    ("with a call out of fuel", 30),
    ("with a busy call", 5),
    ("with a call of a paused contract", 10),
    ("with a call without the right", 5),
];

/// Generates the configuration for `seed`. Uploads and two more raises need more time than roles do.
pub fn contracts_draw(seed: u64) -> Draw {
    let draw = roles_draw(seed);
    Draw { steps: draw.steps + 60, blocks: draw.blocks + 25, ..draw }
}

/// Draws a run with contracts from a seed, and runs it.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_contracts_seed(seed: u64) -> Result<Report, Box<Failure>> {
    run_contracts_draw(seed, &contracts_draw(seed))
}

/// Runs the configuration `draw` with contracts. The report's `probes` have a 1 for each entry of
/// [`REACHED`] that applies.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_contracts_draw(seed: u64, draw: &Draw) -> Result<Report, Box<Failure>> {
    Run::new(seed, draw).all_with_rules(CONTRACT_RULES, &mut |_| {})
}
