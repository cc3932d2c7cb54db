//! The previous release runs on the data directories that this program makes.

use super::{Mixed, OLD, THIS};
use crate::operate::reopening::{client_of, json, until_it_commits};
use crate::promises::released_clients::{old, old_testnet};
use std::process::Stdio;
use support::harness::{Net, Place, all_equal, same_in_all, until, words};

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn the_old_program_runs_on_new_restored_recovered_and_reopened_directories() {
    let place = Place::new();
    let net = old_testnet(&place);
    std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
    json(&net, "node init --dir node3");
    let mut mixed = Mixed::of(net, [THIS, THIS, THIS, OLD]);
    let net = Net { place: &place };
    json(&net, "rules raise");
    // A frame of this length gets the quick checksum.
    let long = "x".repeat(2_000);
    json(&net, &format!("topic append log {long}"));
    until("a checkpoint is stable", || {
        json(&net, "kv put filler 1");
        same_in_all(&net, "stable_checkpoint").is_some_and(|stable| stable >= 32)
    });
    json(&net, "backup create saved --dir node0");

    for (node, line) in [(1, "backup restore saved"), (2, "node recover")] {
        mixed.stop(node);
        json(&net, &format!("node set-aside --dir node{node}"));
        json(&net, &format!("{line} --dir node{node}"));
        mixed.run(node, OLD);
        let admit = format!("node recover --dir node{node}");
        until("the node follows", || net.run(&words(&admit)).status.success());
        until("all vote", || net.status().0 && all_equal(&net));
    }
    assert!(old(&net, &format!("-e {} topic read log", net.api(1))).contains(&long));
    mixed.verify_ledger();
    old(&net, "verify node1 --replay");

    json(&net, "reopen all node0 node1 node2 node3 --out new --yes");
    old(&net, "verify new/node0 --genesis new/genesis.toml");
    let mut reopened = Mixed { net: Net { place: &place }, replicas: Vec::new() };
    for node in 0..4 {
        let mut command = reopened.command(OLD, &["node", "run", "--dir", &format!("new/node{node}")]);
        reopened.replicas.push(Some(command.stderr(Stdio::null()).spawn().unwrap()));
    }
    let client = client_of("new");
    until_it_commits(&net, &client);
    assert!(old(&net, &format!("{client} topic read log")).contains(&long));
}
