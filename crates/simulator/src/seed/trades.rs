//! Runs a seed of `quorate-sim --trades`: a run like those of [`super::contracts`], under version 7 of the
//! rules. Clients trade two tokens through an escrow and replace their keys, while the operator upgrades,
//! pauses and narrows. After each block, the reference ledger checks that both supplies are conserved.

use super::contracts::contracts_draw;
use super::{Failure, Report, Run};
use crate::council::TRADE_RULES;
use crate::draw::Draw;

/// What a seed can reach, and the share of seeds that must reach it in a long run, in percent.
pub const REACHED: [(&str, u64); 15] = [
    ("with a view change", 30),
    ("with a crash", 30),
    ("with a Byzantine member", 30),
    ("with a fetched state", 2),
    ("with an upgrade", 25),
    ("with a settlement", 50),
    ("with a settlement after an upgrade", 10),
    ("with a settlement by a new key", 5),
    ("with a settlement that fails in its last step", 2),
    ("with a refund", 20),
    ("with a refused message", 50),
    ("with a message without the right", 2),
    ("with a transfer to a later key", 5),
    ("with a call on the small reserves", 5),
    ("with a pruned upload", 5),
];

/// Generates the configuration for `seed`. The deployments take blocks of their own.
pub fn trades_draw(seed: u64) -> Draw {
    let draw = contracts_draw(seed);
    Draw { steps: draw.steps + 100, blocks: draw.blocks + 50, ..draw }
}

/// Draws a run with trades from a seed, and runs it.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_trades_seed(seed: u64) -> Result<Report, Box<Failure>> {
    run_trades_draw(seed, &trades_draw(seed))
}

/// Runs the configuration `draw` with trades. The report's `probes` have a 1 for each entry of [`REACHED`]
/// that applies.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_trades_draw(seed: u64, draw: &Draw) -> Result<Report, Box<Failure>> {
    Run::new(seed, draw).all_with_rules(TRADE_RULES, &mut |_| {})
}
