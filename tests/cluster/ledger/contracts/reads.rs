//! Reads a contract's keys and calls with the Rust client, the command and HTTP.

use super::{ONE_MEMBER, connect, deploy_counter};
use crate::ledger::http::ask;
use crate::operate::proposals::{has, json, refusal, text};
use quorate_client::{AppEntry, ClientError, ErrorCode, FailReason};
use serde_json::{Value, json};
use std::time::Duration;
use support::harness::{Net, Place};

/// Each call sets 300 keys, from `k\0\0` to `k\x01\x2b`, to the first byte of its payload. With `L`, it
/// sets two keys to 64 KiB each: they begin with the first two bytes of the payload.
const FILLER: &str = r#"(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
  (memory (export "memory") 1)
  (func (export "call") (local $n i32) (local $large i32)
    (drop (call $input (i32.const 0) (i32.const 150)))
    (local.set $large (i32.eq (i32.load8_u (i32.const 148)) (i32.const 76)))
    (i32.store8 (i32.const 200) (select (i32.const 76) (i32.const 107) (local.get $large)))
    (loop
      (i32.store8 (i32.const 201) (i32.shr_u (local.get $n) (i32.const 8)))
      (i32.store8 (i32.const 202) (local.get $n))
      (if (local.get $large)
        (then
          (i32.store8 (i32.const 201) (i32.load8_u (i32.const 149)))
          (call $put (i32.const 200) (i32.const 3) (i32.const 0) (i32.const 65536)))
        (else (call $put (i32.const 200) (i32.const 3) (i32.const 148) (i32.const 1))))
      (local.set $n (i32.add (local.get $n) (i32.const 1)))
      (br_if 0 (i32.lt_u (local.get $n) (select (i32.const 2) (i32.const 300) (local.get $large)))))))"#;

fn key(number: u16) -> Vec<u8> {
    [&b"k"[..], &number.to_be_bytes()].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_contract_can_be_read_in_every_way() {
    let place = Place::new();
    let net = place.testnet(&ONE_MEMBER);
    std::fs::write(net.dir().join("fill.wasm"), wat::parse_str(FILLER).unwrap()).unwrap();
    json(&net, 1, "contract deploy fill --wasm fill.wasm");
    let client = connect(&net, "client").await;
    let fill = client.contract("fill");
    let first = fill.call("1").await.unwrap().committed().unwrap();

    // A call between two parts does not show in the second.
    let part = fill.keys("k").limit(256).all().await.unwrap();
    assert_eq!(part.entries.len(), 256);
    fill.call("2").await.unwrap().committed().unwrap();
    let rest = fill.keys("k").from(part.rest.unwrap()).at(part.height).all().await.unwrap();
    assert!(rest.height == part.height && rest.unproven().is_empty(), "{}", rest.height);
    let entries =
        part.entries.into_iter().chain(rest.entries).map(|AppEntry { key, value, .. }| (key, value));
    assert!(entries.eq((0..300).map(|number| (key(number), b"1".to_vec()))));

    for number in 0..10 {
        fill.call(format!("L{number}")).await.unwrap().committed().unwrap();
    }
    json(&net, 1, "contract pause fill");
    let refused = fill.call("3").await.unwrap().done().unwrap().verified.clone();
    assert_eq!(fill.keys("L").next().await.unwrap().unwrap().len(), 4, "a page ends at 256 KiB");
    assert_eq!(fill.keys("").after(key(298)).all().await.unwrap().entries[0].value, b"2");
    assert_eq!([fill.get(key(7)).await.unwrap(), fill.get("k").await.unwrap()], [Some(b"2".to_vec()), None]);
    let hasty = client.with_timeout(Duration::from_secs(2));
    assert_eq!(
        hasty.contract("fill").keys("").since(1 << 40).all().await.unwrap_err().code(),
        ErrorCode::TooOld
    );

    has(&client.contract("Fill").keys("").all().await.unwrap_err().to_string(), &["the contract's name"]);

    let call = fill.watch(1).next().await.unwrap();
    assert_eq!((call.id, call.height), (first.verified.id, first.verified.height.get()));
    assert_eq!((call.sender, &call.payload[..]), (first.receipt.transaction.transaction.sender, &b"1"[..]));
    json(&net, 1, "contract resume fill");
    let last = fill.call("2").await.unwrap().committed().unwrap().verified;
    let paused = refused.height.get();
    assert_eq!(fill.watch(paused).next().await.unwrap().id, last.id);
    let call = fill.watch(paused).with_failed().next().await.unwrap();
    assert_eq!((call.id, call.failure), (refused.id, Some(FailReason::Application)));

    json(&net, 1, "contract pause fill");
    the_command_lists(&net);
    http_lists(&net);
    the_benchmark_calls(&net);
}

fn the_command_lists(net: &Net<'_>) {
    let count = |list: &Value| list["entries"].as_array().unwrap().len();
    let all = json(net, 1, "app keys --app fill k");
    assert_eq!((count(&all), &all["more"], &all["unproven"]), (300, &json!(false), &Value::Null));
    assert_eq!(all["entries"][1], json!({ "key": "k\0\x01", "value": "2" }));
    let page = json(net, 1, "app keys --app fill k --limit 256");
    assert_eq!((count(&page), &page["next"]), (256, &json!({ "hex": "6b00ff" })));
    let rest = json(net, 1, "app keys --app fill --hex 6b --after 6b00ff --limit 44");
    assert_eq!((count(&rest), &rest["more"]), (44, &json!(false)));
    let said = net.run(&["app", "keys", "--app", "fill", "k", "--limit", "1"]).stderr;
    has(&String::from_utf8_lossy(&said), &["--after 6b0000 --at ", " --hex, and write the prefix as 6b"]);
    has(&refusal(net, 1, "app keys --app none", 1), &["the ledger has no application none"]);
    has(&refusal(net, 1, "app keys", 1), &["quorate kv list"]);
}

fn http_lists(net: &Net<'_>) {
    let get = |path: &str| ask(&net.api(0), &format!("GET {path}"), "");
    assert_eq!(get("/v1/app/6b0007?app=fill&encoding=hex&read=current").json()["value"], "2");
    let (mut next, mut pages) = (json!("/v1/app?app=fill&prefix=k&limit=200"), Vec::new());
    while let Some(path) = next.as_str() {
        let mut page = get(path).json();
        pages.push(page["entries"].as_array().unwrap().len());
        next = page["next"].take();
    }
    assert_eq!(pages, [200, 100]);
    assert_eq!(get("/v1/app?app=fill&prefix=L").json()["entries"].as_array().unwrap().len(), 16);
    for app in ["none", "", &"a".repeat(256)] {
        assert_eq!(["/v1/app", "/v1/app/k"].map(|path| get(&format!("{path}?app={app}")).status), [404; 2]);
    }
}

fn the_benchmark_calls(net: &Net<'_>) {
    deploy_counter(net);
    let bench = "tx bench -c 1 -d 1s --warmup 100ms --payload a --app";
    let committed = json(net, 1, &format!("{bench} count"))["committed"].as_u64().unwrap();
    let next: u64 = text(net, 1, "-q contract query count a").trim().parse().unwrap();
    assert!(0 < committed && committed < next, "{committed} of {next}");
    has(&refusal(net, 1, &format!("{bench} none"), 1), &["the ledger has no application none"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_private_ledger_each_read_needs_its_own_right() {
    let place = Place::new();
    let net = place.testnet(&[&ONE_MEMBER[..], &["--private"]].concat());
    deploy_counter(&net);
    for line in [
        "role allow all read --all-apps",
        "role give all operator",
        "role revoke default all",
        "role allow default call --app count",
    ] {
        json(&net, 1, line);
    }
    let client = connect(&net, "client").await;
    let count = client.contract("count");
    let own = count.call("a").await.unwrap().committed().unwrap().receipt.transaction.transaction.sender;
    assert!(matches!(count.watch(1).next().await, Err(ClientError::MayNotRead(_))));
    let watch = |option: &str| {
        let line = format!("contract watch count --once --from 1 --key keys/client.pem {option}");
        String::from_utf8(net.run(&support::harness::words(&line)).stderr).unwrap()
    };
    has(&watch(""), &["quorate role allow ROLE read"]);
    assert!(matches!(count.keys("").all().await, Err(ClientError::MayNotRead(_))));
    assert!(matches!(count.get(own.0).await, Err(ClientError::MayNotRead(_))));

    json(&net, 1, "role allow default read --app count");
    assert_eq!(count.keys("").all().await.unwrap().entries[0].key, own.0);
    assert!(count.get(own.0).await.unwrap().is_some());
    json(&net, 1, "role revoke default call --app count");
    assert_eq!(net.text("-q contract query count a --key keys/client.pem").trim(), "2", "a reader may query");
    assert!(count.watch(1).next().await.is_ok());
    has(&watch("--failed"), &["quorate role allow ROLE read --all-apps"]);
}
