//! Tests that the SQL copies of releases pass their check, and go on.

use super::upgrades::{OLD, program};
use crate::ledger::sql::{Db, postgres};
use serde_json::json;
use support::harness::{Place, until};

#[test]
#[ignore = "needs QUORATE_OLD"]
fn copies_of_a_release_pass_their_check_and_go_on() {
    let Some(postgres) = postgres(&[]) else { return };
    // The copy of the pruned ledger begins late.
    for (format, name) in [("format-1", "whole"), ("format-1", "pruned"), ("rules-6", "contracts")] {
        let place = Place::new();
        let net = place.unpacked(format, name);
        let nodes = if net.dir().join("node3").exists() { "0,1,2,3" } else { "0" };
        net.succeed(&["testnet", "up", "--detach", "--only", nodes]);
        until("all vote", || net.status().0);
        for db in Db::both(&net, &postgres, name) {
            let put = |value: &str| net.json(&["kv", "put", "copied", value, "--ttl", "1h"]);
            put("by the release");
            let mut old = place.command_of(
                &program(OLD),
                &["--timeout", "60s", "sql", "query", "select 1", "--db", &db.url],
            );
            let output = old.current_dir(net.dir()).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let check: &[&str] = if name == "pruned" { &["check"] } else { &["check", "--replay"] };
            assert_eq!(db.json(check)["base"] == 0, name != "pruned");
            put("by this program");
            let answer = db.json(&["query", "select value from state where key = 'copied'"]);
            assert_eq!(answer["rows"][0]["value"], "by this program");
            db.json(check);
        }
    }
}

#[test]
fn a_stored_copy_of_layout_2_passes_its_check_and_goes_on() {
    let place = Place::new();
    let net = place.unpacked("sql-2", "copied");
    let sql = |arguments: &[&str]| net.json(&[&["sql"], arguments, &["--db", "copy.sqlite"]].concat());
    // No replica runs yet, so these answers come from the stored copy alone.
    sql(&["check", "--replay", "--offline"]);
    let lifetimes = "select request_text from activity where app = 'kv' and request is not null";
    assert_eq!(
        sql(&["query", "--offline", lifetimes])["rows"],
        json!([{ "request_text": r#"{"expire":{"short":1000},"expire_hex":{"ff00":2000}}"# }])
    );
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    until("the node votes", || net.status().0);
    net.json(&["kv", "put", "later", "1"]);
    let state = "select key, value from state where key in ('kept', 'gone', 'later') order by key";
    assert_eq!(
        sql(&["query", state])["rows"],
        json!([{ "key": "kept", "value": r#"{"price":4}"# }, { "key": "later", "value": "1" }])
    );
    sql(&["check", "--replay"]);
}
