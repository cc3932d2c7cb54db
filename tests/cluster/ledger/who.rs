//! Tests the features that show who did what: client names next to their keys, the history of keys
//! and topics, and the access log.

use serde_json::{Value, json};
use support::harness::{Net, Place, until, words};

/// The lines of a replica's access log.
fn access_log(net: &Net<'_>, node: usize) -> Vec<Value> {
    let text =
        std::fs::read_to_string(net.dir().join(format!("node{node}/access.jsonl"))).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).expect("a line is JSON")).collect()
}

/// The value of the field `name` for each write in `history`.
fn each<'a>(history: &'a Value, name: &str) -> Vec<&'a Value> {
    history["writes"].as_array().unwrap().iter().map(|write| &write[name]).collect()
}

fn keys_have_histories(net: &Net<'_>) {
    net.json(&["kv", "put", "price", "1"]);
    net.json(&["kv", "cas", "price", "2", "--expect", "1"]);
    net.json(&["kv", "put", "price", "3", "--ttl", "1ms"]);
    net.json(&["kv", "put", "other", "1"]);
    until("the key has expired", || {
        net.run(&["kv", "get", "price", "--consistency", "current"]).status.code() == Some(3)
    });
    net.json(&["kv", "put", "price", "4", "--if-absent"]);
    net.json(&["kv", "delete", "price"]);

    let all = net.json(&["history", "price", "--receipts", "proofs"]);
    assert_eq!(each(&all, "how"), ["delete", "put-if-absent", "expire", "put", "cas", "put"], "{all:#}");
    assert_eq!(
        each(&all, "value"),
        [&json!(null), &json!("4"), &json!(null), &json!("3"), &json!("2"), &json!("1")]
    );
    assert!(each(&all, "sender_name").iter().all(|name| **name == "client"), "{all:#}");
    assert_eq!((&all["complete_from"], &all["next"]), (&json!(1), &json!(null)));
    for receipt in each(&all, "receipt") {
        // Checking a receipt must work offline, so name an endpoint at which no replica listens.
        let receipt = receipt.as_str().unwrap();
        net.succeed(&[
            "--endpoint",
            "127.0.0.1:1",
            "--genesis",
            "genesis.toml",
            "receipt",
            "verify",
            receipt,
        ]);
    }

    // Paging through the history yields the same writes for every page size.
    for limit in ["1", "2", "5"] {
        let (mut writes, mut next) = (Vec::new(), None::<String>);
        loop {
            let mut arguments = vec!["history", "price", "--limit", limit];
            arguments.extend(next.iter().flat_map(|next| ["--before", next.as_str()]));
            let page = net.json(&arguments);
            writes.extend(each(&page, "how").into_iter().cloned());
            match page["next"].as_str() {
                Some(place) => next = Some(place.to_owned()),
                None => break,
            }
        }
        assert_eq!(writes.iter().collect::<Vec<_>>(), each(&all, "how"), "pages of {limit}");
    }
}

/// The key `price` must have six writes, of which the last has deleted it.
fn a_history_names_the_creation_and_goes_on(net: &Net<'_>) {
    until("the ledger has many blocks", || {
        net.succeed(&words("tx bench -c 1 -d 1s --warmup 0s"));
        net.json(&["block", "show"])["height"].as_u64().unwrap() > 100
    });
    let created = net.json(&["kv", "put", "price", "5"])["height"].as_u64().unwrap();
    net.json(&["kv", "put", "price", "6"]);
    let advice = format!("--down-to {created}");
    for (options, writes, is_advised) in [("", 8, true), (&advice[..], 2, false), ("--limit 2", 2, false)] {
        let output = net.run(&words(&format!("-o json --timeout 60s history price {options}")));
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && said.contains(&advice) == is_advised, "{options}: {said}");
        let history: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(each(&history, "how").len(), writes, "{options}");
    }
}

fn topics_have_histories(net: &Net<'_>) {
    for entry in ["a", "b", "c"] {
        net.json(&["topic", "append", "audit", entry]);
    }
    let newest = net.json(&["history", "--topic", "audit", "--limit", "2", "--receipts", "proofs"]);
    assert_eq!((each(&newest, "value"), &newest["next"]), (vec![&json!("c"), &json!("b")], &json!("1")));
    let rest = net.json(&["history", "--topic", "audit", "--before", "1"]);
    assert_eq!(
        (each(&rest, "value"), each(&rest, "sender_name")),
        (vec![&json!("a")], vec![&json!("client")])
    );
    assert_eq!(rest["complete_from"], 0);
    // The ledger allows an empty key or topic, so each has a history too.
    for subject in [&["history", ""][..], &["history", "--topic", ""]] {
        assert_eq!(net.json(subject)["writes"], json!([]));
    }
}

/// Checks that commands still print a client's name beside its keys after an operator has removed
/// the client.
fn names_outlast_their_keys(net: &Net<'_>) {
    let key = String::from_utf8(net.run(&["key", "new", "--out", "shop.pem"]).stdout).unwrap();
    net.succeed(&["--key", "keys/operator.pem", "client", "add", "shop", key.trim()]);
    net.succeed(&["--key", "shop.pem", "kv", "put", "sold", "1"]);
    net.succeed(&["--key", "keys/operator.pem", "client", "remove", "shop"]);
    assert_eq!(each(&net.json(&["history", "sold"]), "sender_name"), ["shop"]);
}

#[test]
fn a_private_ledger_tells_who_did_what() {
    let mut place = Place::new();
    place.environment.push(("QUORATE_API__ACCESS_LOG", "access.jsonl".into()));
    let net = place.testnet(&["--private"]);
    keys_have_histories(&net);
    topics_have_histories(&net);
    names_outlast_their_keys(&net);

    let put = net.json(&["kv", "put", "secret", "1"]);
    let id = put["txid"].as_str().unwrap();
    let height = put["height"].to_string();
    for arguments in [["tx", "show", id], ["tx", "status", id], ["block", "show", &height]] {
        let text = String::from_utf8(net.run(&arguments).stdout).unwrap();
        assert!(text.contains("  client\n"), "{arguments:?}: {text}");
    }

    // Point the following commands at a single gateway, so that its access log has a line for each
    // command.
    let one = net.api(0);
    let at_one = ["--genesis", "genesis.toml", "--endpoint", &one];
    let get = ["kv", "get", "secret", "--consistency", "local"];
    let stranger = ["--key", "stranger.pem"];
    net.json(&[&at_one[..], &get].concat());
    net.succeed(&["key", "new", "--out", "stranger.pem"]);
    net.fail(&[&at_one[..], &stranger, &get].concat(), 8);
    net.fail(&[&at_one[..], &stranger, &["kv", "put", "a", "1"]].concat(), 8);
    let has = |event: &str, field: &str, value: Value| {
        access_log(&net, 0).iter().any(|line| line["event"] == event && line[field] == value)
    };
    until("the access log has the read", || has("read", "read", json!({ "key": "secret" })));
    assert!(has("read", "name", json!("client")));
    until("the access log has the refused reader", || has("refused-token", "call", json!("ReadLocal")));
    until("the access log has the refused sender", || has("refused-sender", "why", json!("not registered")));
    a_history_names_the_creation_and_goes_on(&net);
}
