//! Checks that released clients follow a ledger with contracts, verify their receipts, and take none of
//! their calls for a change of `kv`. `.ci/full upgrades` builds these programs and runs the test.

use super::bundles_for_released_clients::see_no_change_in_between;
use super::released_clients::{old_command, old_python};
use crate::ledger::contracts::{connect, counter};
use crate::operate::proposals::{approve, propose};
use quorate_types::{FailReason, Operation, OperationOutput, Operations};
use support::harness::Place;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
async fn released_clients_verify_calls_and_see_no_change_of_kv() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "3"]);
    net.succeed(&["kv", "put", "before", "1"]);
    // Whatever it gets, this contract answers as `kv` does to a put.
    let done = OperationOutput::list_to_bytes(&[OperationOutput::Done { existed: false }]);
    let imitation = format!(
        r#"(module (import "quorate" "finish" (func (param i32 i32 i32))) (memory (export "memory") (data "{}"))
           (func (export "call") (call 0 (i32.const 1) (i32.const 0) (i32.const {}))))"#,
        String::from_iter(done.iter().map(|byte| format!("\\{byte:02x}"))),
        done.len()
    );
    for (name, wasm) in
        [("count", counter(1)), ("count", counter(2)), ("fake", wat::parse_str(imitation).unwrap())]
    {
        std::fs::write(net.dir().join("module"), wasm).unwrap();
        approve(&net, 2, &propose(&net, 1, &format!("contract deploy {name} --wasm module")));
    }
    for switch in ["pause", "resume"] {
        approve(&net, 2, &propose(&net, 1, &format!("contract {switch} count")));
    }
    propose(&net, 1, "contract pause fake");

    let (client, put) = (
        connect(&net, "client").await,
        Operations(vec![Operation::Put { key: b"astray".into(), value: Vec::new() }]).to_payload(),
    );
    let calls: [(_, &[u8], _); 6] = [
        ("fake", &put, Some(FailReason::Malformed)),
        ("fake", &put[3..], None),
        ("fake", b"", None),
        ("count", b"a", None),
        ("count", b"t", Some(FailReason::Application)),
        ("count", b"e", Some(FailReason::LimitExceeded)),
    ];
    for (name, payload, failure) in calls {
        let outcome = client.execute_payload(name, payload).await.unwrap();
        assert_eq!(outcome.done().unwrap().failure().map(|(reason, _)| reason), failure);
        std::fs::write(net.dir().join("call.json"), outcome.to_file().unwrap()).unwrap();
        let verified = old_command(&net, &["receipt", "verify", "call.json"]).output().unwrap();
        assert!(verified.stdout.starts_with(b"valid"), "{verified:?}");
        let verified = old_python(&net, VERIFY).output().unwrap();
        assert!(verified.status.success(), "{verified:?}");
    }
    see_no_change_in_between(&net);
}

const VERIFY: &str = r#"
import pathlib
import quorate_client

with quorate_client.Client("genesis.toml", key="keys/client.pem", timeout=60) as ledger:
    quorate_client.Receipt.from_json(pathlib.Path("call.json").read_text()).verify(ledger.trust)
    if hasattr(ledger, "proposals"):
        # A client that knows no contracts leaves out the proposal to pause one.
        assert len(list(ledger.proposals())) == int(hasattr(ledger, "contract"))
"#;
