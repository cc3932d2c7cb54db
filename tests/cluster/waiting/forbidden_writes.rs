//! A20: bytes that their sender may not write reach no member's disk, by any route.

use crate::ledger::contracts::deploy_counter;
use crate::ledger::http::{Answer, ask};
use crate::ledger::proxy::{Proxy, base64};
use futures_util::future::join_all;
use quorate_client::{Denial, ErrorCode, Operation, Operations, Outcome};
use quorate_types::contracts::upload_payload;
use quorate_types::{Refusal, SignedTransaction, governance};
use serde_json::json;
use std::path::Path;
use support::harness::{Net, Place, until, words};

/// Every forbidden write has these bytes.
const SECRET: &str = "not-for-the-ledger";

/// Lets the testnet's client write only below `shop/`.
fn confine(net: &Net<'_>) {
    for line in [
        "role allow shop write shop/*",
        "role allow shop write shop/* --app coord",
        "role give shop client",
        "role revoke default all",
    ] {
        net.succeed(&words(line));
    }
    // A gateway that has yet to execute the revocation would pass a write on.
    until("all members know the roles", || support::harness::all_equal(net));
}

fn put(key: &str, value: &str) -> Operations {
    Operations(vec![Operation::Put { key: key.into(), value: value.into() }])
}

fn post(net: &Net<'_>, node: usize, query: &str, signed: &SignedTransaction) -> Answer {
    let bytes = [&signed.transaction.signed_bytes()[..], &signed.signature.0].concat();
    let body = json!({ "hex": hex::encode(bytes) }).to_string();
    ask(&net.api(node), &format!("POST /v1/tx?wait_ms=60000{query}"), &body)
}

fn holds(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| holds(&entry.path(), text)),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    }
}

/// Stops the testnet, and checks that the members store an allowed value, and no forbidden one.
fn assert_nothing_is_stored(net: &Net<'_>) {
    net.succeed(&words("kv put shop/last allowed-value"));
    net.succeed(&words("testnet down"));
    let folders = Vec::from_iter((0..4).map(|node| net.dir().join(format!("node{node}"))));
    assert!(folders.iter().any(|folder| holds(folder, "allowed-value")));
    folders.iter().for_each(|folder| assert!(!holds(folder, SECRET), "{}", folder.display()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_stores_a_forbidden_write() {
    let place = Place::new();
    let net = place.testnet(&[]);
    deploy_counter(&net);
    confine(&net);
    let client = net.client().await;

    assert_eq!(net.fail(&["kv", "put", "other/a", SECRET], 5)["code"], "Q0417");
    std::fs::write(net.dir().join("rows.csv"), format!("key,value\nother/1,{SECRET}\nother/2,{SECRET}\n"))
        .unwrap();
    assert_eq!(net.run(&words("kv import rows.csv")).status.code(), Some(5));

    let failed = client.execute(&put("other/a", SECRET)).await.unwrap();
    assert!(matches!(failed.denial(), Some(Denial::MissingRight { operation: 0, .. })), "{failed}");
    assert!(matches!(failed, Outcome::Failed(_)) && failed.to_file().is_none());
    let called = client.contract("count").call(SECRET).await.unwrap();
    assert_eq!(called.denial(), Some(Denial::MayNotCall { app: "count".into() }));
    for app in ["nowhere", "kv", "coord", governance::APP] {
        let outcome = client.execute_payload(app, SECRET.as_bytes()).await.unwrap();
        assert_eq!(
            (outcome.code(), outcome.is_final()),
            (Some(ErrorCode::MalformedOperations), true),
            "{app}"
        );
    }
    let uploaded = client.execute_payload(governance::APP, &upload_payload(SECRET.as_bytes())).await.unwrap();
    assert_eq!(uploaded.done().unwrap().refusal(), Some(Refusal::NotAnOperator));

    let signed = client.sign(&put("other/a", SECRET)).unwrap();
    let answer = post(&net, 1, "&expect=any", &signed);
    let outcome = answer.json();
    assert_eq!(
        (answer.status, &outcome["outcome"], &outcome["code"]),
        (200, &json!("failed"), &json!("Q0417"))
    );
    assert!(outcome["receipt"].is_null() && outcome["height"].is_null(), "{outcome}");
    assert_eq!(post(&net, 2, "", &signed).status, 409);

    let proxy = Proxy::start(&net, "--scope shop/*");
    // The longer value would go in pieces.
    for value in [SECRET.to_owned(), SECRET.repeat(20_000)] {
        let answer = proxy.call("kv/put", &json!({ "key": base64("other/a"), "value": base64(&value) }));
        assert!(answer.body.contains("permission denied"), "{}", answer.body);
    }
    proxy.put("shop/a", "1");
    drop(proxy);
    assert_nothing_is_stored(&net);
}

/// The client cannot know who else has the bytes, so a failure must hold even if the right is granted later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_is_final_and_leaves_no_gap_in_its_session() {
    let place = Place::new();
    let net = place.testnet(&[]);
    confine(&net);
    let client = net.client().await;
    let signed = Vec::from_iter((0..20).map(|_| client.sign(&put("other/a", SECRET)).unwrap()));
    for outcome in join_all(signed.iter().map(|one| client.submit(one.clone()))).await {
        let error = outcome.unwrap().committed().unwrap_err();
        assert_eq!((error.code(), error.may_still_commit()), (ErrorCode::ApplicationFailed, false));
    }
    net.succeed(&words("role allow shop write other/*"));
    for one in signed {
        assert!(matches!(client.submit(one).await.unwrap(), Outcome::Superseded(_)));
    }
    assert_nothing_is_stored(&net);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_that_is_behind_neither_refuses_nor_passes_on() {
    let place = Place::new();
    let net = place.testnet_with_links();
    confine(&net);
    let client = net.client().await;
    let [granted, forbidden] =
        [put("new/a", "1"), put("other/a", SECRET)].map(|operations| client.sign(&operations).unwrap());
    net.succeed(&["testnet", "partition", "0,1,2|3"]);
    let others = Vec::from_iter((0..3).map(|node| net.api(node))).join(",");
    net.succeed(&words(&format!(
        "--genesis genesis.toml -k keys/operator.pem -e {others} role allow shop write new/*"
    )));
    for signed in [&granted, &forbidden] {
        let answer = post(&net, 3, "&expect=any", signed);
        assert_eq!((answer.status, &answer.json()["code"]), (503, &json!("Q0503")));
    }
    net.succeed(&words("testnet heal"));
    for (signed, outcome) in [(&granted, "committed"), (&forbidden, "failed")] {
        until("the gateway can tell", || {
            let answer = post(&net, 3, "&expect=any", signed);
            assert!(answer.status == 503 || answer.json()["outcome"] == outcome, "{}", answer.body);
            answer.status != 503
        });
    }
    assert_nothing_is_stored(&net);
}
