//! A new testnet waits for all its replicas, but needs only a quorum for its rules, `coord` and commits.

use std::fs::File;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use support::harness::{Net, Place, end, until};

/// How long the last replica answers without voting.
const OUTAGE: Duration = Duration::from_secs(4);

/// Runs `testnet up`. The last replica starts only after the others have committed, and then hears none of them
/// for a while.
fn start_with_a_late_replica(net: &Net<'_>, options: &[&str]) -> Child {
    // The replica waits for its genesis in a pipe.
    let [settings, pipe] = ["quorate.toml", "late"].map(|name| net.dir().join("node3").join(name));
    let text = std::fs::read_to_string(&settings).unwrap();
    std::fs::write(&settings, text.replacen("[node]\n", "[node]\ngenesis = 'late'\n", 1)).unwrap();
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());

    let mut up = net.place.command(&[&["testnet", "up", "net", "--links", "--wait", "2m"], options].concat());
    let up = up.stdout(Stdio::null()).stderr(File::create(net.place.path("said")).unwrap()).spawn().unwrap();
    for key in ["a", "b"] {
        until("the others commit", || net.run(&["kv", "put", key, "1"]).status.success());
    }
    net.succeed(&["testnet", "partition", "0,1,2|3"]);
    std::fs::write(&pipe, std::fs::read(net.dir().join("genesis.toml")).unwrap()).unwrap();
    until("the last replica answers", || net.status().1["nodes"][3]["view"].is_u64());
    std::thread::sleep(OUTAGE);
    net.succeed(&["testnet", "heal"]);
    up
}

fn said(net: &Net<'_>) -> String {
    std::fs::read_to_string(net.place.path("said")).unwrap()
}

#[test]
fn a_detached_testnet_waits_for_its_last_replica() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    assert!(start_with_a_late_replica(&net, &["--detach"]).wait().unwrap().success(), "{}", said(&net));
    assert!(
        net.status().1["nodes"][3]["state"] == "normal" && !said(&net).contains("warning"),
        "{}",
        said(&net)
    );
}

/// Here the thread that waits is the supervisor's, which also carries the packets of the links.
#[test]
fn a_testnet_in_the_foreground_works_while_it_waits_for_its_last_replica() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let up = start_with_a_late_replica(&net, &[]);
    until("the testnet is ready", || said(&net).contains("ready in"));
    assert_eq!(net.status().1["nodes"][3]["state"], "normal", "{}", said(&net));
    end(up);
}

#[test]
fn a_testnet_with_a_replica_down_says_so_and_has_the_newest_rules_and_coord() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let settings = net.dir().join("node3/quorate.toml");
    let text = std::fs::read_to_string(&settings).unwrap();
    std::fs::write(&settings, text.replacen("[node]\n", "[node]\ngenesis = 'missing'\n", 1)).unwrap();

    let up = place.run(&["testnet", "up", "net", "--detach", "--wait", "1h"]);
    let said = String::from_utf8_lossy(&up.stderr);
    assert!(up.status.success() && said.contains("node3 is down"), "{said}");
    assert!(net.json(&["app", "list"]).to_string().contains("coord"));
    assert_eq!(net.status().1["nodes"][0]["rules"][0]["active"], quorate_types::rules::RELEASED);
}
