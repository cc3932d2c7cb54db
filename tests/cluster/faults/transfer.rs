//! Tests a replica that returns after a long outage. Its peers have pruned the blocks that it
//! needs.

use crate::ledger::http::old_blocks_are_missing;
use serde_json::{Value, json};
use support::harness::{Net, Place, all_equal, until};

/// Configures all replicas to keep few blocks, in small files, and restarts them.
pub(crate) fn with_few_blocks(net: &Net<'_>) {
    net.place.succeed(&["testnet", "down", "net"]);
    for node in 0..4 {
        let config = net.dir().join(format!("node{node}/quorate.toml"));
        let text = std::fs::read_to_string(&config).unwrap();
        std::fs::write(&config, format!("{text}\n[storage]\nretain-blocks = 10\nblock-file-mib = 1\n"))
            .unwrap();
    }
    net.up();
}

pub(crate) fn first_file(net: &Net<'_>, node: usize) -> String {
    let files = std::fs::read_dir(net.dir().join(format!("node{node}/data/blocks"))).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".blk")).min().unwrap()
}

/// Checks the `history` command after all replicas have pruned the blocks that held the test's
/// first writes. The command must list the later writes, and fail because the older history
/// is missing.
fn histories_say_what_is_missing(net: &Net<'_>) {
    let partial = |arguments: &[&str]| {
        let output = net.run(&[&["-o", "json", "-q"], arguments].concat());
        let failure: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!((output.status.code(), &failure["code"]), (Some(3), &json!("Q0509")), "{failure}");
        let fix = failure["fix"][1].as_str().and_then(|fix| fix.split_once(": ")).unwrap().1;
        let listed: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let asked = net.json(&[arguments, &Vec::from_iter(fix.split(' '))].concat());
        assert_eq!(asked["writes"], listed["writes"], "{fix}");
        listed
    };
    assert_eq!(partial(&["history", "early"])["writes"], json!([]));
    let late = partial(&["history", "late"]);
    assert_eq!(late["writes"].as_array().map(Vec::len), Some(1), "{late}");
    assert!(late["complete_from"].as_u64() > Some(1), "{late}");
    let log = partial(&["history", "--topic", "log"]);
    assert_eq!((&log["writes"][0]["value"], &log["complete_from"]), (&json!("late"), &json!(1)), "{log}");
}

#[test]
fn t1_a_replica_recovers_though_its_peers_have_pruned_the_blocks() {
    let place = Place::new();
    let net = place.testnet(&[]);
    with_few_blocks(&net);
    net.json(&["kv", "put", "early", "1"]);
    net.json(&["topic", "append", "log", "early"]);
    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "kill", "3"]);
    crate::ledger::contracts::deploy_counter(&net);
    let pruned = || (0..3).all(|node| *first_file(&net, node) > *"0000000000000002.blk");
    until("the other replicas have removed their old blocks", || {
        net.json(&["tx", "bench", "-c", "64", "-d", "2s", "--warmup", "100ms"]);
        pruned()
    });
    net.succeed(&["testnet", "start", "3"]);
    until("the replica has as many blocks as the others", || all_equal(&net));
    let log = std::fs::read_to_string(net.dir().join("node3/node.log")).unwrap();
    assert!(log.contains("state_installed"), "{log}");
    // Check that node3 votes again. With node1 down, nothing commits without node3.
    net.succeed(&["testnet", "kill", "1"]);
    assert_eq!(net.json(&["contract", "call", "count", "a"])["output"], "1");
    net.json(&["kv", "put", "late", "2"]);
    let read = net.json(&["kv", "get", "early"]);
    assert_eq!(read["value"], "1");
    let late = net.json(&["topic", "append", "log", "late"])["height"].as_u64();
    until("the replica has the late entry", || net.status().1["nodes"][3]["executed"].as_u64() >= late);
    old_blocks_are_missing(&net.api(3));
    net.succeed(&["testnet", "start", "1"]);
    until("all four vote", || all_equal(&net));
    histories_say_what_is_missing(&net);
    place.succeed(&["testnet", "down", "net"]);
    for node in 0..4 {
        let document: Value = net.json(&["verify", &format!("node{node}")]);
        assert!(document["pruned"].as_u64() > Some(0), "{document}");
    }
    assert_eq!(net.json(&["verify", "compare", "node0", "node3"])["equal"], true);
    let failed = net.run(&["-o", "json", "-q", "verify", "node3", "--replay"]);
    assert_eq!(failed.status.code(), Some(1), "a replay needs the blocks that were removed");
}
