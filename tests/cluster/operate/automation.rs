//! Runs the program of docs/develop/automation.md.

mod program;

use crate::operate::by_hand::{Nodes, free_port};
use crate::operate::members::{start, votes};
use quorate::audit::{AuditError, Cause, StoredState};
use quorate_client::Client;
use quorate_types::rules;
use std::time::Duration;
use support::harness::{Net, Place, until};
use tokio::runtime::Runtime;

/// Starts a node that waits to join. Returns it with its request.
fn newcomer(net: &Net<'_>, address: &str) -> (Nodes, String) {
    net.succeed(&["key", "new", "--role", "replica", "--name", "eve", "--out", "eve"]);
    let listen = format!("listen = \"{address}\"");
    let config = format!("[node]\ngenesis = \"../genesis.toml\"\n[api]\n{listen}\n[peer]\n{listen}\n");
    std::fs::write(net.dir().join("eve/quorate.toml"), config).unwrap();
    net.succeed(&["node", "init", "--dir", "eve", "--join"]);
    let request = net.json(&["member", "request", "--dir", "eve", "--peer", address]);
    (Nodes(vec![start(net, "eve")]), request["request"].as_str().unwrap().to_owned())
}

/// A service must be able to make these calls in a task.
fn run<T>(runtime: &Runtime, work: impl Future<Output = T> + Send) -> T {
    runtime.block_on(work)
}

#[test]
fn a_program_raises_the_rules_adds_a_member_and_audits_a_backup() {
    assert!(
        include_str!("../../../docs/develop/automation.md").contains(include_str!("automation/program.rs"))
    );
    let place = Place::new();
    let net = place.testnet_with_first_rules(&["--operators", "3", "--checkpoint-every", "4"]);
    let (runtime, genesis) = (Runtime::new().unwrap(), net.dir().join("genesis.toml"));
    let [first, second] = ["keys/operator.pem", "keys/operator2.pem"].map(|key| {
        let builder = Client::builder().genesis_file(&genesis).unwrap().timeout(Duration::from_secs(60));
        runtime.block_on(builder.key_file(net.dir().join(key)).unwrap().connect()).unwrap()
    });
    assert_eq!(run(&runtime, program::raise_rules(&first, &second)).unwrap(), rules::NEWEST);

    let host = &place.address;
    let address = format!("{host}:{}", free_port(host));
    let (_eve, request) = newcomer(&net, &address);
    let from = run(&runtime, program::add_member(&first, &second, &request)).unwrap();
    until("eve votes", || votes(&net, &address));

    let written = net.json(&["kv", "put", "k", "v"])["height"].as_u64().unwrap();
    assert!(written >= from);
    runtime.block_on(first.access().settle(written));
    net.succeed(&["backup", "create", "copy", "--dir", "node1"]);
    let copy = net.dir().join("copy");
    let report = program::audit_backup(&copy, &genesis).unwrap();
    assert!(report.replayed && report.certified + 1 >= from, "{report:?}");
    assert!(matches!(report.state, StoredState::After(_)), "{report:?}");

    let files = std::fs::read_dir(copy.join("blocks")).unwrap().map(|file| file.unwrap().path());
    let file = files.filter(|file| file.extension().is_some_and(|end| end == "blk")).min().unwrap();
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[200] ^= 1;
    std::fs::write(file, bytes).unwrap();
    let error = program::audit_backup(&copy, &genesis).unwrap_err().downcast::<AuditError>().unwrap();
    assert!(matches!(error.cause, Cause::Damaged { .. }), "{error}");
}
