//! Tests reads of a ledger whose replicas have pruned old blocks, while one of them is down.

use crate::support::harness::{Place, until};
use serde_json::Value;
use std::io::Write;

#[test]
fn reads_name_pruned_blocks_while_a_replica_is_down() {
    let place = Place::beside_others(154);
    let net = place.new_testnet(&["--checkpoint-every", "16"]);
    for node in 0..4 {
        let config =
            std::fs::File::options().append(true).open(net.dir().join(format!("node{node}/quorate.toml")));
        config.unwrap().write_all(b"\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n").unwrap();
    }
    net.up();
    let first = net.json(&["topic", "append", "log", "first"]);
    std::fs::write(net.dir().join("large"), vec![0; 120_000]).unwrap();
    let has_first = |node| {
        let show = [
            "--genesis",
            "genesis.toml",
            "-e",
            &net.api(node),
            "block",
            "show",
            &first["height"].to_string(),
        ];
        !String::from_utf8_lossy(&net.run(&show).stderr).contains("Q0509")
    };
    net.json(&["kv", "put", "worker/1", "up", "--ttl", "1d"]);
    for round in 0.. {
        assert!(round < 20, "the replicas do not prune");
        (0..8).for_each(|_| drop(net.json(&["kv", "put", "large", "--file", "large"])));
        if !(0..4).any(has_first) {
            break;
        }
    }
    let from = (net.json(&["kv", "put", "doc", "signed"])["height"].as_u64().unwrap() + 1).to_string();
    net.succeed(&["testnet", "kill", &((net.primary() + 1) % 4).to_string()]);

    let history = net.json(&["kv", "history", "doc"]);
    assert!(
        history["writes"][0]["value"] == "signed" && history["complete_from"].as_u64() > Some(1),
        "{history}"
    );
    for arguments in [
        &["block", "show", "1"][..],
        &["block", "list", "--from-block", "1"],
        &["block", "watch", "--from-block", "1"],
        &["kv", "watch", "doc", "--from-block", "2"],
        &["topic", "watch", "log", "--from", "1"],
        &["topic", "read", "log"],
        &["topic", "read", "log", "--consistency", "proven"],
        &["tx", "show", first["txid"].as_str().unwrap()],
    ] {
        assert_eq!(net.fail(arguments, 3)["code"], "Q0509", "{arguments:?}");
    }
    assert_eq!(net.fail(&["block", "show", "100000"], 3)["code"], "Q0506");
    let kept = net.json(&["block", "list", "--limit", "1000"]);
    let heights = Vec::from_iter(kept["blocks"].as_array().unwrap().iter().map(|one| one["height"].as_u64()));
    assert!(heights[0] > Some(1) && heights.is_sorted() && kept["more"] == false, "{kept}");

    // A watch warns only if a key may have expired and left the state.
    let watch = || {
        let output =
            net.run(&["-o", "json", "kv", "watch", "--prefix", "worker/", "--from-block", &from, "--once"]);
        let event: Value = serde_json::from_slice(&output.stdout).unwrap();
        (event["may_miss_expiries"] == false, String::from_utf8(output.stderr).unwrap())
    };
    net.json(&["kv", "put", "worker/2", "up"]);
    assert_eq!(watch(), (true, String::new()));
    net.json(&["kv", "put", "worker/3", "up", "--ttl", "1ms"]);
    until("the key has expired", || !net.run(&["kv", "get", "worker/3"]).status.success());
    net.json(&["kv", "put", "other", "1"]);
    let (is_complete, said) = watch();
    assert!(!is_complete && said.contains("may miss the expiry"), "{said}");
}
