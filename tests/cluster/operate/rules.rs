//! Tests a *raise*, which upgrades a ledger to the next version of its rules. The tests check who
//! must agree to a raise, and which versions of the program can open a data directory afterwards.

use serde_json::Value;
use support::harness::{Net, Place, all_equal, until};

const NEWEST: u64 = quorate_types::rules::NEWEST as u64;

/// For each replica, the active version of the ledger's rules and the newest version that the
/// replica's binary supports.
fn versions(net: &Net<'_>) -> Vec<(u64, u64)> {
    let (_, status) = net.status();
    let of = |node: &Value| {
        let rules = &node["rules"][0];
        (rules["active"].as_u64().unwrap_or(0), rules["known"].as_u64().unwrap_or(0))
    };
    status["nodes"].as_array().unwrap().iter().map(of).collect()
}

fn meta(net: &Net<'_>, node: usize) -> String {
    std::fs::read_to_string(net.dir().join(format!("node{node}/data/META.toml"))).unwrap()
}

#[test]
fn a_testnet_follows_the_newest_rules_once_it_is_ready() {
    let place = Place::new();
    let net = place.testnet(&[]);
    assert_eq!(versions(&net), [(NEWEST, NEWEST); 4]);
    assert!((0..4).all(|node| meta(&net, node).contains("[[rules]]")));
}

/// Raising the rules version fails while one member is down, and succeeds once that member is up.
/// Then one replica restarts before the next checkpoint, and another loses its disk. Both must
/// still follow the new rules.
#[test]
fn a_raise_needs_every_member_and_outlives_restarts_and_lost_disks() {
    let place = Place::new();
    let net = place.testnet_with_first_rules(&["--checkpoint-every", "64"]);
    assert_eq!(versions(&net), [(1, NEWEST); 4]);
    assert!((0..4).all(|node| !meta(&net, node).contains("[[rules]]")));
    net.succeed(&["testnet", "kill", "3"]);
    let refused = net.fail(&["rules", "raise"], 4);
    assert_eq!(refused["code"], "Q0702");
    assert!(refused["what"].as_str().unwrap().contains("node3"), "{refused}");
    assert_eq!(versions(&net)[..3], [(1, NEWEST); 3]);
    // Node0 has declared itself ready for the new rules, and its data directory records the
    // declaration. Node3 made no declaration, so it can still go back to an older program.
    assert!(meta(&net, 0).contains("[[rules]]") && !meta(&net, 3).contains("[[rules]]"));
    net.succeed(&["testnet", "start", "3"]);
    until("all vote", || net.status().0);
    let raised = net.json(&["rules", "raise", "--to", "2"]);
    assert_eq!(raised["version"], 2);
    net.succeed(&["kv", "put", "after", "1"]);
    net.succeed(&["testnet", "restart", "1"]);
    until("all replicas have the same blocks", || all_equal(&net));
    assert_eq!(versions(&net), [(2, NEWEST); 4]);
    // Node2 loses its data directory. It learns the active rules from the state that it fetches.
    net.succeed(&["testnet", "kill", "2"]);
    std::fs::remove_dir_all(net.dir().join("node2/data")).unwrap();
    net.succeed(&["node", "recover", "--dir", "node2"]);
    assert!(meta(&net, 2).contains("format = 5") && !meta(&net, 2).contains("[[rules]]"));
    net.succeed(&["testnet", "start", "2"]);
    until("node2 follows", || net.run(&["node", "recover", "--dir", "node2"]).status.success());
    until("node2 votes again", || all_equal(&net));
    assert!(meta(&net, 2).contains("[[rules]]"));
    net.succeed(&["testnet", "down"]);
    for node in ["node0", "node1"] {
        net.succeed(&["verify", node, "--replay"]);
    }
}

/// If raising the rules version requires two operators, a single approval changes nothing.
#[test]
fn approvals_of_several_operators_are_put_together() {
    let place = Place::new();
    let net = place.testnet_with_first_rules(&["--operators", "2"]);
    let refused = net.fail(&["rules", "raise"], 4);
    assert!(refused["why"].as_str().unwrap().contains("2 operators must approve"), "{refused}");
    let approve = |arguments: &[&str], file: &str| {
        let approved = net.json(&[&["rules", "approve"], arguments].concat());
        std::fs::write(net.dir().join(file), approved["approval"].as_str().unwrap()).unwrap();
    };
    approve(&["--key", "keys/operator.pem"], "first.txt");
    approve(&["--key", "keys/operator2.pem", "--valid-for", "2h"], "other.txt");
    let refused = net.fail(&["rules", "raise", "first.txt", "other.txt"], 1);
    assert!(refused["what"].as_str().unwrap().contains("different raises"), "{refused}");
    net.fail(&["rules", "raise", "keys/client.pem"], 1);
    approve(&["first.txt", "--key", "keys/operator2.pem"], "second.txt");
    assert_eq!(versions(&net), [(1, NEWEST); 4]);
    net.succeed(&["rules", "raise", "first.txt", "second.txt", "--key", "keys/client.pem"]);
    assert_eq!(versions(&net), [(NEWEST, NEWEST); 4]);
}
