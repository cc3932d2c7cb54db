//! Requests that the proxy must refuse.

use super::{ONE_REPLICA, Proxy, watches};
use crate::ledger::proxy::base64;
use crate::operate::proposals::has;
use serde_json::json;
use std::io::{Read, Write};
use std::time::{Duration, Instant};
use support::harness::{Place, until};
use support::timing::within;

const PUT: &str = r#"{"operations":[{"op":"put","key":"a","value":"1"}]}"#;

#[test]
fn bad_requests_and_web_pages_are_refused_quickly_and_sign_nothing() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let proxy = Proxy::start(&net, "");
    let one = |fields: &str| format!(r#"{{"operations":[{{"op":"get","key":"a"}},{{{fields}}}]}}"#);
    let (deep, long) = ("[".repeat(1_000_000), |bytes: usize| "x".repeat(bytes));
    let many = format!(r#"{{"operations":[{}{{"op":""}}]}}"#, r#"{"op":""},"#.repeat(200_000));
    for (route, body, status, text) in [
        ("sign", String::new(), 400, "must be a JSON object"),
        ("sign", "{".to_owned(), 400, "EOF"),
        ("sign", "{}".to_owned(), 400, "give `operations`"),
        ("sign", format!("{PUT}{PUT}"), 400, "trailing characters"),
        ("sign", PUT.replacen('{', r#"{"wait":1,"#, 1), 400, "unknown field `wait`"),
        ("sign", PUT.replacen('{', r#"{"app":"x","request":"","#, 1), 400, "or else `app`"),
        ("sign", PUT.replacen('{', r#"{"valid_for_ms":999,"#, 1), 400, "1000 to 3600000 ms"),
        (
            "sign",
            PUT.replacen('{', &format!(r#"{{"valid_for_ms":{},"#, u64::MAX), 1),
            400,
            "1000 to 3600000 ms",
        ),
        ("sign?wait_ms=1", PUT.to_owned(), 400, "none in the URL"),
        ("sign", r#"{"app":"members","request":"x"}"#.to_owned(), 400, "no changes of members"),
        ("sign", r#"{"app":"kv","request":"x"}"#.to_owned(), 400, "give `operations`"),
        ("sign", r#"{"app":"c","request":{"a":1}}"#.to_owned(), 400, "as a string"),
        ("sign", format!(r#"{{"app":"{}","request":""}}"#, long(70_000)), 400, "at most 32"),
        ("sign", one(r#""op":"set""#), 400, "operations[1]: `op` must be"),
        ("sign", one(r#""op":"put","key":"a""#), 400, "`value` is missing"),
        ("sign", one(r#""op":"put","key":"a","value":"1","expect":"0""#), 400, "`put` takes no `expect`"),
        ("sign", one(r#""op":"put","key":"a","value":"1","value":"2""#), 400, "duplicate field"),
        ("sign", one(r#""op":"get","key":"a","key_hex":"61""#), 400, "not both"),
        ("sign", one(r#""op":"get","key_hex":"6""#), 400, "two hex digits"),
        ("sign", one(r#""op":"get","key":"\ud800""#), 400, "line 1"),
        ("sign", one(&format!(r#""op":"get","key":"{}""#, long(1_025))), 400, "at most 1024"),
        ("sign", one(&format!(r#""op":"put","key":"a","value":"{}""#, long(262_144))), 413, "Q0404"),
        ("sign", one(&format!(r#""{}":1"#, long(1_000_000))), 400, "unknown field"),
        ("sign", many, 400, "at most 1024 operations"),
        ("sign", deep.clone(), 400, "must be a JSON object"),
        ("sign", format!(r#"{{"operations":{deep}"#), 400, "invalid type"),
        ("sign", r#"{"operations":"#.repeat(100_000), 400, "invalid type"),
        ("submit", PUT.to_owned(), 400, "unknown field `operations`"),
        ("submit", r#"{"signed":"00"}"#.to_owned(), 400, "not a transaction"),
        ("get", format!(r#"{{"key":"a","app":"{}"}}"#, long(300)), 400, "1 to 32 bytes"),
        ("list", r#"{"limit":0}"#.to_owned(), 400, "from 1 to 1000"),
        ("list", r#"{"after":"a"}"#.to_owned(), 400, "give `from`"),
        ("list", r#"{"consistency":"proven"}"#.to_owned(), 400, "must be `local`"),
        ("list", r#"{"topic":"t","after":"x"}"#.to_owned(), 400, "is an index"),
        ("list", format!(r#"{{"prefix":"{}"}}"#, long(70_000)), 400, "at most 65535"),
        ("query", r#"{"app":"No Name","request":""}"#.to_owned(), 400, "the contract's name"),
        ("verify", format!(r#"{{"a":{deep}"#), 400, "EOF"),
        (
            "verify",
            format!(r#"{{"schema":"quorate.receipt.v1","a":{deep}{}}}"#, deep.replace('[', "]")),
            422,
            "Q0605",
        ),
        ("verify", json!({ "proof": deep }).to_string(), 422, "Q0605"),
        ("../../v1/tx", PUT.to_owned(), 404, "/verified/v1"),
    ] {
        let begun = Instant::now();
        let answer = proxy.connect().post(route, &body);
        within(Duration::from_secs(1), begun.elapsed(), "a refusal");
        let is_refused = answer.status == status && answer.body.contains(text) && answer.body.len() < 2_000;
        assert!(
            is_refused && answer.head.contains("problem+json"),
            "{route} {body:.200}: {:.900}",
            answer.body
        );
    }

    let (length, json, own) = (format!("Content-Length: {}", PUT.len()), "application/json", "localhost");
    let chunks = format!("100000\r\n{}\r\n", " ".repeat(1 << 20)).repeat(2) + "1\r\n ";
    for (host, kind, more, body, status) in [
        // A page's script, a form, and a page whose name resolves to this machine.
        (own, json, format!("Origin: https://shop.example\r\n{length}"), PUT, 403),
        (own, "text/plain", format!("Origin: null\r\n{length}"), PUT, 403),
        (own, "text/plain; application/json", length.clone(), PUT, 415),
        ("shop.example", json, length.clone(), PUT, 403),
        ("shop.example", "application/grpc", length.clone(), PUT, 415),
        // The proxy does not wait for the rest.
        (own, json, "Content-Length: 99999999999".to_owned(), "", 413),
        (own, json, "Transfer-Encoding: chunked".to_owned(), &chunks, 413),
    ] {
        let request = format!(
            "POST /verified/v1/sign HTTP/1.1\r\nHost: {host}\r\nContent-Type: {kind}\r\n{more}\r\n\r\n{body}"
        );
        assert_eq!(proxy.connect().exchange(request.as_bytes()).status, status, "{request:.200}");
    }
    assert_eq!(
        proxy.connect().exchange(b"GET /verified/v1/sign HTTP/1.1\r\nHost: localhost\r\n\r\n").status,
        405
    );
    assert_eq!(proxy.metric("http_sessions"), 0, "the first signature opens a session");
    proxy.connect().put("a", &"\0".repeat(260_000));
    assert_eq!(proxy.metric("http_sessions"), 1);
    assert_eq!(crate::ledger::http::ask(&net.api(0), "POST /verified/v1/get", r#"{"key":"a"}"#).status, 404);

    // Outside the testnet's directory, the command finds no key.
    std::fs::copy(net.dir().join("genesis.toml"), place.path("ledger.toml")).unwrap();
    let reader =
        Proxy::of(place.command(&["-o", "json", "--timeout", "60s", "--genesis", "ledger.toml"]), "");
    has(&reader.connect().post("sign", PUT).body, &["403", "--key"]);
    assert_eq!(reader.connect().call("get", &json!({ "key": "a" }))["found"], true);
    has(&net.fail(&["proxy", "--http", "0.0.0.0:0"], 2).to_string(), &["--http is not a local address"]);
}

#[test]
fn with_users_only_a_password_signs_and_a_new_one_ends_a_watch() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let set = |password: &str| {
        std::fs::write(net.dir().join("password"), password).unwrap();
        net.succeed(&["password", "set", "shop", "--users", "users.toml", "--from", "password"]);
    };
    set("right: and long");
    let proxy = Proxy::start(&net, "--users users.toml --etcd 127.0.0.1:0");
    let (mut caller, header) =
        (proxy.connect(), |login: &str| format!("Authorization: Basic {}\r\n", base64(login)));
    let right = header("shop:right: and long");
    for (headers, status) in [
        (String::new(), 401),
        (right.clone(), 200),
        (right.clone(), 200),
        (header("shop:wrong"), 401),
        (header("other:right: and long"), 401),
        (String::new(), 401),
        (right.clone(), 200),
    ] {
        // A refusal may close the connection, since the body stays unread.
        caller.headers = headers;
        assert_eq!(
            caller.post("sign", if status == 200 { PUT } else { "" }).status,
            status,
            "{}",
            caller.headers
        );
    }
    assert_eq!(watches::open(&proxy, "prefix=", None).1.status, 401);
    assert_eq!(proxy.metric(r#"http_requests_total{route="sign",status="401"}"#), 4);
    until("the mirror is healthy too", || proxy.metric("healthy") == 1);

    let mut watch = proxy.connect();
    write!(
        watch.stream.get_mut(),
        "GET /verified/v1/watch?prefix= HTTP/1.0\r\nHost: localhost\r\n{right}\r\n"
    )
    .unwrap();
    assert_eq!(watch.exchange(b"").status, 200);
    set("another long one");
    let begun = Instant::now();
    until("the watch ends", || watch.stream.read(&mut [0; 64]).map_or(true, |bytes| bytes == 0));
    within(Duration::from_secs(10), begun.elapsed(), "the end of the watch");
    assert_eq!(caller.post("sign", "").status, 401);
}

#[test]
fn submissions_count_as_memory_even_if_their_clients_leave() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let proxy = Proxy::start(&net, "");
    let signed = proxy.connect().post("sign", PUT).body;
    let padded = signed.clone() + &" ".repeat((2 << 20) - signed.len());
    net.succeed(&["testnet", "kill", "0"]);
    let head = "POST /verified/v1/submit HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{padded}", padded.len());
    // 128 of them fill the proxy. It may drop some before it has read them.
    until("the proxy is full", || {
        (0..32).for_each(|_| drop(proxy.connect().stream.get_mut().write_all(request.as_bytes())));
        proxy.connect().post("get", &padded).body.contains("too many bytes of other requests")
    });
    net.succeed(&["testnet", "start", "0"]);
    until("the proxy has room again", || proxy.connect().post("submit", &padded).status == 200);
}
