//! Tests `quorate health`. Scripts rely on its exit code.

use std::net::TcpListener;
use support::harness::{Place, all_equal, until};

#[test]
fn health_checks_one_replica_and_the_whole_ledger() {
    let place = Place::new();
    let net = place.testnet(&[]);
    until("all replicas have the same blocks", || all_equal(&net));
    let document = net.json(&["health", "--deep"]);
    assert!(document["commit"]["signatures"].as_u64() >= Some(3), "{document}");
    assert_eq!(document["commit"]["members"], 4);
    assert_eq!(document["agreement"]["replicas"], document["agreement"]["of"], "{document}");
    assert!(document["agreement"]["height"].as_u64() >= Some(1), "{document}");
    let endpoint = document["nodes"][2]["api"].as_str().unwrap().to_owned();

    // Check the health of a single replica, as a container orchestrator does.
    assert_eq!(net.json(&["-e", &endpoint, "--genesis", "genesis.toml", "health"])["healthy"], true);
    // A member can be voting even though this machine cannot reach its client API. `status` must
    // count such a member as present. To test this, give `status` one working endpoint and three
    // that never answer.
    let closed = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let mut endpoints = vec![endpoint.clone()];
    endpoints.extend(closed.iter().map(|api| api.local_addr().unwrap().to_string()));
    let status = net.json(&["-e", &endpoints.join(","), "--genesis", "genesis.toml", "status"]);
    assert_eq!(status["present"], 4, "{status}");
    drop(closed);
    net.succeed(&["testnet", "pause", "2"]);
    let asked = net.run(&["-q", "-e", &endpoint, "--genesis", "genesis.toml", "--timeout", "2s", "health"]);
    assert!(!asked.status.success(), "a frozen replica is not healthy");
    let document = net.json(&["health", "--deep"]);
    assert_eq!(document["agreement"]["of"], 3, "{document}");

    // Node3 is killed while node2 is still paused. The other two are not a quorum, so nothing
    // commits.
    net.succeed(&["testnet", "kill", "3"]);
    let deep = net.run(&["-q", "--timeout", "3s", "health", "--deep"]);
    assert!(!deep.status.success());
    assert!(String::from_utf8_lossy(&deep.stderr).contains("did not commit"));
    // The running replicas soon notice that two peers are silent. From then on, `health` fails even
    // without `--deep`, as does the HTTP endpoint `/readyz`.
    until("`health` fails", || net.run(&["-q", "health"]).status.code() == Some(7));
    net.succeed(&["testnet", "resume", "2"]);
    until("the ledger commits again", || net.run(&["-q", "health", "--deep"]).status.success());
}

/// The data directory of node1 is larger than its configured limit, `max-disk-mib`. The commands
/// `status` and `why` must report the problem, and so must `node.log`. The replica must keep
/// running.
#[test]
fn a_full_disk_is_reported() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let config = net.dir().join("node1/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    net.succeed(&["testnet", "kill", "1"]);
    std::fs::write(&config, format!("{text}\n[storage]\nmax-disk-mib = 1\n")).unwrap();
    net.succeed(&["testnet", "start", "1"]);
    let alarms = || {
        let (all_vote, status) = net.status();
        let of = |node: usize| status["nodes"][node]["alarms"].as_array().map_or(0, Vec::len);
        (all_vote, of(0), of(1))
    };
    until("only this replica raises the alarm", || alarms() == (true, 0, 1));
    let why = net.run(&["-o", "json", "-q", "why"]);
    let why: serde_json::Value = serde_json::from_slice(&why.stdout).unwrap();
    // The disk must be the only finding. Node1 has just restarted, so node0 may not have
    // reconnected to it yet. `why` must not report that missing connection as a network fault.
    let [found] = why["findings"].as_array().unwrap().as_slice() else {
        panic!("expected one finding: {why}")
    };
    assert_eq!((found["replica"].as_str(), found["phase"].as_str()), (Some("node1"), Some("disk")), "{why}");
    assert!(found["cause"].as_str().unwrap().contains("max-disk-mib"), "{why}");
    let log = std::fs::read_to_string(net.dir().join("node1/node.log")).unwrap();
    assert_eq!(log.matches("disk_alarm").count(), 1, "the log reports it once: {log}");
    net.json(&["kv", "put", "a", "b"]);
}

/// The test corrupts a value in the memory of node1, which makes node1 halt. The other replicas
/// keep committing, but `health --deep` must fail and name node1.
#[test]
fn a_halted_replica_is_not_healthy() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "flag", "up"]);
    let config = net.dir().join("node1/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    net.succeed(&["testnet", "kill", "1"]);
    std::fs::write(&config, format!("{text}corrupt-key = \"flag\"\n")).unwrap();
    net.succeed(&["testnet", "start", "1"]);
    until("all vote", || net.status().0);
    for value in ["1", "2"] {
        net.json(&["kv", "put", "a", value]);
    }
    until("the replica halts", || net.status().1["nodes"][1]["state"] == "halted");
    let deep = net.run(&["-q", "health", "--deep"]);
    assert_eq!(deep.status.code(), Some(6));
    assert!(String::from_utf8_lossy(&deep.stderr).contains("node1 stopped voting"));
    let health = net.json(&["health"]);
    let ready = |node: usize| health["nodes"][node]["ready"].as_bool();
    assert_eq!([ready(0), ready(1)], [Some(true), Some(false)], "{health}");
}
