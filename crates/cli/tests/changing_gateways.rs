//! Runs commands and the proxy through one gateway that has yet to fetch its blocks, or turns to another
//! ledger. The gateway passes all other calls on to a real replica.

mod sql;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use quorate::DevLedger;
use quorate_api::{Cause, Reason};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use support::harness::{Place, TIME_LIMIT, until, words};
use tokio::runtime::Runtime;
use tonic::Code;
use tonic::transport::Channel;
use tower_service::Service;

/// The methods that need old blocks.
const NEED_BLOCKS: [&str; 6] =
    ["Subscribe", "GetBlock", "GetHeaders", "GetOutcome", "ReadLocal", "ReadPages"];

struct Gateway {
    replica: Mutex<Channel>,
    is_fetching: AtomicBool,
    refusals: AtomicUsize,
}

async fn answer(State(gateway): State<Arc<Gateway>>, request: Request) -> Response {
    let needs_blocks = NEED_BLOCKS.iter().any(|method| request.uri().path().ends_with(method));
    if needs_blocks && gateway.is_fetching.load(Ordering::SeqCst) {
        gateway.refusals.fetch_add(1, Ordering::SeqCst);
        return Cause::from(Reason::BlockDamaged)
            .into_status(Code::DataLoss, "not yet".to_owned())
            .into_http();
    }
    let mut replica = gateway.replica.lock().unwrap().clone();
    std::future::poll_fn(|context| replica.poll_ready(context)).await.unwrap();
    replica.call(request.map(tonic::body::Body::new)).await.unwrap().map(Body::new)
}

/// A process that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A ledger with one write to the key `doc` and one to the topic `log`, and a gateway in front of it.
struct Site {
    runtime: Runtime,
    place: Place,
    ledger: DevLedger,
    gateway: Arc<Gateway>,
    address: String,
    txid: String,
}

fn replica_of(runtime: &Runtime, ledger: &DevLedger) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", ledger.endpoints()[0])).unwrap();
    runtime.block_on(endpoint.connect()).unwrap()
}

impl Site {
    fn start() -> Self {
        let (runtime, ledger) = (Runtime::new().unwrap(), DevLedger::start("kv", Vec::new()).unwrap());
        let replica = replica_of(&runtime, &ledger).into();
        let gateway = Arc::new(Gateway { replica, is_fetching: false.into(), refusals: 0.into() });
        let (address, txid) = runtime.block_on(async {
            let client = ledger.client().await.unwrap().with_timeout(TIME_LIMIT);
            let put = client.kv().put("doc", "written").await.unwrap().committed().unwrap();
            client.topic("log").append("written").await.unwrap().committed().unwrap();
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let app = axum::Router::new().fallback(answer).with_state(gateway.clone());
            tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
            (address, put.verified.id.to_string())
        });
        Self { runtime, place: Place::of(env!("CARGO_BIN_EXE_quorate")), ledger, gateway, address, txid }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.place.command(&["-o", "json", "-e", &self.address, "--genesis"]);
        command.arg(self.ledger.genesis()).args(words(line));
        command
    }

    /// Starts a command. Its stdout and stderr go to the file `name`.
    fn spawn(&self, name: &str, line: &str) -> Running {
        let file = std::fs::File::create(self.place.path(name)).unwrap();
        Running(self.command(line).stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap())
    }

    fn printed(&self, name: &str) -> String {
        std::fs::read_to_string(self.place.path(name)).unwrap()
    }

    /// Starts a proxy, and returns the lines of its watch from block 1.
    fn proxy_watch(&self, timeout: &str) -> (Running, impl Iterator<Item = String> + use<>) {
        let mut command = self.command(&format!("--timeout {timeout} proxy --http 127.0.0.1:0"));
        let mut proxy = Running(command.stdout(Stdio::piped()).spawn().unwrap());
        let mut started = String::new();
        BufReader::new(proxy.0.stdout.as_mut().unwrap()).read_line(&mut started).unwrap();
        let started: Value = serde_json::from_str(&started).unwrap();
        let address = started["http"].as_str().unwrap().trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIME_LIMIT)).unwrap();
        write!(stream, "GET /verified/v1/watch?prefix=doc&from_block=1 HTTP/1.0\r\nHost: {address}\r\n\r\n")
            .unwrap();
        (proxy, BufReader::new(stream).lines().map(Result::unwrap))
    }

    /// Waits until the gateway has refused `count` more calls.
    fn refuses(&self, count: usize) {
        let refusals = || self.gateway.refusals.load(Ordering::SeqCst);
        let enough = refusals() + count;
        until("the gateway is asked again", || refusals() >= enough);
    }
}

fn next_event(lines: &mut impl Iterator<Item = String>) -> String {
    lines.find(|line| line.starts_with("data: ")).expect("the stream has an event")
}

#[test]
fn commands_wait_for_a_block_that_is_on_its_way_and_give_no_partial_answer() {
    let site = Site::start();
    let lines = [
        "history doc".to_owned(),
        "history --topic log".to_owned(),
        "topic read log".to_owned(),
        "topic read log --consistency local".to_owned(),
        "block show latest".to_owned(),
        "block list".to_owned(),
        format!("tx show {}", site.txid),
        format!("tx status {}", site.txid),
    ];
    site.gateway.is_fetching.store(true, Ordering::SeqCst);
    let start = |(number, line): (usize, &String), timeout: &str| {
        site.spawn(&number.to_string(), &format!("--timeout {timeout} {line}"))
    };
    let hasty = Vec::from_iter(lines.iter().enumerate().map(|line| start(line, "3s")));
    for (number, mut running) in hasty.into_iter().enumerate() {
        let (exit, said) = (running.0.wait().unwrap().code(), site.printed(&number.to_string()));
        assert!(exit == Some(7) && said.contains("Q0503"), "{}: {exit:?} {said}", lines[number]);
    }
    for (number, line) in lines.iter().enumerate() {
        site.gateway.is_fetching.store(true, Ordering::SeqCst);
        let mut running = start((number, line), "60s");
        site.refuses(3);
        site.gateway.is_fetching.store(false, Ordering::SeqCst);
        let (exit, said) = (running.0.wait().unwrap(), site.printed(&number.to_string()));
        assert!(exit.success() && (said.contains("written") || said.contains(&site.txid)), "{line}: {said}");
    }
}

#[test]
fn watches_outlast_a_block_that_is_on_its_way_for_longer_than_their_timeout() {
    let site = Site::start();
    site.gateway.is_fetching.store(true, Ordering::SeqCst);
    let (_proxy, mut events) = site.proxy_watch("3s");
    let watches = [("kv", "kv watch doc --cursor cursor"), ("topic", "topic watch log")];
    let _running =
        watches.map(|(name, line)| site.spawn(name, &format!("--timeout 3s {line} --from-block 1")));
    until("the watches say why they wait", || {
        watches.iter().all(|(name, _)| site.printed(name).contains("not yet"))
    });
    // The proxy repeats its position only after more than its timeout.
    assert_eq!(events.by_ref().filter(|line| line == "id: 0").take(2).count(), 2);
    site.gateway.is_fetching.store(false, Ordering::SeqCst);
    assert!(next_event(&mut events).contains("written"));
    until("the watches have the writes", || {
        watches.iter().all(|(name, _)| site.printed(name).contains("written"))
    });
}

/// The gateway keeps the old streams open, as a load balancer may.
#[test]
fn watches_end_when_their_gateway_serves_another_ledger() {
    let (site, other) = (Site::start(), DevLedger::start("kv", Vec::new()).unwrap());
    let (_proxy, mut events) = site.proxy_watch("60s");
    let mut watch = site.spawn("kv", "--timeout 60s kv watch doc --from-block 1");
    assert!(next_event(&mut events).contains("written"));
    until("the watch has the write", || site.printed("kv").contains("written"));
    *site.gateway.replica.lock().unwrap() = replica_of(&site.runtime, &other);
    until("the watch ends", || watch.0.try_wait().unwrap().is_some());
    assert!(site.printed("kv").contains("Q0303"), "{}", site.printed("kv"));
    assert!(next_event(&mut events).contains("Q0303"));
}
