//! Runs the pages on SQL as they are printed.

use support::console::{Console, steps};
use support::harness::Place;
use support::{needs, pages};

/// Stops the page's testnet even if a step fails.
struct Testnet<'p>(&'p Place);

impl Drop for Testnet<'_> {
    fn drop(&mut self) {
        self.0.run(&["testnet", "down", "freight"]);
    }
}

#[test]
fn the_tracker_is_built_as_printed() {
    if needs::lacks(&["curl", "python3"]) {
        return;
    }
    let place = Place::new();
    let page = include_str!("../../../../docs/develop/tracker.md").replace("127.0.0.1", &place.address);
    let (_testnet, mut console) = (Testnet(&place), Console::new(&place).installed());
    for step in steps(&page) {
        console.run(&step);
        if step.command == "cd freight" {
            for (language, file) in [("csv", "shipments.csv"), ("python", "claims.py")] {
                std::fs::write(place.path("freight").join(file), pages::blocks_in(&page, language)[0])
                    .unwrap();
            }
        }
    }
    // The queries of the other pages must at least fit the tables.
    let mut queries = pages::blocks_in(include_str!("../../../../docs/develop/sql.md"), "sql");
    queries.extend(pages::blocks_in(include_str!("../../../../docs/reference/sql.md"), "sql"));
    assert!(queries.len() >= 3);
    for query in queries {
        place.succeed(&[
            "--genesis",
            "freight/genesis.toml",
            "sql",
            "query",
            "--offline",
            "--db",
            "freight/insurer.sqlite",
            "--",
            query,
        ]);
    }
}
