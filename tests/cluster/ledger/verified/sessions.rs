//! Transactions that are signed, but never sent.

use super::{ONE_REPLICA, Proxy};
use crate::ledger::contracts::connect;
use quorate_client::{Operation, Operations};
use serde_json::json;
use std::collections::BTreeSet;
use support::harness::{Place, until};
use support::sizes::size;

#[test]
fn of_thousands_of_signed_writes_all_commit_that_are_sent() {
    const WRITERS: usize = 100;
    let writes = size(4_000, 20_000);
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    // The proxy that signs never sees an outcome.
    let (signing, submitting) = (Proxy::start(&net, ""), Proxy::start(&net, ""));
    let request = |valid_for_ms: u64| json!({ "operations": [{ "op": "append", "topic": "log", "entry": "" }], "valid_for_ms": valid_for_ms });
    let first = signing.connect().call("sign", &request(1_000));
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (mut signer, mut sender) = (signing.connect(), submitting.connect());
            scope.spawn(move || {
                for number in 0..writes / WRITERS {
                    if number % 100 == writer {
                        signer.call("sign", &request(2_000));
                        continue;
                    }
                    let answer =
                        sender.post("submit", signer.post("sign", request(600_000).to_string()).body);
                    assert_eq!(answer.status, 200, "{}", answer.body);
                }
            });
        }
    });
    assert_eq!(net.json(&["topic", "list"])["topics"][0]["length"], writes - writes / 100);
    until("all sessions are free again", || signing.metric("http_blocked_sessions") == 0);
    let late = submitting.connect().answers(409, "submit", &first);
    assert_eq!(late["outcome"]["outcome"], "superseded", "the proxy has cancelled it");
    println!("{} sessions", signing.metric("http_sessions"));
}

#[test]
fn the_rust_client_signs_in_a_new_session_after_a_gap() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (client, mut sessions) = (connect(&net, "client").await, BTreeSet::new());
        let sign = || client.sign(&Operations(vec![Operation::Delete { key: "k".into() }])).unwrap();
        let _never_sent = sign();
        for _ in 0..11 {
            let some = Vec::from_iter(std::iter::repeat_with(sign).take(100));
            sessions.extend(some.iter().map(|signed| signed.transaction.session));
            for outcome in
                futures_util::future::join_all(some.into_iter().map(|one| client.submit(one))).await
            {
                outcome.unwrap().committed().unwrap();
            }
        }
        assert_eq!(sessions.len(), 2);
    });
}
