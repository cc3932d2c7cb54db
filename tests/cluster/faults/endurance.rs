//! Kills replicas while 32 clients send transactions. Then stops the replicas, and checks their
//! data directories against the clients' receipts.

use std::time::{Duration, Instant};
use support::harness::{Net, Place, all_equal, has_first_block, until};
use support::ledgers;
use support::load::Load;
use support::sizes::size;
use support::timing::within;

const CLIENTS: usize = 32;
const PRIMARY_PAUSE: Duration = Duration::from_secs(5);

/// Sends SIGKILL to all replicas, only microseconds apart.
pub(crate) fn kill_all(net: &Net<'_>) {
    let status = net.json(&["testnet", "status"]);
    let pid_of = |node: &serde_json::Value| {
        let log = || std::fs::read_to_string(net.dir().join(node["name"].as_str().unwrap()).join("node.log"));
        node["pid"]
            .as_u64()
            .unwrap_or_else(|| panic!("a replica ended by itself: {node}\n{}", log().unwrap()))
    };
    let pids: Vec<u64> = status["nodes"].as_array().unwrap().iter().map(pid_of).collect();
    for pid in &pids {
        let pid = nix::unistd::Pid::from_raw(i32::try_from(*pid).unwrap());
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
    }
}

/// Stops the clients, and waits until all replicas are at the same block. Then stops the replicas
/// and checks their ledgers.
pub(crate) fn stop_and_verify(net: &Net<'_>, load: Load) {
    let receipts = load.stop();
    let is_whole = |node| has_first_block(&net.dir().join(format!("node{node}")));
    until("all replicas have the same blocks", || all_equal(net) && (0..4).all(is_whole));
    assert!(net.place.run(&["testnet", "down", "net"]).status.success());
    let blocks = ledgers::verify_all(&net.dir(), 4, &receipts).unwrap();
    println!("{} acknowledged transactions in {blocks} blocks", receipts.len());
}

#[test]
fn killed_primaries_lose_no_acknowledged_transaction() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, CLIENTS);
    for round in 0..size(4, 10) {
        load.progress(2 * CLIENTS as u64);
        let primary = net.primary().to_string();
        net.succeed(&["testnet", "kill", &primary]);
        let pause = load.progress(2 * CLIENTS as u64);
        println!("round {round}: {} transactions after {} ms", 2 * CLIENTS, pause.as_millis());
        net.succeed(&["testnet", "start", &primary]);
        until("the restarted replica votes again", || net.run(&["-q", "status"]).status.success());
    }
    stop_and_verify(&net, load);
}

/// This test does not cover the loss of unsynced writes, because the kernel keeps them when a
/// process is killed. `power.rs` tests power cuts, which do lose unsynced writes.
#[test]
fn kills_of_all_replicas_lose_no_acknowledged_transaction() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "16"]);
    let load = Load::start(&net, CLIENTS);
    for _ in 0..size(5, 20) {
        load.progress(2 * CLIENTS as u64);
        kill_all(&net);
        until("all four replicas are dead", || {
            let status = net.json(&["testnet", "status"]);
            status["nodes"].as_array().unwrap().iter().all(|node| node["ended"] == "killed by SIGKILL")
        });
        for node in ["0", "1", "2", "3"] {
            net.succeed(&["testnet", "start", node]);
        }
    }
    load.progress(CLIENTS as u64);
    stop_and_verify(&net, load);
}

#[test]
fn commits_resume_while_the_primary_is_paused_for_five_seconds() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, CLIENTS);
    load.progress(CLIENTS as u64);
    let primary = net.primary();
    let start = Instant::now();
    net.succeed(&["testnet", "pause", &primary.to_string()]);
    load.progress(4 * CLIENTS as u64);
    let status = net.json(&["testnet", "status"]);
    assert_eq!(status["nodes"][primary]["state"], "paused", "the paused replica must not have resumed");
    within(PRIMARY_PAUSE, start.elapsed(), "the commits without the primary");
    std::thread::sleep(PRIMARY_PAUSE.saturating_sub(start.elapsed()));
    net.succeed(&["testnet", "resume", &primary.to_string()]);
    load.progress(CLIENTS as u64);
    stop_and_verify(&net, load);
}
