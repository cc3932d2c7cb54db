//! Finds the descendants of a process.

use crate::os::{self, KERNEL_ADOPTS, processes};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

/// Lets `waitpid` wait for any child.
const ANY_CHILD: Pid = Pid::from_raw(-1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    /// Whether the process has exited but has not been reaped yet.
    pub(crate) zombie: bool,
    pub(crate) name: String,
}

/// Returns the descendants of `root`. Each parent precedes its children.
pub(crate) fn below(processes: &[Process], root: i32) -> Vec<i32> {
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

/// Says that the process group of the child `leader` has only descendants of this process. Where the kernel
/// adopts no orphans, they are found by that group.
pub fn adopt_group(leader: Pid) {
    os::adopt_group(leader.as_raw());
}

/// Sends a signal to all descendants of `root`, except the processes in `spared` and their
/// descendants. Returns the processes that this user has no permission to signal, with their names.
pub fn signal_below(root: Pid, what: Signal, spared: &[Pid]) -> Vec<(Pid, String)> {
    let processes = without(processes().unwrap_or_default(), spared);
    let mut refused = below(&processes, root.as_raw());
    refused.retain(|pid| kill(Pid::from_raw(*pid), what) == Err(Errno::EPERM));
    let refused = processes.into_iter().filter(|process| refused.contains(&process.pid));
    refused.map(|process| (Pid::from_raw(process.pid), process.name)).collect()
}

/// Removes `spared` from `processes`, so that `below` finds neither the spared processes nor their
/// descendants.
fn without(mut processes: Vec<Process>, spared: &[Pid]) -> Vec<Process> {
    processes.retain(|process| !spared.contains(&Pid::from_raw(process.pid)));
    processes
}

/// The children of `parent`, or `None` if the system cannot list processes just now.
pub fn children(parent: Pid) -> Option<Vec<Pid>> {
    let children = processes()?.into_iter().filter(|process| process.parent == parent.as_raw());
    Some(children.map(|process| Pid::from_raw(process.pid)).collect())
}

/// Whether this process may have running children other than `spared`. Also reaps all children that have
/// ended.
pub fn has_children(spared: &[Pid]) -> bool {
    // Search the list only when necessary, because it may hide children that belong to other users.
    let is_listed =
        || children(Pid::this()).is_none_or(|all| all.iter().any(|child| !spared.contains(child)));
    loop {
        match waitpid(ANY_CHILD, Some(WaitPidFlag::WNOHANG)) {
            Err(Errno::ECHILD) => return !KERNEL_ADOPTS && is_listed(),
            Ok(WaitStatus::StillAlive) => return spared.is_empty() || is_listed(),
            // One child has ended; there may be more.
            _ => {}
        }
    }
}

/// Reaps the adopted orphans that have ended, but not the child `own`.
pub fn reap_ended_orphans(own: Option<Pid>) {
    if !KERNEL_ADOPTS {
        return;
    }
    let this = Pid::this().as_raw();
    for process in processes().iter().flatten().filter(|process| process.parent == this && process.zombie) {
        let pid = Pid::from_raw(process.pid);
        if Some(pid) != own {
            let _ = waitpid(pid, Some(WaitPidFlag::WNOHANG));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::os::unix::ffi::OsStrExt;
    use std::process::{Command, Stdio};

    #[test]
    fn descendants_are_found_whatever_the_order_of_their_pids() {
        let process = |(pid, parent)| Process { pid, parent, zombie: false, name: String::new() };
        let all = [(1, 0), (2, 9), (3, 2), (5, 1), (7, 5), (9, 5), (11, 1)].map(process);
        assert_eq!(below(&all, 5), [7, 9, 2, 3]);
        assert_eq!(below(&all, 11), [0; 0]);
        assert_eq!(below(&without(all.to_vec(), &[Pid::from_raw(9)]), 5), [7]);
    }

    #[test]
    #[cfg_attr(target_os = "macos", ignore = "its file names must be UTF-8")]
    fn a_process_whose_name_is_not_utf8_is_found_with_its_children() {
        let folder = tempfile::tempdir().unwrap();
        let name = folder.path().join(std::ffi::OsStr::from_bytes(b"job\xd1"));
        std::os::unix::fs::symlink("/bin/sh", &name).unwrap();
        // The inner shell prints its pid, and both end when their input does.
        let mut shell = Command::new(name);
        shell.args(["-c", "sh -c 'echo $$; read line'; exit"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let (mut shell, mut inner) = (shell.spawn().unwrap(), String::new());
        BufReader::new(shell.stdout.take().unwrap()).read_line(&mut inner).unwrap();
        let (all, outer) = (processes().unwrap(), i32::try_from(shell.id()).unwrap());
        shell.wait().unwrap();
        assert!(all.iter().any(|process| process.pid == outer && process.name.starts_with("job")));
        let found = below(&all, Pid::this().as_raw());
        assert!(found.contains(&outer) && found.contains(&inner.trim().parse().unwrap()));
    }

    #[test]
    fn this_process_is_found_below_its_parent() {
        assert!(children(Pid::parent()).unwrap().contains(&Pid::this()));
    }
}
