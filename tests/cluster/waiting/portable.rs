//! Tests of `quorate lock` that need the system calls for macOS. `.ci/platforms portable` runs them.

use super::held_commands::{hold, written_numbers};
use crate::faults::clocks::SharedClock;
use support::harness::{Place, is_alive, until};

#[test]
fn a_lease_ends_when_only_the_wall_clock_jumps_past_it() {
    let mut place = Place::new();
    let clock = SharedClock::preload(&mut place);
    let net = place.testnet(&[]);
    // By the monotonic clock, this lease outlasts the patience of `until`.
    let script = "echo $$ > new; mv new pid; exec sleep 1000";
    let mut holder = hold(&net, &["lock", "job", "--ttl", "10m"], script).spawn().unwrap();
    let command = written_numbers(&net.dir().join("pid"), &mut holder)[0];
    // Without a quorum, no answer can tell the holder that its lease has ended.
    net.succeed(&["testnet", "kill", "0"]);
    net.succeed(&["testnet", "kill", "1"]);
    assert!(is_alive(command));
    clock.set(3_600);
    until("the command ends", || !is_alive(command));
    assert_eq!(holder.wait().unwrap().code(), Some(124));
}

#[test]
fn an_orphan_in_the_group_of_the_command_ends_with_the_lock() {
    let place = Place::new();
    let net = place.testnet(&[]);
    assert!(hold(&net, &["lock", "job"], "sleep 1000 & echo $! > pid").status().unwrap().success());
    assert!(!is_alive(std::fs::read_to_string(net.dir().join("pid")).unwrap().trim().parse().unwrap()));
}
