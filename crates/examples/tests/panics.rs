//! Runs an application that panics. On every replica the transaction must fail, and the replica
//! must go on.
//!
//! This file is both the test and a `quorate` program that includes the application. To start the
//! program, the test runs its own executable with `AS_PROGRAM` set in the environment.

use quorate::{Application, Execution, Namespace, TransactionContext};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, ExitCode, Output};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// This declaration is a compile-time test that a program can choose its own allocator. It would
/// not compile if the `quorate` library also set a global allocator.
#[global_allocator]
static ALLOCATOR: std::alloc::System = std::alloc::System;

const AS_PROGRAM: &str = "CARELESS_IS_THE_PROGRAM";

/// A test application that counts how many payloads begin with each byte value. It panics if a
/// payload is empty.
struct Careless;

impl Application for Careless {
    fn name(&self) -> &str {
        "careless"
    }

    fn execute(&self, _: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        state.put(b"last", payload.to_vec());
        let key = [payload[0]];
        let count = state.get(&key).map_or(0, |value| value[0]) + 1;
        state.put(&key, vec![count]);
        Execution::Committed { output: vec![count] }
    }
}

fn main() -> ExitCode {
    if std::env::var_os(AS_PROGRAM).is_some() {
        return quorate::main_with(vec![Arc::new(Careless)]);
    }
    a_panic_fails_one_transaction_on_every_replica();
    a_ledger_that_a_panic_stopped_starts_again();
    only_readers_of_a_private_ledger_see_the_message();
    println!("3 passed, 0 failed");
    ExitCode::SUCCESS
}

fn run(directory: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(arguments).current_dir(directory).env(AS_PROGRAM, "1").env("HOME", directory);
    command.output().unwrap()
}

fn succeed(directory: &Path, arguments: &[&str]) -> String {
    let output = run(directory, arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn until_all_vote(net: &Path) {
    let start = Instant::now();
    while !run(net, &["status"]).status.success() {
        assert!(start.elapsed() < Duration::from_secs(60), "some replica does not vote");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Reads the current value of the application's `key` from node0.
fn over_http(net: &Path, key: &str) -> Value {
    let status: Value = serde_json::from_slice(&run(net, &["-o", "json", "status"]).stdout).unwrap();
    let address = status["nodes"][0]["api"].as_str().unwrap().trim_start_matches("http://");
    let (mut node, mut answer) = (TcpStream::connect(address).unwrap(), String::new());
    node.write_all(format!("GET /v1/app/{key}?read=current&wait_ms=30000 HTTP/1.0\r\n\r\n").as_bytes())
        .unwrap();
    node.read_to_string(&mut answer).unwrap();
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Stops the replicas, and checks that their ledgers are equal. Also replays one replica's blocks,
/// and checks that the replay produces the same headers.
fn check_ledgers(net: &Path) {
    succeed(net, &["testnet", "down"]);
    for other in ["node1", "node2", "node3"] {
        succeed(net, &["verify", "compare", "node0", other]);
    }
    succeed(net, &["verify", "node1", "--replay"]);
}

fn a_panic_fails_one_transaction_on_every_replica() {
    let place = tempfile::tempdir().unwrap();
    let net = place.path().join("net");
    let new = ["testnet", "new", "net", "--app", "careless", "--base-port", "0", "--checkpoint-every", "8"];
    succeed(place.path(), &new);
    succeed(place.path(), &["testnet", "up", "net", "--detach"]);
    let panics = || {
        let output = run(&net, &["-o", "json", "tx", "submit", "--payload", ""]);
        let error: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!((output.status.code(), &error["code"]), (Some(5), &Value::from("Q0417")), "{error}");
        error["txid"].as_str().unwrap().to_owned()
    };
    for _ in 0..2 {
        let failed = panics();
        succeed(&net, &["tx", "submit", "--payload", "abc"]);
        let why = succeed(&net, &["why"]);
        assert!(why.contains(&failed) && why.contains("index out of bounds"), "{why}");
        // The restarted replica executes the failed transaction again, and the application panics
        // again.
        succeed(&net, &["testnet", "restart", "1"]);
        until_all_vote(&net);
    }
    panics();
    assert_eq!(over_http(&net, "last")["value"], "abc", "the write before the panic is undone");
    check_ledgers(&net);
    let log = std::fs::read_to_string(net.join("node2/node.log")).unwrap();
    assert!(log.contains("application_panicked"), "{log}");
}

/// The message of a panic may quote a transaction, and anybody may ask a node for its status.
fn only_readers_of_a_private_ledger_see_the_message() {
    let place = tempfile::tempdir().unwrap();
    let net = place.path().join("net");
    let new = "testnet new net --app careless --base-port 0 --private -n 1 --allow-crash-only";
    succeed(place.path(), &Vec::from_iter(new.split(' ')));
    succeed(place.path(), &["testnet", "up", "net", "--detach"]);
    run(&net, &["tx", "submit", "--payload", ""]);
    let (reader, stranger) =
        (run(&net, &["why"]), run(place.path(), &["--genesis", "net/genesis.toml", "why"]));
    succeed(&net, &["testnet", "down"]);
    let [reader, stranger] = [reader, stranger].map(|output| String::from_utf8(output.stdout).unwrap());
    assert!(reader.contains("index out of bounds"), "{reader}");
    assert!(
        stranger.contains("careless panicked") && !stranger.contains("index out of bounds"),
        "{stranger}"
    );
}

/// This test starts an archived ledger, written by a version of Quorate that did not catch panics.
/// Under that version, all replicas crashed on the same transaction, and crashed again on every
/// restart.
fn a_ledger_that_a_panic_stopped_starts_again() {
    let place = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/ledgers/format-1/panicked.tar.gz");
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(place.path()).status();
    assert!(unpacked.unwrap().success(), "{archive} is unpacked");
    let net = place.path().join("panicked");
    succeed(&net, &["testnet", "up", "--detach", "--only", "0,1,2,3"]);
    until_all_vote(&net);
    // The ledger already has two payloads that begin with "a", so this one is the third.
    let committed: Value =
        serde_json::from_str(&succeed(&net, &["-o", "json", "tx", "submit", "--payload", "abe"])).unwrap();
    assert_eq!(committed["output"], "\u{3}", "{committed}");
    let why = succeed(&net, &["why"]);
    assert!(why.contains("index out of bounds"), "{why}");
    check_ledgers(&net);
}
