//! Clients of the previous release, which use a ledger without a pause.

use crate::promises::released_clients::{old, old_command, old_python};
use serde_json::Value;
use std::fs::File;
use std::process::Command;
use support::harness::{Net, until};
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
