//! What a follower cannot get past stops it with a fix, and leaves a copy that passes its check.
//! `crates/examples/tests/versions.rs` has unknown rules, and `lying_gateways/sql.rs` a liar.

use super::{Db, ONE_MEMBER, postgres};
use crate::operate::proposals::{has, json as operator};
use std::io::Write;
use support::harness::{Place, until};

#[test]
fn after_a_gap_a_new_copy_begins_with_a_checkpoint() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.new_testnet(&[&ONE_MEMBER[..], &["--checkpoint-every", "16"]].concat());
    let config = std::fs::File::options().append(true).open(net.dir().join("node0/quorate.toml"));
    config.unwrap().write_all(b"\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n").unwrap();
    net.up();
    net.json(&["topic", "append", "log", "first"]);
    let old = Db::both(&net, &postgres, "old");
    let next = old.iter().map(Db::catch_up).max().unwrap() + 1;
    std::fs::write(net.dir().join("large"), vec![b'x'; 120_000]).unwrap();
    for round in 0.. {
        assert!(round < 20, "the replica does not prune");
        (0..8).for_each(|_| drop(net.json(&["kv", "put", "large", "--file", "large"])));
        if String::from_utf8_lossy(&net.run(&["block", "show", &next.to_string()]).stderr).contains("Q0509") {
            break;
        }
    }
    for (old, new) in old.iter().zip(Db::both(&net, &postgres, "new")) {
        for said in [old.follow(&[]).ends(3), old.fail(&["query", "select 1"], 3)] {
            has(&said, &["have removed the next block", "begin a new copy with another --db"]);
        }
        assert_eq!(old.json(&["check", "--replay"])["entries"], 1);
        for said in [new.follow(&[]).ends(3), new.fail(&["query", "select 1"], 3)] {
            has(&said, &["cannot have the whole history", "--from-checkpoint"]);
        }
        let follower = new.follow(&["--from-checkpoint"]).says("current at block");
        has(
            &follower.said(),
            &["begins with the state after block", "no gateway has all of the topic \"log\""],
        );
        net.json(&["topic", "append", "log", "later"]);
        assert_eq!(new.rows("select length(value) as bytes from state")[0]["bytes"], 120_000);
        let checked = new.json(&["check"]);
        assert!(
            checked["first_incomplete"] == serde_json::json!(["log"])
                && checked["entries"].as_u64() > Some(0),
            "{checked}"
        );
    }
}

#[test]
fn a_narrow_key_and_a_reopening_stop_a_follower() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&[&ONE_MEMBER[..], &["--private"]].concat());
    net.json(&["topic", "append", "log", "first"]);
    net.json(&["kv", "put", "a", "1"]);
    let old = Db::both(&net, &postgres, "old");
    let followers = old.each_ref().map(|db| db.follow(&[]).says("current at block"));
    operator(&net, 1, "role revoke default all");
    operator(&net, 1, "role allow default read shop/*");
    for (db, follower) in old.iter().zip(followers) {
        for said in [follower.ends(8), db.fail(&["query", "select 1"], 8)] {
            has(&said, &["may not read everything", "read --all-apps"]);
        }
        db.json(&["check", "--replay"]);
    }
    operator(&net, 1, "role allow default read --all-apps");
    operator(&net, 1, "role allow default write *");

    std::fs::copy(net.dir().join("genesis.toml"), net.dir().join("first.toml")).unwrap();
    let followers = old.each_ref().map(|db| db.follow(&[]).says("current at block"));
    net.succeed(&["testnet", "reopen", "--yes", "--allow-crash-only", "--wait", "60s"]);
    until("the new ledger commits", || net.run(&["kv", "put", "b", "2"]).status.success());
    for ((old, follower), new) in old.iter().zip(followers).zip(Db::both(&net, &postgres, "new")) {
        has(&follower.ends(8), &["was reopened", "begin a new copy with another --db", "archive"]);
        has(&old.fail(&["query", "select 1"], 8), &["is no copy of this ledger", "another --db"]);
        assert_eq!(old.json(&["check", "--replay", "--genesis", "first.toml"])["keys"], 1);
        has(&new.fail(&["query", "select 1"], 3), &["--from-checkpoint"]);
        assert!(new.json(&["query", "--from-checkpoint", "select 1"])["base"].as_u64() > Some(0));
        new.sql("create view written as select key from changes; create view kept as select key from state");
        for query in [
            "select count(*) from changes",
            "select count(*) from appends",
            "select key from state where sender_name = 'client'",
            "select key from written",
        ] {
            has(&new.fail(&["query", query], 3), &["begins with the state after block", "--from-checkpoint"]);
            new.json(&["query", "--from-checkpoint", query]);
        }
        assert_eq!(new.rows("select key from kept").len(), 2);
        let last = new.catch_up().to_string();
        new.json(&["query", "--at", &last, "select key from state"]);
        assert_eq!(new.sql("select key, value, sender_name from state order by key"), "a|1|\nb|2|client");
        assert_eq!(new.sql("select topic, value, height from entries"), "log|first|");
        assert_eq!(new.json(&["check"])["incomplete_topics"], 0);
        new.sql("update entries set value = 'other'");
        has(&new.fail(&["check"], 6), &["entries: those of the topic"]);
    }
}
