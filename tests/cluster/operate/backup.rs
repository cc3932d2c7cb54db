//! Creates backups of running and stopped nodes, verifies them, and restores replicas from them.

use crate::tools::commands::check;
use std::path::Path;
use support::harness::{Place, all_equal, until};
use support::load::Load;

/// Damages a file.
type Damage = fn(&Path);

fn flip(file: &Path) {
    let mut bytes = std::fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(file, bytes).unwrap();
}

fn halve(file: &Path) {
    let bytes = std::fs::read(file).unwrap();
    std::fs::write(file, &bytes[..bytes.len() / 2]).unwrap();
}

#[test]
fn a_backup_grows_under_load_and_a_replica_is_made_from_it() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let put = net.json(&["kv", "put", "first", "1"]);
    let load = Load::start(&net, 4);
    load.progress(400);
    let created = net.json(&["backup", "create", "copy", "--dir", "node1"]);
    check(&place, &created);
    load.progress(400);
    let added = net.json(&["backup", "create", "copy", "--dir", "node1"]);
    let height = |made: &serde_json::Value| made["height"].as_u64().unwrap();
    assert!(height(&added) > height(&created), "{added}");
    assert_eq!(added["had"], created["height"], "the second backup copies only new blocks");
    let verified = net.json(&["backup", "verify", "copy", "--replay"]);
    assert_eq!(
        (verified["valid"].as_bool(), verified["blocks"].as_u64()),
        (Some(true), Some(height(&added)))
    );
    assert_eq!(verified["certified"], verified["blocks"], "certificates prove the whole backup");
    assert_eq!(verified["state"], format!("after block {}", added["checkpoint"]));
    // Node2 loses its data directory. Restore the directory from the backup of another replica.
    net.succeed(&["testnet", "kill", "2"]);
    let there = net.run(&["backup", "restore", "copy", "--dir", "node2"]);
    assert!(!there.status.success(), "nothing is overwritten");
    std::fs::remove_dir_all(net.dir().join("node2/data")).unwrap();
    let restored = net.json(&["backup", "restore", "copy", "--dir", "node2"]);
    check(&place, &restored);
    assert_eq!(restored["height"], added["height"]);
    net.succeed(&["testnet", "start", "2"]);
    let replica = |node: usize| net.status().1["nodes"][node].clone();
    until("node2 follows", || {
        let executed = |node: usize| replica(node)["executed"].as_u64().unwrap_or(0);
        executed(2) > height(&added) && executed(2) + 20 > executed(0)
    });
    assert_eq!(replica(2)["state"], "learner", "node2 does not know its earlier votes");
    // The restored replica has every block since block 1, and can look up old transactions.
    let own = net.json(&["node", "status", "--dir", "node2"])["nodes"][0]["api"].as_str().unwrap().to_owned();
    let alone = ["-e", own.trim_start_matches("http://"), "--genesis", "genesis.toml"];
    let status = net.json(&[&alone[..], &["tx", "status", put["txid"].as_str().unwrap()]].concat());
    assert_eq!((&status["outcome"], &status["height"]), (&put["outcome"], &put["height"]));
    load.progress(50);
    until("the members admit the restored replica", || {
        let arguments =
            ["--timeout", "60s", "node", "recover", "--dir", "node2", "--key", "keys/operator.pem"];
        net.run(&arguments).status.success()
    });
    until("node2 votes", || replica(2)["state"] == "normal" && replica(2)["epoch"] == 1);
    // Check that node2 really votes. With node3 down, nothing commits without node2.
    net.succeed(&["testnet", "kill", "3"]);
    load.progress(100);
    net.succeed(&["testnet", "start", "3"]);
    load.stop();
    until("all replicas have the same blocks", || all_equal(&net));
    // A new epoch began when the members admitted the restored node2. The next backup must include
    // blocks from that epoch.
    let later = net.json(&["backup", "create", "copy", "--dir", "node1"]);
    assert_eq!((&later["epoch"], &later["missing"]), (&1.into(), &0.into()), "{later}");
    net.succeed(&["backup", "verify", "copy"]);
    net.succeed(&["testnet", "kill", "3"]);
    std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
    assert_eq!(net.json(&["backup", "restore", "copy", "--dir", "node3"])["height"], later["height"]);
    net.succeed(&["testnet", "start", "3"]);
    until("node3 follows in the new epoch", || replica(3)["state"] == "learner" && replica(3)["epoch"] == 1);
    net.succeed(&["testnet", "down"]);
    let verified = net.json(&["verify", "node2", "--replay"]);
    assert_eq!(
        (verified["valid"].as_bool(), verified["pruned"].as_u64()),
        (Some(true), Some(0)),
        "{verified}"
    );
}

#[test]
fn a_damaged_or_empty_backup_is_refused() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, 4);
    load.progress(400);
    load.stop();
    net.succeed(&["testnet", "down"]);
    net.succeed(&["backup", "create", "copy", "--dir", "node0"]);
    net.succeed(&["backup", "verify", "copy"]);
    let refused = |arguments: &[&str]| {
        let output = net.run(&[&["-o", "json", "-q"], arguments].concat());
        assert!(!output.status.success(), "{arguments:?}");
        serde_json::from_slice::<serde_json::Value>(&output.stderr).unwrap()
    };
    std::fs::remove_dir_all(net.dir().join("node1/data")).unwrap();
    // `backup restore` refuses a damaged backup and restores no part of it.
    let damages: [(&str, Damage); 3] = [
        ("blocks/0000000000000001.blk", flip),
        ("blocks/0000000000000001.blk", halve),
        ("state.redb", halve),
    ];
    for (file, damage) in damages {
        let path = net.dir().join("copy").join(file);
        let whole = std::fs::read(&path).unwrap();
        damage(&path);
        let failure = refused(&["backup", "restore", "copy", "--dir", "node1"]);
        assert_eq!(failure["code"], "Q0603", "{file}: {failure}");
        assert!(!net.dir().join("node1/data").exists(), "{file}");
        std::fs::write(&path, whole).unwrap();
    }
    net.succeed(&["backup", "restore", "copy", "--dir", "node1"]);
    let again = refused(&["backup", "restore", "copy", "--dir", "node1"]);
    assert!(again["what"].as_str().unwrap().contains("exists already"), "{again}");
    // `backup verify` refuses a directory that holds no state, because such a directory cannot
    // restore a node.
    let empty = place.path("empty");
    std::fs::create_dir_all(empty.join("blocks")).unwrap();
    let failure = refused(&["backup", "verify", empty.to_str().unwrap()]);
    assert!(failure["what"].as_str().unwrap().contains("no state"), "{failure}");
    net.up();
}

/// A ledger with few transactions may have no checkpoint for weeks. Even without a checkpoint, a
/// backup must contain all of the node's confirmed transactions. This also holds if the node was
/// killed before the backup was made.
#[test]
fn a_young_ledger_is_backed_up_and_restored() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let put = |key: &str| net.json(&["kv", "put", key, "1"]);
    let first = put("first");
    let made = net.json(&["backup", "create", "copy", "--dir", "node1"]);
    check(&place, &made);
    let height = |document: &serde_json::Value| document["height"].as_u64().unwrap();
    assert!(height(&made) >= height(&first), "{made}");
    assert_eq!((&made["missing"], &made["checkpoint"]), (&0.into(), &0.into()));
    net.succeed(&["testnet", "kill", "2"]);
    let second = put("second");
    let killed = net.json(&["backup", "create", "of-killed", "--dir", "node2"]);
    assert!(height(&killed) >= height(&first) && height(&killed) < height(&second), "{killed}");
    assert!(killed["missing"].as_u64() >= Some(1), "the other nodes have newer blocks: {killed}");
    let added = net.json(&["backup", "create", "copy", "--dir", "node1"]);
    assert!(height(&added) >= height(&second), "{added}");
    let verified = net.json(&["backup", "verify", "copy", "--replay"]);
    assert_eq!((&verified["certified"], &verified["blocks"]), (&added["height"], &added["height"]));
    std::fs::remove_dir_all(net.dir().join("node2/data")).unwrap();
    let restored = net.json(&["backup", "restore", "copy", "--dir", "node2"]);
    assert_eq!(restored["height"], added["height"]);
    net.succeed(&["testnet", "start", "2"]);
    let executed = |node: usize| net.status().1["nodes"][node]["executed"].as_u64().unwrap_or(0);
    let third = put("third");
    until("node2 follows", || executed(2) >= height(&third));
    net.succeed(&["testnet", "down"]);
    let verified = net.json(&["verify", "node2", "--replay"]);
    assert_eq!((&verified["valid"], &verified["pruned"]), (&true.into(), &0.into()), "{verified}");
}
