//! Tests the JSON HTTP API.

use crate::ledger::web;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use support::harness::{Net, Place, until};

/// An HTTP response.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Answer {
    /// Reads the answer to a request that [`send`] has sent.
    pub(crate) fn of(mut stream: TcpStream) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Self { status, head: head.to_lowercase(), body: body.to_owned() }
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }
}

pub(crate) fn send(address: &str, request: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    let length = body.len();
    let common =
        format!("Connection: close\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n");
    write!(stream, "{request} HTTP/1.1\r\n{headers}{common}\r\n{body}").unwrap();
    stream
}

fn ask_as(address: &str, host: &str, request: &str, body: &str) -> Answer {
    Answer::of(send(address, request, &format!("Host: {host}\r\n"), body))
}

pub(crate) fn ask(address: &str, request: &str, body: &str) -> Answer {
    ask_as(address, address, request, body)
}

#[test]
fn a_signed_transaction_is_submitted_and_its_receipt_verifies() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let address = net.api(0);
    let operations = r#"{"operations":[{"put":{"key":"sent by/curl","value":"1"}}]}"#;
    std::fs::write(net.dir().join("tx.json"), operations).unwrap();
    let dry = net.json(&["tx", "submit", "--dry-run", "--file", "tx.json"]);
    let sent = ask(&address, "POST /v1/tx", &dry.to_string());
    assert_eq!(sent.status, 200, "{}", sent.body);
    let outcome = sent.json();
    assert_eq!((&outcome["outcome"], &outcome["txid"]), (&"committed".into(), &dry["txid"]));
    std::fs::write(net.dir().join("receipt.json"), outcome["receipt"].as_str().unwrap()).unwrap();
    assert_eq!(net.json(&["receipt", "verify", "receipt.json"])["txid"], dry["txid"]);
    let again = ask(&address, &format!("GET /v1/tx/{}", dry["txid"].as_str().unwrap()), "");
    assert_eq!(again.json()["height"], outcome["height"]);

    let found = ask(&address, "GET /v1/kv/sent%20by%2Fcurl", "");
    assert_eq!(found.json()["value"], "1");
    assert!(found.head.contains("quorate-consistency: current"), "{}", found.head);
    let proof = ask(
        &address,
        &format!("GET /v1/proof/sent%20by%2Fcurl?read=local&at_least={}", outcome["height"]),
        "",
    );
    assert!(proof.head.contains("quorate-consistency: proven"), "{}", proof.head);
    std::fs::write(net.dir().join("state.json"), &proof.body).unwrap();
    assert_eq!(net.json(&["receipt", "verify", "state.json"])["value"], "1");
    assert_eq!(
        ask(&address, "GET /v1/proof/a?at_least=99999&wait_ms=0", "").status,
        404,
        "there is no such block yet"
    );
    assert_eq!(ask(&address, "GET /v1/kv?prefix=sent", "").json()["entries"].as_array().unwrap().len(), 1);
    let block = ask(&address, &format!("GET /v1/blocks/{}", outcome["height"]), "").json();
    assert_eq!(block["transactions"][0]["txid"], dry["txid"]);
    assert_eq!(ask(&address, "GET /v1/status", "").json()["quorum"], 3);

    lists_say_how_to_go_on(&net, &address);
    failed_transaction(&net, &address);
    every_route_answers_as_described(&address, dry["txid"].as_str().unwrap());
}

/// Fetches every page of a list, starting at `first`, and returns the JSON bodies.
fn pages(address: &str, first: &str) -> Vec<Value> {
    let mut pages = vec![ask(address, &format!("GET {first}"), "").json()];
    while let Some(next) = pages.last().unwrap()["next"].as_str() {
        assert!(pages.len() < 20, "{next}");
        let page = ask(address, &format!("GET {next}"), "");
        assert_eq!(page.status, 200, "{next}: {}", page.body);
        pages.push(page.json());
    }
    pages
}

fn lists_say_how_to_go_on(net: &Net<'_>, address: &str) {
    let operations = r#"{"operations":[
        {"put":{"key":"page/1","value":"1"}}, {"put":{"key":"page/2 ü&","value":"2"}},
        {"put":{"key":{"hex":"706167652fff"},"value":{"hex":"fe"}}},
        {"append":{"topic":"log/a","entry":"0"}}, {"append":{"topic":"log/a","entry":"1"}},
        {"append":{"topic":"log/a","entry":"2"}}, {"append":{"topic":"log/b","entry":"0"}}]}"#;
    std::fs::write(net.dir().join("pages.json"), operations).unwrap();
    let height = net.json(&["tx", "submit", "--file", "pages.json"])["height"].as_u64();
    until("the block is executed", || {
        ask(address, "GET /v1/status", "").json()["executed"].as_u64() >= height
    });
    let keys = pages(address, "/v1/kv?prefix=page/&limit=1");
    let keys: Vec<&Value> = keys.iter().map(|page| &page["entries"][0]["key"]).collect();
    assert_eq!(keys, [&"page/1".into(), &"page/2 ü&".into(), &serde_json::json!({ "hex": "706167652fff" })]);
    let binary = ask(address, "GET /v1/kv/706167652fff?encoding=hex", "").json();
    assert_eq!(binary["value"]["hex"], "fe");
    let topics = pages(address, "/v1/topics?prefix=log&limit=1&read=local");
    assert!(topics[0]["next"].as_str().unwrap().ends_with("&read=local"), "{}", topics[0]);
    let lengths: Vec<_> = topics.iter().map(|page| &page["topics"][0]["length"]).collect();
    assert_eq!(lengths, [&3, &1]);
    let read = pages(address, "/v1/topics/log/a?limit=2");
    let entries: Vec<_> = read.iter().flat_map(|page| page["entries"].as_array().unwrap()).collect();
    let entries: Vec<_> = entries.iter().map(|entry| entry["entry"].as_str().unwrap()).collect();
    assert_eq!((entries.concat().as_str(), read.len()), ("012", 2));
    assert_eq!(read[0]["entries"][0]["height"].as_u64(), height);
    assert_eq!(ask(address, "GET /v1/topics/none", "").status, 404);
}

/// Checks that the API says why a transaction failed, both in the transaction's outcome and in its
/// block.
fn failed_transaction(net: &Net<'_>, address: &str) {
    let operations = r#"{"operations":[{"put-if-absent":{"key":"page/1","value":"9"}}]}"#;
    std::fs::write(net.dir().join("failing.json"), operations).unwrap();
    let dry = net.json(&["tx", "submit", "--dry-run", "--file", "failing.json"]);
    let outcome = ask(address, "POST /v1/tx?expect=any&wait_ms=30000", &dry.to_string()).json();
    assert_eq!((&outcome["outcome"], &outcome["code"]), (&"failed".into(), &"Q0413".into()));
    assert!(outcome["why"].as_str().unwrap().contains("exists"), "{outcome}");
    let block = ask(address, &format!("GET /v1/blocks/{}", outcome["height"]), "").json();
    assert_eq!(block["transactions"][0]["why"], outcome["why"]);
    // By default, no other outcome than a commit passes `curl -f`.
    let look_up = format!("GET /v1/tx/{}", dry["txid"].as_str().unwrap());
    for request in ["POST /v1/tx", "POST /v1/tx?expect=committed", &look_up] {
        let answer = ask(address, request, &dry.to_string());
        assert_eq!((answer.status, &answer.json()["code"]), (409, &"Q0413".into()), "{request}");
    }
    let unknown = ask(address, &format!("GET /v1/tx/{}?wait_ms=0", "7".repeat(64)), "");
    assert_eq!((unknown.status, &unknown.json()["code"]), (408, &"Q0504".into()));
    let accepted = ask(address, &format!("GET /v1/tx/{}?expect=any", "7".repeat(64)), "");
    assert!(accepted.status == 202 && accepted.head.contains("7?expect=any"), "{}", accepted.head);
}

/// Calls each route in `/v1/openapi.json`. Each response must have a documented status code and
/// match the documented schema.
fn every_route_answers_as_described(address: &str, txid: &str) {
    let description = ask(address, "GET /v1/openapi.json", "").json();
    let mut asked = 0;
    for (path, methods) in description["paths"].as_object().unwrap() {
        let values = [
            ("{key}", "page%2F1"),
            ("{topic}", "log%2Fa"),
            ("{name}", "job"),
            ("{height}", "0"),
            ("{txid}", txid),
        ];
        let filled = values
            .iter()
            .fold(path.replace("{code}", "Q0506"), |path, (name, value)| path.replace(name, value))
            // In two routes, `{key}` must be a client's public key. `txid` can stand in
            // for one, because both are hex strings of the same length.
            .replace("/v1/clients/page%2F1", &format!("/v1/clients/{txid}"))
            .replace("/v1/rights/page%2F1", &format!("/v1/rights/{txid}"));
        for (method, operation) in methods.as_object().unwrap() {
            // A valid request for the event stream would never end, so send an invalid one. A
            // separate test reads the stream.
            let query = if path == "/v1/events" { "?from=none" } else { "" };
            let request = format!("{} {filled}{query}", method.to_uppercase());
            let answer = ask(address, &request, r#"{"hex":"00"}"#);
            let described = &operation["responses"][answer.status.to_string()];
            assert!(described.is_object(), "{request}: status {} is not described", answer.status);
            // The ledger has no contract.
            let refused = if path.starts_with("/v1/query/") { 404 } else { 400 };
            let expected = if method == "get" && query.is_empty() { 200 } else { refused };
            assert_eq!(answer.status, expected, "{request}: {}", answer.body);
            let contents = described["content"].as_object().unwrap();
            let is_sent = |kind: &str| answer.head.contains(&format!("content-type: {kind}"));
            let (kind, content) = contents.iter().find(|(kind, _)| is_sent(kind)).expect(&answer.head);
            if kind.contains("json") {
                let mut schema = content["schema"].clone();
                schema["components"] = description["components"].clone();
                let validator = jsonschema::validator_for(&schema).unwrap();
                validator.validate(&answer.json()).unwrap_or_else(|error| panic!("{request}: {error}"));
            }
            asked += 1;
        }
    }
    assert!(asked >= 15, "{asked}");
}

/// Checks how the replica at `address` answers HTTP requests for missing blocks. The replica must
/// lack block 1 and entry 0 of the topic `log`, but must still have entry 1 of that topic.
pub(crate) fn old_blocks_are_missing(address: &str) {
    // If the state is one of the last blocks, the replica still fetches those that it should retain.
    until("the replica expects no more old blocks", || {
        ask(address, "GET /v1/topics/log?read=local", "").status != 503
    });
    for path in ["/v1/topics/log?read=local", "/v1/blocks/1", "/v1/events?from=1"] {
        let answer = ask(address, &format!("GET {path}"), "");
        assert_eq!(
            (answer.status, &answer.json()["code"]),
            (404, &"Q0509".into()),
            "{path}: {}",
            answer.body
        );
    }
    let first = ask(address, "GET /v1/topics/log?read=local", "").json();
    assert!(first["detail"].as_str().unwrap().contains("entries from 1 on"), "{first}");
    assert_eq!([&first["reason"], &first["figures"]["first_index"]], ["ENTRY_PRUNED", "1"]);
    assert_eq!(ask(address, "GET /v1/topics/log?read=local&from=1", "").json()["entries"][0]["index"], 1);
    // The replica can never serve events from the missing blocks, so a retry would be useless.
    // Status 204 tells a browser's EventSource not to reconnect.
    let headers = format!("Host: {address}\r\nAccept: text/event-stream\r\n");
    let mut text = String::new();
    send(address, "GET /v1/events?from=1", &headers, "").read_to_string(&mut text).unwrap();
    assert!(text.starts_with("HTTP/1.1 204") && text.contains("quorate-error: Q0509"), "{text}");
}

/// Sends one message by gRPC-web. Returns the whole answer.
fn grpc(address: &str, path: &str, message: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let length = message.len() + 5;
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nTE: trailers\r\n\
         Content-Type: application/grpc-web\r\nContent-Length: {length}\r\n\r\n"
    )
    .unwrap();
    let frame = [&[0], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat();
    stream.write_all(&frame).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn errors_are_problem_documents() {
    let place = Place::new();
    let net = web::testnet(&place, &[]);
    let address = net.api(0);
    let mut dry = {
        std::fs::write(net.dir().join("tx.json"), r#"{"operations":[]}"#).unwrap();
        net.json(&["tx", "submit", "--dry-run", "--file", "tx.json"])["hex"].as_str().unwrap().to_owned()
    };
    let last = if dry.ends_with('0') { "1" } else { "0" };
    dry.replace_range(dry.len() - 1.., last);
    let forged = format!(r#"{{"hex":"{dry}"}}"#);
    for (request, body, status) in [
        ("GET /v1/kv/none", "", 404),
        ("GET /v1/blocks/9999999", "", 404),
        ("GET /v1/blocks/first", "", 400),
        ("GET /v1/kv?limit=-1", "", 400),
        ("GET /v1/tx/77", "", 400),
        ("GET /healthz", "", 404),
        ("GET /v1/nothing", "", 404),
        ("POST /v1/txs", "{}", 404),
        ("GET /", "", 404),
        ("GET /v1/tx", "", 405),
        ("DELETE /v1/kv/a", "", 405),
        ("GET /quorate.v1.Ledger/GetStatus", "", 415),
        ("GET /v1/kv?Prefix=a", "", 400),
        ("GET /v1/status?pretty=1", "", 400),
        ("GET /v1/kv?prefix=%ff", "", 400),
        ("GET /v1/kv/100%", "", 400),
        ("GET /v1/kv/", "", 400),
        ("POST /v1/tx", "{", 400),
        ("POST /v1/tx", r#"{"hex":"00"}"#, 400),
        ("POST /v1/tx?wait_ms=9000", &forged, 422),
    ] {
        let answer = ask(&address, request, body);
        assert_eq!(answer.status, status, "{request}: {}", answer.body);
        assert!(answer.head.contains("application/problem+json"), "{request}: {}", answer.head);
        let problem = answer.json();
        assert_eq!(problem["status"], status, "{request}");
        // RFC 9457: if an error body has the generic type `about:blank`, its `title` must be the
        // reason phrase of the HTTP status, such as "Not Found".
        match problem["type"].as_str().unwrap() {
            "about:blank" => assert!(answer.head.starts_with(&format!(
                "http/1.1 {status} {}",
                problem["title"].as_str().unwrap().to_lowercase()
            ))),
            path => {
                assert_eq!(ask(&address, &format!("GET {path}"), "").json()["code"], problem["code"]);
            }
        }
    }
    assert!(ask(&address, "DELETE /v1/kv", "").head.contains("allow: get"));
    assert_eq!(ask(&address, "GET /v1/status/", "").json()["quorum"], 3);
    net.json(&["kv", "put", "round/1", "alice"]);
    until("the key is there", || ask(&address, "GET /v1/kv/round/1", "").status == 200);
    assert_eq!(ask(&address, "GET /v1/kv/round/1", "").json()["value"], "alice");
    // For an unknown method, a gRPC client gets a gRPC status. Both versions of gRPC reflection
    // list the services.
    assert!(grpc(&address, "/quorate.v1.Ledger/Nothing", &[]).contains("grpc-status: 12"));
    assert!(grpc(&address, "/nothing.Service/Call", &[]).contains("grpc-status: 12"));
    for version in ["v1", "v1alpha"] {
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        // These two bytes encode a protobuf request with only field 7, `list_services`, set.
        let services = grpc(&address, &path, &[0x3a, 0]);
        assert!(services.contains("quorate.v1.Ledger"), "{services}");
    }
    // A web page must not be able to read the ledger by pointing its own host name at the address
    // of a replica (DNS rebinding).
    assert_eq!(ask_as(&address, "evil.example:80", "GET /v1/kv", "").status, 403);
    assert_eq!(ask_as(&address, "localhost", "GET /v1/kv", "").status, 200);
}

/// A private ledger requires a valid token from HTTP clients. The only exceptions are routes that
/// reveal no ledger data, such as /readyz.
#[test]
fn a_private_ledger_asks_for_a_token() {
    let place = Place::new();
    let net = web::testnet(&place, &["--private"]);
    let address = net.api(0);
    let height = net.json(&["kv", "put", "a", "1"])["height"].as_u64();
    until("the block is executed", || {
        ask(&address, "GET /v1/status", "").json()["executed"].as_u64() >= height
    });
    let with = |header: &str, request: &str| {
        let mut text = String::new();
        let headers = format!("Host: {address}\r\n{header}");
        send(&address, request, &headers, "").read_to_string(&mut text).unwrap();
        text.split(' ').nth(1).unwrap().parse::<u16>().unwrap()
    };
    let token = |options: &[&str]| {
        let printed = net.run(&[&["key", "token"], options].concat()).stdout;
        format!("{}\r\n", String::from_utf8(printed).unwrap().trim())
    };
    let good = token(&[]);
    net.succeed(&["key", "new", "--out", "stranger.pem"]);
    let (stranger, ended) = (token(&["-k", "stranger.pem"]), token(&["--valid-for", "0s"]));
    for path in ["/v1/kv/a", "/v1/kv", "/v1/blocks/0", "/v1/events", "/v1/genesis"] {
        let request = format!("GET {path}");
        for (header, why) in [("", "none"), (&stranger[..], "a stranger's"), (&ended, "an old one")] {
            assert_eq!(with(header, &request), 401, "{path} with {why}");
        }
    }
    assert_eq!(with(&good, "GET /v1/kv/a"), 200);
    assert_eq!(with(&good, "GET /v1/blocks/0"), 200);
    assert_eq!(ask(&address, "GET /v1/kv/a", "").json()["code"], "Q0304");
    assert_eq!(with("", "GET /readyz"), 200);
    assert_eq!(with("", "GET /healthz"), 404);
    // The member list can be read without a valid token.
    let members = grpc(&address, "/quorate.v1.Ledger/GetMembers", &[]);
    assert!(members.contains("node3"), "{members}");
}

/// A client reconnects with the id of the last event that it received. It then gets all later
/// events.
#[test]
fn events_continue_after_a_reconnect() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let address = net.api(0);
    let first = net.json(&["kv", "put", "a", "1"])["height"].as_u64().unwrap();
    net.json(&["kv", "put", "a", "2"]);
    until("the second block is certified", || {
        ask(&address, "GET /v1/status", "").json()["certified"].as_u64() >= Some(first + 1)
    });
    let headers = format!("Host: {address}\r\nLast-Event-ID: {first}\r\n");
    let events = BufReader::new(send(&address, "GET /v1/events", &headers, ""));
    let mut ids =
        events.lines().map_while(Result::ok).filter_map(|line| line.strip_prefix("id: ")?.parse().ok());
    assert_eq!(ids.next(), Some(first + 1));
    net.json(&["kv", "put", "a", "3"]);
    assert_eq!(ids.next(), Some(first + 2));
}

/// The event stream reports which keys changed or expired, and which entries were appended to
/// topics.
#[test]
fn events_say_what_changed() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let address = net.api(0);
    let events = |from: u64| {
        let headers = format!("Host: {address}\r\n");
        let stream = BufReader::new(send(&address, &format!("GET /v1/events?from={from}"), &headers, ""));
        stream
            .lines()
            .map_while(Result::ok)
            .filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok())
    };
    let first = net.json(&["kv", "put", "worker/1", "up", "--ttl", "2s"])["height"].as_u64().unwrap();
    let appended = net.json(&["topic", "append", "log", "hello"])["height"].as_u64().unwrap();
    let mut all = events(first);
    let put = all.next().unwrap();
    let change = &put["transactions"][0]["changes"][0];
    assert_eq!((&change["key"], &change["value"]), (&"worker/1".into(), &"up".into()));
    assert!(change["expires_ms"].as_u64() > put["time_ms"].as_u64(), "{put}");
    let has_expired = |event: &Value| event["expired"] == serde_json::json!(["worker/1"]);
    let mut before: Vec<Value> = Vec::new();
    let expiry = all.find(|event| {
        before.push(event.clone());
        has_expired(event)
    });
    let expiry = expiry.unwrap()["height"].as_u64().unwrap();
    let entry = before.iter().find(|event| event["height"] == appended).unwrap();
    let entry = &entry["transactions"][0]["appended"][0];
    assert_eq!(
        (&entry["topic"], &entry["entry"], &entry["index"]),
        (&"log".into(), &"hello".into(), &0.into())
    );
    // A client that subscribes after the key has expired can still get the expiry event, by
    // starting at that event's block.
    net.json(&["kv", "put", "worker/2", "up"]);
    assert!(has_expired(&events(expiry).next().unwrap()));
}

/// Each subscriber to the event stream uses memory, so a replica serves at most 256 at a time. When
/// a subscriber leaves, the replica accepts a new one.
#[test]
fn readers_are_limited() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let address = net.api(0);
    let headers = format!("Host: {address}\r\n");
    let status = |stream: &TcpStream| {
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        line.split(' ').nth(1).unwrap().parse::<u16>().unwrap()
    };
    let mut readers: Vec<TcpStream> =
        (0..256).map(|_| send(&address, "GET /v1/events", &headers, "")).collect();
    assert!(readers.iter().all(|reader| status(reader) == 200));
    assert_eq!(status(&send(&address, "GET /v1/events", &headers, "")), 503);
    readers.pop();
    until("the server accepts another stream", || {
        status(&send(&address, "GET /v1/events", &headers, "")) == 200
    });
}
