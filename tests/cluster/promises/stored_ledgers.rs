//! Opens the ledgers in tests/ledgers, which were written by older versions, and commits new
//! transactions to them.

use crate::faults::clocks::SharedClock;
use crate::operate::by_hand::Nodes;
use crate::operate::members::{newcomer, votes};
use crate::operate::reopening::json;
use support::harness::{Net, Place, all_equal, same_in_all, until};

fn executed(net: &Net<'_>) -> u64 {
    let (_, status) = net.status();
    status["nodes"][0]["executed"].as_u64().unwrap()
}

fn runs_with_rules(net: &Net<'_>, version: u64) {
    let (_, status) = net.status();
    let nodes = status["nodes"].as_array().unwrap();
    assert!(nodes.iter().all(|node| node["rules"][0]["active"] == version), "{status}");
}

/// Backs up a ledger and raises its rules version. Then tests restoring a replica, both from the
/// earlier backup and from a backup made under the new rules.
fn commits_new_transactions(net: &Net<'_>) {
    net.succeed(&["backup", "create", "before", "--dir", "node0"]);
    net.succeed(&["backup", "verify", "before"]);
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1,2,3"]);
    until("all vote", || net.status().0);
    runs_with_rules(net, 1);
    net.succeed(&["kv", "put", "after", "1"]);
    net.succeed(&["rules", "raise", "--to", "2"]);
    runs_with_rules(net, 2);
    // The test now needs a backup of a state that uses the new rules. `backup create` copies the
    // state of the last checkpoint, so first commit enough blocks to reach a new checkpoint. Every
    // 8th block is a checkpoint.
    let raised = executed(net);
    for number in 0..9 {
        net.succeed(&["kv", "put", "later", &number.to_string()]);
    }
    until("a checkpoint after the change of the rules is stable", || {
        same_in_all(net, "stable").is_some_and(|stable| stable > raised)
    });
    net.succeed(&["backup", "create", "raised", "--dir", "node0"]);
    for (backup, is_marked) in [("before", false), ("raised", true)] {
        net.succeed(&["testnet", "kill", "2"]);
        std::fs::remove_dir_all(net.dir().join("node2/data")).unwrap();
        net.succeed(&["backup", "restore", backup, "--dir", "node2"]);
        let meta = std::fs::read_to_string(net.dir().join("node2/data/META.toml")).unwrap();
        assert!(meta.contains("format = 5") && meta.contains("[[rules]]") == is_marked, "{backup}: {meta}");
        net.succeed(&["testnet", "start", "2"]);
        until("node2 follows", || net.run(&["node", "recover", "--dir", "node2"]).status.success());
        until("node2 votes again", || all_equal(net));
    }
    assert_eq!(net.json(&["kv", "get", "after"])["value"], "1");
    net.succeed(&["testnet", "down"]);
    net.succeed(&["verify", "compare", "node0", "node1"]);
}

/// The stored ledger was written to make the replay cover many cases. It has keys, topics, leases
/// and a change of members. It also has transactions that failed. These include an unknown
/// operation, a key that is too long, and a premature attempt to raise the rules version.
#[test]
fn a_whole_ledger_of_format_1_replays_to_the_same_headers_and_goes_on() {
    let place = Place::new();
    let net = place.unpacked("format-1", "whole");
    for node in ["node0", "node1", "node2", "node3"] {
        let verified = net.json(&["verify", node, "--replay"]);
        assert_eq!((&verified["replayed"], &verified["blocks"]), (&true.into(), &WHOLE_BLOCKS.into()));
        assert_eq!(verified["head"], WHOLE_HEAD);
    }
    commits_new_transactions(&net);
    net.succeed(&["verify", "node0", "--replay"]);
}

const WHOLE_BLOCKS: u64 = 44;
const WHOLE_HEAD: &str = "f2cbd1f057af68c8df977d24340438717732b3d6a77ba8a3c7afdd505f154901";

#[test]
fn a_ledger_of_format_1_without_its_first_blocks_opens_and_goes_on() {
    let place = Place::new();
    let net = place.unpacked("format-1", "pruned");
    assert!(net.json(&["verify", "node0"])["pruned"].as_u64().unwrap() > 0);
    commits_new_transactions(&net);
}

/// A raise needs every member, so the replacement must work under the first rules.
#[test]
fn a_ledger_that_was_never_raised_replaces_a_dead_member_and_is_then_raised() {
    let place = Place::new();
    let net = place.unpacked("format-1", "pruned");
    // Another test runs this ledger at its own address.
    let settings = (0..4).map(|node| format!("node{node}/quorate.toml"));
    for file in settings.chain(["genesis.toml".to_owned(), "testnet.toml".to_owned()]) {
        let text = std::fs::read_to_string(net.dir().join(&file)).unwrap();
        std::fs::write(net.dir().join(file), text.replace("127.77.92.1", &place.address)).unwrap();
    }
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1,2"]);
    until("a write commits", || net.run(&["kv", "put", "before", "1"]).status.success());
    let rules = || json(&net, "rules show")["rules"][0]["active"].take();
    assert_eq!(rules(), 1);

    let mut nodes = Nodes(Vec::new());
    let eve = newcomer(&net, &mut nodes, "eve", &place.host(5));
    json(&net, &format!("--key keys/operator.pem member add --dir eve --peer {eve} --replace node3"));
    until("eve votes", || votes(&net, &eve));
    assert_eq!(rules(), 1);
    json(&net, "--key keys/operator.pem rules raise");
    assert_eq!(rules(), quorate_types::rules::NEWEST);
    json(&net, "kv put after 2");
    assert_eq!(json(&net, "kv get before")["value"], "1");
}

#[test]
fn a_ledger_of_format_3_opens_whole_and_goes_on() {
    opens_whole_and_goes_on(&Place::new(), "format-3");
}

#[test]
fn a_ledger_of_format_4_opens_whole_and_goes_on() {
    opens_whole_and_goes_on(&Place::new(), "format-4");
}

#[test]
fn a_ledger_of_format_5_opens_whole_and_goes_on() {
    opens_whole_and_goes_on(&Place::new(), "format-5");
}

/// The stored ledger for this test contains a topic and several index files. It also has sealed
/// block files, to which the replica no longer appends.
fn opens_whole_and_goes_on(place: &Place, format: &str) {
    let net = place.unpacked(format, "paged");
    assert!(
        net.json(&["verify", "node0", "--replay"])["state"].as_str().unwrap().starts_with("after block ")
    );
    net.succeed(&["testnet", "up", "--detach"]);
    assert_eq!(net.json(&["kv", "get", "key/7"])["value"], "7");
    let read = net.run(&["topic", "read", "journal"]);
    assert!(String::from_utf8_lossy(&read.stdout).contains("first-entry"), "{read:?}");
    net.succeed(&["testnet", "down"]);
    let log = std::fs::read_to_string(net.dir().join("node0/node.log")).unwrap();
    assert!(!log.contains("damaged"), "{log}");
}

/// The head covers the root of a state with roles, budgets, usage and a pending proposal. So this test
/// fails if version 4 of the rules computes anything else, such as another charge.
#[test]
fn a_ledger_with_roles_replays_to_the_same_headers_and_keeps_its_roles() {
    let place = Place::new();
    let net = place.unpacked("rules-4", "roles");
    let verified = net.json(&["verify", "node0", "--replay"]);
    assert_eq!((&verified["replayed"], &verified["blocks"]), (&true.into(), &37.into()));
    assert_eq!(verified["head"], "1d979aaf3705d79e544422963f52b6eca20da29e7b85ac46e63f78e391e26c8f");
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    until("acme writes", || net.run(&["--key", "acme.pem", "kv", "put", "acme/price", "4"]).status.success());
    assert_eq!(net.fail(&["--key", "acme.pem", "kv", "put", "beta/price", "4"], 5)["code"], "Q0417");
    assert_eq!(net.json(&["client", "show", "acme"])["budget"], 1 << 20);
    net.succeed(&["testnet", "down"]);
    net.succeed(&["verify", "node0", "--replay"]);
}

/// The ledger has bundles with every request, and every code but that of a full store. Some come from a
/// client with a narrow role and a budget. So this test fails if version 5 of the rules computes anything
/// else, such as another weight.
#[test]
fn a_ledger_with_bundles_replays_to_the_same_headers() {
    let place = Place::new();
    let verified = place.unpacked("rules-5", "coord").json(&["verify", "node0", "--replay"]);
    assert_eq!((&verified["replayed"], &verified["blocks"]), (&true.into(), &38.into()));
    assert_eq!(verified["head"], "919d90587775ae5b29b01db1be03a447923b815ec8160362b6a42a4d21802814");
}

/// The ledger has deployments, an upgrade, a pause, and calls that end in each way. Its reserves hold the fuel
/// of heavy calls. So this test fails if version 6 of the rules computes anything else, such as another price.
#[test]
fn a_ledger_with_contracts_replays_to_the_same_headers() {
    let place = Place::new();
    let verified = place.unpacked("rules-6", "contracts").json(&["verify", "node0", "--replay"]);
    assert_eq!((&verified["replayed"], &verified["blocks"]), (&true.into(), &46.into()));
    assert_eq!(verified["head"], "50c4e075eb8e12cd9199557dbf28739cce5fd2c4a9e8caeb27a998cf26aeba5a");
}

/// The ledger has trades, failed messages, each new import, small reserves, a pruning, a proposal that is out of date,
/// and the upgraded `coord`. So this test fails if version 7 of the rules computes anything else.
#[test]
fn a_ledger_with_trades_replays_to_the_same_headers() {
    let place = Place::new();
    let verified = place.unpacked("rules-7", "trades").json(&["verify", "node0", "--replay"]);
    assert_eq!((&verified["replayed"], &verified["blocks"]), (&true.into(), &96.into()));
    assert_eq!(verified["head"], "8aad60d3fe30e38949346a4f980801251b6b5a93557842cd62a362de299a3cb7");
}

/// The head covers the state of block 0. So this test fails if the genesis or its changes compute anything else.
#[test]
fn a_ledger_with_roles_in_its_genesis_replays_to_the_same_headers_and_goes_on() {
    let place = Place::new();
    let net = place.unpacked("genesis-3", "founded");
    let verified = json(&net, "verify node0 --replay");
    assert_eq!(verified["ledger"], "57f3f28721feb3a5935abecc051268213ca7c56fa6b17953131c8f46fb9d81f0");
    assert_eq!(verified["head"], "facc10c8cb6df806ce6c4791e44d57c4f661f6de5b9c7806e8baf4cbd8b0910e");
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    until("the client writes", || net.run(&["kv", "put", "price", "4"]).status.success());
    runs_with_rules(&net, 7);
    let by_operator = ["--timeout", "60s", "--key", "keys/operator.pem", "kv", "put", "price", "5"];
    assert_eq!(net.fail(&by_operator, 5)["code"], "Q0417");
}

#[test]
fn a_pair_of_version_0_2_opens_whole_and_goes_on() {
    let place = Place::new();
    let net = place.unpacked("release-0.2", "pair");
    for node in ["node0", "node1"] {
        let verified = net.json(&["verify", node, "--replay"]);
        assert_eq!(verified["head"], "0ac5466ec7db295935838833fb76915c8e54aa5caca6ef6c2027dc570751ad4e");
    }
    net.succeed(&["testnet", "up", "--detach", "--only", "0,1"]);
    until("both run", || net.status().0);
    json(&net, "topic append journal second-entry");
    assert_eq!(json(&net, "kv get key/7")["value"], "7");
    assert_eq!(json(&net, "topic read journal")["entries"][0]["entry"], "first-entry");
    until("the standby has every block", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    net.succeed(&["verify", "compare", "node0", "node1"]);
}

#[test]
fn a_directory_of_version_0_4_keeps_its_raise_its_receipt_and_its_sealed_value() {
    /// When the archive was made, in seconds since 1970. A held raise expires by the node's clock.
    const MADE: i64 = 1_799_434_920;
    let mut place = Place::new();
    SharedClock::preload(&mut place).set(MADE - (quorate_system::wall_ms() / 1_000).cast_signed());
    let net = place.unpacked("release-0.4", "held");
    let verified = json(&net, "verify node0 --replay");
    assert_eq!(verified["head"], "0d23b33c601dbba402dd2c141ad88eb9f759873164d95f4f925440d41fc440e9");
    let receipt = json(&net, "receipt verify receipt.json");
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    until("the node votes", || net.status().0);
    let status = net.json(&["tx", "status", receipt["txid"].as_str().unwrap()]);
    assert_eq!((&status["outcome"], &status["height"]), (&receipt["outcome"], &receipt["height"]));
    assert_eq!(net.text("kv get deal --open reader.pem").trim(), "price 40");
    runs_with_rules(&net, 1);
    let held = json(&net, "proposal list")["proposals"][0]["id"].take();
    net.succeed(&[
        "--timeout",
        "60s",
        "--key",
        "keys/operator2.pem",
        "proposal",
        "approve",
        held.as_str().unwrap(),
    ]);
    runs_with_rules(&net, 7);
}
