//! Tests `quorate proxy --http` on real replicas. `tests/behaviour` puts it behind lying gateways, and
//! `tests/compat/languages` uses it from Go, Java and C#.

mod doors;
mod epochs;
mod health;
mod refusals;
mod sessions;
mod watches;

use crate::ledger::contracts::deploy_counter;
use crate::ledger::http::Answer;
use crate::ledger::proxy::start_and_read;
use crate::operate::proposals::{has, json, refusal, text};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use support::harness::{Net, Place, TIME_LIMIT, until};
use support::process::Process;

const ONE_REPLICA: [&str; 3] = ["-n", "1", "--allow-crash-only"];

pub(crate) struct Proxy {
    _process: Process,
    pub(crate) address: String,
}

impl Proxy {
    fn start(net: &Net<'_>, options: &str) -> Self {
        Self::of(net.command(&["-o", "json", "--timeout", "60s"]), options)
    }

    pub(crate) fn of(mut command: Command, options: &str) -> Self {
        command.args(["proxy", "--http", "127.0.0.1:0"]).args(options.split_whitespace());
        let (process, line) = start_and_read(&mut command);
        let ports: Value = serde_json::from_str(&line).unwrap();
        Self { _process: process, address: ports["http"].as_str().unwrap().to_owned() }
    }

    pub(crate) fn connect(&self) -> Caller {
        let stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(3 * TIME_LIMIT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Caller { stream: BufReader::new(stream), headers: String::new() }
    }

    fn metric(&self, name: &str) -> u64 {
        let text = self.connect().exchange(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").body;
        let value = text.lines().find_map(|line| line.strip_prefix(&format!("quorate_proxy_{name} ")));
        value.map_or(0, |value| value.parse().unwrap())
    }
}

/// One connection, which stays open.
pub(crate) struct Caller {
    stream: BufReader<TcpStream>,
    headers: String,
}

impl Caller {
    /// The proxy may answer and close before it has read an oversize request.
    fn exchange(&mut self, request: &[u8]) -> Answer {
        drop(self.stream.get_mut().write_all(request));
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.stream.read_line(&mut head).unwrap() > 0, "the proxy has closed the connection");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        self.stream.read_exact(&mut body).unwrap();
        Answer { status: head[9..12].parse().unwrap(), head, body: String::from_utf8(body).unwrap() }
    }

    pub(crate) fn post(&mut self, route: &str, body: impl AsRef<[u8]>) -> Answer {
        let (body, more) = (body.as_ref(), &self.headers);
        let head = format!(
            "POST /verified/v1/{route} HTTP/1.1\r\nHost: localhost\r\n{more}Content-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n",
            body.len()
        );
        self.exchange(&[head.as_bytes(), body].concat())
    }

    /// A call that must have this `status`.
    fn answers(&mut self, status: u16, route: &str, request: &Value) -> Value {
        let answer = self.post(route, request.to_string());
        assert_eq!(answer.status, status, "{route} {request}: {}", answer.body);
        answer.json()
    }

    pub(super) fn call(&mut self, route: &str, request: &Value) -> Value {
        self.answers(200, route, request)
    }

    fn write(&mut self, request: &Value) -> Value {
        let signed = self.call("sign", request);
        self.call("submit", &signed)
    }

    fn put(&mut self, key: &str, value: &str) -> Value {
        self.write(&json!({ "operations": [{ "op": "put", "key": key, "value": value }] }))
    }

    /// All entries of a list, and the number of its pages.
    fn list(&mut self, mut request: Value) -> (Vec<Value>, usize) {
        let (mut entries, mut pages) = (Vec::new(), 0);
        loop {
            let page = self.call("list", &request);
            entries.extend(page["entries"].as_array().unwrap().clone());
            pages += 1;
            if page["more"] == false {
                return (entries, pages);
            }
            request["after"] = page["next"].clone();
        }
    }
}

fn column(items: &[Value], name: &str) -> Value {
    items.iter().map(|item| item[name].clone()).collect()
}

#[test]
fn every_outcome_has_its_status_and_a_proof_that_verifies() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    deploy_counter(&net);
    let (proxy, other) = (Proxy::start(&net, ""), Proxy::start(&net, ""));
    let mut caller = proxy.connect();
    let late = json!([{ "op": "put", "key": "late", "value": "" }]);
    let expiring = caller.call("sign", &json!({ "operations": late, "valid_for_ms": 1_000 }));

    let operations = json!([
        { "op": "append", "topic": "log", "entry": "one" },
        { "op": "acquire", "name": "job", "holder": "07".repeat(16), "lasts_ms": 600_000, "about": "me" },
        { "op": "put", "key": "a", "value_hex": "ff00" },
        { "op": "get", "key": "a" },
    ]);
    let signed = caller.call("sign", &json!({ "operations": operations }));
    let done = other.connect().call("submit", &json!({ "signed": signed["signed"] }));
    let again = caller.call("submit", &signed);
    assert_eq!(
        [&again["txid"], &again["height"], &again["outputs"]],
        [&signed["txid"], &done["height"], &done["outputs"]]
    );
    assert_eq!([&done["outputs"][0]["index"], &done["outputs"][3]["value_hex"]], [&json!(0), &json!("ff00")]);
    caller.write(&json!({ "operations": [{ "op": "guard", "name": "job", "fence": done["outputs"][1]["lease"]["fence"] }] }));
    assert_eq!(caller.call("verify", &json!({ "proof": done["receipt"] }))["operations"], operations);
    let forged = done["receipt"].as_str().unwrap().replacen("\"index\": 0", "\"index\": 1", 1);
    assert_eq!(caller.answers(422, "verify", &json!({ "proof": forged }))["code"], "Q0601");

    let signed = caller
        .call("sign", &json!({ "operations": [{ "op": "cas", "key": "a", "expect": "", "value": "2" }] }));
    let failed = caller.answers(409, "submit", &signed);
    assert_eq!([&failed["code"], &failed["outcome"]["outputs"][0]["value_hex"]], ["Q0412", "ff00"]);
    assert_eq!(
        caller.answers(409, "verify", &json!({ "proof": failed["outcome"]["receipt"] }))["code"],
        "Q0412"
    );
    let proven = caller.call("verify", &json!({ "proof": failed["outcome"]["receipt"], "expect": "any" }));
    assert_eq!(
        [&proven["outcome"]["outcome"], &failed["may_still_commit"]],
        [&json!("failed"), &json!(false)]
    );

    // A forgery that has expired must not make the proxy cancel its number.
    let genuine = caller.call("sign", &json!({ "app": "count", "request": "d", "valid_for_ms": 600_000 }));
    let mut forged = hex::decode(genuine["signed"].as_str().unwrap()).unwrap();
    let valid_until = genuine["valid_until_ms"].as_u64().unwrap();
    let at = forged.windows(8).position(|bytes| bytes == valid_until.to_be_bytes()).unwrap();
    forged[at..at + 8].copy_from_slice(&(failed["outcome"]["time_ms"].as_u64().unwrap() + 1).to_be_bytes());
    let refused = caller.answers(422, "submit", &json!({ "signed": hex::encode(forged) }));
    assert_eq!([&refused["code"], &refused["may_still_commit"]], [&json!("Q0401"), &json!(true)]);
    caller.call("submit", &genuine);

    until("the ledger's time passes", || {
        caller.put("tick", "")["time_ms"].as_u64() > expiring["valid_until_ms"].as_u64()
    });
    let expired = caller.answers(409, "submit", &expiring);
    assert_eq!(
        caller.answers(409, "verify", &json!({ "proof": expired["outcome"]["receipt"] }))["code"],
        "Q0405"
    );
    let proven = caller.call("verify", &json!({ "proof": expired["outcome"]["receipt"], "expect": "any" }));
    assert_eq!([&proven["kind"], &proven["operations"]], [&json!("expiry"), &late]);

    assert_eq!(caller.write(&json!({ "app": "count", "request": "a" }))["output"], "1");
    let [next, no] =
        ["a", "r"].map(|request| caller.call("query", &json!({ "app": "count", "request": request })));
    assert_eq!(json!([next["ok"], next["output"], no["ok"], no["output"]]), json!([true, "2", false, "no"]));
    let signed = caller.call("sign", &json!({ "app": "none", "request": "a" }));
    has(&caller.answers(409, "submit", &signed).to_string(), &["no such contract"]);
    caller.answers(404, "query", &json!({ "app": "none", "request": "a" }));
    let (keys, _) = caller.list(json!({ "app": "count" }));
    let read = caller.call("get", &json!({ "app": "count", "key_hex": keys[0]["key_hex"], "proof": true }));
    let proven = caller.call("verify", &json!({ "proof": read["proof"] }));
    assert_eq!(
        [&proven["app"], &proven["key_hex"], &proven["value"]],
        [&json!("count"), &keys[0]["key_hex"], &keys[0]["value"]]
    );

    // Windows saves a file as UTF-16, with its own ends of lines.
    let absent = caller.call("get", &json!({ "key": "none", "proof": true }));
    let saved = format!("\u{feff}{}", absent["proof"].as_str().unwrap().replace('\n', "\r\n"));
    let proven =
        caller.post("verify", Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes))).json();
    assert_eq!(json!([proven["key"], proven["found"], absent["found"]]), json!(["none", false, false]));

    let hasty = Proxy::of(net.command(&["-o", "json", "--timeout", "1s"]), "");
    let signed = caller.call("sign", &json!({ "operations": late, "valid_for_ms": 600_000 }));
    net.succeed(&["testnet", "kill", "0"]);
    assert_eq!(hasty.connect().answers(503, "submit", &signed)["may_still_commit"], true);
    hasty.connect().answers(503, "get", &json!({ "key": "late" }));
    until("the proxy notices the outage", || proxy.metric("healthy") == 0);
    net.succeed(&["testnet", "start", "0"]);
    caller.call("submit", &signed);
    until("the proxy is healthy again", || proxy.metric("healthy") == 1);
}

#[test]
fn lists_are_whole_across_pages_and_a_change_of_members() {
    let place = Place::new();
    let net = place.testnet(&["-n", "5", "--checkpoint-every", "16"]);
    deploy_counter(&net);
    let proxy = Proxy::start(&net, "");
    let (mut caller, large) = (proxy.connect(), "x".repeat(100_000));
    for number in 0..7 {
        let put = json!({ "op": "put", "key_hex": format!("ff{number:02}"), "value": large });
        caller.write(&json!({ "operations": [put, { "op": "append", "topic": "log", "entry": large }] }));
    }
    let called = caller.write(&json!({ "app": "count", "request": "a" }));
    assert!(caller.call("list", &json!({ "limit": 1 }))["height"].as_u64() >= called["height"].as_u64());
    for change in ["member remove node4 --wait", "testnet kill 1"] {
        let (keys, pages) = caller.list(json!({ "prefix_hex": "ff", "limit": 3 }));
        assert_eq!(
            (column(&keys, "key_hex"), pages),
            ((0..7).map(|number| format!("ff{number:02}")).collect(), 3)
        );
        let (entries, pages) = caller.list(json!({ "topic": "log", "limit": 2, "after": "0" }));
        assert_eq!((column(&entries, "index"), pages), (json!([1, 2, 3, 4, 5, 6]), 3));
        assert!(
            keys.iter().all(|one| one["value"] == large) && entries.iter().all(|one| one["entry"] == large)
        );
        net.succeed(&[&["--timeout", "60s"], &Vec::from_iter(change.split(' '))[..]].concat());
    }
    assert_eq!(caller.list(json!({ "topic": "log", "after": "" })).0.len(), 7);

    let hold = json!({ "op": "acquire", "name": "job", "holder": "07".repeat(16), "lasts_ms": 600_000 });
    caller.write(&json!({ "operations": [hold] }));
    for (line, items) in [
        ("kv list", "entries"),
        ("topic list", "topics"),
        ("lease list", "leases"),
        ("app keys --app count", "entries"),
    ] {
        let (local, agreed) = (json(&net, 1, &format!("{line} --consistency local")), json(&net, 1, line));
        assert!(agreed[items] == local[items] && agreed[items][0].is_object(), "{line}");
        assert_eq!([&agreed["consistency"], &agreed["unproven"]], [&json!("agreed"), &Value::Null]);
    }
    let part = json(&net, 1, "kv list --consistency agreed --keys-only --limit 2");
    assert_eq!(json!([part["more"], part["next"]]), json!([true, { "hex": "ff01" }]));
    assert_eq!(json(&net, 1, "contract query count a --consistency agreed")["output"], "1");
    has(&refusal(&net, 1, "contract query count r --consistency agreed", 5), &["no (f + 1 members agree)"]);
    has(
        &refusal(&net, 1, "contract query none a --consistency agreed", 3),
        &["the ledger has no contract none"],
    );
}

#[test]
fn a_list_shows_one_block_or_fails() {
    let place = Place::new();
    let net = place.testnet(&[]);
    deploy_counter(&net);
    let (proxy, hasty) =
        (Proxy::start(&net, ""), Proxy::of(net.command(&["-o", "json", "--timeout", "3s"]), ""));
    let (mut caller, large) = (proxy.connect(), "x".repeat(100_000));
    // More than one answer of a gateway holds.
    for number in 10..55 {
        caller.put(&format!("k{number}"), &large);
    }
    let first = caller.call("list", &json!({ "from": "k11" }));
    assert_eq!(json!([first["entries"][0]["key"], first["more"]]), json!(["k11", true]));
    let (delete, append) =
        (json!({ "op": "delete", "key": "k54" }), json!({ "op": "append", "topic": "t", "entry": "" }));
    let unlisted = caller.write(&json!({ "operations": [delete, append] }));
    caller.put("z", "");
    // Another proxy can go on with the list.
    let second = Proxy::start(&net, "").connect().call("list", &json!({ "after": first["next"] }));
    let keys = [&first, &second].into_iter().flat_map(|page| page["entries"].as_array().unwrap());
    assert!(keys.map(|one| one["key"].as_str().unwrap()).eq((11..55).map(|number| format!("k{number}"))));
    assert_eq!(
        json!([second["height"], second["more"], second["unproven"]]),
        json!([first["height"], false, null])
    );
    let lost = caller.answers(410, "list", &json!({ "after": format!("at{}.6b", unlisted["height"]) }));
    assert_eq!(lost["code"], "Q0511");

    let reads = [
        ("list", json!({ "prefix": "k10" })),
        ("list", json!({ "topic": "t" })),
        ("query", json!({ "app": "count", "request": "a" })),
    ];
    net.succeed(&["testnet", "kill", "2"]);
    net.succeed(&["testnet", "kill", "3"]);
    for (route, mut request) in reads {
        has(
            hasty.connect().answers(503, route, &request)["fix"].as_str().unwrap(),
            &[r#""consistency":"local""#],
        );
        request["consistency"] = json!("local");
        let answer = caller.call(route, &request);
        assert_eq!(json!([answer["guarantee"], answer["unproven"]]), json!(["local", ["*"]]));
        assert!(answer["entries"][0].is_object() || answer["ok"] == true, "{request}");
    }
}

#[test]
fn a_narrow_key_on_a_private_ledger_reads_lists_and_writes_its_range() {
    let place = Place::new();
    let net = place.testnet(&[&ONE_REPLICA[..], &["--private"]].concat());
    let key = text(&net, 1, "-q key new --out acme.pem");
    let stranger = net.fail(&["proxy", "--http", "127.0.0.1:0", "--key", "acme.pem"], 8).to_string();
    has(&stranger, &["Q0304"]);
    for change in [
        &format!("client add acme {}", key.trim()),
        "role allow acme write acme/*",
        "role allow acme read acme/*",
        "role allow acme append acme/*",
        "role give acme acme",
        "role revoke default all",
    ] {
        text(&net, 1, change);
    }
    let proxy = Proxy::start(&net, "--key acme.pem");
    let mut caller = proxy.connect();
    let append = json!({ "op": "append", "topic": "acme/log", "entry": "1" });
    caller.write(&json!({ "operations": [append, { "op": "put", "key": "acme/a", "value": "1" }] }));
    assert_eq!(caller.call("get", &json!({ "key": "acme/a" }))["value"], "1");
    assert_eq!(column(&caller.list(json!({ "prefix": "acme/" })).0, "key"), json!(["acme/a"]));
    assert_eq!(column(&caller.list(json!({ "topic": "acme/log" })).0, "sender"), json!([key.trim()]));
    for (route, request, right) in [
        ("get", json!({ "key": "other" }), r#"read the key "other""#),
        ("list", json!({ "prefix": "acme" }), r#"read the keys "acme*""#),
        ("list", json!({ "topic": "other" }), r#"read the topic "other""#),
    ] {
        has(caller.answers(403, route, &request)["detail"].as_str().unwrap(), &[right]);
    }
    let signed = caller.call("sign", &json!({ "operations": [{ "op": "delete", "key": "other" }] }));
    has(caller.answers(409, "submit", &signed)["detail"].as_str().unwrap(), &["lack the right"]);
    let mut own = watches::open(&proxy, "prefix=acme/&from_block=1", None).0;
    assert_eq!(watches::next(&mut own).1["changes"][0]["key"], "acme/a");
    let refused = watches::open(&proxy, "prefix=acme", None).1;
    assert_eq!(refused.status, 403);
    has(refused.json()["detail"].as_str().unwrap(), &[r#"read the keys "acme*""#]);

    // Gateways refuse a removed key for ever.
    let signed = caller.call("sign", &json!({ "operations": [append], "valid_for_ms": 1_000 }));
    text(&net, 1, "client remove acme");
    std::fs::write(net.dir().join("empty.json"), r#"{"operations":[]}"#).unwrap();
    let other = Proxy::start(&net, "");
    until("the refusal becomes final", || {
        net.succeed(&["tx", "submit", "--file", "empty.json"]);
        other.connect().post("submit", signed.to_string()).status == 409
    });
}

#[test]
fn a_ledger_without_blocks_and_without_coord_is_served() {
    let place = Place::new();
    let net = place.new_testnet(&[&ONE_REPLICA[..], &["--first-rules"]].concat());
    // A testnet's supervisor would make a block.
    let _node =
        Process(net.command(&["node", "run", "--dir", "node0"]).stderr(Stdio::null()).spawn().unwrap());
    until("the replica votes", || net.status().0);
    let proxy = Proxy::start(&net, "");
    let mut caller = proxy.connect();
    assert_eq!(
        caller.call("get", &json!({ "key": "a" })),
        json!({ "found": false, "height": 0, "guarantee": "current" })
    );
    assert_eq!(caller.list(json!({})), (Vec::new(), 1));
    let mut watch = watches::open(&proxy, "prefix=", None).0;
    caller.put("a", "1");
    assert_eq!(watches::next(&mut watch).1["changes"][0]["key"], "a");
}
