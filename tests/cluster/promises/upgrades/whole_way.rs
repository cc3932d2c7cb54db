//! Follows docs/operate/upgrading.md from a released ledger to every new feature, while released
//! clients use the ledger without a pause.

use super::{Mixed, OLD, THIS, old_is_0_2_or_later, old_knows_raises, old_rules, program};
use crate::ledger::contracts::deploy_counter;
use crate::ledger::proxy::Proxy;
use crate::operate::proposals::text;
use crate::promises::released_clients::{old_command, old_python};
use serde_json::Value;
use std::fs::File;
use std::process::Command;
use support::harness::{Net, Place, until};
use support::process::Process;

/// Counts up with compare-and-set, so a lost or repeated write stops the script.
const COUNT: &str = r#"
import os
import quorate_client
from quorate_client import Client, Committed

assert quorate_client.__file__.startswith(os.environ["PYTHONPATH"]), quorate_client.__file__
with Client("genesis.toml", key="keys/client.pem", timeout=60) as ledger:
    for count in range(100_000):
        outcome = ledger.cas("count", expected=str(count), value=str(count + 1))
        assert isinstance(outcome, Committed), outcome
"#;

/// Released programs that put load on the ledger, count, and watch the count.
pub(super) struct Users(Vec<(&'static str, Process)>);

impl Users {
    pub(super) fn start(net: &Net<'_>) -> Self {
        let start = |(name, mut command): (&'static str, Command)| {
            let file = |ending| File::create(net.place.path(name).with_extension(ending)).unwrap();
            (name, Process(command.stdout(file("out")).stderr(file("err")).spawn().unwrap()))
        };
        let commands = [
            ("load", old_command(net, &["-q", "tx", "bench", "-c", "8", "-d", "600s"])),
            ("count", old_python(net, COUNT)),
            ("watch", old_command(net, &["-o", "jsonl", "kv", "watch", "--prefix", "count", "--from", "1"])),
        ];
        Self(commands.map(start).into())
    }

    /// How many counts the watch has printed. Each must come once, and in order.
    fn seen(&mut self, net: &Net<'_>) -> usize {
        let read = |name: &str| std::fs::read_to_string(net.place.path(name)).unwrap();
        for (name, process) in &mut self.0 {
            assert!(process.0.try_wait().unwrap().is_none(), "{name}: {}", read(&format!("{name}.err")));
        }
        let printed = read("watch.out");
        let lines = Vec::from_iter(printed.split_inclusive('\n').filter(|line| line.ends_with('\n')));
        for (count, line) in lines.iter().enumerate() {
            assert_eq!(serde_json::from_str::<Value>(line).unwrap()["value"], count.to_string());
        }
        lines.len()
    }

    pub(super) fn go_on(&mut self, net: &Net<'_>, after: &str) {
        let count: usize = old(net, "--timeout 60s kv get count").trim().parse().unwrap();
        until(&format!("released clients work after {after}"), || self.seen(net) > count + 20);
    }
}

pub(super) fn old(net: &Net<'_>, line: &str) -> String {
    let output = old_command(net, &Vec::from_iter(line.split(' '))).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// A running ledger that only the released program has touched, under the newest rules of that program.
pub(super) fn released_ledger(place: &Place) -> Mixed<'_> {
    let mut create = Command::new(program(OLD));
    create.args(["testnet", "new", "net", "--base-port", "0", "--address", &place.address]);
    let created = create.args(["--checkpoint-every", "16"]).current_dir(place.path("")).output().unwrap();
    assert!(created.status.success(), "{created:?}");
    let mixed = Mixed::of(Net { place }, [OLD; 4]);
    // Before 0.2.0, a raise took one step.
    let first = if old_is_0_2_or_later() { old_rules() } else { 2 };
    for version in first..=old_rules() {
        old(&mixed.net, "rules raise");
        until("all follow the new rules", || follow(&mixed.net, version));
    }
    mixed
}

pub(super) fn follow(net: &Net<'_>, version: u32) -> bool {
    let status = net.status().1;
    (0..4).all(|node| status["nodes"][node]["rules"][0]["active"] == version)
}

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn a_released_ledger_under_load_takes_a_role_the_proxy_and_a_contract() {
    let place = Place::new();
    let mut mixed = released_ledger(&place);
    old(&mixed.net, "kv put count 0 --receipt first.json");
    let mut users = Users::start(&mixed.net);
    users.go_on(&mixed.net, "the start");
    for node in 0..4 {
        // The first release makes no backups.
        if old_knows_raises() {
            old(&mixed.net, &format!("backup create backup{node} --dir node{node}"));
        }
        mixed.upgrade(node, THIS);
        users.go_on(&mixed.net, &format!("the upgrade of node{node}"));
    }

    let net = &mixed.net;
    text(net, 1, "rules raise");
    until("one raise leads to the newest rules", || follow(net, quorate_types::rules::NEWEST));
    users.go_on(net, "the raise");

    net.succeed(&["key", "new", "--out", "acme.pem"]);
    for line in [
        "client add acme acme.pem",
        "role allow acme write acme/*",
        "role allow staff write --all-apps",
        "role give acme acme",
        "role give staff client",
        "role revoke default all",
    ] {
        text(net, 1, line);
    }
    old(net, "kv put acme/price 17 --key acme.pem");
    let denied = old_command(net, &["kv", "put", "count", "0", "--key", "acme.pem"]).output().unwrap();
    assert!(String::from_utf8_lossy(&denied.stderr).contains("Q0417"), "{denied:?}");
    users.go_on(net, "the roles");

    text(net, 1, "app add coord");
    let proxy = Proxy::start(net, "");
    assert_eq!(proxy.put("count", "etcd"), 2);
    assert_eq!(proxy.get("count")["kvs"][0]["value"], "ZXRjZA==");
    users.go_on(net, "a write through the proxy");

    deploy_counter(net);
    assert_eq!(net.json(&["contract", "call", "count", "a", "--receipt", "call.json"])["output"], "1");
    users.go_on(net, "a call of a contract");

    old(net, "receipt verify call.json");
    net.succeed(&["receipt", "verify", "first.json"]);
    drop((users, proxy));
    mixed.verify_ledger();
}
