//! Checks that `quorate why` names the faults of a testnet.

use serde_json::Value;
use std::process::{Child, Stdio};
use support::harness::{Net, Place, all_equal, copy, until};

/// Runs `quorate why`. Returns its exit code and its JSON document.
fn why(net: &Net<'_>) -> (i32, Value) {
    let output = net.run(&["-o", "json", "-q", "why"]);
    (output.status.code().unwrap(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// Waits until the findings of `quorate why` are exactly `expected`. Each pair is a finding's
/// `replica` and `phase`, such as `("node2", "down")`. Returns the command's exit code and JSON
/// document.
fn until_found(net: &Net<'_>, expected: &[(&str, &str)]) -> (i32, Value) {
    until(&format!("{expected:?} is found"), || found(&why(net).1) == expected);
    why(net)
}

fn found(document: &Value) -> Vec<(&str, &str)> {
    let findings = document["findings"].as_array().map_or(&[][..], Vec::as_slice);
    findings
        .iter()
        .map(|one| (one["replica"].as_str().unwrap_or(""), one["phase"].as_str().unwrap()))
        .collect()
}

/// A `kv put` command that blocks until the test kills it.
struct Waiting(Child);

impl Waiting {
    fn put(net: &Net<'_>) -> Self {
        let mut command = net.command(&["--timeout", "10m", "kv", "put", "waits", "1"]);
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn replicas_that_are_down_are_named_with_the_blocked_slots() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "a", "b"]);
    until("all replicas have the same blocks", || all_equal(&net));
    let (exit, document) = why(&net);
    assert_eq!((exit, document["commits"].as_str()), (0, Some("idle")), "{document}");

    net.succeed(&["testnet", "kill", "2"]);
    let (exit, document) = until_found(&net, &[("node2", "down")]);
    assert_eq!((exit, document["present"].as_u64()), (10, Some(3)), "{document}");
    assert!(document["findings"][0]["action"].as_str().unwrap().contains("quorate testnet start 2"));

    net.succeed(&["testnet", "kill", "3"]);
    let put = Waiting::put(&net);
    // The two remaining replicas may stay in their view, or suspect the primary and wait in vain
    // for a new view. In both cases `quorate why` must name the two missing replicas, and the
    // protocol phase that is stuck without them.
    let blocked = || {
        let (exit, document) = why(&net);
        let found = found(&document);
        exit == 7
            && document["commits"] == "blocked"
            && found[..2] == [("node2", "down"), ("node3", "down")]
            && found[2..]
                .iter()
                .any(|(_, phase)| ["pre-prepare", "prepare", "commit", "view-change"].contains(phase))
    };
    until("`why` names both replicas and the blocked phase", blocked);
    let log = net.dir().join("node0/node.log");
    let stalled = |line: &str| line.contains("stalled") && line.contains("node2, node3 none");
    until("the log names the replicas that it waits for", || {
        std::fs::read_to_string(&log).unwrap().lines().any(stalled)
    });
    net.succeed(&["testnet", "start", "3"]);
    until_found(&net, &[("node2", "down")]);
    drop(put);
}

#[test]
fn a_frozen_replica_and_one_that_may_not_vote_yet_are_named() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "a", "b"]);
    net.succeed(&["testnet", "pause", "1"]);
    until_found(&net, &[("node1", "down")]);
    net.succeed(&["testnet", "kill", "2"]);
    net.succeed(&["testnet", "kill", "3"]);
    net.succeed(&["testnet", "start", "3"]);
    // Node3 stays in the phase `starting`. Before a restarted replica may vote, two peers must
    // answer its HELLO message (D6), but only node0 is able to answer.
    until_found(&net, &[("node1", "down"), ("node2", "down"), ("node3", "starting")]);
    let (_, document) = why(&net);
    let cause = document["findings"][2]["cause"].as_str().unwrap();
    assert!(cause.contains("node0 did, node1 and node2 did not"), "{cause}");
    net.succeed(&["testnet", "resume", "1"]);
    net.succeed(&["testnet", "start", "2"]);
    until_found(&net, &[]);
}

/// `quorate why` names the broken links, even if a replica fails at the same time.
#[test]
fn links_that_fail_are_named() {
    let place = Place::new();
    let net = place.testnet_with_links();
    net.json(&["kv", "put", "a", "b"]);
    until_found(&net, &[]);
    // All replicas run, and one is cut off from all others.
    net.succeed(&["testnet", "partition", "3|0,1,2"]);
    let (exit, document) = until_found(&net, &[("node3", "isolated")]);
    assert_eq!((exit, document["present"].as_u64()), (10, Some(3)), "{document}");
    net.succeed(&["testnet", "heal"]);
    until_found(&net, &[]);
    // Two replicas are cut off from each other, then one link fails in one direction. The ledger
    // keeps committing.
    net.succeed(&["testnet", "partition", "1|2"]);
    let (_, document) = until_found(&net, &[("node1", "link")]);
    assert!(document["findings"][0]["cause"].as_str().unwrap().contains("node1 and node2"), "{document}");
    net.json(&["kv", "put", "a", "c"]);
    net.succeed(&["testnet", "heal"]);
    net.succeed(&["testnet", "partition", "3>0"]);
    until_found(&net, &[("node0", "link")]);
    // Pause a replica while the link is still broken. Both problems must be reported.
    net.succeed(&["testnet", "pause", "2"]);
    until_found(&net, &[("node2", "down"), ("node0", "link")]);
    net.succeed(&["testnet", "resume", "2"]);
    net.succeed(&["testnet", "heal"]);
    until_found(&net, &[]);
    // Cut the replicas into two halves, so that nothing commits. `quorate why` must report the
    // missing votes and the four broken links between the halves.
    net.succeed(&["testnet", "partition", "0,1|2,3"]);
    let put = Waiting::put(&net);
    let blocked = || {
        let (exit, document) = why(&net);
        let found = found(&document);
        let links = found.iter().filter(|(_, phase)| *phase == "link").count();
        exit == 7 && document["commits"] == "blocked" && links == 4 && found.len() > 4
    };
    until("the status names both halves", blocked);
    net.succeed(&["testnet", "heal"]);
    until_found(&net, &[]);
    drop(put);
}

/// A testnet fault, with the steps that cause and undo it. `found` lists the findings that
/// `quorate why` must report, as pairs of replica and phase. The first finding's explanation must
/// contain `cause`, and its advice must contain `action`.
struct Fault {
    what: &'static str,
    done: fn(&Net<'_>),
    found: &'static [(&'static str, &'static str)],
    cause: &'static str,
    action: &'static str,
    undone: fn(&Net<'_>),
}

fn do_nothing(_: &Net<'_>) {}

/// Adds a line to node3's configuration, and restarts node3.
fn configured(net: &Net<'_>, line: &str) {
    let config = net.dir().join("node3/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(net.dir().join("node3/whole.toml"), &text).unwrap();
    net.succeed(&["testnet", "kill", "3"]);
    std::fs::write(&config, format!("{text}{line}\n")).unwrap();
    let _ = net.run(&["testnet", "start", "3"]);
}

fn configured_as_before(net: &Net<'_>) {
    std::fs::rename(net.dir().join("node3/whole.toml"), net.dir().join("node3/quorate.toml")).unwrap();
    net.succeed(&["testnet", "start", "3"]);
}

/// Renames a file of node3, which is down, and then starts node3.
fn renamed(net: &Net<'_>, from: &str, to: &str) {
    let data = net.dir().join("node3");
    std::fs::rename(data.join(from), data.join(to)).unwrap();
    let _ = net.run(&["testnet", "start", "3"]);
}

const FAULTS: [Fault; 12] = [
    Fault {
        what: "a backup is killed",
        done: |net| net.succeed(&["testnet", "kill", "2"]),
        found: &[("node2", "down")],
        cause: "SIGKILL",
        action: "testnet start 2",
        undone: |net| net.succeed(&["testnet", "start", "2"]),
    },
    Fault {
        what: "a replica is frozen",
        done: |net| net.succeed(&["testnet", "pause", "1"]),
        found: &[("node1", "down")],
        cause: "paused",
        action: "testnet resume 1",
        undone: |net| net.succeed(&["testnet", "resume", "1"]),
    },
    Fault {
        what: "a replica is cut off from all others",
        done: |net| net.succeed(&["testnet", "partition", "3|0,1,2"]),
        found: &[("node3", "isolated")],
        cause: "node3",
        action: "node3",
        undone: |net| net.succeed(&["testnet", "heal"]),
    },
    Fault {
        what: "two replicas do not hear each other",
        done: |net| net.succeed(&["testnet", "partition", "1|2"]),
        found: &[("node1", "link")],
        cause: "node1 and node2",
        action: "node2",
        undone: |net| net.succeed(&["testnet", "heal"]),
    },
    Fault {
        what: "a link carries in one direction only",
        done: |net| net.succeed(&["testnet", "partition", "3>0"]),
        found: &[("node0", "link")],
        cause: "node3",
        action: "node3",
        undone: |net| net.succeed(&["testnet", "heal"]),
    },
    Fault {
        what: "two at once: one is killed, and two others do not hear each other",
        done: |net| {
            net.succeed(&["testnet", "partition", "0|1"]);
            net.succeed(&["testnet", "kill", "3"]);
        },
        found: &[("node3", "down"), ("node0", "link")],
        cause: "SIGKILL",
        action: "testnet start 3",
        undone: |net| {
            net.succeed(&["testnet", "heal"]);
            net.succeed(&["testnet", "start", "3"]);
        },
    },
    Fault {
        what: "the disk of a replica's log fails",
        done: |net| {
            configured(net, "fail-log-sync-after = 3");
            until("the replica ends", || {
                net.json(&["kv", "put", "a", "c"]);
                net.json(&["testnet", "status"])["nodes"][3]["state"] == "down"
            });
        },
        found: &[("node3", "down")],
        cause: "disk_failed",
        action: "testnet start 3",
        undone: configured_as_before,
    },
    Fault {
        what: "a configuration has an unknown key",
        done: |net| configured(net, "no-such-key = 1"),
        found: &[("node3", "down")],
        cause: "no-such-key",
        action: "testnet start 3",
        undone: configured_as_before,
    },
    Fault {
        what: "the data directory is gone",
        done: |net| {
            net.succeed(&["testnet", "kill", "3"]);
            renamed(net, "data", "away");
        },
        found: &[("node3", "down")],
        cause: "not initialised",
        action: "testnet start 3",
        undone: |net| renamed(net, "away", "data"),
    },
    Fault {
        what: "the log is gone from the data directory",
        done: |net| {
            net.succeed(&["testnet", "kill", "3"]);
            renamed(net, "data/wal", "wal");
        },
        found: &[("node3", "down")],
        cause: "the folder wal is missing",
        action: "testnet start 3",
        undone: |net| renamed(net, "wal", "data/wal"),
    },
    Fault {
        what: "a key of the replica is gone",
        done: |net| {
            net.succeed(&["testnet", "kill", "3"]);
            renamed(net, "vote.pem", "vote.away");
        },
        found: &[("node3", "down")],
        cause: "vote.pem",
        action: "testnet start 3",
        undone: |net| renamed(net, "vote.away", "vote.pem"),
    },
    Fault {
        what: "a replica has a new disk",
        done: |net| {
            net.succeed(&["testnet", "kill", "3"]);
            std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
            net.json(&["node", "recover", "--dir", "node3"]);
            net.succeed(&["testnet", "start", "3"]);
        },
        found: &[("node3", "learner")],
        cause: "not admitted to vote",
        action: "node recover",
        undone: do_nothing,
    },
];

/// `quorate why` reports each fault with its cause and a suggested action. The report disappears
/// once the test has undone the fault.
#[test]
fn twelve_faults_are_named() {
    let place = Place::new();
    let net = place.testnet_with_links();
    net.json(&["kv", "put", "a", "b"]);
    for fault in FAULTS {
        until_found(&net, &[]);
        (fault.done)(&net);
        let named = || found(&why(&net).1) == fault.found;
        until(&format!("{}: {:?} is found", fault.what, fault.found), named);
        let (exit, document) = why(&net);
        let first = &document["findings"][0];
        assert_eq!(exit, 10, "{}: {document}", fault.what);
        let says = |field: &str, word: &str| first[field].as_str().unwrap().contains(word);
        assert!(says("cause", fault.cause), "{}: {document}", fault.what);
        assert!(says("action", fault.action), "{}: {document}", fault.what);
        (fault.undone)(&net);
    }
}

/// The replica restarts from an old copy of its data. The copy lacks the latest votes, so the
/// replica must not vote.
#[test]
fn a_replica_that_forgot_its_votes_is_named() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let operations = r#"{"operations": [{"put": {"key": "a", "value": "1"}}]}"#;
    std::fs::write(net.dir().join("operations.json"), operations).unwrap();
    let signed = net.json(&["tx", "submit", "--file", "operations.json", "--dry-run"]);
    let hex = signed["hex"].as_str().unwrap();
    net.json(&["tx", "submit", "--hex", hex]);
    until("all replicas have the same blocks", || all_equal(&net));
    let status = net.json(&["status"]);
    let endpoint = status["nodes"][1]["api"].as_str().unwrap();
    net.succeed(&["testnet", "kill", "1"]);
    let (data, old) = (net.dir().join("node1/data"), net.dir().join("old"));
    copy(&data, &old);
    net.succeed(&["testnet", "start", "1"]);
    until("node1 votes again", || net.run(&["-q", "status"]).status.success());
    // Make node1 cast new votes, so that the copy of its data directory becomes outdated. While
    // node2 is down, no write can commit without node1's votes.
    net.succeed(&["testnet", "kill", "2"]);
    for number in 0..3 {
        net.json(&["kv", "put", "a", &number.to_string()]);
    }
    net.succeed(&["testnet", "start", "2"]);
    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "kill", "1"]);
    copy(&old, &data);
    net.succeed(&["testnet", "start", "1"]);
    let (exit, document) = until_found(&net, &[("node1", "learner")]);
    assert_eq!(exit, 10, "{document}");
    // A learner accepts no new transactions, but still reports the outcome of an old transaction.
    let again = ["-e", endpoint, "--genesis", "genesis.toml", "tx", "submit", "--hex", hex];
    assert_eq!(net.json(&again)["txid"], signed["txid"]);
}
