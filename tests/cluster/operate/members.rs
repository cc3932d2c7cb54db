//! Tests the `quorate` commands that change a ledger's membership. Clients send transactions during
//! the changes, and none of their requests may fail.

use crate::faults::transfer::{first_file, with_few_blocks};
use crate::ledger::outcomes::late;
use crate::operate::by_hand::{Nodes, free_port};
use crate::tools::commands::check;
use quorate_proof::{Receipt, TrustRoot, genesis_file};
use serde_json::{Value, json};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use support::harness::{Place, signal, until};
use support::load::Load;

/// The options that select the operator's key.
const OPERATOR: [&str; 2] = ["--key", "keys/operator.pem"];

/// Runs a command that changes the membership, retrying for as long as another change is pending.
fn change(net: &support::harness::Net<'_>, arguments: &[&str]) -> Value {
    change_at(net, &[], arguments)
}

/// Like [`change`], but also passes `gateways`, the options that select the gateways.
fn change_at(net: &support::harness::Net<'_>, gateways: &[&str], arguments: &[&str]) -> Value {
    let done = std::cell::RefCell::new(Value::Null);
    until("the change is executed", || {
        let output = net.run(&[&["-o", "json", "--timeout", "60s"], gateways, arguments].concat());
        let last = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() {
            *done.borrow_mut() = serde_json::from_slice(&output.stdout).unwrap();
            return true;
        }
        // `member approve` only passes on a READY, so it cannot replace one that is too old.
        let needs_new_ready = arguments.contains(&"approve") && last.contains("too old");
        assert!(last.contains("another change takes effect") || needs_new_ready, "{arguments:?}: {last}");
        false
    });
    done.into_inner()
}

/// Runs a command that changes the membership. Meanwhile, pauses node0 for a few seconds to
/// simulate an overloaded machine.
fn change_with_busy_node(net: &support::harness::Net<'_>, arguments: &[&str]) -> Value {
    /// How long node0 stays paused. This is twice as long as the command waits for a single
    /// request, so a request to node0 times out.
    const BUSY: Duration = Duration::from_secs(4);
    net.succeed(&["testnet", "pause", "0"]);
    let arguments = [&["-o", "json", "--timeout", "60s"], arguments].concat();
    let command = net.command(&arguments).stdout(Stdio::piped()).spawn().unwrap();
    let start = Instant::now();
    until("the node was busy for long enough", || start.elapsed() > BUSY);
    net.succeed(&["testnet", "resume", "0"]);
    let output = command.wait_with_output().unwrap();
    assert!(output.status.success(), "{arguments:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// All replicas restart for a new epoch, so for a while none may answer.
fn is_in(net: &support::harness::Net<'_>, epoch: u64) -> bool {
    let list = net.run(&["-o", "json", "member", "list"]).stdout;
    serde_json::from_slice::<serde_json::Value>(&list).is_ok_and(|list| list["epoch"] == epoch)
}

/// Waits until every replica votes in `epoch`.
fn all_in(net: &support::harness::Net<'_>, epoch: u64) {
    until(&format!("every replica votes in epoch {epoch}"), || {
        let (well, status) = net.status();
        let replicas = status["nodes"].as_array().cloned().unwrap_or_default();
        well && replicas.iter().all(|replica| replica["epoch"] == epoch && replica["state"] == "normal")
    });
}

#[test]
fn all_keys_rotate_under_load_and_receipts_verify_with_the_genesis() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let before = net.json(&["member", "list"]);
    assert_eq!((before["epoch"].as_u64(), before["members"].as_array().unwrap().len()), (Some(0), 4));
    let first = net.place.path("first.json");
    net.succeed(&["kv", "put", "before", "1", "--receipt", first.to_str().unwrap()]);
    let load = Load::start(&net, 8);
    load.progress(50);
    for node in 0..4_u64 {
        let dir = format!("node{node}");
        let rotate = [&["member", "rotate", "--dir", &dir], &OPERATOR[..]].concat();
        let changed = if node == 0 { change_with_busy_node(&net, &rotate) } else { change(&net, &rotate) };
        assert_eq!(changed["change"], format!("node{node} gets other keys"), "{changed}");
        until("the next epoch", || is_in(&net, node + 1));
        all_in(&net, node + 1);
        load.progress(50);
    }
    let after = net.json(&["member", "list"]);
    for (old, new) in before["members"].as_array().unwrap().iter().zip(after["members"].as_array().unwrap()) {
        assert_eq!(old["name"], new["name"]);
        assert_ne!(old["vote"], new["vote"]);
        assert_ne!(old["transport"], new["transport"]);
        assert!(new["store"].is_string(), "the ledger names the store of each member");
    }
    for node in 0..4 {
        let left: Vec<_> = ["vote.next.pem", "transport.next.pem"]
            .iter()
            .filter(|name| net.dir().join(format!("node{node}/{name}")).exists())
            .collect();
        assert!(
            left.is_empty(),
            "G4: the new keys must have replaced the old ones, but these files are left: {left:?}"
        );
    }
    let receipts = load.stop();
    let keeps_state = |node: usize| {
        let log = std::fs::read_to_string(net.dir().join(format!("node{node}/node.log"))).unwrap();
        log.contains("state_kept")
    };
    assert!((0..4).any(keeps_state), "no replica kept its state in memory for the next epoch");
    let genesis = std::fs::read_to_string(net.dir().join("genesis.toml")).unwrap();
    let trust = TrustRoot::from_genesis(genesis_file::parse(&genesis).unwrap()).unwrap();
    let epochs: std::collections::BTreeSet<u64> =
        receipts.iter().map(|receipt: &Receipt| receipt.certificate.epoch.get()).collect();
    assert_eq!(epochs.into_iter().collect::<Vec<_>>(), [0, 1, 2, 3, 4], "load went on in every epoch");
    for receipt in &receipts {
        receipt.verify(&trust).expect("the receipt must verify against the genesis");
    }
    // Verify the receipts of the first and the last epoch offline, on the command line.
    let last = net.place.path("last.json");
    net.succeed(&["kv", "put", "after", "1", "--receipt", last.to_str().unwrap()]);
    for file in [&first, &last] {
        net.succeed(&["receipt", "verify", file.to_str().unwrap()]);
    }
    // Verify the stored ledgers across all epochs. Then restart the replicas, which must load their
    // new keys from disk.
    net.succeed(&["testnet", "down"]);
    let replayed = (0..4).filter(|node| net.verify(&format!("node{node}"))).count();
    assert!(replayed > 0, "no replica has the blocks of all epochs");
    net.up();
    all_in(&net, 4);
    net.succeed(&["kv", "get", "after"]);
}

/// The genesis is enough to verify a proof. A proof stays valid after its block has been pruned and
/// its signers' keys have been replaced.
#[test]
fn c3_proofs_outlast_pruning_a_restart_and_three_changes_of_members() {
    let place = Place::new();
    let net = place.testnet(&[]);
    with_few_blocks(&net);
    let prove = |name: &str| {
        let [receipt, state, expiry] =
            ["receipt", "state", "expiry"].map(|kind| format!("{name}-{kind}.json"));
        let hex = late(&net);
        net.succeed(&["kv", "put", name, "1", "--receipt", &receipt]);
        net.succeed(&["kv", "get", name, "--consistency", "current", "--receipt", &state]);
        let expired = net.run(&["tx", "submit", "--hex", &hex, "--receipt", &expiry]);
        assert_eq!(expired.status.code(), Some(5), "{}", String::from_utf8_lossy(&expired.stderr));
        [receipt, state, expiry]
    };
    let before = prove("before");
    let load = Load::start(&net, 4);
    for node in 0..3_u64 {
        change(&net, &[&["member", "rotate", "--dir", &format!("node{node}")], &OPERATOR[..]].concat());
        all_in(&net, node + 1);
    }
    load.stop();
    until("all replicas have removed the first block", || {
        net.json(&["tx", "bench", "-c", "2", "--size", "16384", "-d", "2s", "--warmup", "100ms"]);
        (0..4).all(|node| *first_file(&net, node) > *"0000000000000002.blk")
    });
    net.succeed(&["testnet", "down"]);
    net.up();
    for file in before.iter().chain(&prove("after")) {
        assert_eq!(net.json(&["receipt", "verify", file, "--expect", "any"])["valid"], true, "{file}");
    }
}

#[test]
fn a_replica_whose_disk_was_lost_votes_again_with_another_store() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, 4);
    load.progress(200);
    net.succeed(&["testnet", "kill", "2"]);
    let data = net.dir().join("node2/data");
    std::fs::remove_dir_all(&data).unwrap();
    let made = net.json(&["node", "recover", "--dir", "node2"]);
    assert_eq!(made["step"], "store", "{made}");
    net.succeed(&["testnet", "start", "2"]);
    let state = |node: usize| net.status().1["nodes"][node]["state"].as_str().unwrap_or_default().to_owned();
    until("node2 follows", || {
        let status = net.status().1;
        let executed = |node: usize| status["nodes"][node]["executed"].as_u64().unwrap_or(0);
        executed(2) > 0 && executed(2) + 20 > executed(0)
    });
    assert_eq!(state(2), "learner", "node2 follows without voting");
    load.progress(100);
    let changed = change(&net, &[&["node", "recover", "--dir", "node2"], &OPERATOR[..]].concat());
    assert_eq!(changed["step"], "named", "{changed}");
    all_in(&net, 1);
    // Check that node2 really votes. With node3 down, nothing commits without node2.
    net.succeed(&["testnet", "kill", "3"]);
    load.progress(100);
    net.succeed(&["testnet", "start", "3"]);
    all_in(&net, 1);
    load.stop();
    let again = net.json(&[&["node", "recover", "--dir", "node2"], &OPERATOR[..]].concat());
    assert_eq!(again["step"], "named", "a repeated recovery reports that it is done: {again}");
}

#[test]
fn an_illegal_change_of_members_is_refused_with_the_reason() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let refused = |arguments: &[&str]| {
        let output = net.run(&[&["-o", "json", "-q"], arguments].concat());
        assert!(!output.status.success(), "{arguments:?}");
        serde_json::from_slice::<Value>(&output.stderr).unwrap()
    };
    let too_few = refused(&[&["member", "remove", "node0"], &OPERATOR[..]].concat());
    assert_eq!(too_few["code"], "Q0701", "{too_few}");
    assert!(too_few["why"].as_str().unwrap().contains("cannot tolerate"), "{too_few}");
    let unknown = refused(&[&["member", "remove", "nobody"], &OPERATOR[..]].concat());
    assert!(unknown["why"].as_str().unwrap().contains("no member has this name"), "{unknown}");
    let client = refused(&["member", "remove", "node0", "--key", "keys/client.pem"]);
    assert!(client["why"].as_str().unwrap().contains("not an operator"), "{client}");
    let unknown = refused(&[&["member", "approve", &"0".repeat(64)], &OPERATOR[..]].concat());
    assert_eq!(unknown["code"], "Q0701", "{unknown}");
    assert!(is_in(&net, 0));
}

#[test]
fn a_member_leaves_once_most_operators_agree() {
    let place = Place::new();
    let net = place.testnet(&["-n", "5", "--operators", "3"]);
    let by = |operator: &str, arguments: &[&str]| {
        change(&net, &[arguments, &["--key", &format!("keys/{operator}.pem")]].concat())
    };
    let idea = by("operator", &["member", "remove", "node3"]);
    check(&place, &idea);
    let withdrawn = idea["proposal"].as_str().unwrap();
    let listed = net.json(&["member", "list"]);
    assert_eq!((&listed["approvals_needed"], &listed["proposals"][0]["approvals"]), (&json!(2), &json!(1)));
    check(&place, &by("operator", &["member", "withdraw", withdrawn]));
    assert_eq!(net.json(&["member", "list"])["proposals"], json!([]));
    let load = Load::start(&net, 4);
    let proposed = by("operator2", &["member", "remove", "node1"]);
    assert!(proposed["effective_from"].is_null(), "the proposal has only one of two approvals: {proposed}");
    assert_eq!(proposed["arithmetic"], "4 members -> tolerates f=1 faulty; commits need 3 signatures");
    load.progress(50);
    assert!(is_in(&net, 0));
    let approved = by("operator3", &["member", "approve", proposed["proposal"].as_str().unwrap()]);
    check(&place, &approved);
    assert!(approved["effective_from"].is_number(), "{approved}");
    until("the next epoch", || is_in(&net, 1));
    load.progress(100);
    let members = net.json(&["member", "list"])["members"].as_array().cloned().unwrap();
    let names: Vec<&str> = members.iter().filter_map(|member| member["name"].as_str()).collect();
    assert_eq!(names, ["node0", "node2", "node3", "node4"]);
    // Wait until the removed replica logs that it is not a member. Then kill one of the four
    // remaining members: the ledger must keep committing.
    until("the removed replica stops", || {
        let log = std::fs::read_to_string(net.dir().join("node1/node.log")).unwrap_or_default();
        log.contains("belongs to no member")
    });
    net.succeed(&["testnet", "kill", "4"]);
    load.progress(50);
    load.stop();
}

/// One replica is stopped. The other three still form a quorum, and they change their keys. When
/// the stopped replica restarts, it must rejoin them, although it knows none of the new keys.
#[test]
fn a_replica_that_was_down_while_the_others_changed_their_keys_comes_back() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, 4);
    load.progress(50);
    net.succeed(&["testnet", "kill", "3"]);
    for node in 0..3_u64 {
        let dir = format!("node{node}");
        change(&net, &[&["member", "rotate", "--dir", &dir], &OPERATOR[..]].concat());
        until("the next epoch", || is_in(&net, node + 1));
        load.progress(50);
    }
    net.succeed(&["testnet", "start", "3"]);
    all_in(&net, 3);
    // Check that a member can still recover from a lost data directory after its keys have changed.
    net.succeed(&["testnet", "kill", "1"]);
    std::fs::remove_dir_all(net.dir().join("node1/data")).unwrap();
    net.json(&["node", "recover", "--dir", "node1"]);
    net.succeed(&["testnet", "start", "1"]);
    until("node1 follows", || {
        let status = net.status().1;
        let executed = |node: usize| status["nodes"][node]["executed"].as_u64().unwrap_or(0);
        executed(1) > 0 && executed(1) + 20 > executed(0)
    });
    let changed = change(&net, &[&["node", "recover", "--dir", "node1"], &OPERATOR[..]].concat());
    assert_eq!(changed["step"], "named", "{changed}");
    all_in(&net, 4);
    // Check that node1 and node3 really vote. With node0 down, every commit needs both.
    net.succeed(&["testnet", "kill", "0"]);
    load.progress(50);
    load.stop();
}

/// Four new replicas replace the old ones. The old node3 is down from the start. Then one of the
/// new replicas is killed, and the other three change their keys. No client request may fail, and
/// the genesis alone must be enough to verify every receipt.
#[test]
fn every_replica_is_replaced_and_every_key_changed_while_one_is_down() {
    const NAMES: [&str; 4] = ["alice", "bob", "carol", "dave"];
    let place = Place::new();
    let net = place.testnet(&[]);
    let host = |index: usize| place.host(5 + u8::try_from(index).unwrap());
    let text = std::fs::read_to_string(net.dir().join("testnet.toml")).unwrap();
    let testnet: toml::Table = text.parse().unwrap();
    let apis =
        testnet["node"].as_array().unwrap().iter().map(|node| node["api"].as_str().unwrap().to_owned());
    let mut gateways: Vec<String> = apis.collect();
    let mut nodes = Nodes(Vec::new());
    net.succeed(&["testnet", "kill", "3"]);
    // Start all new nodes first, so that the test can give their addresses to the clients.
    for (index, name) in NAMES.iter().enumerate() {
        gateways.push(newcomer(&net, &mut nodes, name, &host(index)));
    }
    let all = gateways.join(",");
    let known = ["-e", &all, "--genesis", "genesis.toml"];
    let in_epoch = |wanted: u64| {
        until(&format!("epoch {wanted}"), || {
            let output = net.run(&[&["-o", "json", "-q"], &known[..], &["member", "list"]].concat());
            let list: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            list["epoch"] == wanted
        });
    };
    let load = Load::start_at(&net, 4, gateways.clone());
    load.progress(50);
    let mut epoch = 0;
    let mut replace = |index: usize| {
        let (name, old) = (NAMES[index], format!("node{index}"));
        let arguments = ["member", "add", "--dir", name, "--peer", &gateways[4 + index], "--replace", &old];
        let changed = change_at(&net, &known, &[&arguments[..], &OPERATOR[..]].concat());
        assert_eq!(changed["change"], format!("{name} takes the place of {old}"));
        epoch += 1;
        in_epoch(epoch);
        until("the new replica votes", || votes(&net, &gateways[4 + index]));
        load.progress(50);
    };
    for index in 0..3 {
        replace(index);
        until("the replaced replica ends", || {
            net.json(&["testnet", "status"])["nodes"][index]["ended"].is_string()
        });
    }
    replace(3);
    // At this point, every original member has been replaced. One new member is down while the
    // others change their keys.
    let last = nodes.0.last_mut().unwrap();
    last.kill().unwrap();
    last.wait().unwrap();
    for name in &NAMES[..3] {
        let changed =
            change_at(&net, &known, &[&["member", "rotate", "--dir", name], &OPERATOR[..]].concat());
        assert_eq!(changed["change"], format!("{name} gets other keys"));
        epoch += 1;
        in_epoch(epoch);
        load.progress(50);
    }
    let receipts = load.stop();
    let trust = support::ledgers::trust(&net.dir());
    let epochs: std::collections::BTreeSet<u64> = receipts
        .iter()
        .map(|receipt| receipt.verify(&trust).map(|_| receipt.certificate.epoch.get()).unwrap())
        .collect();
    assert_eq!(
        epochs.into_iter().collect::<Vec<_>>(),
        (0..=7).collect::<Vec<_>>(),
        "load went on in every epoch"
    );
}

/// Sets up a node that the genesis does not name. Returns its address.
pub(crate) fn prepare(net: &support::harness::Net<'_>, name: &str, host: &str) -> String {
    net.succeed(&["key", "new", "--role", "replica", "--name", name, "--out", name]);
    let address = format!("{host}:{}", free_port(host));
    let config = format!(
        "[node]\ngenesis = \"../genesis.toml\"\n\n[api]\nlisten = \"{address}\"\n\n[peer]\nlisten = \"{address}\"\n"
    );
    std::fs::write(net.dir().join(name).join("quorate.toml"), config).unwrap();
    net.succeed(&["node", "init", "--dir", name, "--join"]);
    address
}

/// Starts a node that [`prepare`] has set up.
pub(crate) fn start(net: &support::harness::Net<'_>, name: &str) -> Child {
    let log = std::fs::File::create(net.dir().join(name).join("log")).unwrap();
    net.command(&["node", "run", "--dir", name]).stderr(log).stdout(Stdio::null()).spawn().unwrap()
}

/// Sets up and starts a new node, which waits until the members admit it. Returns its address.
pub(crate) fn newcomer(net: &support::harness::Net<'_>, nodes: &mut Nodes, name: &str, host: &str) -> String {
    let address = prepare(net, name, host);
    for is_last in [false, true] {
        nodes.0.push(start(net, name));
        until("the new node waits", || {
            let log = std::fs::read_to_string(net.dir().join(name).join("log")).unwrap_or_default();
            log.contains("waiting_to_join")
        });
        if !is_last {
            let mut waiting = nodes.0.pop().unwrap();
            signal(&waiting, "-TERM");
            assert!(waiting.wait().unwrap().success(), "a node that waits can be stopped");
        }
    }
    address
}

pub(crate) fn votes(net: &support::harness::Net<'_>, address: &str) -> bool {
    let output = net.run(&["-o", "json", "-q", "-e", address, "--genesis", "genesis.toml", "status"]);
    let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    status["nodes"][0]["state"] == "normal"
}

#[test]
fn members_join_and_take_the_place_of_others() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "3"]);
    let mut nodes = Nodes(Vec::new());
    let load = Load::start(&net, 4);
    load.progress(100);
    let eve = newcomer(&net, &mut nodes, "eve", &place.host(5));
    for (peer, cause) in [(net.api(0).as_str(), "address of another member"), ("10.0.0.5", "no port")] {
        let arguments = ["--timeout", "60s", "member", "add", "--dir", "eve", "--peer", peer];
        let refused = net.fail(&[&arguments[..], &OPERATOR[..]].concat(), 1);
        assert!(refused.to_string().contains(cause), "{refused}");
    }
    let proposed =
        change(&net, &[&["member", "add", "--dir", "eve", "--peer", &eve], &OPERATOR[..]].concat());
    check(&place, &proposed);
    assert_eq!(proposed["arithmetic"], "5 members -> tolerates f=1 faulty; commits need 4 signatures");
    let ready = || {
        let answer = net.json(&["member", "ready", "--dir", "eve"]);
        check(&place, &answer);
        answer["ready"].as_str().unwrap().to_owned()
    };
    let id = proposed["proposal"].as_str().unwrap();
    let ready_proof = ready();
    change(&net, &["member", "approve", id, "--ready", &ready_proof, "--key", "keys/operator2.pem"]);
    until("the next epoch", || is_in(&net, 1));
    until("eve votes", || votes(&net, &eve));
    load.progress(50);
    let frank = newcomer(&net, &mut nodes, "frank", &place.host(6));
    let arguments = ["member", "add", "--dir", "frank", "--peer", &frank, "--replace", "node3"];
    let proposed = change(&net, &[&arguments[..], &OPERATOR[..]].concat());
    assert_eq!(proposed["change"], "frank takes the place of node3");
    let id = proposed["proposal"].as_str().unwrap();
    change(&net, &["member", "approve", id, "--key", "keys/operator3.pem"]);
    until("the second new epoch begins", || is_in(&net, 2));
    until("frank votes", || votes(&net, &frank));
    // Check that both new members really vote. A quorum is four of the five members, so with node0
    // down, every commit needs the votes of both eve and frank.
    net.succeed(&["testnet", "kill", "0"]);
    load.progress(50);
    let receipts = load.stop();
    assert!(receipts.iter().any(|receipt| receipt.certificate.epoch.get() == 2));
}
