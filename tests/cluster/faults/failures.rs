//! Kills, stops and damages replicas, and checks receipts and ledgers afterwards.

use crate::operate::by_hand::Nodes;
use serde_json::Value;
use std::time::{Duration, Instant, SystemTime};
use support::harness::{Place, until};
use support::scrape::{get, value};
use support::timing::within;
use support::writes::{put, verify_ledger};

#[test]
fn seven_members_with_two_killed_commit_and_with_three_do_not() {
    let place = Place::new();
    let net = place.testnet(&["-n", "7"]);
    put(&net, 0);
    // Member 0 is the primary of the first view, so killing it also forces a view change.
    for node in ["0", "4"] {
        net.succeed(&["testnet", "kill", node]);
    }
    put(&net, 1);
    net.succeed(&["testnet", "kill", "6"]);
    let unknown = net.run(&["--timeout", "3s", "kv", "put", "a", "b"]);
    assert_eq!(unknown.status.code(), Some(75), "{}", String::from_utf8_lossy(&unknown.stderr));
    net.succeed(&["testnet", "start", "4"]);
    put(&net, 2);
    verify_ledger(&net, 3);
}

#[test]
#[ignore = "starts sixteen nodes; `.ci/full age` runs it"]
fn sixteen_members_commit_after_five_primaries_were_killed() {
    let place = Place::new();
    let net = place.testnet(&["-n", "16"]);
    put(&net, 0);
    for number in 1..=5 {
        let mut primary = 0;
        until("a running member is the primary", || {
            primary = net.primary();
            net.json(&["testnet", "status"])["nodes"][primary]["pid"].is_u64()
        });
        net.succeed(&["testnet", "kill", &primary.to_string()]);
        put(&net, number);
    }
    verify_ledger(&net, 6);
}

#[test]
fn five_members_with_two_stopped_commit_nothing() {
    let place = Place::new();
    let net = place.testnet(&["-n", "5"]);
    put(&net, 0);
    for node in ["3", "4"] {
        net.succeed(&["testnet", "kill", node]);
    }
    let unknown = net.run(&["--timeout", "3s", "kv", "put", "a", "b"]);
    assert_eq!(unknown.status.code(), Some(75), "{}", String::from_utf8_lossy(&unknown.stderr));
    assert_eq!(net.run(&["-q", "status"]).status.code(), Some(7));
    net.succeed(&["testnet", "start", "3"]);
    // Run the command that the error message suggests.
    let error = String::from_utf8(unknown.stderr).unwrap();
    let fixes = error.lines().filter_map(|line| line.trim().strip_prefix("fix: "));
    let command = fixes.filter_map(|fix| Some(fix.split_once("quorate ")?.1)).next().unwrap();
    let words: Vec<&str> = command.split(" (").next().unwrap().split(' ').collect();
    assert_eq!(net.json(&words)["outcome"], "committed", "{error}");
    assert_eq!(net.json(&["kv", "get", "a"])["value"], "b");
}

#[test]
fn a_replica_whose_log_does_not_sync_stops_with_74() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let config = net.dir().join("node2/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    net.succeed(&["testnet", "kill", "2"]);
    std::fs::write(&config, format!("{text}fail-log-sync-after = 5\n")).unwrap();
    net.succeed(&["testnet", "start", "2"]);
    until("the log of node2 fails", || {
        put(&net, 0);
        net.json(&["testnet", "status"])["nodes"][2]["ended"] == "exit 74"
    });
    let status = net.json(&["testnet", "status"]);
    let since = Duration::from_millis(status["nodes"][2]["since_ms"].as_u64().unwrap());
    let ended = jiff::Timestamp::try_from(SystemTime::now() - since).unwrap();
    let log = std::fs::read_to_string(net.dir().join("node2/node.log")).unwrap();
    let line = log.lines().find(|line| line.contains("disk_failed")).expect("the log says why");
    let failed: jiff::Timestamp = line.split_whitespace().next().unwrap().parse().unwrap();
    let took = ended.duration_since(failed);
    within(Duration::from_secs(1), took.unsigned_abs(), "the exit after the disk failed");
    // The replica logs nothing after the failure.
    assert!(log.trim_end().lines().last().unwrap().contains("disk_failed"), "{log}");
    put(&net, 1);
    std::fs::write(&config, text).unwrap();
    net.succeed(&["testnet", "start", "2"]);
    until("node2 votes again", || net.run(&["-q", "status"]).status.success());
}

/// Checks that a backup syncs its log before it votes. The test slows each log sync of node2 to 200
/// ms. It also kills node3, so that every quorum needs node2. Every write must then take at least
/// 200 ms. Node2 votes twice per write (PREPARE and COMMIT), but one sync can cover both votes, so
/// the test cannot demand 400 ms.
#[test]
fn commits_wait_for_log_syncs() {
    const SLOW: Duration = Duration::from_millis(200);
    let place = Place::new();
    let net = place.testnet(&[]);
    let config = net.dir().join("node2/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    net.succeed(&["testnet", "kill", "2"]);
    std::fs::write(&config, format!("{text}slow-log-sync-ms = {}\n", SLOW.as_millis())).unwrap();
    net.succeed(&["testnet", "start", "2"]);
    until("node2 votes again", || net.run(&["-q", "status"]).status.success());
    net.succeed(&["testnet", "kill", "3"]);
    assert_ne!(net.primary(), 2, "node2 is a backup");
    for number in 0..5 {
        let start = Instant::now();
        put(&net, number);
        assert!(start.elapsed() >= SLOW, "put {number} took {:?}", start.elapsed());
    }
    assert_ne!(net.primary(), 2, "node2 was a backup all along");
}

/// The test corrupts a value in node2's memory, then runs a compare-and-swap on that value. Node2
/// computes a different result than the other replicas, so it must halt (K4).
#[test]
fn a_replica_with_failed_memory_halts_and_recovers() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "flag", "up"]);
    let config = net.dir().join("node2/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    net.succeed(&["testnet", "kill", "2"]);
    std::fs::write(&config, format!("{text}corrupt-key = \"flag\"\n")).unwrap();
    net.succeed(&["testnet", "start", "2"]);
    until("node2 votes again", || net.run(&["-q", "status"]).status.success());
    let state = || net.status().1["nodes"][2]["state"].clone();
    net.json(&["kv", "put", "other", "1"]);
    net.json(&["kv", "cas", "flag", "down", "--expect", "up"]);
    until("the replica with the changed state halts", || state() == "halted");
    // The halted replica refuses reads, and the other replicas go on.
    let status = net.status().1;
    let api = status["nodes"][2]["api"].as_str().unwrap().to_owned();
    let read = net.run(&[
        "--endpoint",
        &api,
        "--genesis",
        "genesis.toml",
        "kv",
        "get",
        "flag",
        "--consistency",
        "local",
    ]);
    assert_eq!(read.status.code(), Some(7), "{}", String::from_utf8_lossy(&read.stderr));
    assert!(String::from_utf8_lossy(&read.stderr).contains("contradicts a certificate"));
    assert_eq!(net.json(&["kv", "get", "flag"])["value"], "down");
    put(&net, 1);
    let why = net.run(&["-o", "json", "-q", "why"]);
    let why: Value = serde_json::from_slice(&why.stdout).unwrap();
    let finding = &why["findings"][0];
    assert_eq!((finding["replica"].as_str(), finding["phase"].as_str()), (Some("node2"), Some("halted")));

    net.succeed(&["testnet", "kill", "2"]);
    let compared = net.run(&["-o", "json", "-q", "verify", "compare", "node2", "node0"]);
    assert_eq!(compared.status.code(), Some(6));
    let compared: Value = serde_json::from_slice(&compared.stderr).unwrap();
    let first = compared["why"].as_str().unwrap();
    assert!(first.contains("result of transaction 0") && first.contains(", key flag)"), "{compared}");

    std::fs::write(&config, text).unwrap();
    net.succeed(&["testnet", "start", "2"]);
    until("node2 votes again", || net.run(&["-q", "status"]).status.success());
    let log = std::fs::read_to_string(net.dir().join("node2/node.log")).unwrap();
    assert!(log.contains("blocks_disputed"), "{log}");
    net.succeed(&["testnet", "kill", "3"]);
    put(&net, 2);
    assert_eq!(net.json(&["kv", "get", "flag"])["value"], "down");
    for node in [0, 1] {
        let log = std::fs::read_to_string(net.dir().join(format!("node{node}/node.log"))).unwrap();
        assert!(!log.contains("evidence_found"), "another replica found conflicting messages: {log}");
    }
}

#[test]
fn a_deleted_data_directory_is_refused() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&["testnet", "kill", "1"]);
    std::fs::remove_dir_all(net.dir().join("node1/data")).unwrap();
    let refused = net.run(&["-o", "json", "node", "run", "--dir", "node1"]);
    assert_eq!(refused.status.code(), Some(9));
    let error: Value = serde_json::from_slice(&refused.stderr).unwrap();
    assert_eq!(error["code"], "Q0801");
    assert!(!net.dir().join("node1/data").exists(), "`node run` must not create a data directory");
}

/// Starts a replica and `quorate lock` with stderr redirected to a full disk. Despite the write
/// errors, the replica must keep running, and `quorate lock` must run the command it was given.
#[test]
fn a_replica_and_a_lock_outlive_a_full_disk_of_logs() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&["testnet", "kill", "3"]);
    let full = || std::fs::File::options().write(true).open("/dev/full").unwrap();
    let replica = net.command(&["node", "run", "--dir", "node3"]).stderr(full()).spawn().unwrap();
    let mut replica = Nodes(vec![replica]);
    until("the replica votes", || net.status().0);
    let metrics = get(&net.api(3), "/metrics");
    assert!(value(&metrics, "quorate_log_lost_lines_total", "") > 0.0, "{metrics}");
    let mut locked = net.command(&["lock", "job", "--", "touch", "done"]);
    assert!(locked.stderr(full()).status().unwrap().success());
    assert!(net.dir().join("done").exists());
    assert!(replica.0[0].try_wait().unwrap().is_none(), "the replica ended");
}

/// D5: only one process may open a store, because two processes that shared a log and a key would
/// equivocate.
#[test]
fn a_second_process_on_one_store_is_refused() {
    let place = Place::new();
    let net = place.testnet(&[]);
    // Give the second process its own ports. It must fail because the store is locked, not because
    // a port is in use.
    let mut second = net.command(&["-o", "json", "node", "run", "--dir", "node1"]);
    second.env("QUORATE_API__LISTEN", "127.0.0.1:0").env("QUORATE_PEER__LISTEN", "127.0.0.1:0");
    let refused = second.output().unwrap();
    assert_eq!(refused.status.code(), Some(9));
    let error: Value = serde_json::from_slice(&refused.stderr).unwrap();
    assert_eq!(error["code"], "Q0804", "{error}");
    // Check that the original node1 process still votes. Once node2 is killed, every quorum needs
    // node1, so a write commits only if node1 votes.
    net.succeed(&["testnet", "kill", "2"]);
    net.succeed(&["--timeout", "60s", "kv", "put", "still", "here"]);
}
