//! The streams of `watch`.

use super::{Caller, ONE_REPLICA, Proxy, column};
use crate::ledger::contracts::deploy_counter;
use crate::ledger::http::Answer;
use serde_json::{Value, json};
use std::io::BufRead;
use support::harness::Place;

/// HTTP/1.0 has no chunks, so the events follow the head directly.
pub(super) fn open(proxy: &Proxy, query: &str, last: Option<u64>) -> (Caller, Answer) {
    let (mut caller, last) =
        (proxy.connect(), last.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default());
    let answer = caller.exchange(
        format!("GET /verified/v1/watch?{query} HTTP/1.0\r\nHost: localhost\r\n{last}\r\n").as_bytes(),
    );
    (caller, answer)
}

/// The id of the next message, and its data if it has any.
fn message(watch: &mut Caller) -> (u64, Option<Value>) {
    let lines =
        Vec::from_iter((&mut watch.stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
    let field = |name: &str| lines.iter().find_map(|line| line.strip_prefix(name));
    let id = field("id: ").unwrap_or_else(|| panic!("{lines:?}"));
    (id.parse().unwrap(), field("data: ").map(|data| serde_json::from_str(data).unwrap()))
}

pub(super) fn next(watch: &mut Caller) -> (u64, Value) {
    std::iter::repeat_with(|| message(watch)).find_map(|(id, data)| Some((id, data?))).unwrap()
}

#[test]
fn a_resumed_watch_has_no_gap_and_no_repeat() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let proxies = [Proxy::start(&net, ""), Proxy::start(&net, "")];
    proxies[0].connect().put("n/before", "");
    // A client that has got no event yet can resume too.
    let first = message(&mut open(&proxies[0], "prefix=n/", None).0).0;
    std::thread::scope(|scope| {
        for writer in 0..4 {
            let mut caller = proxies[0].connect();
            scope.spawn(move || {
                for number in 0..30 {
                    let put =
                        json!({ "op": "put", "key": format!("n/{writer}"), "value": number.to_string() });
                    caller.write(
                        &json!({ "operations": [put, { "op": "append", "topic": "n", "entry": "" }] }),
                    );
                }
                caller.put("other", "");
            });
        }
        for query in ["prefix=n/&from_block=1", "topic=n"] {
            let (mut last, mut changes, mut turns) = (first, Vec::new(), proxies.iter().cycle());
            while changes.len() < 120 {
                let event;
                (last, event) = next(&mut open(turns.next().unwrap(), query, Some(last)).0);
                assert_eq!(event["height"], last);
                changes.extend(event["changes"].as_array().unwrap().clone());
            }
            if query == "topic=n" {
                assert_eq!(column(&changes, "index"), (0..120).collect::<Value>());
                continue;
            }
            for writer in 0..4 {
                let own =
                    Vec::from_iter(changes.iter().filter(|one| one["key"] == format!("n/{writer}")).cloned());
                assert_eq!(
                    column(&own, "value"),
                    (0..30).map(|number| number.to_string()).collect::<Value>()
                );
            }
        }
    });
}

#[test]
fn more_watches_than_may_catch_up_at_a_time_all_do() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let proxy = Proxy::start(&net, "");
    let mut caller = proxy.connect();
    (0..40).for_each(|_| drop(caller.put("other", "")));
    caller.put("last", "");
    let watches = Vec::from_iter((0..100).map(|number| open(&proxy, "prefix=last", Some(number % 20)).0));
    for mut watch in watches.into_iter().rev() {
        assert_eq!(next(&mut watch).1["changes"][0]["key"], "last");
    }
}

#[test]
fn awkward_keys_come_back_unchanged_and_each_kind_of_change_is_told() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    deploy_counter(&net);
    let proxy = Proxy::start(&net, "");
    let mut caller = proxy.connect();
    for (field, key, query) in [
        ("key", "a/../b", "prefix=a/../b"),
        ("key", "%2F", "prefix=%252F"),
        ("key", "\u{fffd}\u{202e} +\n", "prefix=%ef%bf%bd"),
        ("key_hex", "ff", "prefix_hex=ff"),
    ] {
        let (mut watch, value) = (open(&proxy, query, None).0, field.replace("key", "value"));
        caller.write(&json!({ "operations": [{ "op": "put", field: key, &value: key }] }));
        let listed = caller.list(json!({ field.replace("key", "prefix"): key })).0;
        let changed = next(&mut watch).1["changes"][0].take();
        assert_eq!([&listed[0][field], &listed[0][&value], &changed[field], &changed[&value]], [key; 4]);
        assert_eq!(caller.call("get", &json!({ field: key }))[&value], key);
    }
    assert_eq!(caller.call("get", &json!({ "key": "b" }))["found"], false);

    let (mut keys, mut calls) = (open(&proxy, "prefix=k", None).0, open(&proxy, "app=count", None).0);
    let put = json!({ "op": "put", "key": "k", "value": "" });
    for operations in [
        json!([put]),
        json!([{ "op": "delete", "key": "k" }]),
        json!([put, { "op": "expire", "key": "k", "lasts_ms": 1 }]),
    ] {
        caller.write(&json!({ "operations": operations }));
    }
    let failing = caller.call("sign", &json!({ "app": "count", "request": "r" }));
    assert_eq!(caller.answers(409, "submit", &failing)["outcome"]["output"], "no");
    let called = caller.write(&json!({ "app": "count", "request": "a" }));
    assert_eq!(
        [(); 4].map(|()| next(&mut keys).1["changes"][0]["event"].take()),
        ["put", "delete", "put", "expire"]
    );
    let call = next(&mut calls).1["changes"][0].take();
    assert_eq!(
        [&call["request"], &call["output"], &call["txid"]],
        [&json!("a"), &json!("1"), &called["txid"]]
    );
    let written = next(&mut open(&proxy, "app=count&prefix=&from_block=1", None).0).1["changes"][0].take();
    assert_eq!([&written["event"], &written["txid"]], [&json!("put"), &called["txid"]]);
    for query in [
        "",
        "app=coord&prefix=",
        "prefix=%ff",
        "prefix=a&topic=b",
        "prefix=a&from=1",
        "prefix=a&from_block=-1",
        "topic=a&from_block=1000000",
    ] {
        assert_eq!(open(&proxy, query, None).1.status, 400, "{query}");
    }
}

#[test]
fn a_watch_says_what_pruning_has_taken() {
    let mut place = Place::new();
    place.environment =
        vec![("QUORATE_STORAGE__RETAIN_BLOCKS", "1".into()), ("QUORATE_STORAGE__BLOCK_FILE_MIB", "1".into())];
    let net = place.testnet(&[&ONE_REPLICA[..], &["--checkpoint-every", "16"]].concat());
    let proxy = Proxy::start(&net, "");
    let (mut caller, large) = (proxy.connect(), "x".repeat(120_000));
    caller.write(&json!({ "operations": [{ "op": "append", "topic": "log", "entry": "first" }] }));
    let refused = (0..200).find_map(|_| {
        caller.put("large", &large);
        Some(caller.post("list", r#"{"topic":"log"}"#)).filter(|answer| answer.status != 200)
    });
    assert_eq!(refused.expect("the replica prunes").status, 410);
    let refused = open(&proxy, "prefix=", Some(0)).1;
    assert!(refused.status == 410 && refused.json()["first_kept"].as_u64() > Some(1), "{}", refused.body);

    let put = json!({ "op": "put", "key": "k", "value": "" });
    let set = caller.write(&json!({ "operations": [put, { "op": "expire", "key": "k", "lasts_ms": 1 }] }));
    let mut watch = open(&proxy, "prefix=k", set["height"].as_u64()).0;
    while next(&mut watch).1["changes"][0]["event"] != "expire" {}
    caller.put("other", "");
    let (_, event) = next(&mut open(&proxy, "prefix=k", set["height"].as_u64()).0);
    assert_eq!(event["changes"], json!([{ "event": "expire", "key": "k" }]), "the key has left the state");
}
