//! After random transactions, every door must tell the same about a key's value, its writer, and a proof.

use crate::ledger::contracts::{connect, deploy_counter};
use crate::ledger::http::ask;
use crate::ledger::proxy::{self, base64};
use crate::ledger::sql::{Draws, bytes_in, column};
use crate::ledger::verified::{self, Caller};
use quorate_client::{Client, Operation, Operations, Outcome, PublicKey};
use quorate_crypto::public_key_to_text;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use support::harness::{Net, Place, words};

const KEYS: [&str; 8] = ["k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7"];

const STATE: &str = "select s.*, t.id from state s join transactions t using (height, pos) where";

/// A value or an entry, and who has written it.
type Write = (String, PublicKey);

/// What the writers know from their outcomes alone.
#[derive(Default)]
struct Known {
    keys: BTreeMap<String, Write>,
    entries: Vec<Write>,
    coord: BTreeMap<String, Write>,
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn random_operation(draws: &mut Draws) -> Operation {
    let key = format!("k{}", draws.below(8)).into_bytes();
    let [value, expected] = [(); 2].map(|()| draws.below(3).to_string().into_bytes());
    match draws.below(10) {
        0 | 1 => Operation::Delete { key },
        2 => Operation::Cas { key, expected: Some(expected), value },
        3 => Operation::PutIfAbsent { key, value },
        4 => Operation::Expire { key, lasts_ms: 86_400_000 },
        5 => Operation::Get { key },
        6 => Operation::Append { topic: b"log".to_vec(), entry: value },
        _ => Operation::Put { key, value },
    }
}

async fn write_at_random(writers: &[(Client, proxy::Proxy); 2]) -> Known {
    let (mut known, draws) = (Known::default(), &mut Draws(0));
    for _ in 0..60 {
        let (client, proxy) = &writers[usize::from(draws.below(2) == 1)];
        let writer = client.public_key().unwrap();
        let operations = Operations((0..=draws.below(4)).map(|_| random_operation(draws)).collect());
        let outcome = client.execute(&operations).await.unwrap();
        assert!(matches!(outcome, Outcome::Committed(_) | Outcome::Failed(_)), "{outcome}");
        for operation in operations.0.iter().filter(|_| matches!(outcome, Outcome::Committed(_))) {
            match operation {
                Operation::Put { key, value }
                | Operation::PutIfAbsent { key, value }
                | Operation::Cas { key, value, .. } => {
                    drop(known.keys.insert(text(key), (text(value), writer)))
                }
                Operation::Delete { key } => drop(known.keys.remove(&text(key))),
                Operation::Append { entry, .. } => known.entries.push((text(entry), writer)),
                _ => {}
            }
        }
        let (key, value) = (format!("k{}", draws.below(8)), draws.below(100).to_string());
        match draws.below(4) {
            0 => {
                proxy.done("kv/deleterange", &json!({ "key": base64(&key) }));
                known.coord.remove(&key);
            }
            1 => {
                drop(client.contract("count").call(if draws.below(3) > 0 { "a" } else { "r" }).await.unwrap())
            }
            _ => {
                proxy.put(&key, &value);
                known.coord.insert(key, (value, writer));
            }
        }
    }
    known
}

struct Doors<'n> {
    net: &'n Net<'n>,
    client: &'n Client,
    caller: Caller,
}

impl Doors<'_> {
    fn command(&self, line: &str) -> Value {
        serde_json::from_slice(&self.net.command(&["-o", "json"]).args(words(line)).output().unwrap().stdout)
            .unwrap_or_default()
    }

    fn node(&self, path: &str) -> Value {
        ask(&self.net.api(0), &format!("GET /v1/{path}"), "").json()
    }

    fn sql(&self, query: &str) -> Vec<Value> {
        self.net.json(&["sql", "query", "--db", "copy.sqlite", query])["rows"].as_array().unwrap().clone()
    }

    /// What the command line and the proxy make of `proof`. Both must refuse it with another state root.
    fn verify(&mut self, proof: &str) -> [Value; 2] {
        let at = proof.find("\"state_root\": \"").unwrap() + 15;
        let forged =
            format!("{}{}{}", &proof[..at], u8::from(proof[at..].starts_with('0')), &proof[at + 1..]);
        std::fs::write(self.net.dir().join("proof.json"), &forged).unwrap();
        let refusal = self.net.fail(&words("receipt verify proof.json"), 6);
        assert_eq!(refusal["code"], self.caller.post("verify", &forged).json()["code"]);
        std::fs::write(self.net.dir().join("proof.json"), proof).unwrap();
        [self.net.json(&words("receipt verify proof.json")), self.caller.post("verify", proof).json()]
    }

    /// Checks that all doors name `writer` as the sender of the transaction in this `row` of SQL.
    fn name(&mut self, row: &Value, writer: &PublicKey) {
        let place = format!("{}.{}", row["height"], row["pos"]);
        let receipt = self.net.text(&format!("sql receipt --db copy.sqlite {place}"));
        let [command, proxy] = self.verify(&receipt);
        let shown = self.command(&format!("tx show {}", row["id"].as_str().unwrap()));
        let told = [row, &command, &proxy, &shown].map(|one| one["sender"].clone());
        assert_eq!(told, [(); 4].map(|()| json!(public_key_to_text(writer))), "{row}");
        let block = self.node(&format!("blocks/{}", row["height"]));
        let pos = usize::try_from(row["pos"].as_u64().unwrap()).unwrap();
        assert_eq!(block["transactions"][pos]["sender"], hex::encode(writer.0));
    }

    async fn tell_key(&mut self, key: &str, known: Option<&Write>) {
        let [command, proxy] = self.verify(&ask(&self.net.api(0), &format!("GET /v1/proof/{key}"), "").body);
        let row = self.sql(&format!("{STATE} s.app = 'kv' and key = '{key}'")).pop();
        let history = self.command(&format!("history {key} --limit 1"))["writes"][0].clone();
        let told = [
            self.command(&format!("kv get {key}")),
            self.node(&format!("kv/{key}")),
            self.caller.call("get", &json!({ "key": key })),
            json!({ "value": self.client.kv().value(key).await.unwrap().as_deref().map(text) }),
            row.clone().unwrap_or_default(),
            history.clone(),
            command,
            proxy,
        ];
        let value = json!(known.map(|(value, _)| value));
        assert!(told.iter().all(|one| one["value"] == value), "{key} is {value}: {told:#?}");
        if let Some(((_, writer), row)) = known.zip(row) {
            assert_eq!(history["sender"], public_key_to_text(writer), "{key}");
            assert_eq!(self.client.kv().history(key).next().await.unwrap().unwrap().sender, *writer);
            self.name(&row, writer);
        }
    }

    async fn tell_topic(&mut self, known: &[Write]) {
        let pairs = |entries: &Value, name: &str| -> Value {
            entries.as_array().unwrap().iter().map(|one| json!([one[name], one["sender"]])).collect()
        };
        let with = |form: fn(&PublicKey) -> String| -> Value {
            known.iter().map(|(entry, writer)| json!([entry, form(writer)])).collect()
        };
        let rows = self.sql("select * from appends order by number");
        for told in [
            pairs(&self.command("topic read log")["entries"], "entry"),
            pairs(&self.caller.call("list", &json!({ "topic": "log" }))["entries"], "entry"),
            pairs(&json!(rows), "value"),
            pairs(&self.command("history --topic log --limit 99")["writes"], "value")
                .as_array()
                .map_or(Value::Null, |newest_first| newest_first.iter().rev().cloned().collect()),
        ] {
            assert_eq!(told, with(public_key_to_text));
        }
        assert_eq!(pairs(&self.node("topics/log")["entries"], "entry"), with(|key| hex::encode(key.0)));
        let read = self.client.topic("log").read().await.unwrap();
        assert_eq!(Vec::from_iter(read.iter().map(|one| (text(&one.entry), one.sender.unwrap()))), known);
        self.name(&rows[0], &known[0].1);
    }

    fn tell_coord(&mut self, etcd: &proxy::Proxy, key: &str, known: Option<&Write>) {
        let row = self.sql(&format!("{STATE} s.app = 'coord' and key = '{key}'")).pop();
        assert_eq!(etcd.get(key)["kvs"][0]["value"], json!(known.map(|(value, _)| base64(value))), "{key}");
        assert_eq!(row.clone().unwrap_or_default()["value"], json!(known.map(|(value, _)| value)), "{key}");
        if let Some(((value, writer), row)) = known.zip(row) {
            let shown = self.command(&format!("tx show {}", row["id"].as_str().unwrap()));
            let requests = shown["operations"].as_array().unwrap();
            let put = json!([{ "key": key, "value": value }]);
            assert!(requests.iter().any(|request| request["puts"] == put), "{shown}");
            self.name(&row, writer);
        }
    }

    async fn tell_contract(&mut self) {
        let rows = self.sql(&format!("{STATE} s.app = 'count'"));
        assert!(!rows.is_empty());
        for row in rows {
            let (key, value) = (column(&row, "key"), column(&row, "value"));
            let digits = hex::encode(&key);
            let read = self.caller.call("get", &json!({ "app": "count", "key_hex": digits, "proof": true }));
            let [command, proxy] = self.verify(read["proof"].as_str().unwrap());
            let flat = |one: &Value| {
                bytes_in(&one["value"]).or_else(|| hex::decode(one["value_hex"].as_str()?).ok())
            };
            let listed = self.node("app?app=count");
            let mut listed = listed["entries"].as_array().unwrap().iter();
            let told = [
                flat(&read),
                flat(&proxy),
                bytes_in(&command["value"]),
                bytes_in(&self.command(&format!("app get --app count --hex {digits}"))["value"]),
                listed.find(|one| bytes_in(&one["key"]).as_ref() == Some(&key)).and_then(flat),
                self.client.contract("count").get(&key).await.unwrap(),
            ];
            assert!(told.iter().all(|one| one.as_ref() == Some(&value)), "{row}: {told:?}");
            self.name(
                &row,
                &row["sender"].as_str().map(quorate_crypto::public_key_from_text).unwrap().unwrap(),
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_random_transactions_all_doors_tell_the_same() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only", "--open"]);
    deploy_counter(&net);
    net.succeed(&words("key new --out keys/other.pem"));
    let writer = async |name: &str| {
        (connect(&net, name).await, proxy::Proxy::start(&net, &format!("--key keys/{name}.pem")))
    };
    let writers = [writer("client").await, writer("other").await];
    let known = write_at_random(&writers).await;
    assert!(
        [&known.keys, &known.coord].iter().all(|set| (2..KEYS.len()).contains(&set.len())),
        "some keys are absent"
    );

    let (client, etcd) = &writers[0];
    let proxy = verified::Proxy::of(net.command(&words("-o json --timeout 60s")), "");
    let mut doors = Doors { net: &net, client, caller: proxy.connect() };
    for key in KEYS {
        doors.tell_key(key, known.keys.get(key)).await;
        doors.tell_coord(etcd, key, known.coord.get(key));
    }
    doors.tell_topic(&known.entries).await;
    doors.tell_contract().await;
}
