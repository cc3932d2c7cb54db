//! Tests that `quorate dev` starts a ledger, and leaves no processes or files behind.

use std::process::{Child, Stdio};
use support::harness::{Place, appears, is_alive, signal, until};

fn dev(place: &Place) -> Child {
    let ready = place.path("ready");
    let mut child = place
        .command(&[
            "dev",
            "--port",
            "0",
            "--address",
            &place.address,
            "--ready-file",
            ready.to_str().unwrap(),
        ])
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    appears(&ready, &mut child);
    child
}

#[test]
fn dev_is_four_processes_that_end_with_it_and_leave_no_file() {
    for name in ["INT", "TERM"] {
        let place = Place::new();
        let mut child = dev(&place);
        let replicas = children(child.id());
        assert_eq!(replicas.len(), 4, "four child processes");
        let committed = place.succeed(&["-o", "json", "kv", "put", "hello", "world"]);
        assert!(committed.contains("\"outcome\": \"committed\""), "{committed}");
        signal(&child, &format!("-{name}"));
        child.wait().unwrap();
        assert!(replicas.iter().all(|pid| !is_alive(*pid)), "a replica outlives dev after {name}");
        let left = std::fs::read_dir(place.path("home/.cache/quorate")).unwrap().count();
        assert_eq!(left, 0, "{name} leaves files");
    }
}

#[test]
fn replicas_end_with_a_killed_supervisor_and_the_next_dev_cleans_up() {
    let place = Place::new();
    let mut child = dev(&place);
    let replicas = children(child.id());
    child.kill().unwrap();
    child.wait().unwrap();
    until("replicas end", || replicas.iter().all(|pid| !is_alive(*pid)));
    let cache = place.path("home/.cache/quorate");
    assert_eq!(std::fs::read_dir(&cache).unwrap().count(), 1, "a killed process leaves its files");
    until("the next `dev` removes the old files", || {
        let output = place.run(&["dev", "--port", "0", "--address", &place.address, "--", "true"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        std::fs::read_dir(&cache).unwrap().count() == 0
    });
}

#[test]
fn dev_runs_a_command_and_returns_its_exit_code() {
    let place = Place::new();
    let quorate = env!("CARGO_BIN_EXE_quorate");
    let arguments = ["dev", "--port", "0", "--address", &place.address, "--"];
    let put = place.run(&[&arguments[..], &[quorate, "kv", "put", "a", "b"]].concat());
    assert!(put.status.success(), "{}", String::from_utf8_lossy(&put.stderr));
    let missing = place.run(&[&arguments[..], &[quorate, "kv", "get", "missing"]].concat());
    assert_eq!(missing.status.code(), Some(3));
}

/// The process ids of the children of `parent`.
fn children(parent: u32) -> Vec<u64> {
    let children = quorate_system::tree::children(nix::unistd::Pid::from_raw(parent.try_into().unwrap()));
    children.unwrap().iter().map(|pid| pid.as_raw().try_into().unwrap()).collect()
}
