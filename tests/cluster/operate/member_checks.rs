//! A change of members is checked against the present: who votes, and what was decided meanwhile.

use crate::operate::by_hand::Nodes;
use crate::operate::members::newcomer;
use crate::operate::proposals::{approve, has, json, propose, refusal, show, text};
use support::harness::{Net, Place, all_equal, until};
use support::pair::in_step;

const SMALL: [&str; 5] = ["--allow-crash-only", "--checkpoint-every", "4", "--operators", "2"];

#[test]
fn no_removal_leaves_the_voting_members_without_a_quorum() {
    let place = Place::new();
    let net = place.testnet(&[&["-n", "3"], &SMALL[..]].concat());
    let early = propose(&net, 1, "member remove node1");
    net.succeed(&["testnet", "kill", "2"]);
    has(&refusal(&net, 2, &format!("proposal approve {early}"), 7), &["no quorum", "node2 does not answer"]);

    std::fs::remove_dir_all(net.dir().join("node2/data")).unwrap();
    net.succeed(&["node", "recover", "--dir", "node2"]);
    net.succeed(&["testnet", "start", "2"]);
    until("node2 follows", || net.status().1["nodes"][2]["state"] == "learner");
    let through_one = format!("--genesis genesis.toml -e {} member remove node0", net.api(0));
    has(&refusal(&net, 1, &through_one, 7), &["need 2 of 2", "node2 is a learner", "--allow-no-quorum"]);
    propose(&net, 1, "member remove node0 --allow-no-quorum");

    // A wrong address costs no vote, even across the next epoch's new links: the member itself dials.
    approve(&net, 2, &propose(&net, 1, &format!("member address node1 --peer {}:9", place.address)));
    json(&net, 2, &format!("proposal approve {} --wait", propose(&net, 1, "member remove node2")));
    net.json(&["kv", "put", "a", "1"]);
}

#[test]
fn the_only_member_gets_company_before_it_leaves() {
    let place = Place::new();
    let net = place.testnet(&[&["-n", "1"], &SMALL[..]].concat());
    let mut nodes = Nodes(Vec::new());
    let add = format!("member add --dir eve --peer {}", newcomer(&net, &mut nodes, "eve", &place.host(2)));
    has(&refusal(&net, 1, &format!("{add} --replace node0"), 7), &["cannot be replaced in one step"]);
    has(&text(&net, 1, &add), &["eve joins", "warning: commits will need 2 of 2 members, and eve must"]);
    approve(&net, 2, &propose(&net, 1, "member rotate --dir node0"));
}

/// Starts `nodes` of a testnet, and raises its rules to version 6 only.
fn up_with_rules_6(net: &Net<'_>, nodes: &str) {
    net.place.succeed(&["testnet", "up", "net", "--detach", "--only", nodes]);
    until("all vote", || net.status().0);
    approve(net, 2, &propose(net, 1, "rules propose --to 6"));
}

/// Proposes to promote node1, and then gives it another peer address. Returns the id and the address.
fn overtaken_promotion(net: &Net<'_>) -> (String, String) {
    in_step(net);
    let (id, moved) = (propose(net, 1, "member promote --dir node1"), format!("{}:9", net.place.address));
    approve(net, 2, &propose(net, 1, &format!("member address node1 --peer {moved}")));
    (id, moved)
}

#[test]
fn g6_a_move_outlasts_the_proposals_and_requests_from_before_it() {
    let place = Place::new();
    let net = place.testnet(&[&["--standby"], &SMALL[..]].concat());
    let other_move = format!("member address node1 --peer {}:8", place.address);
    let waiting = propose(&net, 2, &other_move);
    let (promotion, moved) = overtaken_promotion(&net);
    let why = "a later decision has set the peer address of node1";
    has(&show(&net, &promotion)["obstacles"].to_string(), &[why]);
    has(&refusal(&net, 2, &format!("proposal approve {promotion}"), 4), &[why]);
    has(&refusal(&net, 1, &format!("proposal approve {waiting}"), 4), &[why]);

    approve(&net, 2, &propose(&net, 1, "member promote --dir node1"));
    assert_eq!(json(&net, 1, "member list")["members"][0]["peer"], moved);
    let request = json(&net, 1, "member request --rotate --dir node1");
    std::fs::write(net.dir().join("keys.toml"), request["request"].as_str().unwrap()).unwrap();
    approve(&net, 1, &propose(&net, 2, &other_move));
    has(&refusal(&net, 1, "member rotate keys.toml", 1), &["out of date", &format!("back to {moved}")]);
}

#[test]
fn under_earlier_rules_an_approval_does_not_undo_a_move() {
    let place = Place::new();
    let net = place.new_testnet(&[&["--standby", "--first-rules"], &SMALL[..]].concat());
    up_with_rules_6(&net, "0,1");
    let (id, moved) = overtaken_promotion(&net);
    let undone = format!("it sets the peer address of node1 from {moved} back to");
    has(&refusal(&net, 2, &format!("operator approve {id}"), 4), &[&undone, "propose it again"]);
    let again = propose(&net, 1, "member promote --dir node1");
    has(&text(&net, 2, &format!("member approve {again}")), &["node1 is the primary"]);
    assert_eq!(json(&net, 1, "member list")["members"][0]["peer"], moved);
}

#[test]
fn under_earlier_rules_an_approval_names_the_f_and_the_keys_that_it_would_undo() {
    let place = Place::new();
    let net = place.new_testnet(&[&["--first-rules"], &SMALL[..]].concat());
    up_with_rules_6(&net, "0,1,2,3");
    let [rotation, other] = [0, 1].map(|node| propose(&net, 1, &format!("member rotate --dir node{node}")));
    let [removal, lowering] =
        [0, 3].map(|node| propose(&net, 1, &format!("member remove node{node} --faults 0")));
    json(&net, 2, &format!("proposal approve {rotation} --wait"));
    until("all vote", || all_equal(&net));
    has(&refusal(&net, 2, &format!("proposal approve {removal}"), 4), &["takes the seat of node0"]);
    json(&net, 2, &format!("proposal approve {lowering} --wait"));
    has(&refusal(&net, 2, &format!("proposal approve {other}"), 4), &["it sets f from 0 back to 1"]);
}

#[test]
fn a_promotion_cannot_name_a_data_directory_that_was_lost_meanwhile() {
    let place = Place::new();
    let net = place.testnet(&[&["--standby"], &SMALL[..]].concat());
    in_step(&net);
    let id = propose(&net, 1, "member promote --dir node1");
    until("the standby knows the proposal", || all_equal(&net));
    let ready = text(&net, 1, "-q member ready --dir node1");
    net.succeed(&["testnet", "kill", "1"]);
    std::fs::remove_dir_all(net.dir().join("node1/data")).unwrap();
    net.succeed(&["node", "recover", "--dir", "node1"]);
    net.succeed(&["testnet", "start", "1"]);
    net.json(&["node", "recover", "--dir", "node1", "--wait"]);
    in_step(&net);
    let approval = format!("proposal approve {id} --ready {}", ready.trim());
    has(&refusal(&net, 2, &approval, 4), &["now runs on another data directory"]);
}
