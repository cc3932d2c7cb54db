//! Tests nodes on the data directories that a reopening leaves: those of the new ledger, and the sealed
//! ones of the old ledger.

use serde_json::{Value, json};
use std::process::{Output, Stdio};
use support::harness::{Net, Place, until};
use support::process::Process;
use support::scrape::get;

/// The options with which a command in the testnet's directory uses the new ledger.
pub(crate) const NEW: [&str; 4] = ["--genesis", "new/genesis.toml", "--key", "keys/client.pem"];

/// Starts the node in `dir`, and waits until it listens. Its log goes to `dir/run.log`.
pub(crate) fn start(net: &Net<'_>, dir: &str, options: &[&str]) -> Process {
    let path = net.dir().join(dir).join("run.log");
    let mut command = net.command(&[&["node", "run", "--dir", dir], options].concat());
    let mut node =
        Process(command.stdout(Stdio::null()).stderr(std::fs::File::create(&path).unwrap()).spawn().unwrap());
    until("the node listens", || {
        let log = std::fs::read_to_string(&path).unwrap();
        assert!(node.0.try_wait().unwrap().is_none(), "{log}");
        log.contains("listening: client API")
    });
    node
}

/// Writes a key, takes a lock and appends two entries to the topic `t`. Then reopens the ledger from two
/// disks into `new`. Returns the document of the last write, and the lock's token.
pub(crate) fn write_and_reopen(net: &Net<'_>) -> (Value, u64) {
    net.json(&["topic", "append", "t", "first entry"]);
    let token = token(&net.run(&[&["--timeout", "60s"], &LOCK[..]].concat()));
    net.json(&["kv", "put", "old", "value"]);
    let last = net.json(&["topic", "append", "t", "second entry"]);
    until("node0 has certified the last write", || {
        status(&net.api(0))["certified"].as_u64() >= last["height"].as_u64()
    });
    net.succeed(&["testnet", "down"]);
    net.succeed(&["reopen", "all", "node0", "node1", "--out", "new", "--yes"]);
    (last, token)
}

/// Prints the fencing token of a lock.
pub(crate) const LOCK: [&str; 6] = ["lock", "job", "--", "/bin/sh", "-c", "echo $QUORATE_FENCE"];

pub(crate) fn token(output: &Output) -> u64 {
    let text = String::from_utf8_lossy(&output.stdout);
    let token = text.trim().rsplit(':').next().and_then(|token| token.parse().ok());
    token.unwrap_or_else(|| panic!("{text}: {}", String::from_utf8_lossy(&output.stderr)))
}

fn body(api: &str, path: &str) -> Value {
    let answer = get(api, path);
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap_or_else(|_| panic!("{answer}"))
}

fn status(api: &str) -> Value {
    body(api, "/v1/status")
}

fn texts(page: &Value) -> Vec<&str> {
    let entries = page["entries"].as_array().unwrap_or_else(|| panic!("{page}"));
    entries.iter().map(|entry| entry["entry"].as_str().unwrap()).collect()
}

fn refusal(net: &Net<'_>, arguments: &[&str]) -> String {
    let output = net.run(arguments);
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn o7_nodes_serve_and_carry_what_a_reopened_ledger_has_inherited() {
    const ALL: [&str; 3] = ["first entry", "second entry", "third entry"];
    let place = Place::new();
    let net = place.testnet(&[]);
    let old = status(&net.api(0))["ledger"].clone();
    let (last, old_token) = write_and_reopen(&net);
    let new = |arguments: &[&str]| net.json(&[&NEW, arguments].concat());
    let refused = |arguments: &[&str]| refusal(&net, &[&NEW, arguments].concat());
    let file = |dir: &str| net.dir().join(dir).join("reopened.redb");
    let meta = std::fs::read_to_string(net.dir().join("new/node0/data/META.toml")).unwrap();
    assert!(
        meta.contains(&format!("version = {}", quorate_types::rules::NEWEST)),
        "a program must know the ledger's rules: {meta}"
    );

    // The last member has had no sources. It fetches the opening's state while the ledger is idle.
    std::fs::remove_dir_all(net.dir().join("new/node3/data")).unwrap();
    std::fs::remove_file(net.dir().join("new/node3/OPENING")).unwrap();
    net.succeed(&["node", "init", "--dir", "new/node3"]);
    let mut nodes: Vec<_> = (0..4).map(|at| start(&net, &format!("new/node{at}"), &[])).collect();
    let opening = status(&net.api(0))["executed"].as_u64().unwrap();
    assert!(opening > 1_000_000_000);
    until("all vote at the opening", || {
        (0..4)
            .map(|at| status(&net.api(at)))
            .all(|status| status["executed"] == opening && status["not_ready"] == "")
    });
    assert_eq!((&status(&net.api(0))["predecessor"], &status(&net.api(0))["sealed"]), (&old, &json!(false)));
    assert_eq!(new(&["kv", "get", "old", "--consistency", "current"])["value"], "value");
    assert_eq!(new(&["block", "show"])["height"], opening);
    assert!(refused(&["block", "show", "2"]).contains("archive"));
    new(&["backup", "create", "copy", "--dir", "new/node0"]);
    assert!(
        token(&net.run(&[&NEW[..], &["--timeout", "60s"], &LOCK].concat()))
            > old_token + (1_000_000_000 << 20)
    );
    let height = new(&["topic", "append", "t", ALL[2]])["height"].as_u64();
    until("all have the new entry", || (0..4).all(|at| status(&net.api(at))["certified"].as_u64() >= height));

    let page = body(&net.api(0), "/v1/topics/t?read=local");
    assert_eq!(texts(&page), ALL);
    assert_eq!(
        (&page["entries"][1]["txid"], &page["entries"][1]["height"]),
        (&last["txid"], &last["height"])
    );
    until("the last member fetches the old entries", || file("new/node3/data").exists());
    assert_eq!(body(&net.api(3), "/v1/topics/t?read=local")["entries"], page["entries"]);

    // With one member away, nobody can say that all lack the blocks below the opening.
    drop(nodes.remove(2));
    std::fs::remove_dir_all(net.dir().join("new/node2/data")).unwrap();
    drop(nodes.remove(1));
    new(&["backup", "verify", "copy"]);
    new(&["backup", "restore", "copy", "--dir", "new/node2"]);
    nodes.push(start(&net, "new/node2", &[]));
    until("the restored node follows", || status(&net.api(2))["certified"].as_u64() >= height);
    assert_eq!(texts(&body(&net.api(2), "/v1/topics/t?read=local")), ALL);
    for at in [0, 2, 3] {
        assert_eq!(status(&net.api(at))["alarms"], json!([]), "node{at}");
    }
    assert_eq!(new(&["verify", "new/node0"])["pruned"], opening);
    assert!(refused(&["verify", "new/node0", "--replay"]).contains("was reopened at block"));

    // One member's word is not enough, since nothing proves who sent an old entry.
    nodes.clear();
    [0, 2, 3].iter().for_each(|at| std::fs::remove_file(file(&format!("new/node{at}/data"))).unwrap());
    nodes.extend((0..4).map(|at| start(&net, &format!("new/node{at}"), &[])));
    until("why says what is missing", || {
        let why = net.run(&[&NEW[..], &["why"]].concat());
        let lacking = String::from_utf8_lossy(&why.stdout).matches("it has 0, and node1 offers 2").count();
        why.status.code() == Some(10) && lacking == 3
    });
    let short = refused(&["backup", "create", "short", "--dir", "new/node3"]);
    assert!(
        short.contains("topic entries from before the reopening") && short.contains("reopened.lost"),
        "{short}"
    );
    let checks: [&[&str]; 3] =
        [&["verify", "new/node3"], &["node", "check", "--dir", "new/node3"], &["backup", "verify", "short"]];
    for check in checks {
        let said = if check[0] == "node" { net.json(check) } else { new(check) };
        assert!(said.to_string().contains("topic entries from before the reopening"), "{check:?}");
    }
    std::fs::write(file("new/node0/data").with_extension("lost"), "").unwrap();
    assert!(!status(&net.api(0))["alarms"].to_string().contains("topic entries"));
    assert!(
        new(&["backup", "create", "final", "--dir", "new/node0"])["warnings"]
            .to_string()
            .contains("given them up")
    );
    until("the loss is final", || {
        get(&net.api(0), "/v1/topics/t?read=local").contains("it has the entries from 2 on")
    });
    assert!(get(&net.api(3), "/v1/topics/t?read=local").contains("Q0503"));
    let (lacking, holding) = (net.api(3), net.api(1));
    for consistency in ["local", "proven"] {
        let read = ["-e", &lacking, "-e", &holding, "topic", "read", "t", "--consistency", consistency];
        assert_eq!(texts(&new(&read)), ALL);
    }

    // A damaged copy raises an alarm, and spreads nowhere. A second good one mends all running nodes.
    let mut damaged = std::fs::read(file("new/node1/data")).unwrap();
    while let Some(at) = damaged.windows(ALL[1].len()).position(|text| text == ALL[1].as_bytes()) {
        damaged[at] ^= 1;
    }
    std::fs::write(file("new/node3/data"), damaged).unwrap();
    assert_eq!(texts(&body(&lacking, "/v1/topics/t?read=local")), ALL[..1]);
    let first = ["-e", &lacking, "topic", "read", "t", "--limit", "1", "--consistency", "local"];
    assert_eq!(texts(&new(&first)), ALL[..1]);
    assert!(get(&lacking, "/v1/topics/t?read=local&from=1").contains("reopened.redb is damaged"));
    assert!(status(&lacking)["alarms"].to_string().contains("reopened.redb"));
    // Only one member has the second entry, so nothing proves its author.
    let read = ["-e", &lacking, "-e", &holding, "topic", "read", "t"];
    assert!(refused(&read).contains("--consistency proven"));
    assert_eq!(texts(&new(&[&read[..], &["--consistency", "proven"]].concat())), ALL);
    assert!(refused(&["verify", "new/node3"]).contains("reopened.redb is damaged"));
    assert!(refused(&["backup", "create", "bad", "--dir", "new/node3"]).contains("no intact reopened.redb"));
    assert!(refusal(&net, &["backup", "verify", "copy"]).contains("belongs to another ledger"));
    std::fs::copy(file("new/node3/data"), file("new/node2/data")).unwrap();
    std::fs::write(file("new/node2/data").with_extension("lost"), "").unwrap();
    until("a node gives up the damaged entry", || !file("new/node2/data").with_extension("lost").exists());
    assert_eq!(texts(&body(&net.api(2), "/v1/topics/t?read=local")), ALL[..1]);
    std::fs::copy(file("copy"), file("new/node0/data")).unwrap();
    until("the damaged copy is replaced", || texts(&body(&lacking, "/v1/topics/t?read=local")) == ALL);
    assert!(!status(&lacking)["alarms"].to_string().contains("reopened.redb"));
    until("the node that gave an entry up has it again", || {
        texts(&body(&net.api(2), "/v1/topics/t?read=local")) == ALL
    });
}

#[test]
fn o1_a_sealed_node_is_an_archive_and_nothing_revives_it() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let (last, _) = write_and_reopen(&net);
    let (api, peer) = (net.api(2), net.api(0));
    let checked = String::from_utf8(net.run(&["node", "check", "--dir", "node0"]).stdout).unwrap();
    assert!(checked.contains("127.0.0.1:7239"), "{checked}");
    let _archive = start(&net, "node0", &["--listen", &api]);
    assert!(std::net::UdpSocket::bind(peer).is_ok(), "the new node may need the peer address");
    let found = status(&api);
    assert_eq!((&found["sealed"], &found["state"]), (&json!(true), &json!("learner")));
    assert!(
        [&found["why"], &found["not_ready"]].iter().all(|text| text.to_string().contains("is sealed")),
        "{found}"
    );
    let ask = |arguments: &[&str]| {
        net.json(&[&["--genesis", found["ledger"].as_str().unwrap(), "-e", &api], arguments].concat())
    };
    assert_eq!(
        ask(&["tx", "status", last["txid"].as_str().unwrap(), "--receipt", "old.json"])["outcome"],
        "committed"
    );
    net.succeed(&["receipt", "verify", "old.json"]);
    assert_eq!(ask(&["block", "show", "2"])["certified"], true);
    let builder = quorate_client::Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    let ready = tokio::runtime::Runtime::new().unwrap().block_on(builder.ready_of(&api));
    assert_eq!(ready.unwrap().of, []);

    let changes: [&[&str]; 4] =
        [&["node", "recover"], &["node", "init"], &["node", "set-aside"], &["backup", "restore", "node0"]];
    for command in changes {
        assert!(refusal(&net, &[command, &["--dir", "node1"]].concat()).contains("is sealed"), "{command:?}");
    }

    // This is what `reopen sign` leaves while the plan lacks a quorum.
    let data = net.dir().join("new/node0/data");
    std::fs::remove_file(data.join("META.toml")).unwrap();
    std::fs::write(data.join("wal/opening"), "").unwrap();
    for command in ["run", "init", "recover", "check"] {
        assert!(refusal(&net, &["node", command, "--dir", "new/node0"]).contains("reopen sign"), "{command}");
    }
}
