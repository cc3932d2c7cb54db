//! The code for macOS. It uses only what Linux has too: `ps`, process groups and a thread.

use crate::tree::{Process, below};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::{CommandExt, parent_id};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(crate) const KERNEL_ADOPTS: bool = false;
const PARENT_POLL: Duration = Duration::from_millis(50);

static AT_PARENTS_END: Mutex<Option<Signal>> = Mutex::new(None);
static FAMILY: Mutex<Option<Family>> = Mutex::new(None);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sends `signal` to this process when its parent ends, unless this process has called `exec` by then.
/// Replaces an earlier signal.
///
/// # Errors
/// If the system refuses a thread.
pub fn signal_when_parent_ends(signal: Signal) -> io::Result<()> {
    if lock(&AT_PARENTS_END).replace(signal).is_none() {
        let parent = parent_id();
        std::thread::Builder::new().name("parent".to_owned()).spawn(move || {
            while parent_id() == parent {
                std::thread::sleep(PARENT_POLL);
            }
            let _ = kill(Pid::this(), *lock(&AT_PARENTS_END));
        })?;
    }
    Ok(())
}

/// The kernel gives orphans to `init`. So from now on, [`crate::tree`] takes a process for a child of this one
/// if it has seen it among the descendants before.
///
/// # Errors
/// If `ps` does not list this process.
pub fn adopt_orphans() -> io::Result<()> {
    if !listed()?.iter().any(|row| row.process.pid == Pid::this().as_raw()) {
        return Err(io::Error::other("`ps -A` does not list the processes"));
    }
    lock(&FAMILY).get_or_insert_default();
    Ok(())
}

pub(crate) fn adopt_group(group: i32) {
    lock(&FAMILY).get_or_insert_default().group = Some(group);
}

/// Does nothing: only Linux has transparent huge pages.
pub fn avoid_huge_pages() {}

/// The path that this process was started from.
pub fn this_program() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| "quorate".into())
}

/// Calls `work` with a short path to `folder`: a link in a private folder. The path of a Unix socket has at
/// most about 100 bytes.
///
/// # Errors
/// If `folder` does not exist, or `work` fails.
pub fn with_short_path<T>(folder: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let (folder, private) = (folder.canonicalize()?, format!("/tmp/quorate-{:016x}", getrandom::u64()?));
    std::fs::DirBuilder::new().mode(0o700).create(&private)?;
    let link = Path::new(&private).join("link");
    let done = std::os::unix::fs::symlink(folder, &link).and_then(|()| work(&link));
    let _ = std::fs::remove_file(&link);
    let _ = std::fs::remove_dir(&private);
    done
}

/// Unknown here.
pub fn resident_bytes() -> Option<u64> {
    None
}

/// Unknown here.
pub fn holder_of_port(_protocol: &str, _port: u16) -> Option<String> {
    None
}

/// A line of `ps`.
struct Row {
    process: Process,
    group: i32,
    /// Tells a process from a later one with the same pid.
    started: String,
}

/// The processes that run, apart from `ps` itself.
fn listed() -> io::Result<Vec<Row>> {
    let mut ps = std::process::Command::new("/bin/ps");
    ps.arg("-A").args(
        ["pid=", "ppid=", "pgid=", "stat=", "lstart=", "comm="].into_iter().flat_map(|column| ["-o", column]),
    );
    // In this process's group, a second Ctrl-C would end it.
    ps.env_clear().process_group(0).stdin(std::process::Stdio::null()).stdout(std::process::Stdio::piped());
    let ps = ps.spawn().map_err(|error| io::Error::new(error.kind(), format!("/bin/ps: {error}")))?;
    let (own, output) = (i64::from(ps.id()), ps.wait_with_output()?);
    if !output.status.success() {
        return Err(io::Error::other(format!("/bin/ps: {}", output.status)));
    }
    let rows = String::from_utf8_lossy(&output.stdout).lines().filter_map(parse).collect::<Vec<_>>();
    Ok(rows.into_iter().filter(|row| !row.process.zombie && i64::from(row.process.pid) != own).collect())
}

fn parse(line: &str) -> Option<Row> {
    let fields = Vec::from_iter(line.split_whitespace());
    let [pid, parent, group, state, rest @ ..] = &fields[..] else { return None };
    let (started, name) = rest.split_at_checked(5)?;
    let (pid, parent) = (pid.parse().ok()?, parent.parse().ok()?);
    let process = Process { pid, parent, zombie: state.starts_with('Z'), name: name.join(" ") };
    Some(Row { process, group: group.parse().ok()?, started: started.concat() })
}

/// The processes that belong to this one, even after their parents have ended.
#[derive(Default)]
struct Family {
    group: Option<i32>,
    seen: Vec<(i32, String)>,
}

impl Family {
    /// The processes of `rows`, in which the family's orphans have `this` as their parent.
    fn adopt(&mut self, this: i32, rows: Vec<Row>) -> Vec<Process> {
        let is_own = |row: &&Row| {
            Some(row.group) == self.group
                || self.seen.iter().any(|(pid, started)| *pid == row.process.pid && *started == row.started)
        };
        let own = Vec::from_iter(rows.iter().filter(is_own).map(|row| row.process.pid));
        let mut processes = Vec::from_iter(rows.iter().map(|row| row.process.clone()));
        for process in processes.iter_mut().filter(|one| own.contains(&one.pid) && !own.contains(&one.parent))
        {
            process.parent = this;
        }
        let found = below(&processes, this);
        let seen = rows.into_iter().filter(|row| found.contains(&row.process.pid));
        self.seen = seen.map(|row| (row.process.pid, row.started)).collect();
        processes
    }
}

pub(crate) fn processes() -> Option<Vec<Process>> {
    // An ancestor that signals its descendants can hit `ps` too.
    let rows = (0..5).find_map(|_| listed().ok())?;
    Some(match lock(&FAMILY).as_mut() {
        Some(family) => family.adopt(Pid::this().as_raw(), rows),
        None => rows.into_iter().map(|row| row.process).collect(),
    })
}

/// Does nothing: macOS looks up a user's further groups at each access.
pub fn take_groups_of(_user: Option<&nix::unistd::User>) {}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(lines: &[(i32, i32, i32, u8)]) -> Vec<Row> {
        let line = |(pid, parent, group, second): &(i32, i32, i32, u8)| {
            format!("  {pid}  {parent} {group} S+   Fri Jan  1 10:00:{second:02} 2027     /Apps/my job")
        };
        lines.iter().map(|one| parse(&line(one)).unwrap()).collect()
    }

    #[test]
    fn orphans_stay_descendants_but_a_reused_pid_does_not() {
        assert_eq!(rows(&[(5, 1, 5, 0)])[0].process.name, "/Apps/my job");
        let mut family = Family { group: Some(6), seen: Vec::new() };
        let mut look = |lines: &[_]| below(&family.adopt(5, rows(lines)), 5);
        assert_eq!(look(&[(5, 1, 5, 0), (6, 5, 6, 0), (7, 6, 7, 0), (8, 6, 8, 0), (9, 1, 9, 0)]), [6, 7, 8]);
        let later = [(5, 1, 5, 0), (7, 1, 7, 0), (8, 1, 8, 30), (9, 1, 9, 0), (10, 1, 6, 1), (11, 7, 11, 1)];
        assert_eq!(look(&later), [7, 10, 11]);
    }
}
