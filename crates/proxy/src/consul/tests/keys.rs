use std::pin::pin;

use futures_util::FutureExt;
use futures_util::future::join_all;
use serde_json::json;

use super::Client;
use crate::testing::Memory;

#[tokio::test]
async fn an_entry_has_all_its_fields() {
    let client = Client::new().await;
    let absent = client.get("kv/a%20b").await;
    assert!(absent.status == 404 && absent.text.is_empty() && absent.index > 0, "{absent:?}");
    assert!(client.put("a%20b?flags=18446744073709551615", "v").await);
    let reply = client.get("kv/a%20b").await;
    let index = reply.index;
    assert!(index > absent.index);
    let expected = json!([{
        "Key": "a b", "Value": "dg==", "Flags": u64::MAX, "LockIndex": 0,
        "CreateIndex": index, "ModifyIndex": index,
    }]);
    assert_eq!(reply.json(), expected);
    assert_eq!(client.get("kv/a%20b?raw").await.text, "v");
    assert!(client.put("a%20b", "").await);
    let entry = client.entry("a%20b").await;
    assert!(entry["Value"].is_null() && entry["Flags"] == 0 && entry["CreateIndex"] == index, "{entry}");
}

/// A large value takes another way than a small one.
#[tokio::test]
async fn an_equal_write_after_a_release_makes_no_revision() {
    let client = Client::new().await;
    let id = client.session("{}").await;
    for value in ["1".to_owned(), "2".repeat(client.store.max_request_bytes() / 2)] {
        for path in [format!("k?acquire={id}"), "k".to_owned(), format!("k?release={id}")] {
            assert!(client.put(&path, &value).await);
        }
        let before = client.store.mirror().latest().revision();
        assert!(client.put("k", &value).await);
        assert_eq!(client.store.mirror().latest().revision(), before);
    }
}

#[tokio::test]
async fn cas_compares_and_an_equal_write_makes_no_revision() {
    let client = Client::new().await;
    for (key, size) in [("small", 1), ("large", client.store.max_request_bytes() * 3 / 4)] {
        let (one, two) = ("1".repeat(size), "2".repeat(size));
        assert!(!client.put(&format!("{key}?cas=1"), &one).await);
        assert!(client.put(&format!("{key}?cas=0"), &one).await);
        assert!(!client.put(&format!("{key}?cas=0"), &two).await);
        let index = client.get(&format!("kv/{key}")).await.index;
        assert!(client.put(key, &one).await && client.put(&format!("{key}?cas={index}"), &one).await);
        assert_eq!(client.store.mirror().latest().revision().cast_unsigned(), index);
        assert!(client.put(&format!("{key}?cas={index}"), &two).await);
        assert!(!client.put(&format!("{key}?cas={index}"), &one).await);
        assert!(!client.put(&format!("{key}?cas={}", u64::MAX), &one).await);
        assert!(client.get(&format!("kv/{key}?raw")).await.text == two);

        assert!(!client.delete(&format!("{key}?cas={index}")).await);
        assert!(!client.delete(&format!("{key}?cas=0")).await);
        assert!(client.delete(&format!("{key}?cas={}", index + 1)).await);
        assert_eq!(client.get(&format!("kv/{key}")).await.status, 404);
        assert!(client.delete(&format!("{key}?cas={index}")).await);
    }
}

#[tokio::test]
async fn one_of_many_creations_wins() {
    let client = Client::new().await;
    let wins = join_all((0..20).map(|_| client.put("a?cas=0", "v"))).await;
    assert_eq!(wins.iter().filter(|won| **won).count(), 1);
}

#[tokio::test]
async fn prefixes_list_and_delete() {
    let client = Client::new().await;
    assert_eq!(client.get("kv/?keys").await.json(), json!([]));
    assert_eq!(client.get("kv/?recurse").await.status, 404);
    for key in ["p/a", "p/d/x", "p/d/y", "p/e", "q"] {
        assert!(client.put(key, "v").await);
    }
    assert_eq!(client.get("kv/p/?keys&separator=/").await.json(), json!(["p/a", "p/d/", "p/e"]));
    assert_eq!(client.get("kv/?keys&separator=/").await.json(), json!(["p/", "q"]));
    assert_eq!(client.get("kv/p/d?keys&separator=").await.json(), json!(["p/d/x", "p/d/y"]));
    assert_eq!(client.get("kv/p/d?recurse").await.json()[1]["Key"], "p/d/y");
    assert_eq!(client.get("kv/r?keys").await.status, 404);
    assert!(client.delete("p").await && client.delete("p/d?recurse").await);
    assert_eq!(client.get("kv/?keys").await.json(), json!(["p/a", "p/e", "q"]));
    assert!(client.delete("?recurse").await);
    assert_eq!(client.get("kv/?keys").await.json(), json!([]));
}

#[tokio::test]
async fn a_query_blocks_until_its_own_keys_change() {
    let client = Client::new().await;
    assert!(client.put("p/a", "v").await && client.put("p/b", "v").await);
    let index = client.get("kv/p/?recurse").await.index;
    // A stale read has no barrier, so its first poll runs until it blocks.
    let (prefix, key) = (format!("kv/p/?keys&stale&index={index}"), format!("kv/p/b?stale&index={index}"));
    let (mut prefix, mut key) = (pin!(client.get(&prefix)), pin!(client.get(&key)));
    assert!(prefix.as_mut().now_or_never().is_none() && key.as_mut().now_or_never().is_none());
    assert!(client.put("q", "v").await);
    assert!(prefix.as_mut().now_or_never().is_none());

    assert!(client.delete("p/a").await);
    let woken = prefix.await;
    assert_eq!((woken.json(), woken.index), (json!(["p/b"]), index + 2));
    assert!(key.as_mut().now_or_never().is_none());
    assert!(client.delete("p/b").await);
    let woken = key.await;
    assert_eq!((woken.status, woken.index), (404, index + 3));

    assert_eq!(client.get(&format!("kv/p/b?index={index}")).await.index, index + 3);
    assert_eq!(client.get(&format!("kv/p/b?index={}&wait=20ms", index + 3)).await.index, index + 3);
}

#[tokio::test]
async fn malformed_and_oversize_requests_change_nothing() {
    let client = Client::new().await;
    let before = client.store.current().await.unwrap().head();
    let long = format!("kv/{}", "k".repeat(1_009));
    for (method, path, text) in [
        ("GET", "kv/", "Missing key name"),
        ("PUT", "kv/", "Missing key name"),
        ("DELETE", "kv", "Missing key name"),
        ("PUT", &long, "too long"),
        ("PUT", "kv/%ff", "UTF-8"),
        ("DELETE", "kv/%ff?recurse", "UTF-8"),
        ("PUT", "kv/a?flags=-1", "Invalid flags"),
        ("PUT", "kv/a?cas=", "Invalid cas"),
        ("PUT", "kv/a?cas=0&acquire=x", "Conflicting flags"),
        ("DELETE", "kv/a?cas=1&recurse", "Conflicting flags"),
        ("GET", "kv/a?stale&consistent", "Conflicting flags"),
        ("GET", "kv/a?index=18446744073709551616", "Invalid index"),
        ("GET", "kv/a?index=1&wait=soon", "Invalid wait"),
    ] {
        client.call(method, path, "v").await.refused(400, text);
    }
    client.call("POST", "kv/a", "v").await.refused(405, "method POST not allowed");
    let limit = client.store.max_value_bytes();
    client.call("PUT", "kv/a", &"v".repeat(limit + 1)).await.refused(413, "max size");
    client.call("PUT", "kv/a", &"v".repeat(limit)).await.refused(413, "");
    client.call("PUT", "kv/a", &"v".repeat(limit / 2)).await.refused(413, "quorate app upgrade coord");
    assert_eq!(client.store.current().await.unwrap().head(), before);
    assert!(client.put(&"k".repeat(1_008), "v").await);
}

#[tokio::test]
async fn a_value_that_does_not_decode_gives_500_and_can_be_removed() {
    let client = Client::new().await;
    let session = client.session(r#"{"TTL":"60s"}"#).await;
    for value in [&b""[..], &[0; 16], &[7; 17]] {
        client.plant(b"a", value, 0).await;
        for path in ["kv/a", "kv/a?raw", "kv/?recurse"] {
            client.get(path).await.refused(500, "/quorate/consul/a is no Consul entry");
        }
        client.call("PUT", &format!("kv/a?acquire={session}"), "").await.refused(500, "no Consul entry");
    }
    assert!(client.put("a", "v").await);
    assert_eq!(client.entry("a").await["Value"], "dg==");
    client.plant(b"\xff", &[0; 17], 0).await;
    client.get("kv/?keys").await.refused(500, "not UTF-8");
    assert!(client.delete("?recurse").await);
    assert_eq!(client.get("kv/?keys").await.json(), json!([]));
}

#[tokio::test]
async fn only_a_stale_read_misses_a_write_through_another_proxy() {
    let memory = Memory::new();
    let (reader, writer) = (Client::on(memory.store().await), Client::on(memory.other().store().await));
    memory.switch(|now| now.hold_blocks = true);
    assert!(writer.put("a", "v").await);
    assert_eq!(reader.get("kv/a?stale").await.status, 404);
    let mut read = pin!(reader.get("kv/a?raw"));
    assert!(read.as_mut().now_or_never().is_none());
    memory.switch(|now| now.hold_blocks = false);
    assert_eq!(read.await.text, "v");
}

#[tokio::test]
async fn the_loss_of_the_quorum_ends_a_blocking_query() {
    let memory = Memory::new();
    let client = Client::on(memory.store().await);
    let mut blocked = pin!(client.get("kv/a?stale&index=99"));
    assert!(blocked.as_mut().now_or_never().is_none());
    memory.switch(|now| now.no_quorum = true);
    blocked.await.refused(500, "No cluster leader");
    assert_eq!(client.get("status/leader").await.json(), "");
    assert_eq!(client.get("kv/a?stale").await.status, 404);
}

#[tokio::test]
async fn a_proxy_without_a_key_refuses_writes() {
    let mut memory = Memory::new();
    memory.facts.has_key = false;
    let client = Client::on(memory.store().await);
    client.call("PUT", "kv/a", "v").await.refused(403, "Permission denied");
    assert_eq!(client.get("kv/a").await.status, 404);
}
