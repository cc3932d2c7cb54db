//! Tests faulty links between replicas, and `testnet chaos`.

use serde_json::Value;
use support::harness::{Net, Place, all_equal, until};

fn links(net: &Net<'_>) -> Vec<Value> {
    net.json(&["testnet", "status"])["links"].as_array().unwrap().clone()
}

fn lost(net: &Net<'_>, from: u64, to: u64) -> u64 {
    let of_link = |link: &&Value| link["from"] == from && link["to"] == to;
    links(net).iter().find(of_link).unwrap()["lost"].as_u64().unwrap()
}

fn commits(net: &Net<'_>, timeout: &str) -> bool {
    net.run(&["-q", "--timeout", timeout, "kv", "put", "a", "1"]).status.success()
}

/// If two replicas are cut off from the other two, neither side commits. If one replica is cut off,
/// the other three commit, and the fourth catches up after `testnet heal`.
#[test]
fn a_partition_stops_only_the_side_without_a_quorum() {
    let place = Place::new();
    let net = place.testnet_with_links();
    assert_eq!(links(&net).len(), 12);
    net.succeed(&["testnet", "partition", "0,1|2,3"]);
    until("packets are lost", || lost(&net, 0, 2) > 0 && lost(&net, 3, 1) > 0);
    assert!(!commits(&net, "3s"), "no half has a quorum");
    net.succeed(&["testnet", "partition", "0,1,2|3"]);
    assert_eq!(
        links(&net).iter().filter(|link| link["cut"] == true).count(),
        10,
        "the first partition stays in place"
    );
    net.succeed(&["testnet", "heal"]);
    until("the ledger commits", || commits(&net, "20s"));
    net.succeed(&["testnet", "partition", "0,1,2|3"]);
    assert!(commits(&net, "30s"), "three are a quorum");
    net.succeed(&["testnet", "heal"]);
    until("all replicas have the same blocks", || all_equal(&net));
}

/// `testnet net 3 --delay` delays only the packets that node3 sends. So the round-trip time to
/// node3 grows by the delay once, not twice.
#[test]
fn a_slow_link_shows_in_round_trips() {
    let place = Place::new();
    let net = place.testnet_with_links();
    net.succeed(&["testnet", "net", "3", "--delay", "80ms", "--jitter", "20ms"]);
    let round_trip = || {
        let status = net.json(&["status"]);
        let peers = status["nodes"][0]["peers"].as_array().unwrap().clone();
        peers.iter().find(|peer| peer["name"] == "node3").and_then(|peer| peer["rtt_us"].as_u64())
    };
    until("the round trip takes over 60 ms", || round_trip() > Some(60_000));
    net.succeed(&["testnet", "heal"]);
    until("the round trip takes under 40 ms", || round_trip().is_some_and(|micros| micros < 40_000));
}

#[test]
fn chaos_leaves_one_ledger_and_loses_no_transaction() {
    let place = Place::new();
    let net = place.testnet_with_links();
    let plan = ["testnet", "chaos", "--for", "15s", "--load", "40", "--seed", "11", "--delay", "10ms"];
    // The first round cuts the primary off. So a link that has lost packets and is not cut has seen a fault end.
    let mended = |link: &Value| link["lost"].as_u64() > Some(0) && link["cut"] == false;
    let slow = |link: &Value| link["delay_ms"].as_u64() >= Some(10);
    let document = std::thread::scope(|scope| {
        let run = scope.spawn(|| net.json(&plan));
        until("the delay outlasts a fault", || {
            let links = links(&net);
            links.iter().any(mended) && links.iter().all(slow)
        });
        run.join().unwrap()
    });
    for link in links(&net) {
        assert!(link["held"].as_u64() > Some(0), "{link}");
        assert_eq!(link["delay_ms"], 0, "the delay ends with the run");
    }
    assert!(document["acknowledged"].as_u64() > Some(100), "{document}");
    assert_eq!(document["checks"].as_array().unwrap().len(), 7, "{document}");
    let events = document["events"].as_array().unwrap();
    assert!(events.len() >= 3 && events.iter().any(|event| event["had_effect"] == true), "{document}");
    net.succeed(&["testnet", "kill", "2"]);
    let refused = net.fail(&["testnet", "chaos"], 7);
    assert_eq!(refused["why"], "node2 is down (killed by SIGKILL)");
}

#[test]
fn chaos_refuses_links_on_which_nothing_commits() {
    let place = Place::new();
    let net = place.testnet_with_links();
    let refused = net.fail(&["testnet", "chaos", "--for", "1s", "--delay", "1h"], 2);
    assert_eq!(refused["fix"][0], "choose a shorter --delay or a higher --rate");
    assert!(links(&net).iter().all(|link| link["delay_ms"] == 0));
    assert!(commits(&net, "60s"), "the links are healed");
    let refused = net.run(&["testnet", "chaos", "--delay", "abc"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("like 500ms"), "{refused:?}");
}

#[test]
fn faults_need_simulated_links() {
    let place = Place::new();
    let net = place.testnet(&[]);
    for arguments in [&["testnet", "net", "0"][..], &["testnet", "heal"], &["testnet", "chaos"]] {
        let failed = net.run(arguments);
        assert!(!failed.status.success());
        let text = String::from_utf8_lossy(&failed.stderr).into_owned();
        assert!(text.contains("--links"), "{text}");
    }
    let failed = net.run(&["testnet", "partition", "0,9|1"]);
    assert!(String::from_utf8_lossy(&failed.stderr).contains("there is no replica 9"));
}
