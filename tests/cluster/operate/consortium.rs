//! Follows a consortium through a year in which its clients and operators change. The test sets the
//! clock of all processes, so the year takes seconds.

use crate::faults::clocks::SharedClock;
use crate::operate::by_hand::{Nodes, free_port};
use crate::operate::members::{prepare, start, votes};
use crate::promises::released_clients::can_read;
use quorate_client::{Client, ErrorCode, Outcome, Receipt, TrustRoot};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use support::harness::{Net, Place, all_equal, end, until};
use support::ledgers::{nothing_lost, nothing_twice, read};

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;

/// Creates a key file. Returns the public key.
fn new_key(net: &Net<'_>, file: &str) -> String {
    String::from_utf8(net.run(&["key", "new", "--out", file]).stdout).unwrap().trim().to_owned()
}

/// One operator proposes the change in `arguments`, and another approves it. Returns the output of
/// `operator approve`.
fn agree(net: &Net<'_>, arguments: &[&str]) -> Value {
    let proposed = net.json(&[arguments, &["--key", "keys/operator.pem"]].concat());
    assert_eq!(proposed["approvals"], 1, "{proposed}");
    let id = proposed["proposal"].as_str().unwrap();
    net.json(&["operator", "approve", id, "--key", "keys/operator3.pem"])
}

/// Writes to the ledger, signing with the key file `key`.
fn write(net: &Net<'_>, key: &str) {
    net.json(&["topic", "append", "log", "entry", "--key", key]);
}

/// Checks that the ledger refuses a transaction signed with `key`, because the key belongs to no
/// client.
fn refuses(net: &Net<'_>, key: &str) {
    let refused = net.fail(&["topic", "append", "log", "entry", "--key", key], 8);
    assert_eq!(refused["code"], "Q0402", "{refused}");
}

/// The field `name` of each entry in `list`.
fn names(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().filter_map(|entry| entry["name"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consortium_changes_for_a_year() {
    let mut place = Place::new();
    let clock = SharedClock::preload(&mut place);
    clock.set(-365 * DAY);
    let net = place.testnet(&["--operators", "3", "--checkpoint-every", "16"]);
    write(&net, "keys/client.pem");

    let mut nodes = Nodes(Vec::new());
    let address = an_organisation_joins(&net, &mut nodes);

    clock.set(-200 * DAY);
    a_member_moves(&net, &mut nodes, &address);
    a_client_replaces_its_key(&net, || clock.set(-200 * DAY + HOUR + 60));

    clock.set(-100 * DAY);
    operators_leave(&net);

    clock.set(0);
    let (receipts, trust) = a_leaked_key_is_replaced(&net).await;

    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    let blocks = read(&net.dir(), 0, &trust).unwrap();
    nothing_twice(&blocks).unwrap();
    nothing_lost(&trust, &blocks, &receipts).unwrap();
    can_read(&blocks);
    net.succeed(&["verify", "node0", "--replay"]);
}

/// Adds a new organisation to the ledger: two clients, an operator and a member. Returns the new
/// member's address.
fn an_organisation_joins(net: &Net<'_>, nodes: &mut Nodes) -> String {
    let [shop, till, operator] = ["shop", "till", "acme"].map(|name| new_key(net, &format!("{name}.pem")));
    // A file as Excel writes it, with a byte-order mark, semicolons and Windows line ends.
    let clients = format!("\u{feff}shop;{shop}\r\n\"till\";{till}\r\n");
    std::fs::write(net.dir().join("clients.csv"), clients).unwrap();
    refuses(net, "shop.pem");
    agree(net, &["client", "add", "--file", "clients.csv"]);
    write(net, "shop.pem");
    write(net, "till.pem");
    agree(net, &["operator", "add", "acme", &operator, "--approvals", "2"]);

    let address = prepare(net, "acme", &net.place.host(5));
    nodes.0.push(start(net, "acme"));
    let add = ["member", "add", "--dir", "acme", "--peer", &address, "--key", "keys/operator.pem"];
    let proposed = net.json(&add);
    let id = proposed["proposal"].as_str().unwrap();
    let ready = net.json(&["member", "ready", "--dir", "acme"])["ready"].as_str().unwrap().to_owned();
    net.json(&["member", "approve", id, "--ready", &ready, "--key", "acme.pem"]);
    until("the new member votes", || votes(net, &address));
    let members = net.json(&["member", "list"]);
    assert_eq!(names(&members["members"]), ["node0", "node1", "node2", "node3", "acme"]);
    address
}

/// The organisation moves its node to a new address, and all other members find the node there.
fn a_member_moves(net: &Net<'_>, nodes: &mut Nodes, old: &str) {
    end(nodes.0.pop().unwrap());
    let new = format!("{}:{}", net.place.host(6), free_port(&net.place.host(6)));
    let config = net.dir().join("acme/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text.replace(old, &new)).unwrap();
    nodes.0.push(start(net, "acme"));
    agree(net, &["member", "address", "acme", "--peer", &new, "--api", &format!("http://{new}")]);
    assert!(net.json(&["member", "list"]).to_string().contains(&new));
    until("the member votes", || votes(net, &new));
    write(net, "shop.pem");
}

/// Checks a client's routine key rotation. The old key must expire an hour later, even if the
/// ledger receives no transaction in that hour.
fn a_client_replaces_its_key(net: &Net<'_>, after_an_hour: impl Fn()) {
    new_key(net, "till2.pem");
    new_key(net, "till3.pem");
    net.json(&["client", "rotate", "--to", "till2.pem", "--key", "till.pem"]);
    let said = |words: &[&str]| String::from_utf8(net.run(words).stdout).unwrap();
    let [old, new] = ["till.pem", "till2.pem"].map(|key| said(&["client", "show", key]));
    let first =
        format!("first key, which contracts see: {}", said(&["-q", "key", "show", "till.pem"]).trim());
    assert!(new.contains(&first) && !old.contains("first key"), "{old}{new}");
    write(net, "till.pem");
    write(net, "till2.pem");
    for key in ["till.pem", "till2.pem"] {
        let refused = net.fail(&["client", "rotate", "--to", "till3.pem", "--key", key], 4);
        assert_eq!(refused["code"], "Q0701", "{refused}");
    }
    until("all replicas have the same blocks", || all_equal(net));
    let executed = || net.status().1["nodes"][0]["executed"].as_u64().unwrap();
    let before = executed();
    after_an_hour();
    until("the idle ledger makes a block when the key ends", || executed() > before);
    refuses(net, "till.pem");
    write(net, "till2.pem");
    let clients = net.json(&["client", "list"]);
    assert_eq!(names(&clients["clients"]).iter().filter(|name| **name == "till").count(), 1, "{clients}");
}

/// Removes three of the four operators, and checks that the ledger refuses to remove the last one.
fn operators_leave(net: &Net<'_>) {
    let spam = new_key(net, "spam.pem");
    let proposed = net.json(&["client", "add", "spam", &spam, "--key", "keys/operator2.pem"]);
    agree(net, &["operator", "remove", "operator2"]);
    let people = net.json(&["operator", "list"]);
    assert_eq!(people["proposals"], json!([]), "the removed operator still has a proposal: {people}");
    let id = proposed["proposal"].as_str().unwrap();
    net.fail(&["operator", "approve", id, "--key", "keys/operator3.pem"], 4);
    let refused = net.fail(&["client", "add", "spam", &spam, "--key", "keys/operator2.pem"], 4);
    assert!(refused["why"].as_str().unwrap().contains("not an operator"), "{refused}");

    agree(net, &["operator", "approvals", "1"]);
    for operator in ["operator3", "acme"] {
        net.json(&["operator", "remove", operator, "--key", "keys/operator.pem"]);
    }
    let refused = net.fail(&["operator", "remove", "operator", "--key", "keys/operator.pem"], 4);
    assert_eq!(refused["code"], "Q0701", "{refused}");
    let people = net.json(&["operator", "list"]);
    assert_eq!(names(&people["operators"]), ["operator"]);
}

/// A thief steals the key of the client `shop` and writes with it. The thief then replaces that key
/// with one that only the thief holds. Meanwhile, two of the shop's programs are taking orders. To
/// lock the thief out, the operator registers a new client for the shop and removes the old client.
/// One program is restarted with the new client's key. The other program switches to that key when
/// the ledger refuses the stolen key.
async fn a_leaked_key_is_replaced(net: &Net<'_>) -> (Vec<Receipt>, Arc<TrustRoot>) {
    let public = new_key(net, "shop2.pem");
    let open = async |file: &str| {
        let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
        builder.key_file(net.dir().join(file)).unwrap().connect().await.unwrap()
    };
    let keys = [open("shop.pem").await, open("shop2.pem").await];
    let trust = keys[0].trust();
    let (restarted, closed) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
    let never = Arc::default();
    let programs = [(0, &restarted), (1, &never)].map(|(program, restarted)| {
        tokio::spawn(take_orders(program, keys.clone(), Arc::clone(restarted), Arc::clone(&closed)))
    });
    let thief = tokio::spawn(steal(open("shop.pem").await));
    new_key(net, "stolen.pem");
    net.json(&["client", "rotate", "--to", "stolen.pem", "--key", "shop.pem"]);
    write(net, "stolen.pem");

    let operator = ["--key", "keys/operator.pem"];
    net.json(&[&["client", "add", "shop2", &public], &operator[..]].concat());
    restarted.store(true, Ordering::Relaxed);
    let removed = net.json(&[&["client", "remove", "shop"], &operator[..]].concat());
    let last = removed["height"].as_u64().unwrap();
    assert!(thief.await.unwrap() <= last, "the thief wrote after block {last}");
    refuses(net, "stolen.pem");
    write(net, "shop2.pem");
    // Check that the CLI can prove to an auditor in which block the client lost its right to write.
    for key in ["shop", "shop.pem"] {
        let shown = net.json(&["client", "show", key, "--receipt", "removal.json"]);
        assert_eq!((&shown["may_write"], &shown["changed"]), (&json!(false), &json!(last)), "{shown}");
    }
    let verified = net.json(&["receipt", "verify", "removal.json"]);
    assert_eq!(verified["valid"], true, "{verified}");

    closed.store(true, Ordering::Relaxed);
    let mut taken = Vec::new();
    for program in programs {
        taken.push(program.await.unwrap());
    }
    // Each of the shop's programs has appended customer orders to a topic. Every order must appear
    // there exactly once, and each program's orders must keep their sequence.
    let entries = net.json(&["topic", "read", "orders"]);
    let entries: Vec<&str> =
        entries["entries"].as_array().unwrap().iter().map(|entry| entry["entry"].as_str().unwrap()).collect();
    for (program, receipts) in taken.iter().enumerate() {
        let listed = entries.iter().filter(|entry| entry.starts_with(&format!("{program}/")));
        let expected: Vec<String> = (0..receipts.len()).map(|order| format!("{program}/{order}")).collect();
        assert!(listed.eq(&expected), "{entries:?}");
    }
    (taken.concat(), trust)
}

/// Simulates one of the shop's programs. Appends customer orders to a topic until `closed` is set,
/// and returns their receipts. Signs with `keys[0]` at first, and switches to `keys[1]` once
/// `restarted` is set or the ledger refuses the first key.
async fn take_orders(
    program: usize,
    keys: [Client; 2],
    restarted: Arc<AtomicBool>,
    closed: Arc<AtomicBool>,
) -> Vec<Receipt> {
    let [mut ledger, next] = keys;
    let mut receipts = Vec::new();
    while !closed.load(Ordering::Relaxed) {
        if restarted.load(Ordering::Relaxed) {
            ledger = next.clone();
        }
        let order = format!("{program}/{}", receipts.len());
        let mut outcome = ledger.topic("orders").append(order).await.unwrap();
        if let Outcome::Refused { id, code: ErrorCode::Unregistered, .. } = outcome {
            // The old key is no longer registered, so switch to the new one. The ledger may still
            // have executed this order despite the refusal, so look up its outcome.
            ledger = next.clone();
            outcome = ledger.outcome(id, Duration::ZERO).await.unwrap();
        }
        match outcome {
            Outcome::Committed(done) => receipts.push(done.receipt),
            Outcome::Unknown { .. } => {}
            other => panic!("{program}: {other:?}"),
        }
    }
    receipts
}

/// Writes with a stolen key until the ledger has refused ten writes. Returns the block height of
/// the last successful write.
async fn steal(ledger: Client) -> u64 {
    let (mut last, mut refusals) = (0, 0);
    while refusals < 10 {
        match ledger.topic("loot").append("gold").await.unwrap() {
            Outcome::Committed(done) => last = done.verified.height.get(),
            Outcome::Refused { code: ErrorCode::Unregistered, .. } => refusals += 1,
            other => panic!("{other:?}"),
        }
    }
    last
}
