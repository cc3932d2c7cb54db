//! Checks that released clients read blocks with bundles of `coord`, and take none for a change of
//! `kv`. The released command line stands for the released Rust client, on which it is built.
//! `.ci/full upgrades` builds these programs and runs the test.

use crate::promises::released_clients::{old_command, old_python};
use quorate_client::Outcome;
use quorate_types::{Operation, Operations, coord};
use serde_json::Value;
use std::fs::File;
use support::harness::{Net, Place, until};
use support::process::Process;

const VECTORS: &str = include_str!("../../../docs/reference/vectors/coord.json");

/// Sends the bundles of the test vectors, a long one, and a payload of `kv`, which `coord` fails.
async fn send_bundles(net: &Net<'_>) {
    let client = net.client().await;
    let vectors: Value = serde_json::from_str(VECTORS).unwrap();
    let payload = |vector: &Value| hex::decode(vector["payload"].as_str().unwrap()).unwrap();
    let payloads = vectors["bundles"].as_array().unwrap().iter().map(payload);
    for payload in payloads.chain([coord::encode_bundle([], 200_000)]) {
        client.execute_payload(coord::APP, &payload).await.unwrap().committed().unwrap();
    }
    let put = Operations(vec![Operation::Put { key: b"astray".to_vec(), value: Vec::new() }]);
    let outcome = client.execute_payload(coord::APP, &put.to_payload()).await;
    assert!(matches!(outcome, Ok(Outcome::Failed(_))), "{outcome:?}");
}

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn released_clients_read_blocks_with_bundles_and_see_no_change_of_kv() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&["kv", "put", "before", "1"]);
    tokio::runtime::Runtime::new().unwrap().block_on(send_bundles(&net));
    see_no_change_in_between(&net);
}

/// Writes the key `after`. Released clients must read all blocks, and see only `before` and `after` change.
pub(super) fn see_no_change_in_between(net: &Net<'_>) {
    let end = net.json(&["kv", "put", "after", "1"])["height"].as_u64().unwrap();

    // Each stream prints lines of JSON. These are the values of `field`, up to the line that has `last`.
    let follow = |mut command: std::process::Command, field: &str, last: Value| {
        let (seen, errors) = (net.place.path("seen"), net.place.path("errors"));
        command.stdout(File::create(&seen).unwrap()).stderr(File::create(&errors).unwrap());
        let (mut process, mut values) = (Process(command.spawn().unwrap()), Vec::new());
        until(&format!("the released client prints the {field} {last}"), || {
            assert!(process.0.try_wait().unwrap().is_none(), "{}", std::fs::read_to_string(&errors).unwrap());
            let text = std::fs::read_to_string(&seen).unwrap();
            let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
            values = whole.map(|line| serde_json::from_str::<Value>(line).unwrap()[field].clone()).collect();
            values.contains(&last)
        });
        values.truncate(values.iter().position(|value| *value == last).unwrap() + 1);
        values
    };
    let changes = old_command(net, &["-o", "jsonl", "kv", "watch", "--prefix", "", "--from", "1"]);
    assert_eq!(follow(changes, "key", "after".into()), ["before", "after"]);
    assert_eq!(follow(old_python(net, FOLLOW), "key", "after".into()), ["before", "after"]);
    let blocks = old_command(net, &["-o", "jsonl", "block", "watch", "--from", "1"]);
    assert_eq!(follow(blocks, "height", end.into()), (1..=end).collect::<Vec<_>>());
    for height in 1..=end {
        let shown = old_command(net, &["block", "show", &height.to_string()]).output().unwrap();
        assert!(shown.status.success(), "block {height}: {shown:?}");
    }
}

/// Prints each key that a block changes.
const FOLLOW: &str = r#"
import json
import os
import quorate_client

assert quorate_client.__file__.startswith(os.environ["PYTHONPATH"]), quorate_client.__file__
with quorate_client.Client("genesis.toml", key="keys/client.pem", timeout=60) as ledger:
    for block in ledger.blocks(start=1):
        assert not block.appended(), block
        for change in block.changes():
            print(json.dumps({"key": change.key.decode()}), flush=True)
"#;
