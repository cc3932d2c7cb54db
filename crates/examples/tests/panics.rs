//! Runs an application that panics. On every replica the transaction must fail, and the replica
//! must go on.
//!
//! This file is both the test and a `quorate` program that includes the application. To start the
//! program, the test runs its own executable with `AS_PROGRAM` set in the environment.

use libtest_mimic::{Arguments, Trial};
use quorate::{Application, Execution, Namespace, TransactionContext};
use serde_json::Value;
use std::process::ExitCode;
use std::sync::Arc;
use support::harness::{Net, Place, until, words};
use support::scrape;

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
    let tests = vec![
        trial(a_panic_fails_one_transaction_on_every_replica),
        trial(a_ledger_that_a_panic_stopped_starts_again),
        trial(only_readers_of_a_private_ledger_see_the_message),
    ];
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

/// Names a test after its function, and gives it a place whose commands run this program.
fn trial(test: impl FnOnce(&Place) + Send + 'static) -> Trial {
    Trial::test(std::any::type_name_of_val(&test).trim_start_matches("panics::"), || {
        let mut place = Place::of(std::env::current_exe()?);
        place.environment.push((AS_PROGRAM, "1".into()));
        test(&place);
        Ok(())
    })
}

/// Reads the current value of the application's `key` from node0.
fn over_http(net: &Net<'_>, key: &str) -> Value {
    let answer = scrape::get(&net.api(0), &format!("/v1/app/{key}?read=current&wait_ms=30000"));
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Stops the replicas, and checks that their ledgers are equal. Also replays one replica's blocks,
/// and checks that the replay produces the same headers.
fn check_ledgers(net: &Net<'_>) {
    net.succeed(&["testnet", "down"]);
    for other in ["node1", "node2", "node3"] {
        net.succeed(&["verify", "compare", "node0", other]);
    }
    net.succeed(&["verify", "node1", "--replay"]);
}

fn a_panic_fails_one_transaction_on_every_replica(place: &Place) {
    let net = place.testnet(&words("--app careless --checkpoint-every 8"));
    let panics = || {
        let output = net.run(&["-o", "json", "tx", "submit", "--payload", ""]);
        let error: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!((output.status.code(), &error["code"]), (Some(5), &Value::from("Q0417")), "{error}");
        error["txid"].as_str().unwrap().to_owned()
    };
    for _ in 0..2 {
        let failed = panics();
        net.succeed(&["tx", "submit", "--payload", "abc"]);
        let why = net.text("why");
        assert!(why.contains(&failed) && why.contains("index out of bounds"), "{why}");
        // The restarted replica executes the failed transaction again, and the application panics
        // again.
        net.succeed(&["testnet", "restart", "1"]);
        until("all replicas vote", || net.status().0);
    }
    panics();
    assert_eq!(over_http(&net, "last")["value"], "abc", "the write before the panic is undone");
    check_ledgers(&net);
    let log = std::fs::read_to_string(net.dir().join("node2/node.log")).unwrap();
    assert!(log.contains("application_panicked"), "{log}");
}

/// The message of a panic may quote a transaction, and anybody may ask a node for its status.
fn only_readers_of_a_private_ledger_see_the_message(place: &Place) {
    let net = place.testnet(&words("--app careless --private -n 1 --allow-crash-only"));
    net.run(&["tx", "submit", "--payload", ""]);
    let (reader, stranger) = (net.run(&["why"]), place.run(&["--genesis", "net/genesis.toml", "why"]));
    net.succeed(&["testnet", "down"]);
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
fn a_ledger_that_a_panic_stopped_starts_again(place: &Place) {
    let net = place.unpacked("format-1", "panicked");
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1,2,3"]);
    until("all replicas vote", || net.status().0);
    // The ledger already has two payloads that begin with "a", so this one is the third.
    let committed = net.json(&["tx", "submit", "--payload", "abe"]);
    assert_eq!(committed["output"], "\u{3}", "{committed}");
    let why = net.text("why");
    assert!(why.contains("index out of bounds"), "{why}");
    check_ledgers(&net);
}
