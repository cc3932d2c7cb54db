//! Tests `quorate lock` and `quorate elect`. Only one process at a time runs its command, even if
//! the lock holder is killed or paused.

use crate::waiting::held_commands::{hold, written_numbers};
use std::process::Child;
use support::harness::{Net, Place, end, is_alive, signal, until};

/// A short TTL, for tests in which a lease must expire. It is just above the shortest TTL that is
/// allowed with the testnet's `max-clock-skew`.
const SHORT: &str = "5s";
/// A TTL for holders that should keep the lease, even on a slow machine.
const LONG: &str = "20s";

/// Starts a lock holder, which runs until it is stopped. The holder writes two numbers into `file`:
/// its fencing token and the pid of a child process.
fn holder(net: &Net<'_>, ttl: &str, file: &str) -> Child {
    let script = format!(
        "sleep 1000 & echo $QUORATE_FENCE $! > {file}.new; mv {file}.new {file}; while :; do sleep 0.1; done"
    );
    hold(net, &["lock", "job", "--ttl", ttl], &script).spawn().unwrap()
}

/// Waits until `holder` has the lock. Returns the fencing token and the pid from `file`.
fn held(net: &Net<'_>, file: &str, holder: &mut Child) -> (u64, u64) {
    let found = written_numbers(&net.dir().join(file), holder);
    (found[0], found[1])
}

#[test]
fn a_lock_runs_one_command_at_a_time_and_returns_its_exit_code() {
    let place = Place::new();
    let net = place.testnet(&[]);
    assert_eq!(hold(&net, &["lock", "job", "--ttl", SHORT], "exit 7").status().unwrap().code(), Some(7));
    let missing = net.command(&["lock", "job", "--", "./nowhere"]).output().unwrap();
    assert_eq!(missing.status.code(), Some(127));
    std::fs::write(net.dir().join("no-program"), "text").unwrap();
    assert_eq!(net.run(&["lock", "job", "--", "./no-program"]).status.code(), Some(126));
    let mut first = holder(&net, LONG, "first");
    let (fence, pid) = held(&net, "first", &mut first);
    let refused = net.command(&["lock", "job", "--no-wait", "--", "true"]).output().unwrap();
    assert_eq!(refused.status.code(), Some(4), "{}", String::from_utf8_lossy(&refused.stderr));
    let shown = net.json(&["lease", "show", "job"]);
    assert_eq!(shown["fence"].as_str().unwrap(), fence.to_string());
    // On SIGTERM, the holder stops its command and releases the lock, so that the next holder need
    // not wait for the lease to expire.
    signal(&first, "-TERM");
    assert_eq!(first.wait().unwrap().code(), Some(143));
    assert!(!is_alive(pid));
    assert_eq!(hold(&net, &["lock", "job", "--no-wait"], "exit 0").status().unwrap().code(), Some(0));
}

/// A killed holder cannot release the lock. The kernel ends the holder's command, and the waiting
/// client gets the lock when the lease expires.
#[test]
fn a_standby_takes_over_from_one_that_is_killed() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let mut first = holder(&net, SHORT, "first");
    let (first_fence, pid) = held(&net, "first", &mut first);
    let mut second = holder(&net, LONG, "second");
    first.kill().unwrap();
    first.wait().unwrap();
    let (second_fence, _) = held(&net, "second", &mut second);
    assert!(!is_alive(pid), "the command ended, with all processes that it had started");
    assert!(second_fence > first_fence);
    end(second);
}

/// The test pauses a lock holder until its lease has expired. The holder does not know that it has
/// lost the lock, so the ledger must refuse writes that carry the holder's old fencing token.
#[test]
fn a_paused_holder_is_refused_by_its_fencing_token() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let mut first = holder(&net, SHORT, "first");
    let (old, pid) = held(&net, "first", &mut first);
    let write = |fence: u64| {
        let guard = format!("job:{fence}");
        net.command(&["kv", "put", "result", "done", "--fence", &guard]).output().unwrap().status.code()
    };
    assert_eq!(write(old), Some(0));
    signal(&first, "-STOP");
    let mut second = holder(&net, LONG, "second");
    let (new, _) = held(&net, "second", &mut second);
    assert!(is_alive(pid), "the first command must still run, since it does not know that it lost the lock");
    assert_eq!(write(old), Some(4));
    assert_eq!(write(new), Some(0));
    // The paused holder resumes, notices that it has lost the lease, and ends its command.
    signal(&first, "-CONT");
    assert_eq!(first.wait().unwrap().code(), Some(124));
    assert!(!is_alive(pid));
    end(second);
}

#[test]
fn an_elected_command_runs_again_after_it_ends() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let script = "echo $QUORATE_FENCE >> terms; sleep 0.2";
    let elected = hold(&net, &["elect", "job", "--restart", "--ttl", LONG], script).spawn().unwrap();
    let terms = || std::fs::read_to_string(net.dir().join("terms")).unwrap_or_default();
    until("the third term begins", || terms().lines().count() >= 3);
    end(elected);
    let terms: Vec<u64> = terms().lines().map(|fence| fence.parse().unwrap()).collect();
    assert!(terms.is_sorted_by(|one, next| one < next), "{terms:?}");
}
