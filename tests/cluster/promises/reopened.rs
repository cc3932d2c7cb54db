//! Reopens ledgers that released programs have written, and uses the new ledger with released clients.

use crate::operate::reopening::{
    Nodes, client_of, json, lose_disks, old_ledger_stays_still, until_it_commits,
};
use crate::promises::upgrades::{OLD, program};
use std::process::{Command, Stdio};
use support::harness::{Net, Place, all_equal, copy, until, words};

/// Makes each stored ledger a clone, which needs no address of the original to be free.
#[test]
fn the_stored_ledgers_of_every_format_can_be_reopened() {
    for (format, name) in [
        ("format-1", "whole"),
        ("format-1", "pruned"),
        ("format-3", "paged"),
        ("format-4", "paged"),
        ("format-5", "paged"),
    ] {
        let place = Place::new();
        let net = place.unpacked(format, name);
        let verified = json(&net, "verify node0");
        let report = json(
            &net,
            &format!(
                "reopen all node0 --clone copy --out copy --member solo@{}:7238 --allow-crash-only",
                place.address
            ),
        );
        assert!(report["end_height"].as_u64() >= verified["certified"].as_u64(), "{format} {name}: {report}");
        let _nodes = Nodes::start(&net, "copy/solo");
        until_it_commits(&net, &client_of("copy"));
    }
}

fn released(net: &Net<'_>, arguments: &[&str]) -> Command {
    let mut command = Command::new(program(OLD));
    command.args(arguments).current_dir(net.dir()).env_clear().env("HOME", net.place.path("old-home"));
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default()).stdin(Stdio::null());
    command
}

/// Reads, writes, locks and watches with a released Python client.
const PYTHON: &str = r#"
from quorate_client import Client, Committed

with Client("new/genesis.toml", key="keys/client.pem") as ledger:
    written = ledger.put("python", "1")
    assert isinstance(written, Committed), written
    assert ledger.get_current("before").value == b"1"
    height = ledger.block().header.height
    assert next(iter(ledger.blocks(start=height))).header.height == height
    with ledger.lock("python"):
        pass
    assert len(ledger.entries("log")) == 11
"#;

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn released_programs_write_the_sources_and_use_the_reopened_ledger() {
    let place = Place::new();
    let net = Net { place: &place };
    std::fs::create_dir(net.dir()).unwrap();
    let old = |line: &str| {
        let output = released(&net, &words(line)).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    old(&format!(
        "testnet new . --chain-name old --base-port 0 --address {} --checkpoint-every 8",
        place.address
    ));
    old("testnet up --detach");
    for number in 0..10 {
        old(&format!("topic append log entry{number}"));
    }
    old("backup create backup --dir node3");
    let put: serde_json::Value = serde_json::from_str(&old("-o json kv put before 1")).unwrap();
    until("all replicas have the same blocks", || all_equal(&net));
    old("testnet down");
    for (node, intact) in [("node2", "intact2"), ("node3", "intact3")] {
        copy(&net.dir().join(node), &net.dir().join(intact));
    }
    lose_disks(&net, "node2 node3");
    json(&net, "reopen all backup --out restored --yes --accept-loss");
    assert_eq!(json(&net, "reopen all node0 node1 backup --out new --yes")["lossless"], true);

    let nodes = Nodes::start(&net, "new/node0 new/node1 new/node2 new/node3");
    until_it_commits(&net, &client_of("new"));
    let gateways = [0, 1, 2, 3].map(|node| net.api(node)).join(",");
    let client = format!("{} -e {gateways}", client_of("new"));
    assert_eq!(old(&format!("{client} kv get before")).trim(), "1");
    let written: serde_json::Value =
        serde_json::from_str(&old(&format!("{client} -o json kv put after 2 --receipt after.json"))).unwrap();
    old(&format!("{client} receipt verify after.json"));
    assert!(old(&format!("{client} kv watch after --from {} --once", written["height"])).contains("after"));
    let fence = old(&format!("{client} lock job -- printenv QUORATE_FENCE"));
    assert!(
        fence.trim().rsplit(':').next().unwrap().parse::<u64>().unwrap() > 1_000_000_000 << 20,
        "{fence}"
    );
    old(&format!("{client} topic append log entry10"));
    let read = old(&format!("{client} topic read log"));
    assert!((0..=10).all(|number| read.contains(&format!("entry{number}"))), "{read}");
    let mut python = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/python/bin/python"));
    python.args(["-c", PYTHON]).current_dir(net.dir()).env("PYTHONPATH", program("QUORATE_OLD_PYTHON"));
    let output = python.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    drop(nodes);

    let txid = put["txid"].as_str().unwrap();
    old_ledger_stays_still(&net, ["intact2", "intact3"], txid, |arguments| released(&net, arguments));
}
