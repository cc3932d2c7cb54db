//! Lets each member of a pair fail, and checks what the ledger does and what the tools say.

use crate::faults::clocks::compile_shim;
use crate::operate::by_hand::Nodes;
use serde_json::Value;
use std::process::Stdio;
use std::time::Duration;
use support::harness::{Net, Place, all_equal, copy, until};
use support::ledgers::verify_all;
use support::load::Load;
use support::pair::{ask, assert_stopped, in_step, until_says};
use support::scrape::{get, total};
use support::timing::within;

const VIEW_TIMEOUT: Duration = Duration::from_secs(2);

fn is_ok(net: &Net<'_>, node: usize, path: &str) -> bool {
    get(&net.api(node), path).starts_with("HTTP/1.1 200")
}

fn has_phase(why: &Value, phase: &str) -> bool {
    why["findings"].as_array().is_some_and(|all| all.iter().any(|finding| finding["phase"] == phase))
}

#[test]
fn p4_a_pair_goes_on_without_its_standby_and_stops_without_its_primary() {
    let place = Place::new();
    let net = place.testnet(&["--standby"]);
    in_step(&net);
    net.succeed(&["operator", "set", "--view-timeout", "2s", "--view-timeout-max", "4s"]);
    net.succeed(&["kv", "put", "a", "1"]);
    let status = until_says(&net, "status", "in-step", 0);
    let standby = &status["nodes"][1];
    assert_eq!(standby["state"], "standby");
    assert_eq!(standby["rules"][0]["active"], standby["rules"][0]["known"], "both have the newest rules");
    until_says(&net, "why", "in-step", 0);
    let current = "/v1/kv/a";
    assert!((0..2).all(|node| is_ok(&net, node, "/readyz") && is_ok(&net, node, current)));
    assert!(get(&net.api(1), "/v1/status").contains(r#""pair":{"state":"following""#));
    assert!(get(&net.api(1), "/v1/members").contains(r#""quorum":1"#));
    net.succeed(&[
        "-e",
        &net.api(1),
        "--genesis",
        "genesis.toml",
        "-k",
        "keys/client.pem",
        "kv",
        "put",
        "b",
        "1",
    ]);

    let load = Load::start_at(&net, 2, vec![net.api(0)]);
    load.progress(10);
    net.succeed(&["testnet", "kill", "1"]);
    // Each client may get one more receipt for a block that the standby has stored.
    let pause = load.progress(3);
    within(2 * VIEW_TIMEOUT, pause, "the pause without the standby");
    let mut receipts = load.stop();
    assert_eq!(net.run(&["kv", "get", "a"]).stdout.trim_ascii(), b"1");
    assert!(is_ok(&net, 0, current) && is_ok(&net, 0, "/readyz"));
    let status = until_says(&net, "status", "alone", 10);
    assert!(status["verdict"].as_str().unwrap().ends_with("are on one disk."), "{status}");
    assert!(has_phase(&until_says(&net, "why", "alone", 10), "down"));
    net.succeed(&["health"]);
    assert_eq!(net.fail(&["member", "promote", "--dir", "node1"], 7)["code"], "Q0503");

    net.succeed(&["testnet", "kill", "0"]);
    net.succeed(&["testnet", "start", "0"]);
    until_says(&net, "status", "alone", 10);
    let load = Load::start(&net, 2);
    load.progress(5);
    net.succeed(&["testnet", "start", "1"]);
    in_step(&net);
    load.progress(5);
    receipts.extend(load.stop());
    until("no block is on one disk", || total(&net.dir(), "quorate_unreplicated_blocks", "") == 0.0);

    net.succeed(&["testnet", "kill", "0"]);
    assert_stopped(&net);
    for tool in ["status", "why"] {
        let verdict = until_says(&net, tool, "primary-away", 7)["verdict"].to_string();
        assert!(verdict.contains("quorate reopen all node1 --out new --accept-loss"), "{verdict}");
    }
    assert_eq!(net.run(&["health"]).status.code(), Some(7));
    let refused = net.fail(&["member", "promote", "--dir", "node1"], 7);
    assert!(refused["why"].as_str().unwrap().contains("cannot take over"), "{refused}");
    until("the standby is not ready", || {
        get(&net.api(1), "/readyz").contains("does not hear the primary, node0")
    });
    assert!(get(&net.api(1), &format!("{current}?wait_ms=200")).contains("the primary, node0, must report"));
    assert!(is_ok(&net, 1, "/v1/kv/a?read=local"), "local reads go on");

    net.succeed(&["testnet", "start", "0"]);
    net.json(&["kv", "put", "a", "2"]);
    until("both have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    verify_all(&net.dir(), 2, &receipts).unwrap();
}

#[test]
fn p5_an_old_copy_of_the_primary_signs_nothing() {
    let place = Place::new();
    let net = place.testnet(&["--standby", "--checkpoint-every", "16"]);
    let (data, old, latest) = (net.dir().join("node0/data"), place.path("old"), place.path("latest"));
    let restart_after = |change: &dyn Fn()| {
        net.succeed(&["testnet", "kill", "0"]);
        change();
        net.succeed(&["testnet", "start", "0"]);
    };
    let write = |value: &str| {
        in_step(&net);
        net.json(&["kv", "put", "a", value]);
        until("both have the same blocks", || all_equal(&net));
    };
    restart_after(&|| copy(&data, &old));
    write("1");
    let last = ask(&net, "status").1["nodes"][0]["executed"].as_u64().unwrap();

    restart_after(&|| {
        copy(&data, &latest);
        copy(&old, &data);
    });
    let signs_nothing = || {
        until("the primary knows that it has lost votes", || {
            ask(&net, "status").1["nodes"][0]["why"].as_str().is_some_and(|why| why.starts_with("Q0807"))
        });
        assert_stopped(&net);
        let status = until_says(&net, "status", "primary-away", 7);
        assert!(status["nodes"][0]["certified"].as_u64().unwrap() <= last, "{status}");
    };
    signs_nothing();
    assert_eq!(std::fs::read_to_string(data.join("LOST-VOTES")).unwrap(), "0\n");
    let why = until_says(&net, "why", "primary-away", 7);
    assert!(has_phase(&why, "lost-votes") && why.to_string().contains("quorate reopen all node1"), "{why}");
    // The only witness is gone.
    net.succeed(&["testnet", "kill", "1"]);
    restart_after(&|| ());
    signs_nothing();

    restart_after(&|| copy(&latest, &data));
    net.succeed(&["testnet", "start", "1"]);
    write("2");
    net.json(&["member", "promote", "--dir", "node1"]);
    write("3");
    let log = net.dir().join("node0/node.log");
    let logged = std::fs::read_to_string(&log).unwrap().len();
    restart_after(&|| copy(&old, &data));
    write("4");
    assert_eq!(in_step(&net), "node1");
    let log = &std::fs::read_to_string(&log).unwrap()[logged..];
    let (before, _) = log.split_once("runs as member").unwrap();
    assert!(before.contains("a later epoch has begun"), "the copy has started as the primary: {log}");
}

#[test]
fn n2_the_standby_warns_of_the_clock_of_the_primary() {
    let place = Place::new();
    let (net, shim) = (place.testnet(&["--standby"]), compile_shim(&place));
    net.succeed(&["testnet", "kill", "0"]);
    let mut primary = net.command(&["node", "run", "--dir", "node0"]);
    primary.env("LD_PRELOAD", shim).env("CLOCK_AHEAD", "20").stderr(Stdio::null());
    let _primary = Nodes(vec![primary.spawn().unwrap()]);
    until("the standby raises the alarm", || {
        net.json(&["kv", "put", "a", "1"]);
        get(&net.api(1), "/v1/status").contains("the primary's clock is ahead")
    });
    let both = format!("{},{}", net.api(0), net.api(1));
    until("why names the clock", || {
        let why = net.run(&["-e", &both, "--genesis", "genesis.toml", "why"]);
        why.status.code() == Some(10) && String::from_utf8_lossy(&why.stdout).contains("node1  clock")
    });
}
