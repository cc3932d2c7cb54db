//! The approvals grow with the operators, and f with the members. Neither falls unless a command names the number.

use crate::operate::by_hand::Nodes;
use crate::operate::members::{newcomer, votes};
use crate::operate::proposals::{approve, has, json, new_key, propose, refusal};
use support::harness::{Net, Place, until};

/// Adds an operator whose key is the one of `operator` in the helpers of `proposals`.
fn addition(net: &Net<'_>, operator: usize) -> String {
    format!("operator add operator{operator} {}", new_key(net, &format!("keys/operator{operator}")))
}

fn approvals(net: &Net<'_>) -> u64 {
    json(net, 1, "operator list")["approvals_needed"].as_u64().unwrap()
}

#[test]
fn no_order_of_changes_leaves_the_operators_below_a_majority() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    json(&net, 1, &format!("operator add spare {} --spare-of operator", new_key(&net, "spare")));
    assert_eq!(approvals(&net), 1);
    json(&net, 1, &addition(&net, 2));
    assert_eq!(approvals(&net), 2);
    has(&refusal(&net, 2, "operator remove operator --all-keys", 4), &["--approvals NUMBER"]);
    let takeover = json(&net, 2, "operator remove operator --all-keys --approvals 1");
    assert!(takeover["effective_from"].is_null(), "{takeover}");

    // Each is right for three operators, but together they would let two of four decide.
    let fourth = format!("operator add dora {}", new_key(&net, "dora"));
    let [first, second] = [&addition(&net, 3), &fourth].map(|line| propose(&net, 1, line));
    approve(&net, 2, &first);
    assert_eq!(approvals(&net), 2);
    has(&refusal(&net, 2, &format!("proposal approve {second}"), 4), &["out of date", "the operators"]);
    approve(&net, 2, &propose(&net, 1, &fourth));
    assert_eq!(approvals(&net), 3);

    let by_three = |line: &str| {
        let id = propose(&net, 1, line);
        assert!([2, 3].map(|operator| approve(&net, operator, &id))[1]["effective_from"].is_number());
        approvals(&net)
    };
    assert_eq!(by_three("operator remove dora"), 3);
    assert_eq!(by_three(&format!("operator add eve {} --approvals 2", new_key(&net, "eve"))), 2);
}

#[test]
fn no_order_of_additions_leaves_f_below_what_the_members_tolerate() {
    let place = Place::new();
    let net = place.testnet(&["--standby", "--checkpoint-every", "4", "--operators", "2"]);
    let mut nodes = Nodes(Vec::new());
    let [(eve, add_eve), (frank, add_frank)] = [("eve", 5), ("frank", 6)].map(|(name, host)| {
        let address = newcomer(&net, &mut nodes, name, &place.host(host));
        (address.clone(), format!("member add --dir {name} --peer {address}"))
    });
    let decide = |id: &str| {
        json(&net, 2, &format!("proposal approve {id} --wait"));
        json(&net, 1, "member list")["faults"].clone()
    };

    // Each is right for three members, but together they would leave four with f = 0.
    let [first, second] = [&add_eve, &add_frank].map(|line| propose(&net, 1, line));
    assert_eq!(decide(&first), 0);
    until("eve votes", || votes(&net, &eve));
    has(&refusal(&net, 2, &format!("proposal approve {second}"), 4), &["f at 0 where 1 is possible"]);
    let named = json(&net, 2, &format!("{add_frank} --faults 0"));
    let shown = json(&net, 1, &format!("proposal show {}", named["proposal"].as_str().unwrap()));
    assert!(shown["changes"][0]["faults"] == 0 && shown["changes"][0]["undoes"].is_null(), "{shown}");
    assert_eq!(decide(&propose(&net, 1, &add_frank)), 1);
    until("frank votes", || votes(&net, &frank));
    net.json(&["kv", "put", "a", "1"]);
    has(&refusal(&net, 1, "member remove frank", 4), &["member remove frank --faults 0"]);
}
