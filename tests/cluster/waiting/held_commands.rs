//! Tests that `quorate lock` and `quorate elect` avoid the known faults of similar commands in
//! other systems. The rows `locks-*` of docs/internals/known-failures.md list these faults.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use support::harness::{Net, Place, all_equal, appears, end, is_alive, signal, until};

/// A lease duration just above the minimum, which depends on the testnet's `max-clock-skew`. If
/// `quorate lock` cannot renew such a lease, it stops its child command after 3 seconds.
const TTL: [&str; 2] = ["--ttl", "5s"];

/// Builds a `quorate lock` or `quorate elect` command from `arguments`. The command runs the shell
/// code `script`.
pub(crate) fn hold(net: &Net<'_>, arguments: &[&str], script: &str) -> Command {
    let mut command = net.command(arguments);
    command.args(["--", "sh", "-c", script]).stderr(Stdio::null());
    command
}

/// Waits until `holder`'s script has written the file `path`, and returns the numbers in that file.
pub(crate) fn written_numbers(path: &Path, holder: &mut Child) -> Vec<u64> {
    appears(path, holder);
    std::fs::read_to_string(path).unwrap().split_whitespace().map(|word| word.parse().unwrap()).collect()
}

#[test]
fn a_signal_ends_the_command_and_what_it_started() {
    let place = Place::new();
    let net = place.testnet(&[]);
    for (name, number) in [("HUP", 1), ("INT", 2), ("QUIT", 3), ("TERM", 15)] {
        let script = format!("sleep 1000 & echo $$ $! > new.{name}; mv new.{name} {name}; wait");
        let mut holder = hold(&net, &["lock", "job"], &script).spawn().unwrap();
        let pids = written_numbers(&net.dir().join(name), &mut holder);
        assert!(pids.iter().all(|pid| is_alive(*pid)));
        signal(&holder, &format!("-{name}"));
        assert_eq!(holder.wait().unwrap().code(), Some(128 + number), "{name}");
        until("all processes of the command end", || !pids.iter().any(|pid| is_alive(*pid)));
    }
    let script = "trap 'exit 7' USR1; echo $$ > new.USR1; mv new.USR1 USR1; while :; do sleep 0.1; done";
    let mut holder = hold(&net, &["lock", "job"], script).spawn().unwrap();
    written_numbers(&net.dir().join("USR1"), &mut holder);
    signal(&holder, "-USR1");
    assert_eq!(holder.wait().unwrap().code(), Some(7), "the command handles the signal itself");
}

/// When `quorate lock` exits, every process that its command has started must end too. This
/// includes processes in a new process group (started by `timeout`) or a new Unix session (started
/// by `setsid`).
#[test]
fn what_the_command_started_in_other_groups_ends_with_the_lock() {
    let place = Place::new();
    let net = place.testnet(&[]);
    for name in ["TERM", "KILL"] {
        let worker = |with: &str| {
            let file = format!("{with}.{name}");
            (
                net.dir().join(&file),
                format!("sh -c 'echo $$ > new.{file}; mv new.{file} {file}; exec sleep 1000'"),
            )
        };
        let ((one, first), (two, second)) = (worker("setsid"), worker("timeout"));
        let script = format!("setsid {first} & timeout 900 {second}");
        let mut holder = hold(&net, &["lock", name], &script).spawn().unwrap();
        let pids = [written_numbers(&one, &mut holder)[0], written_numbers(&two, &mut holder)[0]];
        assert!(pids.iter().all(|pid| is_alive(*pid)));
        signal(&holder, &format!("-{name}"));
        holder.wait().unwrap();
        let ended = || !pids.iter().any(|pid| is_alive(*pid));
        assert!(ended() || name == "KILL", "the lock must be given back only when all processes have ended");
        until("all processes of the command end", ended);
    }
}

#[test]
fn a_lost_lease_ends_a_command_that_ignores_signals() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let script = "trap '' TERM; sleep 1000 & echo $$ $! > new; mv new pids; wait; wait";
    // A long lease leaves a busy machine enough time to end the command.
    let mut holder = hold(&net, &["lock", "job", "--ttl", "20s"], script).spawn().unwrap();
    let pids = written_numbers(&net.dir().join("pids"), &mut holder);
    net.succeed(&["testnet", "kill", "0"]);
    net.succeed(&["testnet", "kill", "1"]);
    let start = Instant::now();
    // Time the command, not `quorate lock`. After the command has ended, `quorate lock` spends
    // another second trying to release the lease.
    until("all processes of the command end", || !pids.iter().any(|pid| is_alive(*pid)));
    assert!(start.elapsed() < Duration::from_secs(20), "the command has outlived its lease");
    assert_eq!(holder.wait().unwrap().code(), Some(124));
}

/// The client that holds the lock is connected to only one replica. The test then cuts that replica
/// off from the others. The holder's command must end before the other replicas grant the lock to
/// the next client.
#[test]
fn a_command_that_is_cut_off_ends_before_another_starts() {
    let place = Place::new();
    let net = place.testnet_with_links();
    let script = |who: &str| {
        format!(
            "trap 'echo {who} ends >> log; exit' TERM; echo {who} starts >> log; while :; do sleep 0.05; done"
        )
    };
    let cut_off = net.api(3);
    let alone = ["--genesis", "genesis.toml", "-k", "keys/client.pem", "-e", &cut_off, "lock", "job"];
    let mut first = hold(&net, &[&alone[..], &TTL[..]].concat(), &script("first")).spawn().unwrap();
    appears(&net.dir().join("log"), &mut first);
    let second = hold(&net, &[&["lock", "job"], &TTL[..]].concat(), &script("second")).spawn().unwrap();
    net.succeed(&["testnet", "partition", "3|0,1,2"]);
    assert_eq!(first.wait().unwrap().code(), Some(124));
    let log = || std::fs::read_to_string(net.dir().join("log")).unwrap();
    until("the other command starts", || log().contains("second"));
    assert_eq!(log(), "first starts\nfirst ends\nsecond starts\n");
    end(second);
}

#[test]
fn the_loss_of_any_one_replica_keeps_the_lease() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let script = "echo $QUORATE_FENCE > new; mv new fence; sleep 1000";
    let mut holder = hold(&net, &["lock", "job", "--ttl", "8s"], script).spawn().unwrap();
    let fence = written_numbers(&net.dir().join("fence"), &mut holder)[0].to_string();
    let expires = || net.json(&["lease", "show", "job"])["expires"].as_str().unwrap().to_owned();
    for member in ["0", "1", "2", "3"] {
        net.succeed(&["testnet", "kill", member]);
        let before = expires();
        until("the lease is renewed", || expires() > before);
        net.succeed(&["testnet", "start", member]);
        until("all vote", || all_equal(&net));
    }
    assert_eq!(net.json(&["lease", "show", "job"])["fence"], fence.as_str());
    assert!(holder.try_wait().unwrap().is_none());
    end(holder);
}

/// A client that gets SIGTERM while it waits for the lock must not start its command. The test
/// covers a client that is waiting for the first time, and one that is waiting again after losing
/// the lock.
#[test]
fn a_waiting_client_that_is_stopped_starts_no_command() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let count = "echo $$ >> new; cp new first.new; mv first.new first; while :; do sleep 0.1; done";
    let elect = [&["elect", "job", "--restart"], &TTL[..]].concat();
    let said = net.dir().join("said");
    let mut first = hold(&net, &elect, count).stderr(std::fs::File::create(&said).unwrap()).spawn().unwrap();
    let pid = written_numbers(&net.dir().join("first"), &mut first)[0];
    signal(&first, "-STOP");
    let script = "echo $$ > second; sleep 1000";
    let mut second = hold(&net, &["lock", "job"], script).spawn().unwrap();
    appears(&net.dir().join("second"), &mut second);
    signal(&first, "-CONT");
    until("the first client ends its command after it lost the lock", || !is_alive(pid));
    // Until the client has seen its command end, a signal makes it report the lost lock instead.
    until("the first client waits", || std::fs::read_to_string(&said).unwrap().contains("job is held by"));
    let stderr = net.dir().join("stderr");
    let third = hold(&net, &["lock", "job"], "echo $$ > third")
        .stderr(std::fs::File::create(&stderr).unwrap())
        .spawn()
        .unwrap();
    until("the third client waits", || std::fs::read_to_string(&stderr).unwrap().contains("waiting"));
    for mut waiting in [first, third] {
        signal(&waiting, "-TERM");
        let status = waiting.wait().unwrap();
        let by_signal = std::os::unix::process::ExitStatusExt::signal(&status);
        assert_eq!(status.code().or(by_signal.map(|number| 128 + number)), Some(143));
    }
    end(second);
    assert_eq!(std::fs::read_to_string(net.dir().join("first")).unwrap().lines().count(), 1);
    assert!(!net.dir().join("third").exists());
}

/// A partition delays the grant of a lease. The client counts the lease's duration from the moment
/// of its request, so little of the lease is left when the grant arrives. The client must renew the
/// lease before it starts the command.
#[test]
fn a_grant_that_comes_late_is_renewed_before_the_command_starts() {
    let place = Place::new();
    let net = place.testnet_with_links();
    net.succeed(&["testnet", "partition", "0,1|2,3"]);
    let script = "echo $$ >> runs; sleep 0.5";
    let asked = Instant::now();
    let mut holder = hold(&net, &["lock", "job", "--ttl", "8s"], script).spawn().unwrap();
    until("the first request has expired", || asked.elapsed() > Duration::from_secs(6));
    net.succeed(&["testnet", "heal"]);
    assert_eq!(holder.wait().unwrap().code(), Some(0), "the command was not stopped");
    assert_eq!(std::fs::read_to_string(net.dir().join("runs")).unwrap().lines().count(), 1);
}

#[test]
fn the_command_gets_its_arguments_and_input_unchanged() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let printed = net.run(&["lock", "job", "--", "printf", "%s|", "-v", "--help", "a  b", "$HOME"]);
    assert_eq!(String::from_utf8_lossy(&printed.stdout), "-v|--help|a  b|$HOME|");
    let input = net.dir().join("input");
    std::fs::write(&input, "standard input").unwrap();
    let mut cat = net.command(&["lock", "job", "--", "cat"]);
    let copied = cat.stdin(std::fs::File::open(input).unwrap()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&copied.stdout), "standard input");
}

/// A client whose key, lock name or options are invalid can never get the lock, so it must not
/// wait.
#[test]
fn a_client_that_can_never_get_the_lock_fails_at_once() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&["key", "new", "--out", "stranger.pem"]);
    let long = "n".repeat(256);
    for (arguments, code) in [
        (&["-k", "stranger.pem", "lock", "job", "--", "true"][..], "Q0402"),
        (&["lock", &long, "--", "true"], "Q0415"),
        (&["lock", "job", "--ttl", "3s", "--", "true"], "Q0106"),
        (&["lock", "job", "--ttl", "5s", "--grace", "2s", "--", "true"], "Q0106"),
    ] {
        let refused = net.run(arguments);
        let error = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!(refused.status.code(), Some(125), "{error}");
        assert!(error.contains(code), "{error}");
    }
    // Every refusal of a --ttl names the true limit: the lock accepts it, and nothing below it.
    for (ttl, limit) in [("3s", "must last 4.8 s to"), ("4s", "at least 4.8s"), ("4799ms", "at least 4.8s")] {
        let refused = net.run(&["lock", "job", "--ttl", ttl, "--", "true"]);
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(refused.status.code() == Some(125) && error.contains(limit), "{ttl}: {error}");
    }
    net.succeed(&["lock", "shortest", "--ttl", "4.8s", "--", "true"]);
    let quorate = env!("CARGO_BIN_EXE_quorate");
    let inside = net.run(&["lock", "job", "--", quorate, "lock", "job", "--", "true"]);
    assert_eq!(inside.status.code(), Some(125), "{}", String::from_utf8_lossy(&inside.stderr));
}
