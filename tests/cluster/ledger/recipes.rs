//! Runs the commands of docs/develop/recipes.md.

use crate::support::harness::Place;
use crate::support::pages;

#[test]
fn the_commands_of_the_recipes_run() {
    let blocks = pages::blocks(include_str!("../../../docs/develop/recipes.md"));
    assert!(blocks.len() >= 6, "{}", blocks.len());
    let place = Place::beside_others(101);
    let net = place.testnet(&[]);
    for block in blocks {
        pages::run(block, env!("CARGO_BIN_EXE_quorate"), &net.dir(), &place.path("home"));
    }
}
