//! Tests replicas that compute different results for one block: no quorum certifies the block, and
//! clients get no outcome.

use serde_json::Value;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use support::harness::{Net, Place, all_equal, until};
use support::scrape;
use support::timing::within;

/// The replicas in whose memory the test flips a bit. They then compute wrong results, as if they
/// ran another version of an application.
const WRONG: [usize; 2] = [1, 3];

/// Restarts the replicas listed in [`WRONG`]. Adds `line` to their configuration if `present` is
/// true, and removes the line otherwise.
fn restart(net: &Net<'_>, line: &str, present: bool) {
    for node in WRONG {
        let config = net.dir().join(format!("node{node}/quorate.toml"));
        let text = std::fs::read_to_string(&config).unwrap().replace(line, "");
        net.succeed(&["testnet", "kill", &node.to_string()]);
        std::fs::write(&config, if present { format!("{text}{line}") } else { text }).unwrap();
        net.succeed(&["testnet", "start", &node.to_string()]);
        until("all replicas run again", || net.run(&["-q", "status"]).status.code() != Some(10));
    }
}

/// Runs a command. Returns its exit code and its JSON document.
fn ask(net: &Net<'_>, command: &str) -> (Option<i32>, Value) {
    let output = net.run(&["-o", "json", "-q", command]);
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

fn logs_of(net: &Net<'_>, event: &str) -> [usize; 4] {
    [0, 1, 2, 3].map(|node| {
        let log = std::fs::read_to_string(net.dir().join(format!("node{node}/node.log"))).unwrap();
        log.lines().filter(|line| line.contains("ERROR") && line.contains(event)).count()
    })
}

/// A running `kv put` command that receives no outcome. The process is killed on drop.
struct Waiting(Child);

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn two_results_of_one_block_are_reported_within_five_seconds() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let line = "corrupt-key = \"flag\"\n";
    restart(&net, line, true);
    // This is the last block for which all replicas compute the same result.
    let last = net.json(&["kv", "put", "flag", "up"])["height"].as_u64().unwrap();
    until("all replicas have the same blocks", || all_equal(&net));

    let begin = Instant::now();
    let mut put = net.command(&["--timeout", "10m", "kv", "put", "a", "2"]);
    let put = Waiting(put.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let text = format!("block {} has two results: node0, node2 | node1, node3", last + 1);
    let ready = |node: usize| scrape::get(&net.api(node), "/readyz");
    until("every replica is unready and says why", || {
        (0..4).all(|node| ready(node).starts_with("HTTP/1.1 503") && ready(node).contains(&text))
    });
    let (exit, status) = ask(&net, "status");
    assert_eq!((exit, status["verdict"].as_str().unwrap().starts_with(&text)), (Some(7), true), "{status}");
    let (exit, why) = ask(&net, "why");
    let found = &why["findings"][0];
    assert_eq!((exit, found["phase"].as_str()), (Some(7), Some("results")), "{why}");
    assert!(found["cause"].as_str().unwrap().starts_with(&text), "{why}");
    assert_eq!(logs_of(&net, "two_results"), [1; 4]);
    for metrics in scrape::scrapes(&net.dir()) {
        let height = scrape::value(&metrics, "quorate_consensus_sequence_two_results", "");
        assert_eq!(height, (last + 1) as f64);
    }
    within(Duration::from_secs(5), begin.elapsed(), "the reports of all members");
    assert_eq!(ask(&net, "health").0, Some(7));
    let deep = net.run(&["-q", "health", "--deep"]);
    assert_eq!(deep.status.code(), Some(7));
    assert!(String::from_utf8_lossy(&deep.stderr).contains(&text));
    // Each replica logs the disagreement only once, even if more blocks follow.
    let more = net.run(&["-q", "--timeout", "1s", "kv", "put", "b", "1"]);
    assert_eq!(more.status.code(), Some(75), "{}", String::from_utf8_lossy(&more.stderr));
    assert_eq!(logs_of(&net, "two_results"), [1; 4]);

    // Follow the advice of `quorate why`: compare the ledgers, and repair the replicas with the
    // wrong result.
    let compared = net.run(&["-o", "json", "-q", "verify", "compare", "node0", "node1"]);
    let compared = String::from_utf8_lossy(&compared.stderr).into_owned();
    assert!(compared.contains(&format!("block {}", last + 1)), "{compared}");
    assert!(compared.contains("quorate verify node1 --replay"), "{compared}");
    let replayed = |node: &str| net.run(&["-q", "verify", node, "--replay"]).status.code();
    assert_eq!((replayed("node0"), replayed("node1")), (Some(0), Some(6)));
    restart(&net, line, false);
    net.json(&["kv", "put", "a", "3"]);
    until("`why` finds no fault", || {
        ask(&net, "status").0 == Some(0)
            && ask(&net, "why").0 == Some(0)
            && (0..4).all(|node| ready(node).starts_with("HTTP/1.1 200"))
    });
    drop(put);
    assert_eq!(net.json(&["health", "--deep"])["agreement"]["replicas"], 4);
    assert_eq!(net.json(&["kv", "get", "flag"])["value"], "up");
}
