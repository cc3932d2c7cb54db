//! Tests commands that watch the ledger.

use crate::waiting::held_commands::{hold, written_numbers};
use serde_json::Value;
use std::fs::File;
use std::process::Stdio;
use support::harness::{Place, is_alive, until};

/// Every gateway is killed once. The watch must neither lose nor repeat an event.
#[test]
fn a_watch_survives_its_gateway() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "job/before", "0"]);
    let seen = net.dir().join("seen");
    let mut watch = net
        .command(&["-q", "-o", "jsonl", "kv", "watch", "--prefix", "job/", "--from", "1"])
        .stdout(File::create(&seen).unwrap())
        .spawn()
        .unwrap();
    let events = || -> Vec<Value> {
        let text = std::fs::read_to_string(&seen).unwrap();
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    };
    until("the watch reports the existing key", || events().len() == 1);
    for node in ["0", "1", "2", "3"] {
        net.succeed(&["testnet", "kill", node]);
        net.json(&["kv", "put", &format!("job/{node}"), "1"]);
        net.json(&["kv", "put", "other", "1"]);
        net.succeed(&["testnet", "start", node]);
        until("all vote", || net.status().0);
    }
    net.json(&["kv", "delete", "job/0"]);
    until("the watch reports all six events", || events().len() == 6);
    let received: Vec<_> =
        events().iter().map(|event| (event["key"].clone(), event["event"].clone())).collect();
    let expected = [
        ("job/before", "put"),
        ("job/0", "put"),
        ("job/1", "put"),
        ("job/2", "put"),
        ("job/3", "put"),
        ("job/0", "delete"),
    ];
    assert_eq!(received, expected.map(|(key, event)| (key.into(), event.into())));
    crate::tools::commands::check(&place, &events()[0]);
    watch.kill().unwrap();
    watch.wait().unwrap();
}

#[test]
fn a_watch_runs_a_command_for_a_change() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let height = net.json(&["kv", "put", "config", "old"])["height"].as_u64().unwrap();
    let from = (height + 1).to_string();
    let script =
        "echo $QUORATE_WATCH_EVENT $QUORATE_WATCH_KEY $QUORATE_WATCH_VALUE $QUORATE_WATCH_REV > event";
    let watch = net
        .command(&["-q", "kv", "watch", "config", "--from", &from, "--once", "--", "sh", "-c", script])
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let put = net.json(&["kv", "put", "config", "new"]);
    assert!(watch.wait_with_output().unwrap().status.success());
    let event = std::fs::read_to_string(net.dir().join("event")).unwrap();
    assert_eq!(event.trim(), format!("put config new {}.{}", put["height"], put["index"]));
    let endless = "sleep 1000 & echo $$ $! > new; mv new pids; wait";
    let mut watch = hold(&net, &["kv", "watch", "config", "--from", &from], endless)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let pids = written_numbers(&net.dir().join("pids"), &mut watch);
    watch.kill().unwrap();
    watch.wait().unwrap();
    until("the command ends with the watch", || !pids.iter().any(|pid| is_alive(*pid)));
}
