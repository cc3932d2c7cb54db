//! Raises the rules of an application that has many versions.
//!
//! This file is both the test and a `quorate` program that includes the application. To start the
//! program, the test runs its own executable with `AS_PROGRAM` set to the newest version that it knows.

#[allow(dead_code)]
#[path = "../../../tests/cluster/support/needs.rs"]
mod needs;
#[allow(dead_code)]
#[path = "../../../tests/cluster/support/postgres.rs"]
mod postgres;

use quorate::{Application, Execution, Namespace, TransactionContext};
use serde_json::{Value, json};
use std::process::{Command, ExitCode, Output};
use std::sync::Arc;
use std::time::{Duration, Instant};

const AS_PROGRAM: &str = "VETERAN_IS_THE_PROGRAM";
const NEWEST: u32 = 9;

/// The application, with the newest version that it knows.
struct Veteran(u32);

impl Application for Veteran {
    fn name(&self) -> &str {
        "veteran"
    }

    fn newest_rules(&self) -> u32 {
        self.0
    }

    fn execute(&self, _: &TransactionContext, _: &[u8], _: &mut Namespace<'_>) -> Execution {
        Execution::committed([])
    }
}

/// A testnet, which stops when this value is dropped.
struct Net(tempfile::TempDir);

impl Net {
    fn run(&self, line: &str) -> Output {
        self.run_knowing(NEWEST, line)
    }

    fn run_knowing(&self, version: u32, line: &str) -> Output {
        let mut command = Command::new(std::env::current_exe().unwrap());
        let home = self.0.path();
        command
            .args(line.split(' '))
            .current_dir(home.join("net"))
            .env(AS_PROGRAM, version.to_string())
            .env("HOME", home);
        command.output().unwrap()
    }

    fn succeed(&self, line: &str) -> String {
        let output = self.run(&format!("--timeout 60s {line}"));
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// The versions in force: the ledger's, and the application's.
    fn versions(&self) -> Value {
        let shown: Value = serde_json::from_str(&self.succeed("-o json rules show")).unwrap();
        json!([shown["rules"][0]["active"], shown["rules"][1]["active"]])
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        self.run("testnet down");
    }
}

fn main() -> ExitCode {
    if let Ok(version) = std::env::var(AS_PROGRAM) {
        return quorate::main_with(vec![Arc::new(Veteran(version.parse().unwrap()))]);
    }
    let net = Net(tempfile::tempdir().unwrap());
    std::fs::create_dir(net.0.path().join("net")).unwrap();
    net.succeed("testnet new . --chain-name net --base-port 0 --app veteran --operators 2");
    net.succeed("testnet up --detach --only 0,1,2,3");
    let begun = Instant::now();
    while !net.run("status").status.success() {
        assert!(begun.elapsed() < Duration::from_secs(60), "some replica does not vote");
        std::thread::sleep(Duration::from_millis(100));
    }
    let warned = String::from_utf8(net.run("status").stderr).unwrap();
    assert!(warned.contains("version 9: quorate rules propose --application veteran"), "{warned}");

    // One approval of each operator covers two steps.
    net.succeed("rules propose --application veteran --to 3");
    net.succeed("rules raise --application veteran --key keys/operator2.pem");
    assert_eq!(net.versions(), json!([1, 3]));

    // A testnet raises its rules by itself, however many steps that takes. It does so only if all
    // replicas have started in time.
    let newest = json!([quorate_types::rules::NEWEST, NEWEST]);
    let reached = (0..3).find_map(|_| {
        net.succeed("testnet down");
        net.succeed("testnet up --detach");
        Some(net.versions()).filter(|versions| *versions != json!([1, 3]))
    });
    assert_eq!(reached, Some(newest));

    // A follower that lacks the rules stops before their first block, and a newer program goes on from there.
    net.succeed("tx submit --payload last");
    let postgres = postgres::Postgres::start(&[]);
    for db in
        ["copy.sqlite".to_owned()].into_iter().chain(postgres.iter().map(|server| server.create("copy", "")))
    {
        let stopped = net.run_knowing(3, &format!("--timeout 60s sql follow --db {db}"));
        let said = String::from_utf8(stopped.stderr).unwrap();
        assert!(stopped.status.code() == Some(9) && said.contains("knows version 3 at most"), "{said}");
        assert!(said.contains("run the program that the replicas run"), "{said}");
        assert!(net.run_knowing(3, &format!("sql check --replay --db {db}")).status.success());
        let query = "select(count(*))from\tactivity\twhere(request_text='last')";
        assert!(net.succeed(&format!("sql query --db {db} {query}")).ends_with("\n1\n"));
    }
    println!("1 passed, 0 failed");
    ExitCode::SUCCESS
}
