use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Client, Reply};
use crate::testing::Memory;

/// "1" and "2" in base64.
const ONE: &str = "MQ==";
const TWO: &str = "Mg==";

fn op(verb: &str, key: &str) -> Value {
    json!({ "Verb": verb, "Key": key })
}

fn with(mut op: Value, field: &str, value: impl Into<Value>) -> Value {
    op[field] = value.into();
    op
}

fn set(key: &str, value: &str) -> Value {
    with(op("set", key), "Value", value)
}

impl Client {
    async fn txn(&self, ops: impl IntoIterator<Item = Value>) -> Reply {
        let ops: Value = ops.into_iter().map(|op| json!({ "KV": op })).collect();
        self.call("PUT", "txn", &ops.to_string()).await
    }
}

/// One field of each result.
fn column(reply: &Reply, field: &str) -> Value {
    reply.json()["Results"].as_array().unwrap().iter().map(|result| result["KV"][field].clone()).collect()
}

#[tokio::test]
async fn operations_see_those_before_them_and_make_one_revision() {
    let client = Client::new().await;
    for key in ["t/a", "t/c", "t/e", "u"] {
        assert!(client.put(key, "1").await);
    }
    let ops = [
        set("t/b", ONE),
        op("delete", "t/a"),
        op("get-tree", "t/"),
        op("delete-tree", "t/"),
        set("t/c", ONE),
        set("t/c", TWO),
        op("get", "t/c"),
        op("get-or-empty", "t/e"),
        op("check-not-exists", "t/b"),
    ];
    let reply = client.txn(ops).await;
    assert_eq!(column(&reply, "Key"), json!(["t/b", "t/b", "t/c", "t/e", "t/c", "t/c", "t/c", "t/e"]));
    assert_eq!(column(&reply, "Value"), json!([null, ONE, ONE, ONE, null, null, TWO, null]));
    assert_eq!(column(&reply, "ModifyIndex"), json!([6, 6, 3, 4, 6, 6, 6, 0]));
    assert_eq!(client.get("kv/?keys").await.json(), json!(["t/c", "u"]));
    assert_eq!(client.get("kv/t/c?raw").await.text, "2");
    assert_eq!(column(&client.txn([set("t/c", TWO)]).await, "ModifyIndex"), json!([6]));
}

#[tokio::test]
async fn a_failed_operation_is_named_and_nothing_is_written() {
    let client = Client::new().await;
    let (mine, other) = (client.session("").await, client.session("").await);
    let by = |verb, session: &str| with(op(verb, "lock"), "Session", session);
    assert_eq!(column(&client.txn([by("lock", &mine)]).await, "Session"), json!([mine]));
    for (failing, text) in [
        (with(op("cas", "lock"), "Index", 0), "index is stale"),
        (with(op("cas", "new"), "Index", u64::MAX), "index is stale"),
        (with(op("delete-cas", "lock"), "Index", 9), "index is stale"),
        (with(op("check-index", "lock"), "Index", 9), "current modify index 2 != 9"),
        (op("check-not-exists", "new"), "exists"),
        (op("get", "none"), "doesn't exist"),
        (by("lock", &other), "lock is already held"),
        (by("lock", "nobody"), "invalid session"),
        (by("unlock", &other), "held by another session"),
        (by("check-session", &other), "failed session check"),
    ] {
        let reply = client.txn([set("new", ONE), failing]).await;
        reply.refused(409, text);
        reply.refused(409, r#""OpIndex":1"#);
    }
    assert_eq!(client.store.mirror().latest().revision(), 2);
    client
        .txn([by("check-session", &mine), set("new", ONE), by("unlock", &mine), by("lock", &other)])
        .await
        .json();
    let entry = client.entry("lock").await;
    assert_eq!((&entry["Session"], &entry["LockIndex"]), (&json!(other), &json!(2)));
}

#[tokio::test]
async fn replacing_a_held_key_starts_no_lock_delay() {
    let client = Client::new().await;
    let lock = with(op("lock", "a"), "Session", client.session("").await);
    client.txn([lock.clone(), set("a", ONE)]).await.json();
    client.txn([op("delete", "a"), set("a", ONE)]).await.json();
    client.txn([lock]).await.json();
}

#[tokio::test(start_paused = true)]
async fn a_check_holds_when_the_write_takes_effect() {
    let memory = Memory::new();
    let (slow, fast) = (Client::on(memory.store().await), Client::on(memory.other().store().await));
    let session = fast.session("").await;
    assert!(fast.put(&format!("lock?acquire={session}"), "").await);
    memory.switch(|now| now.hold_bundles = true);
    let mut fenced = pin!(slow.txn([with(op("check-session", "lock"), "Session", &*session), set("a", ONE)]));
    assert!(timeout(Duration::from_millis(500), &mut fenced).await.is_err());
    fast.destroy(&session).await;
    memory.switch(|now| now.hold_bundles = false);
    fenced.await.refused(409, "failed session check");
    assert_eq!(fast.get("kv/a").await.status, 404);
}

#[tokio::test(start_paused = true)]
async fn writers_of_one_key_do_not_hinder_each_other() {
    let memory = Memory::new();
    let client = Client::on(memory.store().await);
    let replies = join_all((0..200).map(|flags| client.txn([with(set("a", ONE), "Flags", flags)]))).await;
    assert!(replies.iter().all(|reply| column(reply, "CreateIndex") == json!([2])));
    assert!(memory.signed() < 20, "{}", memory.signed());
}

#[tokio::test]
async fn the_longest_transaction_replaces_a_tree() {
    let client = Client::new().await;
    assert!(client.put("t/old", "").await);
    let sets = (0..126).map(|n| set(&format!("t/{n}"), ONE));
    client.txn([op("delete-tree", "t/"), op("delete-tree", "")].into_iter().chain(sets)).await.json();
    assert_eq!(client.get("kv/t/?keys").await.json().as_array().unwrap().len(), 126);
    assert_eq!(client.get("kv/t/old").await.status, 404);
}

#[tokio::test]
async fn bad_transactions_are_refused_whole() {
    let client = Client::new().await;
    for (bad, status, text) in [
        (op("increment", "a"), 400, "unknown variant `increment`"),
        (set("", ONE), 400, "Missing key name"),
        (set(&"k".repeat(2_000), ONE), 400, "too long"),
        (set("a", "not base64"), 400, "base64"),
        (with(set("a", ONE), "Flags", -1), 400, "Failed to parse body"),
        (with(set("a", ONE), "Namespace", "team"), 501, "namespaces"),
        (set("a", &"A".repeat(2_800_000)), 413, "too large"),
        (set("a", &"A".repeat(4 << 20)), 413, "too large"),
    ] {
        client.txn([set("first", ONE), bad]).await.refused(status, text);
    }
    client.txn(vec![set("a", ONE); 129]).await.refused(413, "too many operations (129 > 128)");
    client.call("PUT", "txn", r#"[{"Node": {"Verb": "get"}}]"#).await.refused(501, "nodes");
    for body in ["", "{}", "[{}]", "[1]"] {
        client.call("PUT", "txn", body).await.refused(400, "Failed to parse body");
    }
    assert_eq!(client.store.mirror().latest().revision(), 1);
    client.call("PUT", "txn", r#"[{"kv": {"verb": "set", "key": "a"}, "Node": null}]"#).await.json();
}
