//! Runs the session of README.md.

use crate::console::{Console, steps};
use crate::harness::{Place, signal, until};
use crate::pages;
use std::process::Child;

/// The text of README.md. If this crate embedded it, each edit would rebuild all tests.
pub fn readme() -> String {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../README.md")).unwrap()
}

/// A running `quorate dev`, which gets Ctrl-C when this value is dropped.
struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            signal(&self.0, "-INT");
            self.0.wait().unwrap();
        }
    }
}

/// Panics unless the program of `place` prints what the README shows.
pub fn run_session(place: &Place) {
    let (address, readme) = (&place.address, readme());
    let first = pages::blocks(&readme)[0].split('#').next().unwrap();
    let arguments = first.strip_prefix("cargo run --bin quorate -- ").unwrap();
    let mut dev = place.command(&arguments.split_whitespace().collect::<Vec<_>>());
    let log = std::fs::File::create(place.path("dev.log")).unwrap();
    dev.args(["--port", "0", "--address", address]).stdout(log.try_clone().unwrap()).stderr(log);
    let mut dev = Dev(dev.spawn().unwrap());
    let printed = || std::fs::read_to_string(place.path("dev.log")).unwrap();
    until("dev is ready", || {
        assert!(dev.0.try_wait().unwrap().is_none(), "{}", printed());
        printed().contains("ready in")
    });

    let mut console = Console::new(place);
    let steps = steps(&readme);
    assert!(steps.len() >= 6, "{steps:?}");
    for step in &steps {
        console.run(step);
    }
    drop(dev);
    assert_eq!(console.difference(pages::blocks_in(&readme, "text")[0], &printed()), None);
}
