//! Tests `quorate verify` on the data of running and stopped replicas.

use serde_json::Value;
use std::path::PathBuf;
use support::harness::{Net, Place, same_in_all, until};
use support::load::Load;

fn verified(net: &Net<'_>, node: &str, options: &[&str]) -> Value {
    let document = net.json(&[&["verify", node], options].concat());
    assert_eq!(document["valid"], true, "{document}");
    assert_eq!(document["signers"].as_array().map(Vec::len), Some(4), "{document}");
    document
}

fn blocks_of(net: &Net<'_>, node: &str) -> PathBuf {
    net.dir().join(node).join("data/blocks/0000000000000001.blk")
}

fn refused(net: &Net<'_>, node: &str) -> String {
    let output = net.run(&["-o", "json", "-q", "verify", node]);
    assert_eq!(output.status.code(), Some(6), "{}", String::from_utf8_lossy(&output.stdout));
    let document: Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(document["code"], "Q0603");
    document["why"].as_str().unwrap().to_owned()
}

const CHECKPOINT_EVERY: u64 = 16;

/// Starts a testnet, and sends it transactions for a while. Waits until all replicas have executed
/// the same blocks. Also waits until they have stored the state of the last checkpoint, which they
/// do later, in the background.
fn at_rest(place: &Place) -> Net<'_> {
    let net = place.testnet(&["--checkpoint-every", &CHECKPOINT_EVERY.to_string()]);
    // Wait until 400 transactions have committed, rather than for a fixed time. In a fixed time, a
    // slow machine might produce too few blocks.
    let load = Load::start(&net, 4);
    load.progress(400);
    load.stop();
    until("all replicas have executed the same blocks and stored the state of the last checkpoint", || {
        same_in_all(&net, "executed").is_some_and(|executed| {
            same_in_all(&net, "local_checkpoint") == Some(executed - executed % CHECKPOINT_EVERY)
        })
    });
    net
}

#[test]
fn a_stored_ledger_is_verified_with_nothing_but_the_genesis() {
    let place = Place::new();
    let net = at_rest(&place);
    let running = verified(&net, "node0", &[]);
    assert!(running["state"].as_str().unwrap().starts_with("after block "), "{running}");
    assert!(running["transactions"].as_u64() > Some(100), "{running}");
    place.succeed(&["testnet", "down", "net"]);
    let heads: Vec<Value> = (0..4)
        .map(|node| {
            let document = verified(&net, &format!("node{node}"), &["--replay"]);
            assert!(document["state"].as_str().unwrap().starts_with("after block "), "{document}");
            assert_eq!(document["replayed"], true);
            document["transactions"].clone()
        })
        .collect();
    assert!(heads.iter().all(|transactions| transactions == &heads[0]), "{heads:?}");

    // Change one byte in the middle of the block file.
    let file = blocks_of(&net, "node1");
    let whole = std::fs::read(&file).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    std::fs::write(&file, damaged).unwrap();
    let why = refused(&net, "node1");
    assert!(why.contains("is damaged at byte") && why.contains("blocks up to"), "{why}");
    // Cut off most of the block file, so that the blocks end below the height of the stored state.
    std::fs::write(&file, &whole[..whole.len() / 8]).unwrap();
    let why = refused(&net, "node1");
    assert!(why.contains("the blocks end at"), "{why}");
    std::fs::write(&file, &whole).unwrap();
    verified(&net, "node1", &[]);

    // `verify` must fail if it is given the genesis of another ledger.
    place.succeed(&["testnet", "new", "other", "--base-port", "0"]);
    let other = place.path("other/genesis.toml");
    let output = net.run(&["-o", "json", "-q", "--genesis", other.to_str().unwrap(), "verify", "node1"]);
    assert_eq!(output.status.code(), Some(6));
}

#[test]
fn equal_ledgers_compare_as_equal() {
    let place = Place::new();
    let net = at_rest(&place);
    place.succeed(&["testnet", "down", "net"]);
    let same = net.json(&["verify", "compare", "node0", "node1"]);
    assert_eq!(same["equal"], true, "{same}");
    assert!(same["state"].as_str().unwrap().starts_with("equal after block "), "{same}");
}

/// The ledger in this test has only one replica. That replica restarts from the same genesis with
/// an empty data directory, and so signs a second, different history.
#[test]
fn two_signed_histories_are_named() {
    let place = Place::new();
    // Under an older genesis, block 1 has a transaction.
    let net = place.testnet(&["-n", "1", "--allow-crash-only", "--first-rules"]);
    net.json(&["kv", "put", "a", "first"]);
    place.succeed(&["testnet", "down", "net"]);
    let (data, first) = (net.dir().join("node0/data"), net.dir().join("first"));
    std::fs::rename(&data, &first).unwrap();
    place.succeed(&["node", "init", "--dir", "net/node0"]);
    net.up();
    net.json(&["kv", "put", "a", "second"]);
    place.succeed(&["testnet", "down", "net"]);
    verify_alone(&net, "first");
    verify_alone(&net, "node0");
    let output = net.run(&["-o", "json", "-q", "verify", "compare", "first", "node0"]);
    assert_eq!(output.status.code(), Some(6), "{}", String::from_utf8_lossy(&output.stdout));
    let document: Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(document["what"], "first and node0 differ from block 1 on");
    let why = document["why"].as_str().unwrap();
    assert!(why.contains("transaction 0") && why.matches("signed by node0").count() == 2, "{why}");
    assert!(document["fix"][0].as_str().unwrap().starts_with("both are signed"), "{document}");
}

fn verify_alone(net: &Net<'_>, node: &str) {
    let document = net.json(&["verify", node]);
    assert_eq!((document["valid"].as_bool(), document["signers"][0].as_str()), (Some(true), Some("node0")));
}

#[test]
fn a_directory_without_a_ledger_is_refused() {
    let place = Place::new();
    place.succeed(&["testnet", "new", "net", "--base-port", "0"]);
    std::fs::create_dir(place.path("net/empty")).unwrap();
    let failed = place.fail(&["--genesis", "net/genesis.toml", "verify", "net/empty"], 1);
    assert!(failed["what"].as_str().unwrap().contains("holds no ledger"), "{failed}");
    place.fail(&["--genesis", "net/genesis.toml", "verify", "net/nowhere"], 1);
    let fresh = place.succeed(&["-o", "json", "--genesis", "net/genesis.toml", "verify", "net/node0"]);
    let document: Value = serde_json::from_str(&fresh).unwrap();
    assert_eq!((document["blocks"].as_u64(), document["state"].as_str()), (Some(0), Some("none is stored")));
}
