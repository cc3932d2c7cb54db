//! Runs the commands of docs/start/tutorial.md, and compares their output with the page.

use support::console::{Console, steps};
use support::harness::Place;

/// Stops the tutorial's testnet if a step fails.
struct Cleanup<'p>(&'p Place);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        self.0.run(&["testnet", "down", "mynet"]);
    }
}

#[test]
fn the_tutorial_prints_what_its_page_shows() {
    let steps = steps(include_str!("../../../docs/start/tutorial.md"));
    assert!(steps.last().unwrap().command.starts_with("quorate verify"), "{steps:?}");
    let place = Place::new();
    let _cleanup = Cleanup(&place);
    let mut console = Console::new(&place).installed();
    for step in &steps {
        console.run(step);
    }
}
