//! Checks that released clients work on a reopened ledger from the moment at which it has only its
//! opening, a block that they know nothing about.

use crate::operate::reopened::{LOCK, NEW, start, token, write_and_reopen};
use crate::promises::released_clients::old_command;
use std::fs::File;
use support::harness::{Place, until};
use support::process::Process;

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn released_clients_read_write_lock_and_watch_on_a_reopened_ledger() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let (_, old_token) = write_and_reopen(&net);
    let _nodes: Vec<_> = (0..4).map(|at| start(&net, &format!("new/node{at}"), &[])).collect();
    let command =
        |arguments: &[&str]| old_command(&net, &[&NEW[..], &["--timeout", "60s"], arguments].concat());
    let printed = |arguments: &[&str]| {
        let output = command(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    until("all vote", || command(&["status"]).output().unwrap().status.success());

    // The opening is the only block so far.
    for consistency in ["local", "proven", "current"] {
        assert_eq!(printed(&["kv", "get", "old", "--consistency", consistency]).trim(), "value");
    }
    let seen = net.dir().join("seen");
    let mut watch = command(&["-o", "jsonl", "kv", "watch", "--prefix", "log/"]);
    let mut watch = Process(watch.stdout(File::create(&seen).unwrap()).spawn().unwrap());
    until("the watch sees a write", || {
        assert!(watch.0.try_wait().unwrap().is_none());
        printed(&["kv", "put", "log/new", "1", "--receipt", "new.json"]);
        std::fs::read_to_string(&seen).unwrap().contains("log/new")
    });
    printed(&["receipt", "verify", "new.json"]);
    assert!(token(&command(&LOCK).output().unwrap()) > old_token);
    printed(&["topic", "append", "t", "third entry"]);
    until("all entries are read", || {
        let read = printed(&["topic", "read", "t"]);
        assert!(read.contains("first entry") && read.contains("second entry"), "{read}");
        read.contains("third entry")
    });
}
