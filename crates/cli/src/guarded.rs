//! Runs a user's command, and ensures that the command and its descendants do not outlive this
//! process.
//!
//! This process starts a second process, the guard, which starts the command. The guard adopts all
//! orphaned descendants of the command. So no descendant can leave the guard's process tree, even
//! by becoming a daemon or by running under `setsid` or `timeout`. When this process ends, even by
//! SIGKILL, the guard terminates the whole tree. If the guard is killed, the kernel kills the
//! command.
//!
//! Only Linux gives both guarantees. Elsewhere, the guard finds an orphan only by its process group or from
//! an earlier look, and the command outlives a guard that is killed.

mod turn;

use crate::failure::{Failure, Result};
use crate::output::to_stderr;
use crate::parent::die_with;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpgid, getpgrp};
use quorate_system::{adopt_orphans, signal_when_parent_ends, this_program, tree};
use quorate_types::ErrorCode;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::{CommandExt, ExitStatusExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use turn::Turn;
pub(crate) use turn::open_lock;

/// The delay between SIGTERM and SIGKILL for a command started by a watch or `dev`.
const GRACE: Duration = Duration::from_secs(5);
/// The guard repeats SIGKILL until all descendants are gone, and doubles the pause each time. These
/// are the initial and the maximum pause.
const KILL_PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(1));
/// How long a process may survive SIGKILL before it is reported to the user.
const KILL_LIMIT: Duration = Duration::from_secs(2);
const FOREIGN: &str = "it belongs to another user, so quorate cannot stop it; ask that user to stop it";

/// What happens to descendants that are still running when the command exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    /// The leftover processes get SIGKILL. If the guard's parent ends while the command is still
    /// running, the command and all its descendants get SIGKILL.
    Ends,
    /// The leftover processes keep running. If the guard's parent ends while the command is still
    /// running, the command and all its descendants get SIGTERM, and SIGKILL after [`GRACE`].
    Stays,
}

/// Prepares a wrapper process, the *guard*, that will run `command`. The guard exits with the
/// command's exit code, as [`code`] computes it. The exit code is 126 if the program cannot be run,
/// and 127 if the program does not exist. Start the guard from a thread that lives as long as this
/// process. Linux sends the parent-death signal as soon as the starting thread exits, even if the
/// process lives on.
pub(crate) fn guarded(command: &[String], rest: Rest) -> tokio::process::Command {
    let mut guard = guard_for(rest);
    guard.arg("--").args(command);
    guard
}

/// Like [`guarded`] with [`Rest::Stays`]. The command starts only once every earlier one with the same
/// `lock` file has ended, even if that was started by another process, which was killed.
pub(crate) fn guarded_in_turn(command: &[String], lock: &Path) -> tokio::process::Command {
    let mut guard = guard_for(Rest::Stays);
    guard.arg("--turn").arg(lock).arg("--").args(command);
    guard
}

fn guard_for(rest: Rest) -> tokio::process::Command {
    let mut guard = tokio::process::Command::new(this_program());
    guard.arg("guard").arg(std::process::id().to_string());
    if rest == Rest::Stays {
        guard.arg("--rest-stays");
    }
    guard
}

/// The exit code as a shell reports it. If a signal ended the command, the code is 128 plus the
/// signal's number.
pub(crate) fn code(status: ExitStatus) -> u8 {
    let signal = status.signal().map(|number| 128 + number);
    u8::try_from(status.code().or(signal).unwrap_or(1)).unwrap_or(1)
}

/// Finds the executable that a shell would run for `name`.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    if name.contains('/') {
        return Path::new(name).exists().then(|| name.into());
    }
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    std::env::split_paths(&path)
        .map(|folder| folder.join(name))
        .find(|file| file.metadata().is_ok_and(|data| data.is_file() && data.mode() & 0o111 != 0))
}

/// Whether `program` runs a command as another user, as `sudo` does. This process has no permission
/// to kill such a command.
pub(crate) fn changes_user(program: &str) -> bool {
    let data = find_program(program).and_then(|file| file.metadata().ok());
    let user = nix::unistd::geteuid().as_raw();
    data.is_some_and(|data| leaves_user(program, data.mode(), data.uid(), user))
}

fn leaves_user(program: &str, mode: u32, owner: u32, user: u32) -> bool {
    let name = Path::new(program).file_name().unwrap_or_default();
    let known = ["sudo", "su", "doas", "pkexec"].iter().any(|known| name == *known);
    // Return `false` for the superuser (user 0), who may end any process.
    known && mode & 0o4000 != 0 && owner != user && user != 0
}

/// Installs handlers for the signals that must be forwarded to the command.
pub(crate) fn catch_signals() -> Result<mpsc::Receiver<Signal>> {
    let (sender, receiver) = mpsc::channel(16);
    for number in [
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGHUP,
        Signal::SIGQUIT,
        Signal::SIGUSR1,
        Signal::SIGUSR2,
        Signal::SIGWINCH,
    ] {
        let mut stream = signal(SignalKind::from_raw(number as i32)).map_err(io)?;
        let sender = sender.clone();
        tokio::spawn(
            async move { while stream.recv().await.is_some() && sender.send(number).await.is_ok() {} },
        );
    }
    Ok(receiver)
}

fn io(error: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::Io).what(error.to_string())
}

/// Sends SIGKILL to all descendants of `guard`. The guard then exits once they are gone.
pub(crate) fn kill_below(guard: Pid) {
    tree::signal_below(guard, Signal::SIGKILL, &[]);
    let _ = kill(guard, Signal::SIGCONT);
}

/// The entry point of the guard process (see [`guarded`]). Returns the exit code of `command`.
pub(crate) fn guard(parent: u32, rest: Rest, lock: Option<&Path>, command: &[String]) -> Result<u8> {
    let _turn = lock.map(|lock| Turn::wait(lock, parent)).transpose()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(io)?;
    runtime.block_on(watch_over(parent, rest, command))
}

async fn watch_over(parent: u32, rest: Rest, command: &[String]) -> Result<u8> {
    // Find out whether the guard and its parent are in different process groups. `quorate lock`
    // starts the guard in a new process group, except when it runs on a terminal.
    let own_group = i32::try_from(parent).is_ok_and(|pid| getpgid(Some(Pid::from_raw(pid))) != Ok(getpgrp()));
    adopt_orphans().map_err(io)?;
    // Ask for a signal when the parent ends. SIGTERM is an arbitrary choice among the
    // signals that the guard catches: it only has to wake the loop below.
    signal_when_parent_ends(Signal::SIGTERM).map_err(io)?;
    // The parent may ignore some signals, for example under `nohup`. If the command shares the
    // parent's process group, it receives the signals sent to that group, so it must ignore the
    // same ones. The command inherits this setting through the guard, unless the guard has already
    // installed handlers for those signals. So in a shared group, start the command first and
    // install the handlers afterwards.
    let caught = own_group.then(catch_signals).transpose()?;
    let mut below = std::process::Command::new(this_program());
    below.arg("below").arg(std::process::id().to_string()).arg("--").args(command);
    if own_group {
        below.process_group(0);
    }
    let mut child = below.spawn().map_err(io)?;
    let pid = Pid::from_raw(i32::try_from(child.id()).map_err(io)?);
    if own_group {
        tree::adopt_group(pid);
    }
    let mut signals = caught.map_or_else(catch_signals, Ok)?;
    let mut ended = signal(SignalKind::child()).map_err(io)?;
    loop {
        tree::reap_ended_orphans(Some(pid));
        let status = child.try_wait().map_err(io)?;
        if parent_id() != parent {
            end_rest(if rest == Rest::Stays { GRACE } else { Duration::ZERO }, &[]).await;
            return Ok(status.map_or(1, code));
        }
        if let Some(status) = status {
            if rest == Rest::Ends {
                end_rest(Duration::ZERO, &[]).await;
            }
            return Ok(code(status));
        }
        tokio::select! {
            _ = ended.recv() => {}
            Some(what) = signals.recv() => if parent_id() == parent { pass_on(what, pid, own_group) },
        }
    }
}

/// Forwards the signal `what` from the guard to `command`. If `own_group` is false, skips terminal
/// signals such as Ctrl-C. The terminal has already sent those to the whole process group,
/// including the command.
fn pass_on(what: Signal, command: Pid, own_group: bool) {
    let of_terminal = [Signal::SIGINT, Signal::SIGQUIT, Signal::SIGHUP, Signal::SIGWINCH].contains(&what);
    match what {
        _ if of_terminal && !own_group => {}
        Signal::SIGTERM | Signal::SIGINT | Signal::SIGQUIT => {
            tree::signal_below(Pid::this(), what, &[])
                .into_iter()
                .for_each(|process| report(process, FOREIGN));
        }
        // Ignore a failure to send the signal: it only means that the command has just ended.
        _ => {
            let _ = if own_group { killpg(command, what) } else { kill(command, what) };
        }
    }
}

/// Terminates all descendants of this process, and waits until they are gone. Sends SIGTERM first,
/// and SIGKILL after `grace`. If `grace` is zero, sends only SIGKILL. Skips the children in
/// `spared` and their descendants.
pub(crate) async fn end_rest(grace: Duration, spared: &[Pid]) {
    let start = Instant::now();
    let mut reported = BTreeSet::new();
    let mut pause = KILL_PAUSES.0;
    if !grace.is_zero() && tree::has_children(spared) {
        tree::signal_below(Pid::this(), Signal::SIGTERM, spared);
    }
    while tree::has_children(spared) {
        if start.elapsed() >= grace {
            let refused = tree::signal_below(Pid::this(), Signal::SIGKILL, spared);
            for process in refused.into_iter().filter(|(pid, _)| reported.insert(*pid)) {
                report(process, FOREIGN);
            }
            if start.elapsed() > grace + KILL_LIMIT && reported.is_empty() {
                reported.insert(Pid::this());
                report(
                    (Pid::this(), "quorate".to_owned()),
                    "it waits for processes that do not end after SIGKILL",
                );
            }
            pause = (pause * 2).min(KILL_PAUSES.1);
        }
        tokio::time::sleep(pause).await;
    }
}

/// Reports that `pid` is still running. Writes from a separate thread, so that a stopped terminal
/// or a full pipe cannot block the guard.
fn report((pid, name): (Pid, String), why: &'static str) {
    std::thread::spawn(move || to_stderr(format_args!("quorate: process {pid} ({name}) still runs: {why}")));
}

/// Reaps adopted orphans, so that they do not remain zombies. A process adopts orphans if it is a
/// subreaper or PID 1 of a container. This function never returns. It does not reap the child
/// `own`, because the caller waits for that child.
pub(crate) async fn reap_orphans(own: Option<Pid>) -> Infallible {
    let Ok(mut ended) = signal(SignalKind::child()) else { return std::future::pending().await };
    loop {
        tree::reap_ended_orphans(own);
        if ended.recv().await.is_none() {
            return std::future::pending().await;
        }
    }
}

/// Runs in a child of the guard process, and replaces that child with `command` (`exec`). The
/// kernel kills the command when the process `parent` dies.
pub(crate) fn below(parent: u32, command: &[String]) -> Result<u8> {
    die_with(parent)?;
    let Some((program, arguments)) = command.split_first() else { return Ok(127) };
    let error = std::process::Command::new(program).args(arguments).exec();
    to_stderr(format_args!("quorate: {program} cannot be run: {error}"));
    Ok(if error.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 })
}

#[cfg(test)]
mod tests {
    use super::{find_program, leaves_user};

    #[test]
    fn programs_that_run_a_command_as_another_user_are_known() {
        assert!(leaves_user("sudo", 0o104_755, 0, 1000) && leaves_user("/usr/bin/su", 0o104_755, 0, 1000));
        assert!(!leaves_user("sudo", 0o104_755, 0, 0), "root may end all processes");
        assert!(!leaves_user("sudo", 0o100_755, 0, 1000), "a script of this name");
        assert!(!leaves_user("mount", 0o104_755, 0, 1000), "it runs no command");
    }

    #[test]
    fn programs_are_found_as_a_shell_finds_them() {
        assert!(find_program("sh").is_some_and(|file| file.ends_with("sh")));
        assert!(find_program("/bin/sh").is_some());
        assert_eq!(find_program("no such program").or(find_program("./no such program")), None);
    }
}
