//! Tests the migration of data directories from format 1, using ledgers saved by an old version of
//! the program. The test repeats each migration many times, and kills the node partway through.
//! Each kill comes one disk write later than the previous kill. `.ci/full upgrades` runs these tests.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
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

fn survives_kills(mut place: Place, name: &str) {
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
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1,2,3"]);
    until("all vote", || net.status().0);
    net.succeed(&["kv", "put", "after", "1"]);
    assert!(!std::fs::read_to_string(net.dir().join("node0/node.log")).unwrap().contains("damaged"));
}

#[test]
#[ignore = "starts a node twice for each write of a migration"]
fn a_whole_ledger_migrates_with_a_kill_at_every_write() {
    survives_kills(Place::new(), "whole");
}

#[test]
#[ignore = "starts a node twice for each write of a migration"]
fn a_pruned_ledger_migrates_with_a_kill_at_every_write() {
    survives_kills(Place::new(), "pruned");
}
