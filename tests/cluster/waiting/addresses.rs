//! Tests that a wrong address shows, at its proposal and in the log of whoever dials it.

use crate::operate::by_hand::Nodes;
use std::fs::{File, read_to_string};
use support::harness::{Place, until, words};

#[test]
fn a_proposal_warns_of_an_address_at_which_no_node_answers() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let warnings = |options: String| {
        let output = net.run(&words(&format!("member address node0 {options}")));
        assert!(output.status.success(), "{output:?}");
        let said = String::from_utf8(output.stderr).unwrap();
        String::from_iter(said.lines().filter(|line| line.starts_with("warning:")))
    };
    let nowhere = format!("http://{}:9", place.host(2));
    assert!(
        warnings(format!("--api {nowhere}"))
            .contains(&format!("no node of this ledger answers at {nowhere}"))
    );
    // No name server hears of a name with so long a label.
    assert!(warnings(format!("--peer {}.invalid:7238", "x".repeat(64))).contains("finds no address"));
    assert_eq!(warnings(format!("--api http://{} --peer localhost:7238", net.api(0))), "");
}

#[test]
fn the_last_member_also_says_why_it_cannot_dial() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let log = File::create(place.path("log")).unwrap();
    let _node = Nodes(vec![net.command(&words("node run --dir node3")).stderr(log).spawn().unwrap()]);
    until("the node logs a reason for each peer", || {
        read_to_string(place.path("log")).unwrap().matches("peer_unreachable").count() >= 3
    });
}
