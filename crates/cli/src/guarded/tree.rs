//! Finds the descendants of a process by reading /proc.

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use quorate_testnet::process::read_text;
use std::convert::Infallible;
use tokio::signal::unix::{SignalKind, signal};

/// Lets `waitpid` wait for any child.
const ANY_CHILD: Pid = Pid::from_raw(-1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    pid: i32,
    parent: i32,
    /// Whether the process has exited but has not been reaped yet.
    zombie: bool,
}

/// Reads the content of /proc/PID/stat. The second field is the program's name in parentheses. The
/// name itself may contain spaces and parentheses.
fn parse(stat: &str) -> Option<Process> {
    let pid = stat.split_once(' ')?.0.parse().ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let zombie = fields.next()? == "Z";
    Some(Process { pid, parent: fields.next()?.parse().ok()?, zombie })
}

fn processes() -> Vec<Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let stats = entries
        .filter(|entry| entry.file_name().as_encoded_bytes().first().is_some_and(u8::is_ascii_digit))
        .filter_map(|entry| read_text(entry.path().join("stat")));
    stats.filter_map(|stat| parse(&stat)).collect()
}

/// Returns the descendants of `root`. Each parent precedes its children.
fn below(processes: &[Process], root: i32) -> Vec<i32> {
    let mut found = vec![root];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        next += 1;
        let children = processes.iter().filter(|process| process.parent == parent).map(|process| process.pid);
        let new: Vec<i32> = children.filter(|pid| !found.contains(pid)).collect();
        found.extend(new);
    }
    found.split_off(1)
}

/// Sends a signal to all descendants of `root`, except the processes in `spared` and their
/// descendants. Returns the processes that this user has no permission to signal.
pub(super) fn signal_below(root: Pid, what: Signal, spared: &[Pid]) -> Vec<Pid> {
    let descendants = below(&without(processes(), spared), root.as_raw()).into_iter().map(Pid::from_raw);
    descendants.filter(|pid| kill(*pid, what) == Err(Errno::EPERM)).collect()
}

/// Removes `spared` from `processes`, so that `below` finds neither the spared processes nor their
/// descendants.
fn without(mut processes: Vec<Process>, spared: &[Pid]) -> Vec<Process> {
    processes.retain(|process| !spared.contains(&Pid::from_raw(process.pid)));
    processes
}

/// The children of this process.
pub(crate) fn children() -> Vec<Pid> {
    let this = Pid::this().as_raw();
    let children = processes().into_iter().filter(|process| process.parent == this);
    children.map(|process| Pid::from_raw(process.pid)).collect()
}

/// Whether this process has running children other than `spared`. Also reaps all children that have
/// ended.
pub(super) fn has_children(spared: &[Pid]) -> bool {
    loop {
        match waitpid(ANY_CHILD, Some(WaitPidFlag::WNOHANG)) {
            Err(Errno::ECHILD) => return false,
            // At least one child is alive. If `spared` is empty, that child cannot be a spared one.
            // Otherwise, search /proc for a child that is not in `spared`. Use /proc only when
            // necessary, because it may hide children that belong to other users.
            Ok(WaitStatus::StillAlive) => {
                return spared.is_empty() || children().iter().any(|child| !spared.contains(child));
            }
            // One child has ended; there may be more.
            _ => {}
        }
    }
}

/// Reaps adopted orphans, so that they do not remain zombies. A process adopts orphans if it is a
/// subreaper or PID 1 of a container. This function never returns. It does not reap the child
/// `own`, because the caller waits for that child.
pub(crate) async fn reap_orphans(own: Option<Pid>) -> Infallible {
    let Ok(mut ended) = signal(SignalKind::child()) else { return std::future::pending().await };
    loop {
        reap_ended_orphans(own);
        if ended.recv().await.is_none() {
            return std::future::pending().await;
        }
    }
}

pub(super) fn reap_ended_orphans(own: Option<Pid>) {
    let this = Pid::this().as_raw();
    for process in processes().iter().filter(|process| process.parent == this && process.zombie) {
        let pid = Pid::from_raw(process.pid);
        if Some(pid) != own {
            let _ = waitpid(pid, Some(WaitPidFlag::WNOHANG));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_is_skipped() {
        let stat = "42 (a) Z 1 (b) S 7 42 42 0 -1 4194560";
        assert_eq!(parse(stat), Some(Process { pid: 42, parent: 7, zombie: false }));
        assert_eq!(parse("43 (sh) Z 42 43 43"), Some(Process { pid: 43, parent: 42, zombie: true }));
        assert_eq!(parse(""), None);
    }

    #[test]
    fn descendants_are_found_whatever_the_order_of_their_pids() {
        let process = |(pid, parent)| Process { pid, parent, zombie: false };
        let all = [(1, 0), (2, 9), (3, 2), (5, 1), (7, 5), (9, 5), (11, 1)].map(process);
        assert_eq!(below(&all, 5), [7, 9, 2, 3]);
        assert_eq!(below(&all, 11), [0; 0]);
        assert_eq!(below(&without(all.to_vec(), &[Pid::from_raw(9)]), 5), [7]);
    }

    #[test]
    fn a_process_whose_name_is_not_utf8_is_found_with_its_children() {
        use std::io::{BufRead, BufReader};
        use std::process::{Command, Stdio};
        // The inner shell prints its pid, and both end when their input does.
        let script = r"printf 'job\321' > /proc/$$/comm; sh -c 'echo $$; read line'; exit";
        let mut shell = Command::new("sh");
        let mut shell =
            shell.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut inner = String::new();
        BufReader::new(shell.stdout.take().unwrap()).read_line(&mut inner).unwrap();
        let name = std::fs::read(format!("/proc/{}/comm", shell.id())).unwrap();
        let found = below(&processes(), Pid::this().as_raw());
        let started = quorate_testnet::process::start_time(shell.id());
        shell.wait().unwrap();
        assert_eq!(name, b"job\xd1\n");
        assert!(found.contains(&i32::try_from(shell.id()).unwrap()));
        assert!(found.contains(&inner.trim().parse().unwrap()));
        assert!(started.is_some());
    }

    #[test]
    fn this_process_is_found_below_its_parent() {
        let this = i32::try_from(std::process::id()).unwrap();
        let parent = i32::try_from(std::os::unix::process::parent_id()).unwrap();
        assert!(below(&processes(), parent).contains(&this));
    }
}
