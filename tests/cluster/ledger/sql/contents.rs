//! A copy holds what the ledger holds.

use super::{Db, Draws, ONE_MEMBER, bytes_in, column, postgres};
use crate::faults::clocks::SharedClock;
use crate::ledger::contracts::{connect, deploy_counter};
use crate::ledger::proxy::{Proxy, base64};
use crate::operate::proposals::{has, json as operator};
use base64::Engine;
use quorate_client::{Client, Operation, Operations};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use support::harness::{Net, Place, until};
use support::needs::lacks;
use support::process::Process;
use support::scrape;

type State = BTreeMap<(String, Vec<u8>), Vec<u8>>;

fn in_copy(db: &Db<'_>, options: &[&str]) -> State {
    let answer = db.json(&[&["query", "select * from state"], options].concat());
    let rows = answer["rows"].as_array().unwrap();
    let pair =
        |row: &Value| ((row["app"].as_str().unwrap().to_owned(), column(row, "key")), column(row, "value"));
    let state: State = rows.iter().map(pair).collect();
    assert_eq!(state.len(), rows.len(), "a key has two rows");
    state
}

/// What `kv list`, `etcdctl get` and `app keys` say.
fn in_ledger(net: &Net<'_>, proxy: &Proxy) -> State {
    let mut state = State::new();
    for (app, command) in [("kv", &["kv", "list"][..]), ("count", &["app", "keys", "--app", "count"])] {
        for entry in net.json(command)["entries"].as_array().unwrap() {
            state.insert(
                (app.to_owned(), bytes_in(&entry["key"]).unwrap()),
                bytes_in(&entry["value"]).unwrap(),
            );
        }
    }
    let get = ["--endpoints", &proxy.etcd, "--command-timeout", "60s", "-w", "json", "get", "", "--prefix"];
    let got: Value =
        serde_json::from_slice(&Command::new("etcdctl").args(get).output().unwrap().stdout).unwrap();
    let decoded =
        |text: &Value| base64::engine::general_purpose::STANDARD.decode(text.as_str().unwrap_or("")).unwrap();
    for pair in got["kvs"].as_array().unwrap() {
        state.insert(("coord".to_owned(), decoded(&pair["key"])), decoded(&pair["value"]));
    }
    state
}

async fn random_calls(client: &Client, proxy: &Proxy, draws: &mut Draws) {
    for _ in 0..30 {
        let operation = |draws: &mut Draws| {
            let (key, value) =
                (format!("k{}", draws.below(12)).into_bytes(), draws.below(3).to_string().into_bytes());
            match draws.below(8) {
                0 => Operation::Delete { key },
                1 => Operation::Cas { key, expected: Some(value), value: b"swapped".to_vec() },
                2 => Operation::Expire { key, lasts_ms: 1 },
                3 => Operation::Expire { key, lasts_ms: 86_400_000 },
                4 => Operation::Append { topic: key, entry: value },
                _ => Operation::Put { key, value },
            }
        };
        let operations =
            [(); 3].map(|()| Operations((0..=draws.below(3)).map(|_| operation(draws)).collect()));
        // These share a block.
        futures_util::future::try_join_all(operations.iter().map(|some| client.execute(some))).await.unwrap();
        let _ = client
            .contract("count")
            .call(["a", "a", "d", "r", "t"][usize::try_from(draws.below(5)).unwrap()])
            .await
            .unwrap();
        let [key, other, value] = [(); 3].map(|()| base64(&format!("c{}", draws.below(9))));
        let compare = json!([{ "key": key, "target": "VALUE", "result": "LESS", "value": value }]);
        let put = |key: &str| json!({ "key": key, "value": value });
        let (path, request) = match draws.below(6) {
            0 => ("kv/deleterange", json!({ "key": key, "range_end": other })),
            1 | 2 => {
                let (success, failure) =
                    (json!([{ "request_put": put(&key) }]), json!([{ "request_put": put(&other) }]));
                ("kv/txn", json!({ "compare": compare, "success": success, "failure": failure }))
            }
            _ => ("kv/put", put(&key)),
        };
        proxy.done(path, &request);
    }
}

/// Also proves rows of two epochs once all nodes are down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_random_calls_the_state_is_the_ledgers() {
    let mut place = Place::new();
    let Some(postgres) = postgres(&[]).filter(|_| !lacks(&["etcdctl"])) else { return };
    let clock = SharedClock::preload(&mut place);
    let net = place.testnet_with_first_rules(&["--checkpoint-every", "16"]);
    let live = Db::both(&net, &postgres, "live");
    let followers =
        live.each_ref().map(|db| db.follow(&["--metrics", "127.0.0.1:0", "-o", "json"]).says("sql.follow"));
    net.json(&["kv", "put", "k1", "under the first rules"]);
    operator(&net, 1, "rules raise");
    operator(&net, 1, "app add coord");
    deploy_counter(&net);
    let (client, proxy, draws) = (connect(&net, "client").await, Proxy::start(&net, ""), &mut Draws(0));
    random_calls(&client, &proxy, draws).await;
    net.json(&["kv", "put", "prolonged", "once"]);
    // The followers change a row that they have written already.
    live.iter().for_each(|db| assert!(db.catch_up() > 0));
    let expire = Operations(vec![Operation::Expire { key: b"prolonged".to_vec(), lasts_ms: 86_400_000 }]);
    client.execute(&expire).await.unwrap().committed().unwrap();
    // A value in parts, and keys that go with their lease.
    proxy.put("large", &"0123456789".repeat(30_000));
    proxy.done("lease/grant", &json!({ "ID": 7, "TTL": 3_600 }));
    proxy.done("kv/put", &json!({ "key": base64("leased"), "value": base64("1"), "lease": 7 }));
    // Keys expire by the ledger's time, which only a block moves.
    let settled = |name: &str| {
        net.json(&["kv", "put", name, "", "--ttl", "1ms"]);
        until("the key has expired", || !net.run(&["kv", "get", name]).status.success());
        (net.json(&["kv", "put", "settled", name])["height"].to_string(), in_ledger(&net, &proxy))
    };
    let (height, earlier) = settled("first");
    assert!(earlier.contains_key(&("coord".to_owned(), b"leased".to_vec())));
    proxy.done("lease/revoke", &json!({ "ID": 7 }));

    operator(&net, 1, "member rotate --dir node3");
    until("the next epoch has begun", || {
        net.json(&["kv", "put", "waiting", ""]);
        net.json(&["block", "show"])["epoch"] == 1
    });
    random_calls(&client, &proxy, draws).await;
    let (_, expected) = settled("second");
    assert_ne!(earlier, expected);
    let late = Db::both(&net, &postgres, "late");
    let based = Db::both(&net, &postgres, "based");
    based.iter().for_each(|db| db.follow(&["--from-checkpoint"]).says("current at block").stop());
    for db in live.iter().chain(&late).chain(&based) {
        assert_eq!(in_copy(db, &[]), expected, "{}", db.url);
    }
    drop((proxy, client));
    clock.set(40);
    net.json(&["kv", "put", "settled", "ahead"]);
    clock.set(0);
    let last = net.json(&["kv", "put", "settled", "behind"])["height"].as_u64().unwrap();

    for ((live, late), based) in live.iter().zip(&late).zip(&based) {
        assert!([live, late, based].iter().all(|db| db.catch_up() >= last));
        assert_eq!(late.number("count(distinct time) from changes where value in ('ahead', 'behind')"), 1);
        assert_eq!(in_copy(late, &["--at", &height]), earlier);
        let time = late.sql(&format!("select time from blocks where height = {height}"));
        assert_eq!(in_copy(late, &["--at", &time]), earlier, "{time}");
        has(&based.fail(&["query", "select 1", "--at", &height], 3), &["the copy has the states after"]);
        let leased = late.sql("select value, sender_name from changes where key = 'leased' order by seq");
        assert_eq!(leased, "1|client\n|client");
        assert!(
            late.number(
                "count(*) from activity where app = 'count' and output_text = 'no' and code = 'Q0417'"
            ) > 0
        );
        assert_eq!(
            late.sql("select count(*), count(expires_ms) from history where key = 'prolonged'"),
            "1|1"
        );
        let entries = "select topic, number, value from entries order by topic, number";
        assert_eq!(based.sql(entries), late.sql(entries));
        let checked = based.json(&["check"]);
        assert!(checked["base"].as_u64() > Some(0) && checked["incomplete_topics"] == 0, "{checked}");
        has(&based.fail(&["check", "--replay"], 3), &["cannot be replayed"]);
        assert_eq!(live.json(&["check", "--replay"])["compared"], true);
    }
    // Within an epoch, a follower does not write the handovers again, so this damage stays.
    for db in &live {
        db.sql("update head set handovers = substr(handovers, 1, 1)");
    }
    let newest = net.json(&["kv", "put", "same", "epoch"])["height"].as_u64().unwrap();
    for db in &live {
        until("the follower has the block", || db.number("height from head") >= newest);
        assert_eq!(db.number("length(handovers) from head"), 1, "{}", db.url);
    }
    for follower in followers {
        let said = follower.said();
        let ready: Value =
            serde_json::from_str(said.lines().find(|line| line.contains("sql.follow")).unwrap()).unwrap();
        crate::tools::commands::check(&place, &ready);
        let address = ready["metrics"].as_str().unwrap();
        until("the follower is ready", || scrape::get(address, "/readyz").contains("200 OK"));
        assert!(scrape::value(&scrape::get(address, "/metrics"), "quorate_sql_history_rows", "") > 100.0);
        follower.stop();
    }

    net.succeed(&["testnet", "down"]);
    for db in &late {
        for (order, epoch) in [("asc", 0), ("desc", 1)] {
            let row =
                db.sql(&format!("select height || '.' || pos, id from changes order by seq {order} limit 1"));
            let (at, id) = row.split_once('|').unwrap();
            std::fs::write(net.dir().join("receipt.json"), net.run(&db.arguments(&["receipt", at])).stdout)
                .unwrap();
            assert_eq!(net.json(&["receipt", "verify", "receipt.json"])["txid"], id);
            let receipt = quorate_proof::Receipt::from_json(
                &std::fs::read_to_string(net.dir().join("receipt.json")).unwrap(),
            );
            assert_eq!(receipt.unwrap().header.epoch.get(), epoch);
        }
        has(&db.fail(&["receipt", &format!("{last}.9")], 3), &["has 1 transactions"]);
        assert_eq!(db.json(&["check"])["compared"], false);
        has(&db.fail(&["query", "select 1"], 7), &["--offline"]);
        assert_eq!(db.json(&["query", "--offline", "select 1"])["current"], false);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_bytes_of_a_client_stop_a_follower() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    deploy_counter(&net);
    let client = connect(&net, "client").await;
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let parsed =
        [r#"{"a":"é\ud83d\ude00","b":1e99}"#.to_owned(), nested(100), "9".repeat(100), "\"x\"".to_owned()];
    let refused = [
        "a\0b",
        r#""\u0000""#,
        r#""\ud800""#,
        "1e999999",
        r#"{"a":1,"a":2}"#,
        "'); drop table head; --",
        "\\x00",
    ];
    let long = [nested(101), nested(30_000), format!("[{}1]", "1e99999,".repeat(200)), "é".repeat(512)];
    let texts = parsed.iter().chain(&long).map(String::as_bytes).chain(refused.map(str::as_bytes));
    let values: Vec<&[u8]> = texts.chain([&b"\xff\xfe"[..], b""]).collect();
    let name_of = |value: &[u8], most: usize| {
        if value.is_empty() { b"empty".to_vec() } else { value[..value.len().min(most)].to_vec() }
    };
    for value in &values {
        let (put, append) = (
            Operation::Put { key: name_of(value, 1_024), value: value.to_vec() },
            Operation::Append { topic: name_of(value, 200), entry: value.to_vec() },
        );
        client.execute(&Operations(vec![put, append])).await.unwrap().committed().unwrap();
        let _ =
            client.contract("count").call([b"o", &value[..value.len().min(1_800)]].concat()).await.unwrap();
        let _ = client.contract("count").call(value).await.unwrap();
    }
    for db in Db::both(&net, &postgres, "bytes") {
        let keys = db.rows("select * from history where app = 'kv' order by seq");
        let entries = db.rows("select * from entries order by seq");
        assert_eq!([keys.len(), entries.len()], [values.len(); 2]);
        for (at, value) in values.iter().enumerate() {
            assert_eq!(
                [column(&keys[at], "key"), column(&entries[at], "topic")],
                [name_of(value, 1_024), name_of(value, 200)]
            );
            for row in [&keys[at], &entries[at]] {
                assert_eq!(
                    (column(row, "value"), row["json"].is_string()),
                    (value.to_vec(), at < parsed.len())
                );
            }
        }
        for json in [
            "json->>'a' from state",
            "json->>'a' from appends",
            "request->>'a' from activity",
            "output->>'a' from activity",
        ] {
            let found = db.rows(&format!(
                "select distinct a from (select {}) t where a is not null",
                json.replace(" from", " as a from")
            ));
            assert_eq!(found, [json!({ "a": "é😀" })], "{json}");
        }
        db.json(&["check", "--replay"]);
    }
}

#[test]
fn a_copy_is_current_before_the_first_block() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    // Only a genesis of an older format leaves a ledger without blocks.
    let net = place.new_testnet(&[&ONE_MEMBER[..], &["--first-rules"]].concat());
    let mut node = net.command(&["node", "run", "--dir", "node0"]);
    let _node = Process(node.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    until("the node votes", || net.status().0);
    for db in Db::both(&net, &postgres, "empty") {
        assert_eq!(db.catch_up(), 0);
        db.follow(&[]).says("current at block 0").stop();
        assert_eq!(db.json(&["check", "--replay"])["blocks_behind"], 0);
    }
}
