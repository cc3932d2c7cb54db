//! Checks that released client programs keep working when the ledger's list of registered clients
//! and operators changes. `.ci/full upgrades` builds these programs and runs the test.

use crate::promises::upgrades::{OLD, program};
use quorate_client::transaction_id;
use quorate_storage::StoredBlock;
use std::fs::File;
use std::process::{Child, Command, Output, Stdio};
use support::harness::{Net, Place, all_equal, until};

/// Checks that the released clients can read the results of all transactions. A released client
/// aborts its block stream when it meets an unknown kind of result or an unknown reason code.
pub(crate) fn can_read(blocks: &[StoredBlock]) {
    for block in blocks {
        let transactions = block.block.batch.iter().flat_map(|batch| &batch.transactions);
        for (signed, result) in transactions.zip(&block.results) {
            let leaf = result.leaf_bytes(&transaction_id(&signed.transaction));
            let (kind, reason) = (leaf[32], leaf[33]);
            let is_known = kind == 0 || (kind <= 2 && (1..=7).contains(&reason));
            assert!(is_known, "block {}: {result:?}", block.block.header.height);
        }
    }
}

/// Runs the old version of the CLI, checks that its exit code is `exit`, and returns its stderr.
fn old(net: &Net<'_>, arguments: &[&str], exit: i32) -> String {
    let Output { status, stderr, .. } = old_command(net, arguments).output().unwrap();
    let text = String::from_utf8_lossy(&stderr).into_owned();
    assert_eq!(status.code(), Some(exit), "{arguments:?}: {text}");
    text
}

pub(super) fn old_command(net: &Net<'_>, arguments: &[&str]) -> Command {
    let mut command = Command::new(program(OLD));
    let command_of_net = command.args(arguments).current_dir(net.dir()).env_clear();
    command_of_net.env("HOME", net.place.path("old-home")).stdin(Stdio::null());
    command
}

/// Builds a command that runs `script` with the old version of the Python client.
pub(super) fn old_python(net: &Net<'_>, script: &str) -> Command {
    let python = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/python/bin/python");
    let mut command = Command::new(python);
    command.args(["-c", script]).current_dir(net.dir()).env("PYTHONPATH", program("QUORATE_OLD_PYTHON"));
    command
}

/// Child processes that are killed when the test ends.
struct Watchers(Vec<Child>);

impl Drop for Watchers {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Makes every kind of change to clients and operators, and tries some changes that the ledger
/// refuses.
fn make_all_changes(net: &Net<'_>) {
    let key = |name: &str| {
        let printed = net.run(&["key", "new", "--out", &format!("{name}.pem")]).stdout;
        String::from_utf8(printed).unwrap().trim().to_owned()
    };
    let [shop, till, _next, second, spare] = ["shop", "till", "next", "second", "spare"].map(key);
    let signed = |operator: &str, arguments: &[&str]| {
        net.json(&[arguments, &["--key", &format!("keys/{operator}.pem")]].concat())
    };
    let agree = |arguments: &[&str]| {
        let proposed = signed("operator", arguments);
        signed("operator2", &["operator", "approve", proposed["proposal"].as_str().unwrap()]);
    };
    agree(&["client", "add", "shop", &shop]);
    agree(&["client", "add", "till", &till]);
    agree(&["operator", "add", "second", &second]);
    agree(&["operator", "add", "spare", &spare, "--spare-of", "second"]);
    let withdrawn = signed("operator", &["client", "remove", "till"]);
    signed("operator", &["operator", "withdraw", withdrawn["proposal"].as_str().unwrap()]);
    net.json(&["kv", "put", "log/shop", "1", "--key", "shop.pem"]);
    net.json(&["client", "rotate", "--to", "next.pem", "--key", "till.pem"]);
    net.fail(&["client", "rotate", "--to", "second.pem", "--key", "till.pem"], 4);
    agree(&["client", "freeze", "shop"]);
    agree(&["client", "unfreeze", "shop"]);
    agree(&["client", "remove", "shop"]);
    agree(&["operator", "remove", "spare"]);
    agree(&["member", "address", "node1", "--api", &format!("http://{}", net.api(1))]);
    agree(&["operator", "set", "--view-timeout", "700ms", "--registry", "open"]);
    agree(&["operator", "set", "--registry", "closed"]);
    net.fail(&["operator", "approvals", "9", "--key", "keys/operator.pem"], 4);
    agree(&["operator", "approvals", "1"]);
}

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn released_clients_follow_every_change_of_clients_and_operators() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "3"]);
    let watches = [
        ("changes", old_command(&net, &["-o", "jsonl", "kv", "watch", "--prefix", "log/", "--from", "1"])),
        ("blocks", old_command(&net, &["-o", "jsonl", "block", "watch", "--from", "1"])),
        ("python", old_python(&net, FOLLOW)),
    ];
    let mut watchers = Watchers(Vec::new());
    for (file, mut command) in watches {
        let [seen, errors] = [file.to_owned(), format!("{file}.errors")].map(|name| net.dir().join(name));
        command.stdout(File::create(seen).unwrap()).stderr(File::create(errors).unwrap());
        watchers.0.push(command.spawn().unwrap());
    }
    make_all_changes(&net);
    // The old CLI must be able to write and read with a key that was registered after the genesis.
    old(&net, &["kv", "put", "log/next", "1", "--key", "next.pem", "--receipt", "new.json"], 0);
    old(&net, &["receipt", "verify", "new.json"], 0);
    assert!(old(&net, &["kv", "put", "log/shop", "2", "--key", "shop.pem"], 8).contains("Q0402"));
    let written = old_python(&net, WRITE).output().unwrap();
    assert!(written.status.success(), "{}", String::from_utf8_lossy(&written.stderr));
    let end = net.json(&["kv", "put", "log/end", "1"])["height"].as_u64().unwrap();
    for (file, sign) in [
        ("changes", "log/end".to_owned()),
        ("blocks", format!("\"height\":{end}")),
        ("python", end.to_string()),
    ] {
        until(&format!("the released client sees the end in its {file}"), || {
            let errors = std::fs::read_to_string(net.dir().join(format!("{file}.errors"))).unwrap();
            assert!(errors.is_empty(), "{file}: {errors}");
            std::fs::read_to_string(net.dir().join(file)).unwrap().contains(&sign)
        });
    }
    drop(watchers);
    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    // Released programs cannot read the checksums of store format 5.
    for node in ["node0", "node1"] {
        net.succeed(&["node", "downgrade", "--store-format", "4", "--dir", node]);
    }
    old(&net, &["verify", "node0"], 0);
    old(&net, &["verify", "compare", "node0", "node1"], 0);
}

/// A script that writes with two keys: one that is not listed in the genesis, and one that has been
/// removed.
const WRITE: &str = r#"
from quorate_client import Client, Committed, Refused

for key, expected in (("next.pem", Committed), ("shop.pem", Refused)):
    with Client("genesis.toml", key=key) as ledger:
        outcome = ledger.put("log/python", key)
        assert isinstance(outcome, expected), outcome
"#;

/// Prints the height of each block.
const FOLLOW: &str = r#"
import os
import quorate_client
from quorate_client import Client

assert quorate_client.__file__.startswith(os.environ["PYTHONPATH"]), quorate_client.__file__
with Client("genesis.toml", key="keys/client.pem") as ledger:
    for block in ledger.blocks(start=1):
        print(block.header.height, flush=True)
"#;
