//! Lets the clocks of a pair leap, and checks which leaps the ledger's time follows (P8).

use crate::faults::clocks::SharedClock;
use crate::operate::by_hand::Nodes;
use std::os::unix::fs::FileExt;
use std::process::Stdio;
use std::time::{Duration, SystemTime};
use support::harness::{Net, Place, until};
use support::scrape::get;

const YEAR: i64 = 365 * 24 * 3_600;

/// Writes a key, and returns by how many whole days the ledger's time is then ahead of the real time.
fn days_ahead(net: &Net<'_>) -> u64 {
    until("a write commits", || net.run(&["kv", "put", "a", "1"]).status.success());
    let written = net.json(&["kv", "put", "a", "2"]);
    let ledger = humantime::parse_rfc3339(written["block_time"].as_str().unwrap()).unwrap();
    (ledger + Duration::from_secs(3_600)).duration_since(SystemTime::now()).unwrap().as_secs() / 86_400
}

#[test]
fn p8_the_ledger_follows_no_leap_of_the_primary_alone() {
    let mut place = Place::new();
    let _others = SharedClock::preload(&mut place);
    let net = place.testnet(&["--standby", "--private"]);
    net.json(&["kv", "put", "session", "x", "--ttl", "2h"]);
    net.succeed(&["testnet", "kill", "0"]);
    let file = std::fs::File::create(place.path("own-clock")).unwrap();
    let set = |ahead: i64| file.write_all_at(&ahead.to_ne_bytes(), 0).unwrap();
    set(YEAR);
    let mut primary = net.command(&["node", "run", "--dir", "node0"]);
    primary.env("CLOCK_FILE", place.path("own-clock")).stderr(Stdio::null());
    let _primary = Nodes(vec![primary.spawn().unwrap()]);
    assert_eq!(days_ahead(&net), 0);
    let both = format!("{},{}", net.api(0), net.api(1));
    until("why names the leap", || {
        let why = net.run(&["-e", &both, "--genesis", "genesis.toml", "--key", "keys/client.pem", "why"]);
        why.status.code() == Some(10) && String::from_utf8_lossy(&why.stdout).contains("has made a leap")
    });
    set(0);
    until("the alarm ends", || !get(&net.api(0), "/v1/status").contains("leap"));

    net.succeed(&["testnet", "kill", "1"]);
    set(YEAR);
    assert_eq!(days_ahead(&net), 0);
    assert_eq!(net.run(&["kv", "get", "session"]).stdout.trim_ascii(), b"x");
}

#[test]
fn p8_a_pair_that_has_slept_for_a_year_goes_on_with_or_without_its_standby() {
    let mut place = Place::new();
    let clock = SharedClock::preload(&mut place);
    let net = place.testnet(&["--standby"]);
    clock.set(YEAR);
    assert_eq!(days_ahead(&net), 365);
    net.succeed(&["testnet", "kill", "0"]);
    net.succeed(&["testnet", "kill", "1"]);
    clock.set(2 * YEAR);
    net.succeed(&["testnet", "start", "0"]);
    assert_eq!(days_ahead(&net), 730);
}
