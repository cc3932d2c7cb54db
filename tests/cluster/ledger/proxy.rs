//! Tests `quorate proxy` on real replicas, over HTTP. The tests with foreign clients are in
//! `tests/compat`.

pub(crate) mod large;
mod logins;
mod receipts;
mod roles;
mod starting;

use crate::ledger::http::Answer;
use base64::Engine;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use support::harness::{Net, Place, TIME_LIMIT, until, words};
use support::process::Process;
use support::scrape;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const ONE_REPLICA: [&str; 3] = ["-n", "1", "--allow-crash-only"];

pub(crate) fn base64(text: &str) -> String {
    base64::engine::general_purpose::STANDARD.encode(text)
}

/// Sends one request. The proxy may answer and close before it has read an oversize body.
fn ask(address: &str, request: &str, body: &str) -> Answer {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIME_LIMIT)).unwrap();
    let head = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    drop(stream.write_all(format!("{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes()));
    let mut bytes = Vec::new();
    drop(stream.read_to_end(&mut bytes));
    let text = String::from_utf8(bytes).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{request}: {text:?}"));
    Answer { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
}

/// Starts a process, and also returns the first line of its standard output.
pub(crate) fn start_and_read(command: &mut Command) -> (Process, String) {
    let mut process = Process(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(process.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(!line.is_empty(), "{command:?} has printed nothing");
    (process, line)
}

/// A running proxy, and its addresses.
pub(crate) struct Proxy {
    _process: Process,
    pub(crate) etcd: String,
    consul: String,
    kubernetes: String,
    /// Only with `--http`.
    http: Option<String>,
}

impl Proxy {
    pub(crate) fn start(net: &Net<'_>, options: &str) -> Self {
        Self::of(net.command(&[]), options)
    }

    pub(crate) fn of(mut command: Command, options: &str) -> Self {
        command.args(words("-o json proxy --etcd 127.0.0.1:0 --consul 127.0.0.1:0 --kubernetes 127.0.0.1:0"));
        let (process, line) = start_and_read(command.args(words(options)));
        let ports: Value = serde_json::from_str(&line).unwrap();
        let [etcd, consul, kubernetes] =
            ["etcd", "consul", "kubernetes"].map(|name| ports[name].as_str().unwrap().to_owned());
        Self { _process: process, etcd, consul, kubernetes, http: ports["http"].as_str().map(str::to_owned) }
    }

    /// Calls etcd's JSON interface.
    pub(crate) fn call(&self, path: &str, request: &Value) -> Answer {
        ask(&self.etcd, &format!("POST /v3/{path}"), &request.to_string())
    }

    pub(crate) fn done(&self, path: &str, request: &Value) -> Value {
        let answer = self.call(path, request);
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        answer.json()
    }

    /// Returns the new revision.
    pub(crate) fn put(&self, key: &str, value: &str) -> i64 {
        revision(&self.done("kv/put", &json!({ "key": base64(key), "value": base64(value) })))
    }

    pub(crate) fn reads(&self) -> bool {
        self.call("kv/range", &json!({ "key": base64("any") })).status == 200
    }

    pub(crate) fn get(&self, key: &str) -> Value {
        self.done("kv/range", &json!({ "key": base64(key) }))
    }
}

/// The revision in one of etcd's answers.
fn revision(answer: &Value) -> i64 {
    answer["header"]["revision"].as_str().unwrap().parse().unwrap()
}

#[test]
fn bad_requests_change_nothing_and_a_proxy_without_a_key_only_reads() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let proxy = Proxy::start(&net, "");
    let written = proxy.put("a", "1");

    let large = "x".repeat((1_536 << 10) + 1);
    let put = |key: &str, value: &str| json!({ "key": base64(key), "value": base64(value) }).to_string();
    let lease = |name: &str, holder: &str| {
        json!({ "metadata": { "name": name }, "spec": { "holderIdentity": holder } }).to_string()
    };
    let (etcd, consul, kubernetes) = (&proxy.etcd, &proxy.consul, &proxy.kubernetes);
    let create = format!("POST {LEASES}");
    for (address, request, body, status, text) in [
        (etcd, "POST /v3/kv/put", "{".to_owned(), 400, ""),
        (etcd, "POST /v3/kv/put", put("", "1"), 400, "key is not provided"),
        (etcd, "POST /v3/kv/put", put(&large[..1_025], "1"), 400, "1024 bytes"),
        (etcd, "POST /v3/kv/put", put("a", &large), 400, "request is too large"),
        (etcd, "POST /v3/auth/enable", "{}".to_owned(), 501, "users and roles"),
        (consul, "PUT /v1/kv/a?cas=x", "1".to_owned(), 400, "cas"),
        (consul, "PUT /v1/session/create", "{".to_owned(), 400, ""),
        (consul, "PUT /v1/kv/a", large.clone(), 413, ""),
        (consul, "GET /v1/catalog/nodes", String::new(), 501, "the catalog"),
        (kubernetes, &create, "{".to_owned(), 400, "BadRequest"),
        (kubernetes, &create, lease("No Name", "me"), 422, "metadata.name"),
        (kubernetes, &create, lease("a", &large), 413, ""),
    ] {
        let answer = ask(address, request, &body);
        let is_refused = answer.status == status && answer.body.contains(text);
        assert!(is_refused, "{request}: {} {}", answer.status, answer.body);
    }

    // Outside the testnet's directory, the command finds no key.
    std::fs::copy(net.dir().join("genesis.toml"), place.path("ledger.toml")).unwrap();
    let reader = Proxy::of(place.command(&["--genesis", "ledger.toml", "-e", &net.api(0)]), "");
    for refused in [
        ask(&reader.etcd, "POST /v3/kv/put", &put("a", "2")),
        ask(&reader.consul, "PUT /v1/kv/a", "2"),
        ask(&reader.kubernetes, &create, &lease("a", "me")),
    ] {
        assert!(refused.status == 403 && refused.body.contains("--key"), "{}", refused.body);
    }
    let found = reader.get("a");
    assert_eq!((revision(&found), &found["kvs"][0]["value"]), (written, &json!(base64("1"))));

    for address in [etcd, consul, kubernetes] {
        until("the proxy is healthy", || ask(address, "GET /health", "").status == 200);
    }
    let metrics = ask(consul, "GET /metrics", "").body;
    let count = |name: &str| scrape::value(&metrics, &format!("quorate_proxy_{name}_total"), "");
    assert!((1.0..=1.0 + count("probes")).contains(&count("requests")), "only the put was sent: {metrics}");
    let page = include_str!("../../../docs/reference/proxy.md");
    for name in metrics.lines().filter(|line| !line.starts_with('#')).map(|line| words(line)[0]) {
        let name = name.strip_prefix("quorate_proxy_").unwrap();
        assert!(page.contains(&format!("`{name}`")), "the manual lacks the metric {name}");
    }
    net.succeed(&["testnet", "kill", "0"]);
    until("the proxy notices the outage", || ask(etcd, "GET /health", "").status == 503);
}
