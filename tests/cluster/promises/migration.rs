//! Tests the migration of data directories from format 1, using ledgers saved by an old version of
//! the program. The test repeats each migration many times, and kills the node partway through.
//! Each kill comes one disk write later than the previous kill. Finally, the test downgrades the
//! ledgers to format 1 again. The comment at the top of `upgrades.rs` says how to build the old
//! version.

use crate::promises::upgrades::{OLD, program};
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, copy, until};

const SIGKILL: i32 = 9;

/// Runs node0 until it has migrated its state and removed the old state file. `DiskShim` intercepts
/// and counts the node's changes to the disk, and kills the node at change number `kill_at`.
/// Returns whether that kill interrupted the migration.
fn migrate(net: &Net<'_>, kill_at: u32) -> bool {
    let log = net.place.path("migration.log");
    let mut command = net.command(&["node", "run", "--dir", "node0"]);
    command.env("QUORATE_SHIM_KILL_AT", kill_at.to_string()).stderr(File::create(&log).unwrap());
    let (mut node, file) = (command.spawn().unwrap(), net.dir().join("node0/data/state.redb"));
    until("the migration ends", || !file.exists() || node.try_wait().unwrap().is_some());
    node.kill().unwrap();
    let (ended, log) = (node.wait().unwrap(), std::fs::read_to_string(log).unwrap());
    assert!(ended.signal() == Some(SIGKILL) && !log.contains("damaged"), "{ended}: {log}");
    file.exists()
}

fn survives_kills_and_goes_back(mut place: Place, name: &str) {
    DiskShim::preload(&mut place);
    let net = place.unpacked("format-1", name);
    let (data, image) = (net.dir().join("node0/data"), place.path("image"));
    copy(&data, &image);
    let state = net.json(&["verify", "node0"])["state"].as_str().unwrap().to_owned();
    let is_unchanged =
        || net.json(&["verify", "compare", "node0", "../image"])["state"] == format!("equal {state}");
    let mut kill_at = 1;
    while migrate(&net, kill_at) {
        assert!(!migrate(&net, 0) && is_unchanged(), "after a kill at change {kill_at}");
        copy(&image, &data);
        kill_at += 1;
    }
    assert!(kill_at > 15, "the migration makes only {kill_at} changes");
    println!("{name}: {} kills", kill_at - 1);

    let downgrade = |kill_at: &u32| {
        let mut command = net.command(&["node", "downgrade", "--dir", "node0"]);
        let ended = command.env("QUORATE_SHIM_KILL_AT", kill_at.to_string()).output().unwrap();
        assert!(ended.status.success() || ended.status.signal() == Some(SIGKILL), "{ended:?}");
        assert!(is_unchanged(), "after a kill at change {kill_at} of the downgrade");
        ended.status.success()
    };
    assert!((1..1_000).find(downgrade) > Some(5));
    for arguments in ["verify node0", "testnet up --detach", "kv put back 1", "status", "testnet down"] {
        let mut old = Command::new(program(OLD));
        old.args(arguments.split(' ')).current_dir(net.dir()).env("HOME", place.path("home"));
        until(arguments, || old.output().unwrap().status.success());
    }
    assert!(!std::fs::read_to_string(net.dir().join("node0/node.log")).unwrap().contains("damaged"));
}

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn a_whole_ledger_migrates_with_a_kill_at_every_write_and_goes_back() {
    survives_kills_and_goes_back(Place::new(), "whole");
}

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn a_pruned_ledger_migrates_with_a_kill_at_every_write_and_goes_back() {
    survives_kills_and_goes_back(Place::new(), "pruned");
}
