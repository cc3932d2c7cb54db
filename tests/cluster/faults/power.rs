//! Tests replicas with full disks, failing disks, and power cuts that lose unsynced writes. The
//! library `shim/disk.c` simulates these disks: it is preloaded into the replicas and replaces
//! their file functions.

use crate::faults::endurance::{kill_all, stop_and_verify};
use std::time::Duration;
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, until};
use support::load::Load;
use support::timing::within;

const CLIENTS: usize = 32;

fn all_dead(net: &Net<'_>) -> bool {
    let status = net.json(&["testnet", "status"]);
    status["nodes"].as_array().unwrap().iter().all(|node| node["ended"] == "killed by SIGKILL")
}

/// All replicas lose power at once, ten times. Each time they lose all or some of their unsynced
/// writes.
#[test]
fn d1_power_cuts_lose_no_acknowledged_transaction() {
    let mut place = Place::new();
    let disks = DiskShim::preload(&mut place);
    let net = place.testnet(&["--checkpoint-every", "16"]);
    let load = Load::start(&net, CLIENTS);
    let mut lost = 0;
    // A fixed pseudorandom sequence decides which unsynced writes survive.
    let mut random = 0x2545_F491_4F6C_DD1D_u64;
    for round in 0..10 {
        load.progress(2 * CLIENTS as u64);
        kill_all(&net);
        until("all four replicas are dead", || all_dead(&net));
        lost += disks
            .cut_power(|| {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                round % 2 == 1 && random.is_multiple_of(2)
            })
            .writes;
        for node in ["0", "1", "2", "3"] {
            net.succeed(&["testnet", "start", node]);
        }
    }
    assert!(lost > 100, "only {lost} writes were lost, too few for this test");
    load.progress(CLIENTS as u64);
    stop_and_verify(&net, load);
}

/// The test kills all replicas under load, restarts them, and cuts the power a moment later. Their
/// disks sync slowly, so the kill leaves unsynced writes and directory changes. These survive in
/// the operating system's cache, where the restarted replicas see them. The power cut then loses
/// whatever the replicas have still not synced.
#[test]
fn d4_a_power_cut_soon_after_a_restart_loses_no_acknowledged_transaction() {
    const SYNC_MS: u64 = 20;
    let mut place = Place::new();
    let disks = DiskShim::preload_slow(&mut place, SYNC_MS);
    let net = place.testnet(&["--checkpoint-every", "16"]);
    let load = Load::start(&net, CLIENTS);
    let start_all = || {
        for node in ["0", "1", "2", "3"] {
            net.succeed(&["testnet", "start", node]);
        }
    };
    let kill_all = || {
        kill_all(&net);
        until("all four replicas are dead", || all_dead(&net));
    };
    let mut lost = 0;
    for round in 0..6 {
        load.progress(4 * CLIENTS as u64);
        kill_all();
        start_all();
        if round % 2 == 0 {
            until("all vote again", || net.run(&["-q", "status"]).status.success());
        }
        kill_all();
        let cut = disks.cut_power(|| false);
        println!("round {round}: {cut:?}");
        lost += cut.writes;
        start_all();
    }
    assert!(lost > 20, "only {lost} writes were lost, too few for this test");
    load.progress(CLIENTS as u64);
    stop_and_verify(&net, load);
    // A replica renames the block files that it finds damaged. Check that this has not happened:
    // every name must still end in `.blk`.
    for node in 0..4 {
        let blocks = std::fs::read_dir(net.dir().join(format!("node{node}/data/blocks"))).unwrap();
        let names: Vec<String> =
            blocks.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        assert!(names.iter().all(|name| name.ends_with(".blk")), "node{node} has {names:?}");
    }
}

/// Makes node2's writes fail with a full disk, or its syncs fail with an IO error. Each round
/// affects one of its directories. Node2 must log the reason and exit, while the other replicas
/// keep running. Once the disk works again, node2 must vote as before.
#[test]
fn d3_a_full_or_failing_disk_ends_a_replica_until_it_is_mended() {
    let mut place = Place::new();
    let disks = DiskShim::preload(&mut place);
    let net = place.testnet(&["--checkpoint-every", "16"]);
    let load = Load::start(&net, 4);
    for (fault, path) in [
        ("full", "node2/data/blocks/"),
        ("full", "node2/data/state/"),
        ("full", "node2/data/wal/"),
        ("eio", "node2/data/wal/"),
        ("eio", "node2/data/blocks/"),
        ("eio", "node2/data/state/"),
    ] {
        load.progress(50);
        disks.inject(fault, path);
        if (fault, path) == ("full", "node2/data/wal/") {
            // The log allocates a whole segment at once, so it notices a full disk only when it
            // begins a new segment. A restart makes the replica begin a new segment.
            net.succeed(&["testnet", "kill", "2"]);
            net.run(&["testnet", "start", "2"]);
        }
        until(&format!("the replica ends after `{fault}` on {path}"), || {
            net.json(&["testnet", "status"])["nodes"][2]["ended"] == "exit 74"
        });
        let log = std::fs::read_to_string(net.dir().join("node2/node.log")).unwrap();
        // A replica that fails while running ends its log with `disk_failed`. A replica that fails
        // to start logs the error Q0202.
        let last = log
            .trim_end()
            .lines()
            .rev()
            .take(3)
            .any(|line| line.contains("disk_failed") || line.contains("Q0202"));
        assert!(last, "{fault} {path}: {log}");
        let pause = load.progress(50);
        within(Duration::from_secs(20), pause, "50 transactions");
        // Starting node2 on the faulty disk must fail, and must not damage its files.
        net.run(&["testnet", "start", "2"]);
        until("node2 ends again", || net.json(&["testnet", "status"])["nodes"][2]["ended"] == "exit 74");
        disks.repair(fault);
        net.succeed(&["testnet", "start", "2"]);
        until("node2 votes again", || net.run(&["-q", "status"]).status.success());
    }
    stop_and_verify(&net, load);
}
