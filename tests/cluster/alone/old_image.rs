//! Restores a replica from an old disk image, and checks that it signs nothing afterwards. Each
//! replica records its inputs in a file, so the test can see who sent which statements.

use crate::operate::recording::recordings;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Stdio;
use support::harness::{Net, Place, all_equal, copy, until};

/// The files in which `member` recorded its inputs. Each start of the member creates one file.
fn starts(net: &Net<'_>, member: usize) -> Vec<PathBuf> {
    let of_member = format!("-{member}.recording");
    let is_its = |path: &PathBuf| path.to_string_lossy().ends_with(&of_member);
    recordings(net.place).into_iter().filter(is_its).collect()
}

/// The recorded inputs of a member since its last start.
fn received(net: &Net<'_>, member: usize) -> Value {
    net.json(&["debug", "show", &starts(net, member).pop().unwrap().to_string_lossy()])
}

/// The position of the first matching input in `received`. The input's sender must be `from`, and
/// its description must start with `what`.
fn place_of(received: &Value, from: usize, what: &str) -> Option<usize> {
    let inputs = received["inputs"].as_array().unwrap();
    let is_it = |input: &Value| input["from"] == from && input["what"].as_str().unwrap().starts_with(what);
    inputs.iter().position(is_it)
}

/// The arrival times of the statements that came directly from `signer`. Excludes statements that
/// other members relayed, because a relayed statement may arrive long after it was signed.
fn arrivals_from(received: &Value, signer: usize) -> Vec<u64> {
    let inputs = received["inputs"].as_array().unwrap();
    let by_signer = |input: &&Value| input["from"] == signer && input["statement"]["signer"] == signer;
    inputs.iter().filter(by_signer).map(|input| input["at_ms"].as_u64().unwrap()).collect()
}

/// Checks that a replica signs nothing after an old disk image has erased one of its votes. Three
/// of four replicas run: the primary, a slow replica, and the replica that the test will restore.
/// The test has these steps:
/// - The replica to be restored leaves the view. Only the slow replica receives its VIEW-CHANGE.
/// - The test restores that replica from an older disk image, so it forgets the VIEW-CHANGE.
/// - The primary, still in the old view, sends a proposal to the restored replica. The restored
///   replica must sign nothing yet, because the slow replica has not yet answered its HELLO, the
///   message with which a restarted replica asks its peers what it has signed before.
/// - The slow replica's answer arrives late and contains the forgotten VIEW-CHANGE. The restored
///   replica now knows that it has lost votes, so it must still sign nothing.
#[test]
fn d6_a_replica_with_an_old_disk_image_signs_nothing() {
    let mut place = Place::new();
    let directory = place.path("recordings");
    place.environment.push(("QUORATE_NODE__RECORD", directory));
    let net = place.testnet_with_links();
    net.json(&["kv", "put", "a", "0"]);
    until("all replicas have the same blocks", || all_equal(&net));
    let primary = net.primary();
    let others: Vec<usize> = (0..4).filter(|node| *node != primary).collect();
    let [restored, slow, away] = others[..] else { panic!("four members") };
    let [one, knows, down] = [restored, slow, away].map(|node| node.to_string());
    let status = net.json(&["status"]);
    let api = |node: usize| status["nodes"][node]["api"].as_str().unwrap().to_owned();
    let view = status["nodes"][primary]["view"].as_u64().unwrap();

    net.succeed(&["testnet", "kill", &one]);
    let (data, image) = (net.dir().join(format!("node{one}/data")), place.path("image"));
    copy(&data, &image);
    net.succeed(&["testnet", "start", &one]);
    until("the replica votes again", || net.status().0);
    assert_eq!(net.primary(), primary, "the view is still the same");

    net.succeed(&["testnet", "kill", &down]);
    net.succeed(&["testnet", "partition", &format!("{primary}|{one},{knows}")]);
    let at_slow = api(slow);
    let undecided =
        ["-q", "--timeout", "60s", "-e", &at_slow, "--genesis", "genesis.toml", "kv", "put", "a", "1"];
    let mut undecided = net.command(&undecided).stderr(Stdio::null()).spawn().unwrap();
    let left = |node: usize| {
        let inputs = received(&net, node);
        let view_changes = inputs["inputs"].as_array().unwrap().iter().filter(|input| {
            input["statement"]["kind"] == "VIEW-CHANGE" && input["statement"]["view"].as_u64() > Some(view)
        });
        view_changes.filter(|input| input["statement"]["signer"] == restored).count() > 0
    };
    until("the slow replica knows that the restored one left the view", || left(slow));
    assert!(!left(primary));

    net.succeed(&["testnet", "kill", &one]);
    copy(&image, &data);
    // The slow replica stays cut off from the primary, so that the primary does not learn of the
    // view change.
    net.succeed(&["testnet", "partition", &format!("{knows}>{one}")]);
    net.succeed(&["testnet", "net", &primary.to_string(), "--to", &one]);
    net.succeed(&["testnet", "net", &one, "--to", &primary.to_string()]);
    net.succeed(&["testnet", "start", &one]);
    until("the replica has started for the third time", || starts(&net, restored).len() == 3);
    let since = received(&net, restored)["started_ms"].as_u64().unwrap();
    until("the primary answers the restored replica's HELLO", || {
        place_of(&received(&net, restored), primary, "answer to HELLO").is_some()
    });
    let at_primary = api(primary);
    let proposed =
        ["-q", "--timeout", "60s", "-e", &at_primary, "--genesis", "genesis.toml", "kv", "put", "b", "1"];
    let mut proposed = net.command(&proposed).stderr(Stdio::null()).spawn().unwrap();
    until("the primary's proposal reaches the restored replica", || {
        place_of(&received(&net, restored), primary, "PRE-PREPARE").is_some()
    });
    net.succeed(&["testnet", "net", &knows, "--to", &one, "--delay", "500ms"]);
    until("the restored replica knows that it lost votes", || {
        net.status().1["nodes"][restored]["state"] == "learner"
    });
    until("the loss is on record", || {
        std::fs::read_to_string(data.join("LOST-VOTES")).is_ok_and(|epochs| epochs == "0\n")
    });

    // Heal the links and start the fourth replica. The ledger then has a quorum without the
    // restored replica, and commits again.
    net.succeed(&["testnet", "heal"]);
    net.succeed(&["testnet", "start", &down]);
    assert!(undecided.wait().unwrap().success());
    assert!(proposed.wait().unwrap().success());
    let of_restored = received(&net, restored);
    let (asked, answered) =
        (place_of(&of_restored, primary, "PRE-PREPARE"), place_of(&of_restored, slow, "answer to HELLO"));
    assert!(asked.is_some() && answered.is_some() && asked < answered, "{asked:?} {answered:?}");
    let signed = of_restored["inputs"].as_array().unwrap().iter().filter(|input| input["signed"] != 0);
    assert_eq!(signed.count(), 0, "the restored replica signed nothing");
    for node in [primary, slow] {
        let moments = arrivals_from(&received(&net, node), restored);
        assert!(!moments.is_empty(), "no earlier message of the restored replica arrived");
        assert!(
            moments.iter().all(|at| *at < since),
            "node{node} heard from the replica at {moments:?}, but it was restored at {since}"
        );
    }
}
