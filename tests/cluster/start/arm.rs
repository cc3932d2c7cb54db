//! Runs the program for Arm under qemu. `.ci/platforms arm` builds it, and names it in `QUORATE_ARM`.

use crate::ledger::contracts::deploy_counter;
use serde_json::Value;
use std::fs::File;
use std::process::Command;
use support::harness::{Net, Place, all_equal, until};
use support::process::Process;

fn on_arm(net: &Net<'_>, line: &str) -> Command {
    let mut qemu = Command::new("qemu-aarch64-static");
    qemu.arg(std::env::var_os("QUORATE_ARM").expect("QUORATE_ARM is not set")).args(line.split(' '));
    qemu.current_dir(net.dir()).env("HOME", net.place.path("home"));
    qemu
}

fn json_on_arm(net: &Net<'_>, line: &str) -> Value {
    let output = on_arm(net, &format!("-o json --timeout 60s {line}")).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn both_replay_alike(net: &Net<'_>, node: &str) {
    let here = net.json(&["verify", node, "--replay"]);
    let there = json_on_arm(net, &format!("verify {node} --replay"));
    assert_eq!(there["replayed"], true, "{there}");
    assert!(there["head"].is_string() && there["blocks"].as_u64() > Some(20), "{there}");
    assert_eq!([&there["head"], &there["blocks"]], [&here["head"], &here["blocks"]]);
}

#[test]
#[ignore = "needs the program for Arm: see the top of this file"]
fn arm_replays_the_stored_ledgers_of_x86() {
    for (folder, name) in [
        ("format-1", "whole"),
        ("rules-4", "roles"),
        ("rules-5", "coord"),
        ("rules-6", "contracts"),
        ("rules-7", "trades"),
    ] {
        both_replay_alike(&Place::new().unpacked(folder, name), "node0");
    }
}

#[test]
#[ignore = "needs the program for Arm: see the top of this file"]
fn a_quorum_of_arm_and_x86_executes_a_contract() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1,2"]);
    let log = File::create(net.dir().join("node3/node.log")).unwrap();
    let arm = Process(on_arm(&net, "node run --dir node3").stderr(log).spawn().unwrap());
    until("all replicas vote", || net.status().0);
    // Without node2, each block needs the signature of node3.
    net.succeed(&["testnet", "kill", "2"]);
    deploy_counter(&net);
    for count in (1..24).step_by(2) {
        assert_eq!(net.json(&["contract", "call", "count", "a"])["output"], count.to_string());
        assert_eq!(json_on_arm(&net, "contract call count a")["output"], (count + 1).to_string());
    }
    net.succeed(&["testnet", "start", "2"]);
    until("all have the same blocks", || all_equal(&net));
    drop(arm);
    net.succeed(&["testnet", "down"]);
    both_replay_alike(&net, "node0");
    both_replay_alike(&net, "node3");
    net.succeed(&["verify", "compare", "node0", "node3"]);
}
