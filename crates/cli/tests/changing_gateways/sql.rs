//! The same for the commands that keep an SQL copy.

use super::{Site, replica_of};
use quorate::DevLedger;
use std::sync::atomic::Ordering;
use support::harness::until;

#[test]
fn a_copy_waits_for_blocks_that_are_on_their_way_and_ends_with_its_ledger() {
    let site = Site::start();
    let run = |line: &str| {
        let exit = site.spawn("said", line).0.wait().unwrap().code();
        (exit, site.printed("said"))
    };
    assert_eq!(run("--timeout 60s sql query --db old.db values(1)").0, Some(0));
    site.runtime.block_on(async {
        let client = site.ledger.client().await.unwrap().with_timeout(super::TIME_LIMIT);
        client.kv().put("doc", "missed").await.unwrap().committed().unwrap();
    });
    site.gateway.is_fetching.store(true, Ordering::SeqCst);
    for line in ["query --db old.db values(1)", "query --db new.db values(1)", "check --db old.db"] {
        let (exit, said) = run(&format!("--timeout 3s sql {line}"));
        assert!(exit == Some(7) && said.contains("Q0503") && !said.contains("new copy"), "{line}: {said}");
    }

    let copies = ["old", "new"];
    let followers = copies.map(|name| site.spawn(name, &format!("--timeout 3s sql follow --db {name}.db")));
    until("the followers say why they wait", || {
        copies.iter().all(|name| site.printed(name).contains("on its way"))
    });
    site.gateway.is_fetching.store(false, Ordering::SeqCst);
    until("the copies are current", || copies.iter().all(|name| site.printed(name).contains("sql.follow")));
    for name in copies {
        let (exit, said) = run(&format!("--timeout 60s sql check --replay --db {name}.db"));
        let checked: serde_json::Value = serde_json::from_str(&said).unwrap();
        assert!(exit == Some(0) && checked["base"] == 0 && checked["history"] == 2, "{said}");
    }

    let other = DevLedger::start("kv", Vec::new()).unwrap();
    *site.gateway.replica.lock().unwrap() = replica_of(&site.runtime, &other);
    for (name, mut follower) in copies.into_iter().zip(followers) {
        until("the follower ends", || follower.0.try_wait().unwrap().is_some());
        let said = site.printed(name);
        assert!(follower.0.wait().unwrap().code() == Some(8) && said.contains("Q0303"), "{said}");
    }
}
