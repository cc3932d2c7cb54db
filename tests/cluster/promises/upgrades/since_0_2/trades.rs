//! The released SDKs settle a trade between contracts, verify its receipt, and follow its block.

use super::{old, program};
use crate::operate::proposals::{has, json};
use crate::promises::released_clients::{old_command, old_python};
use std::process::Command;
use support::harness::Place;

const PYTHON: &str = r#"
import pathlib
import quorate_client

with quorate_client.Client("genesis.toml", key="keys/client.pem", timeout=60) as ledger:
    done = ledger.contract("cash").call(pathlib.Path("take1").read_bytes()).committed()
    done.receipt.verify(ledger.trust)
    block = next(iter(ledger.blocks(done.height)))
    assert [txid for txid, *_ in block.transactions] == [done.txid]
    again = ledger.contract("cash").call(pathlib.Path("take1").read_bytes())
    assert again.output == b"escrow: shut", again
"#;

const JAVASCRIPT: &str = r#"
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
const { connect, readKey } = await import(`${process.argv[1]}/src/node.js`);

const genesis = await readFile("genesis.toml", "utf8");
const ledger = await connect({ genesis, key: await readKey("keys/client.pem"), timeoutMs: 60_000 });
const done = await ledger.contract("cash").call(new Uint8Array(await readFile("take2")));
for await (const block of ledger.blocks(done.height)) {
  assert.equal(block.transactions.length, 1);
  break;
}
await ledger.close();
"#;

/// See token.wat and escrow.wat.
fn request(order: u8, amount: u8, note: &[u8]) -> Vec<u8> {
    [&[order, amount][..], &padded("escrow"), note].concat()
}

fn padded(name: &str) -> Vec<u8> {
    name.bytes().chain([0; 32]).take(32).collect()
}

#[test]
#[ignore = "needs the program and the clients of an older version: see the top of upgrades.rs"]
fn released_clients_settle_a_trade() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let write = |file: &str, bytes: Vec<u8>| std::fs::write(net.dir().join(file), bytes).unwrap();
    let token = include_str!("../../../../../crates/simulator/src/token.wat");
    for (name, text) in [
        ("cash", token),
        ("bonds", token),
        ("escrow", include_str!("../../../../../crates/simulator/src/escrow.wat")),
    ] {
        write("module", wat::parse_str(text).unwrap());
        json(&net, 1, &format!("contract deploy {name} --wasm module"));
    }
    write("issue", request(b'i', 100, &[]));
    old(&net, "contract call bonds --file issue --raw --key keys/operator.pem");
    old(&net, "contract call cash --file issue --raw");
    for deal in 0..3 {
        write("offer", request(b'p', 1, &[&[b'o', deal, 9][..], &padded("cash")].concat()));
        old(&net, "contract call bonds --file offer --raw --key keys/operator.pem");
        write(&format!("take{deal}"), request(b'p', 9, &[&[b't', deal, 1][..], &padded("bonds")].concat()));
    }
    json(&net, 1, "contract prune");
    old(&net, "contract call cash --file take0 --raw --receipt trade.json");
    old(&net, "receipt verify trade.json");
    let mut node = Command::new("node");
    node.args(["--input-type=module", "-e", JAVASCRIPT])
        .arg(program("QUORATE_OLD_JS"))
        .current_dir(net.dir());
    for mut script in [old_python(&net, PYTHON), node] {
        let ended = script.output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
    }
    net.succeed(&["kv", "put", "after", "1"]);
    let followed = old_command(&net, &["kv", "watch", "after", "--from", "1", "--once"]).output().unwrap();
    has(&String::from_utf8_lossy(&followed.stdout), &["after"]);
    let client = net.json(&["key", "show", "keys/client.pem"])["hex"].as_str().unwrap().to_owned();
    assert_eq!(json(&net, 1, &format!("app get --app bonds --hex {client}"))["value"], "\x03\0\0\0\0\0\0\0");
}
