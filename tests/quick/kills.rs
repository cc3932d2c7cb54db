//! Kills replicas, and checks receipts and ledgers afterwards.

use support::harness::{Place, until};
use support::writes::{put, verify_ledger};

#[test]
fn killed_primaries_are_replaced_and_come_back() {
    let place = Place::new();
    let net = place.testnet(&[]);
    for round in 0..3 {
        put(&net, 2 * round);
        let primary = net.primary().to_string();
        net.json(&["kv", "put", "warm", "up"]);
        net.succeed(&["testnet", "kill", &primary]);
        put(&net, 2 * round + 1);
        net.succeed(&["testnet", "start", &primary]);
        until("the restarted replica votes again", || net.run(&["-q", "status"]).status.success());
    }
    verify_ledger(&net, 6);
}

#[test]
fn killing_all_replicas_loses_no_acknowledged_write() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "4"]);
    let mut height = 0;
    for round in 0..4 {
        for step in 0..3 {
            let higher = put(&net, 3 * round + step);
            assert!(higher > height, "the new block must follow the blocks from before the restart");
            height = higher;
        }
        for node in ["0", "1", "2", "3"] {
            net.succeed(&["testnet", "kill", node]);
        }
        for node in ["0", "1", "2", "3"] {
            net.succeed(&["testnet", "start", node]);
        }
        until("all vote again", || net.run(&["-q", "status"]).status.success());
    }
    verify_ledger(&net, 12);
}
