//! Lets replicas repair themselves while they have the only copy of some blocks (D9, P5).

use crate::operate::reopened::{NEW, start};
use serde_json::Value;
use std::path::PathBuf;
use support::harness::{Net, Place, copy, until};
use support::process::Process;
use support::scrape::get;

/// A stopped pair with small block files. The `pruning` nodes keep `retain` blocks.
fn pair<'p>(place: &'p Place, pruning: &[usize], retain: u64) -> Net<'p> {
    let net = place.new_testnet(&["--standby", "--checkpoint-every", "4"]);
    for node in 0..2 {
        let path = net.dir().join(format!("node{node}/quorate.toml"));
        let retained =
            if pruning.contains(&node) { format!("retain-blocks = {retain}") } else { String::new() };
        let config = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, format!("{config}\n[storage]\nblock-file-mib = 1\n{retained}\n")).unwrap();
    }
    net
}

fn status(net: &Net<'_>, node: usize) -> Value {
    serde_json::from_str(get(&net.api(node), "/v1/status").split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn put(net: &Net<'_>, key: &str, value: &str) -> u64 {
    net.json(&["kv", "put", key, value])["height"].as_u64().unwrap()
}

fn files(net: &Net<'_>, folder: &str, part: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir(net.dir().join(folder)).unwrap().map(Result::unwrap);
    all.filter(|file| file.file_name().to_string_lossy().contains(part)).map(|file| file.path()).collect()
}

/// Writes until `node` has pruned its first block file.
fn prune(net: &Net<'_>, node: usize) {
    (0..9).for_each(|_| _ = put(net, "large", &"x".repeat(120_000)));
    let base = net.dir().join(format!("node{node}/data/blocks/base"));
    until("the node prunes", || put(net, "large", "") > 0 && base.exists());
}

fn stop_standby(net: &Net<'_>, standby: Process) {
    until("the standby has every block", || status(net, 1)["certified"] == status(net, 0)["executed"]);
    drop(standby);
}

/// Lets the primary write past two checkpoints, and then stops it and destroys its state.
fn write_alone_and_lose_state(net: &Net<'_>, primary: Process) {
    net.json(&["topic", "append", "log", "alone"]);
    put(net, "paid", "yes");
    (0..8).for_each(|_| _ = put(net, "other", "1"));
    drop(primary);
    std::fs::write(net.dir().join("node0/data/state/checkpoint"), "lost").unwrap();
}

/// Waits until the first finding of `why` has this phase and `text`. Returns the whole document.
fn until_found(net: &Net<'_>, phase: &str, text: &str) -> Value {
    let mut why = Value::Null;
    until(phase, || {
        why = serde_json::from_slice(&net.run(&["-o", "json", "why"]).stdout).unwrap_or_default();
        why["findings"][0]["phase"] == phase && why["findings"][0].to_string().contains(text)
    });
    why
}

fn has_the_writes(net: &Net<'_>, options: &[&str]) {
    let ask = |arguments: &[&str]| net.json(&[options, arguments].concat());
    ask(&["kv", "put", "after", "1"]);
    assert_eq!(ask(&["kv", "get", "paid"])["value"], "yes");
    assert_eq!(ask(&["topic", "read", "log"])["entries"][0]["entry"], "alone");
}

#[test]
fn d9_a_primary_executes_its_own_blocks_on_the_state_of_the_standby() {
    let place = Place::new();
    let net = pair(&place, &[0, 1], 2);
    let [primary, standby] = ["node0", "node1"].map(|node| start(&net, node, &[]));
    prune(&net, 1);
    stop_standby(&net, standby);
    write_alone_and_lose_state(&net, primary);
    let primary = start(&net, "node0", &[]);
    until_found(&net, "lost-blocks", "start node1");
    drop(primary);
    assert!(net.json(&["verify", "node0"])["warnings"].to_string().contains("set aside"));
    assert_eq!(net.fail(&["backup", "create", "empty", "--dir", "node0"], 7)["code"], "Q0503");
    ["0", "1"]
        .iter()
        .for_each(|at| copy(&net.dir().join(format!("node{at}")), &net.dir().join(format!("copy{at}"))));

    let nodes = ["node0", "node1"].map(|node| start(&net, node, &[]));
    has_the_writes(&net, &[]);
    until("the spare files are gone", || {
        put(&net, "other", "2") > 0 && files(&net, "node0/data/blocks", "kept").is_empty()
    });
    drop(nodes);

    net.succeed(&["reopen", "all", "copy0", "copy1", "--out", "new", "--yes"]);
    let _new = start(&net, "new/node0", &[]);
    has_the_writes(&net, &NEW);
}

#[test]
fn d9_why_sees_that_nobody_has_the_blocks_and_a_backup_closes_the_gap() {
    let place = Place::new();
    let net = pair(&place, &[0, 1], 2);
    let primary = start(&net, "node0", &[]);
    prune(&net, 0);
    net.succeed(&["backup", "create", "copy", "--dir", "node0"]);
    write_alone_and_lose_state(&net, primary);
    let nodes = ["node0", "node1"].map(|node| start(&net, node, &[]));
    let why = until_found(&net, "lost-blocks", "waiting does not help").to_string();
    assert!(!why.contains("without further action"), "{why}");
    drop(nodes);
    net.succeed(&["reopen", "all", "node0", "node1", "copy", "--out", "new", "--yes"]);
    let _new = start(&net, "new/node0", &[]);
    has_the_writes(&net, &NEW);
}

#[test]
fn d9_a_fetched_state_costs_no_block_that_the_peers_have_pruned() {
    let place = Place::new();
    let net = pair(&place, &[0], 2);
    let [_primary, standby] = ["node0", "node1"].map(|node| start(&net, node, &[]));
    net.json(&["topic", "append", "log", "oldest"]);
    until("the standby has the entry", || get(&net.api(1), "/v1/topics/log?read=local").contains("oldest"));
    prune(&net, 0);
    stop_standby(&net, standby);
    // A replica that has missed the end of an epoch fetches a state.
    net.json(&["member", "rotate", "--dir", "node0", "--key", "keys/operator.pem", "--wait"]);
    copy(&net.dir().join("node0/data/handovers"), &net.dir().join("node1/data/handovers"));
    let _standby = start(&net, "node1", &[]);
    let logged = |text| std::fs::read_to_string(net.dir().join("node1/run.log")).unwrap().contains(text);
    until("the standby has its history back", || logged("state_installed") && logged("the blocks from 1 on"));
    assert!(get(&net.api(1), "/v1/topics/log?read=local").contains("oldest"));
    until("the spare files are gone", || files(&net, "node1/data/blocks", "kept").is_empty());
}

#[test]
fn p5_why_names_two_histories_and_its_advice_saves_the_earlier_one() {
    // The new history is shorter than the earlier one, as long, longer, or in a later epoch.
    for length in [2, 6, 13, 7] {
        let place = Place::new();
        let net = pair(&place, &[], 0);
        let [primary, standby] = ["node0", "node1"].map(|node| start(&net, node, &[]));
        net.json(&["topic", "append", "log", "alone"]);
        while put(&net, "paid", "yes") < 6 {}
        net.succeed(&["backup", "create", "copy", "--dir", "node0"]);
        net.succeed(&["backup", "create", "of-standby", "--dir", "node1"]);
        drop((primary, standby));
        std::fs::remove_dir_all(net.dir().join("node0/data")).unwrap();
        std::fs::remove_dir_all(place.path("home")).unwrap_or_default();
        net.succeed(&["node", "init", "--dir", "node0"]);
        let primary = start(&net, "node0", &[]);
        while put(&net, "paid", "no") < length {}
        if length == 7 {
            net.json(&["member", "rotate", "--dir", "node0", "--key", "keys/operator.pem", "--wait"]);
        }
        let refused = net.fail(&["backup", "create", "copy", "--dir", "node0"], 6).to_string();
        assert!(refused.contains("two histories"), "{refused}");
        assert_eq!(net.json(&["backup", "verify", "copy"])["certified"], 6);

        let standby = start(&net, "node1", &[]);
        let why = until_found(&net, "two-histories", "keep the data directory of node1");
        assert!(
            why["verdict"].to_string().contains("two histories") && !why.to_string().contains("restart"),
            "{why}"
        );
        drop((primary, standby));
        let command = why["findings"][0]["action"].as_str().unwrap().split_once("run: quorate ").unwrap().1;
        net.succeed(&Vec::from_iter(command.split(' ').chain(["--yes"])));
        let _new = ["new/node0", "new/node1"].map(|node| start(&net, node, &[]));
        has_the_writes(&net, &NEW);
    }
}
