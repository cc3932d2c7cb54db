//! Raises the rules of an application that has many versions.
//!
//! This file is both the test and a `quorate` program that includes the application. To start the
//! program, the test runs its own executable with `AS_PROGRAM` set to the newest version that it knows.

use libtest_mimic::{Arguments, Trial};
use quorate::{Application, Execution, Namespace, TransactionContext};
use serde_json::{Value, json};
use std::process::ExitCode;
use std::sync::Arc;
use support::harness::{Net, Place, words};
use support::postgres::Postgres;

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

/// The versions in force: the ledger's, and the application's.
fn versions(net: &Net<'_>) -> Value {
    let shown = net.json(&["rules", "show"]);
    json!([shown["rules"][0]["active"], shown["rules"][1]["active"]])
}

fn main() -> ExitCode {
    if let Ok(version) = std::env::var(AS_PROGRAM) {
        return quorate::main_with(vec![Arc::new(Veteran(version.parse().unwrap()))]);
    }
    let test = Trial::test("an_application_is_raised_through_many_versions", || {
        an_application_is_raised_through_many_versions();
        Ok(())
    });
    libtest_mimic::run(&Arguments::from_args(), vec![test]).exit_code()
}

fn an_application_is_raised_through_many_versions() {
    let mut place = Place::of(std::env::current_exe().unwrap());
    place.environment.push((AS_PROGRAM, NEWEST.to_string().into()));
    let net = place.testnet_with_first_rules(&words("--app veteran --operators 2"));
    let warned = String::from_utf8(net.run(&["status"]).stderr).unwrap();
    assert!(warned.contains("version 9: quorate rules propose --application veteran"), "{warned}");

    // One approval of each operator covers two steps.
    net.text("rules propose --application veteran --to 3");
    net.text("rules raise --application veteran --key keys/operator2.pem");
    assert_eq!(versions(&net), json!([1, 3]));

    // A testnet raises its application's rules by itself, however many steps that takes. It does so only
    // if all replicas have started in time. It leaves the ledger's own rules alone.
    let newest = json!([1, NEWEST]);
    let reached = (0..3).find_map(|_| {
        net.text("testnet down");
        net.text("testnet up --detach");
        Some(versions(&net)).filter(|versions| *versions != json!([1, 3]))
    });
    assert_eq!(reached, Some(newest));

    // A follower that lacks the rules stops before their first block, and a newer program goes on from there.
    net.text("tx submit --payload last");
    let knowing_3 = |line: &str| net.command(&words(line)).env(AS_PROGRAM, "3").output().unwrap();
    let postgres = Postgres::start(&[]);
    for db in
        ["copy.sqlite".to_owned()].into_iter().chain(postgres.iter().map(|server| server.create("copy", "")))
    {
        let stopped = knowing_3(&format!("--timeout 60s sql follow --db {db}"));
        let said = String::from_utf8(stopped.stderr).unwrap();
        assert!(stopped.status.code() == Some(9) && said.contains("knows version 3 at most"), "{said}");
        assert!(said.contains("run the program that the replicas run"), "{said}");
        assert!(knowing_3(&format!("sql check --replay --db {db}")).status.success());
        let query = "select count(*) from activity where request_text = 'last'";
        let answer = net.run(&["--timeout", "60s", "sql", "query", "--db", &db, query]);
        assert!(answer.status.success() && answer.stdout.ends_with(b"\n1\n"), "{answer:?}");
    }
}
