//! Lets tests set the clocks of their processes. Also tests what happens when ledger time is ahead
//! of every node's clock.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use support::harness::Place;

/// Compiles the clock shim. A process that preloads this library sees the time that the test sets.
pub(crate) fn compile_shim(place: &Place) -> PathBuf {
    let library = place.path("clock.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/support/shim/clock.c");
    let compiler = std::env::var("CC").unwrap_or_else(|_| "cc".to_owned());
    let options = ["-O1", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o"];
    let compiled = Command::new(compiler).args(options).args([&library, &source]).arg("-ldl").status();
    assert!(compiled.unwrap().success(), "{} compiles", source.display());
    library
}

/// A clock shared by all processes of a test. The test can set it while they run.
pub(crate) struct SharedClock(File);

impl SharedClock {
    /// Creates the clock. Every process that the test starts afterwards uses it.
    pub(crate) fn preload(place: &mut Place) -> Self {
        let file = place.path("clock");
        let clock = Self(File::create(&file).unwrap());
        clock.set(0);
        let library = compile_shim(place);
        place.environment.extend([("LD_PRELOAD", library), ("CLOCK_FILE", file)]);
        clock
    }

    /// Sets the clock to the machine's real time plus `ahead` seconds.
    pub(crate) fn set(&self, ahead: i64) {
        self.0.write_all_at(&ahead.to_ne_bytes(), 0).unwrap();
    }
}

/// The ledger must accept transactions even if ledger time is in the future. That happens if all
/// clocks were ahead and are then corrected. The test imitates this with a genesis whose creation
/// time is in the future.
#[test]
fn a_ledger_whose_time_is_ahead_takes_transactions() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let (genesis, testnet) = (net.dir().join("genesis.toml"), net.dir().join("testnet.toml"));
    let hash = || place.succeed(&["genesis", "hash", "net/genesis.toml"]).trim().to_owned();
    let right = hash();
    let text = std::fs::read_to_string(&genesis).unwrap();
    let created = text.lines().find(|line| line.starts_with("created = ")).unwrap();
    std::fs::write(&genesis, text.replace(created, "created = \"2099-01-01T00:00:00.000Z\"")).unwrap();
    let addresses = std::fs::read_to_string(&testnet).unwrap();
    std::fs::write(&testnet, addresses.replace(&right, &hash())).unwrap();
    for node in ["net/node0", "net/node1", "net/node2", "net/node3"] {
        std::fs::remove_dir_all(place.path(node).join("data")).unwrap();
        place.succeed(&["node", "init", "--dir", node]);
    }
    let refused = place.fail(&["genesis", "check", "net/genesis.toml"], 1);
    assert!(refused["what"].to_string().contains("in the future by this machine's clock"), "{refused}");

    net.up();
    assert_eq!(net.json(&["kv", "put", "a", "1"])["outcome"], "committed");
    let (_, status) = net.status();
    assert!(status["ledger_ahead_ms"].as_u64().is_some_and(|ahead| ahead > 0), "{status}");
    let why = String::from_utf8(net.run(&["why"]).stdout).unwrap();
    assert!(why.contains("ahead of the replicas' clocks"), "{why}");
}
