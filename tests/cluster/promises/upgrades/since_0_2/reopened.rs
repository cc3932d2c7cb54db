//! Version 0.2.0 brought reopenings and pairs. What it has made goes on, and its clients use what this
//! program reopens.

use crate::ledger::proxy::{Proxy, base64};
use crate::operate::reopened::{LOCK, NEW, token};
use crate::operate::reopening::past::fences_rise;
use crate::operate::reopening::{Nodes, client_of, json, until_it_commits};
use crate::promises::released_clients::{old_command, old_python};
use crate::promises::upgrades::program;
use crate::promises::upgrades::whole_way::old;
use std::process::Command;
use support::harness::{Net, Place, until, words};

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn a_released_pair_and_its_released_reopening_go_on_and_can_be_reopened() {
    let place = Place::new();
    let net = Net { place: &place };
    std::fs::create_dir(net.dir()).unwrap();
    old(&net, &format!("testnet new . --chain-name old --standby --base-port 0 --address {}", place.address));
    for line in ["testnet up --detach", "--timeout 60s topic append log first", "testnet down"] {
        old(&net, line);
    }
    let works = |dir: &str| {
        let (_nodes, client) = (Nodes::start(&net, &format!("{dir}/node0 {dir}/node1")), client_of(dir));
        until_it_commits(&net, &client);
        until("the pair is in step", || net.run(&words(&format!("{client} status"))).status.success());
        assert_eq!(json(&net, &format!("{client} topic read log"))["entries"][0]["entry"], "first");
    };
    works(".");
    for node in ["node0", "node1"] {
        json(&net, &format!("node downgrade --store-format 4 --dir {node}"));
    }
    old(&net, "reopen all node0 node1 --out a --yes --above 1086400000");
    works("a");
    let mut last = (0, 0);
    fences_rise(&net, "a/node0", &mut last);
    // The released program has noted no height.
    for (sources, out) in [("node0 node1 --again", "b"), ("a/node0 a/node1", "c")] {
        json(&net, &format!("reopen all {sources} --out {out} --yes"));
        fences_rise(&net, &format!("{out}/node0"), &mut last);
    }
    works("c");
    old(&net, "verify node0");
}

const PYTHON: &str = r#"
import os
import quorate_client

assert quorate_client.__file__.startswith(os.environ["PYTHONPATH"]), quorate_client.__file__
with quorate_client.Client("new/genesis.toml", key="keys/client.pem", timeout=60) as ledger:
    assert ledger.get_current("before").value == b"1"
    assert all("reopened" not in client.name for client in ledger.clients())
    with ledger.lock("python"):
        assert isinstance(ledger.put("python", "1"), quorate_client.Committed)
"#;

const JAVASCRIPT: &str = r#"
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
const { connect, fromUtf8, op, readKey } = await import(`${process.argv[1]}/src/node.js`);

const genesis = await readFile("new/genesis.toml", "utf8");
const ledger = await connect({ genesis, key: await readKey("keys/client.pem"), timeoutMs: 60_000 });
assert.equal(fromUtf8(await ledger.value("before")), "1");
await ledger.lock("js", (guard) => ledger.execute([guard.operation, op.put("js", "2")]), { lastsMs: 30_000 });
assert.equal(fromUtf8(await ledger.value("js")), "2");
process.exit(0);
"#;

#[test]
#[ignore = "needs the program and the clients of an older version: see the top of upgrades.rs"]
fn all_released_clients_use_a_reopened_ledger_whether_open_or_private() {
    for registry in ["--open", "--private"] {
        let place = Place::new();
        let net = place.testnet(&["-n", "1", "--allow-crash-only", registry]);
        json(&net, "kv put before 1");
        let revision = Proxy::start(&net, "").put("before", "1");
        net.succeed(&words("testnet down"));
        json(&net, "reopen all node0 --out new --yes");
        let (_nodes, client) = (Nodes::start(&net, "new/node0"), client_of("new"));
        until("the node votes", || net.run(&words(&format!("{client} status"))).status.success());

        let proxy = Proxy::of(old_command(&net, &[]), &client);
        assert_eq!(proxy.get("before")["kvs"][0]["value"], base64("1"));
        assert!(proxy.put("after", "2") > revision + 1_000_000_000);
        for line in ["kv get before", "kv put a 1 --receipt a.json", "receipt verify a.json", "client list"] {
            old(&net, &format!("{client} --timeout 60s {line}"));
        }
        assert!(token(&old_command(&net, &[&NEW[..], &LOCK].concat()).output().unwrap()) < 1 << 53);
        let mut node = Command::new("node");
        node.args(["--input-type=module", "-e", JAVASCRIPT])
            .arg(program("QUORATE_OLD_JS"))
            .current_dir(net.dir());
        for mut script in [node, old_python(&net, PYTHON)] {
            let output = script.output().unwrap();
            assert!(output.status.success(), "{registry}: {}", String::from_utf8_lossy(&output.stderr));
        }
    }
}
