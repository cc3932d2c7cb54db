//! Manages the process tree of a command that runs under a lease. No process in the tree outlives
//! this `quorate` process, which holds the lease.

use super::Hold;
use crate::failure::{Failure, Result};
use crate::fences;
use crate::guarded::{Rest, changes_user, end_rest, guarded, kill_below, reap_orphans};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_client::lease::HeldLease;
use quorate_types::{Lease, LedgerId};
use std::io::IsTerminal;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

/// A command can run under several nested locks. This environment variable lists the holder id of
/// each lock.
const HOLDERS: &str = "QUORATE_LOCK_HOLDERS";

/// The command, and the processes that it started.
pub(super) struct Process {
    /// The guard process, which is a child of this process and the parent of the command.
    guard: tokio::process::Child,
    /// Whether the command has a process group of its own. On a terminal, the command must share
    /// this process's group so that job control works.
    own_group: bool,
    /// The children that this process already had before it started `guard`. For example, if a
    /// shell starts this program with `exec`, this process inherits the shell's children. They do
    /// not belong to the command and must not be killed.
    others: Vec<Pid>,
}

impl Process {
    pub(super) fn start(hold: &Hold, ledger: LedgerId, held: &HeldLease) -> std::io::Result<Self> {
        // On Linux, this process then finds the command's descendants if someone kills the guard.
        quorate_system::adopt_orphans()?;
        let others = quorate_system::tree::children(Pid::this()).unwrap_or_default();
        let own_group = !std::io::stdin().is_terminal();
        let mut command = guarded(&hold.command, Rest::Ends);
        command
            .env(fences::NAME, &hold.name)
            .env(fences::TOKEN, held.fence().to_string())
            .env(fences::ALL, fences::with(ledger, hold.name.as_bytes(), held.fence()))
            .env("QUORATE_LEASE_TTL_MS", hold.ttl.as_millis().to_string())
            .env(HOLDERS, with_holder(&holders(), held.lease()));
        if own_group {
            command.process_group(0);
        }
        Ok(Self { guard: command.spawn()?, own_group, others })
    }

    /// The guard's pid; `None` once the guard has been reaped.
    fn pid(&self) -> Option<Pid> {
        self.guard.id().and_then(|pid| i32::try_from(pid).ok()).map(Pid::from_raw)
    }

    /// Waits until the command and everything that it started have ended.
    pub(super) async fn wait(&mut self) -> std::io::Result<ExitStatus> {
        let pid = self.pid();
        let status = tokio::select! {
            status = self.guard.wait() => status?,
            never = reap_orphans(pid) => match never {},
        };
        if status.signal().is_some() {
            // The guard process normally kills the command's descendants, but it was killed before
            // it could do so. Kill them from this process instead.
            end_rest(Duration::ZERO, &self.others).await;
        }
        Ok(status)
    }

    /// Sends the signal `what` to the command. A termination signal also goes to the command's
    /// descendants.
    pub(super) fn send(&self, what: Signal) {
        // Ignore an error: it only means that the command has just ended.
        let _ = self.pid().map(|guard| kill(guard, what));
    }

    /// Kills the command and the processes that it started.
    pub(super) fn kill(&self) {
        if let Some(guard) = self.pid() {
            kill_below(guard);
        }
    }

    /// Forwards the signal `what` to the command. The exception is a terminal signal such as Ctrl-C
    /// while the command is in the same process group as this process. The terminal signals the
    /// whole group, so the command has already received it.
    pub(super) fn pass_on(&self, what: Signal) {
        let of_terminal = [Signal::SIGINT, Signal::SIGQUIT, Signal::SIGHUP, Signal::SIGWINCH].contains(&what);
        if self.own_group || !of_terminal {
            self.send(what);
        }
    }
}

/// Fails if `command` would run as another user, as with `sudo`. This process may not signal
/// another user's processes, so it would be unable to stop the command if it lost the lease.
pub(super) fn check(command: &[String]) -> Result {
    match command.first() {
        Some(program) if changes_user(program) => Err(Failure::input(
            format!("{program} runs the command as another user"),
            "quorate may not end processes of another user, so the command would keep running after the \
             lease is lost",
        )
        .fix(format!("run quorate itself as that user: {program} quorate ..."))),
        _ => Ok(()),
    }
}

fn holders() -> String {
    std::env::var(HOLDERS).unwrap_or_default()
}

fn with_holder(holders: &str, lease: &Lease) -> String {
    let separator = if holders.is_empty() { "" } else { "," };
    format!("{holders}{separator}{}", hex::encode(lease.holder))
}

fn lists(holders: &str, lease: &Lease) -> bool {
    holders.split(',').any(|holder| holder == hex::encode(lease.holder))
}

/// Whether this process was started by a command that runs under `lease`. If so, this process must
/// not wait for `lease` to end. That would deadlock, because the command keeps the lease until this
/// process exits.
pub(super) fn runs_under(lease: &Lease) -> bool {
    lists(&holders(), lease)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{LedgerTime, PublicKey};

    #[test]
    fn a_lock_inside_another_one_knows_both_holders() {
        let lease = |holder| Lease {
            fence: 1,
            sender: PublicKey([0; 32]),
            holder: [holder; 16],
            expires: LedgerTime(0),
            about: Vec::new(),
        };
        let both = with_holder(&with_holder("", &lease(1)), &lease(2));
        assert!(lists(&both, &lease(1)) && lists(&both, &lease(2)));
        assert!(!lists(&both, &lease(3)) && !lists("", &lease(1)));
    }
}
