//! Runs the program and the Python client of the previous release, and checks what its clients can read.

use crate::promises::upgrades::{OLD, program};
use quorate_client::transaction_id;
use quorate_storage::StoredBlock;
use std::process::{Command, Stdio};
use support::harness::{Net, Place, words};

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

/// Runs `line` with the previous release, and returns what it prints.
pub(super) fn old(net: &Net<'_>, line: &str) -> String {
    let output = old_command(net, &words(line)).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// A stopped testnet that the previous release has founded, since that release reads no newer genesis. It
/// follows the first rules.
pub(super) fn old_testnet(place: &Place) -> Net<'_> {
    let net = Net { place };
    std::fs::create_dir(net.dir()).unwrap();
    let options = format!("--chain-name old --base-port 0 --address {} --checkpoint-every 16", place.address);
    old(&net, &format!("testnet new . {options}"));
    net
}
