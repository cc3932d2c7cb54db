//! Linux has `prctl` and /proc.

use crate::tree::Process;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

pub(crate) const KERNEL_ADOPTS: bool = true;

/// Sends `signal` to this process when the thread that has started it ends. Replaces an earlier signal.
///
/// # Errors
/// If the system refuses.
pub fn signal_when_parent_ends(signal: Signal) -> io::Result<()> {
    Ok(prctl::set_pdeathsig(signal)?)
}

/// Makes this process the parent of each descendant whose own parent ends.
///
/// # Errors
/// If the system refuses.
pub fn adopt_orphans() -> io::Result<()> {
    Ok(prctl::set_child_subreaper(true)?)
}

/// The kernel adopts orphans, whatever their group.
pub(crate) fn adopt_group(_group: i32) {}

/// Turns transparent huge pages off for this process. If that fails, it only uses more memory.
pub fn avoid_huge_pages() {
    let _ = prctl::set_thp_disable(true);
}

/// A path to the running executable. It works even if the file on disk was replaced.
pub fn this_program() -> PathBuf {
    "/proc/self/exe".into()
}

/// Calls `work` with a short path to `folder`. The path of a Unix socket has at most about 100 bytes.
///
/// # Errors
/// If `folder` cannot be opened, or `work` fails.
pub fn with_short_path<T>(folder: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let handle = std::fs::File::open(folder)?;
    work(format!("/proc/self/fd/{}", handle.as_raw_fd()).as_ref())
}

/// Reads a file in /proc. Its text need not be UTF-8: a program's name may hold any bytes, and Linux
/// cuts it after 15 of them, even inside a character.
fn read_text(path: impl AsRef<Path>) -> Option<String> {
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned())
}

/// The folder in /proc of each process.
fn folders() -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().as_encoded_bytes().first().is_some_and(u8::is_ascii_digit))
        .map(|entry| entry.path())
}

pub(crate) fn processes() -> Option<Vec<Process>> {
    Some(folders().filter_map(|folder| parse(&read_text(folder.join("stat"))?)).collect())
}

/// Reads the content of /proc/PID/stat. The second field is the program's name in parentheses. The
/// name itself may contain spaces and parentheses.
fn parse(stat: &str) -> Option<Process> {
    let (pid, rest) = stat.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    let zombie = fields.next()? == "Z";
    Some(Process { pid: pid.parse().ok()?, parent: fields.next()?.parse().ok()?, zombie, name: name.into() })
}

/// The resident memory of this process.
pub fn resident_bytes() -> Option<u64> {
    resident_in(&read_text("/proc/self/status")?)
}

/// `status` gives the amount in KiB. /proc/self/stat counts pages, whose size varies between systems.
fn resident_in(status: &str) -> Option<u64> {
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"))?;
    resident.trim().parse::<u64>().ok()?.checked_mul(1_024)
}

/// Describes the local process that listens on `port`. Returns `None` if /proc does not show the
/// process to this user.
pub fn holder_of_port(protocol: &str, port: u16) -> Option<String> {
    let table: String =
        ["", "6"].iter().filter_map(|kind| read_text(format!("/proc/net/{protocol}{kind}"))).collect();
    let wanted = format!(":{port:04X}");
    let inode = table.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let listens = protocol == "udp" || fields.get(3) == Some(&"0A");
        (fields.get(1)?.ends_with(&wanted) && listens).then(|| fields.get(9).map(ToString::to_string))?
    })?;
    let socket = format!("socket:[{inode}]");
    let process = folders().find(|process| owns(process, &socket))?;
    let command = read_text(process.join("cmdline")).unwrap_or_default().replace('\0', " ");
    Some(format!("process {} \"{}\" listens on it", process.file_name()?.display(), command.trim()))
}

fn owns(process: &Path, socket: &str) -> bool {
    let Ok(files) = std::fs::read_dir(process.join("fd")) else { return false };
    files
        .flatten()
        .any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket))
}

/// Gives this process the further groups of `user`, or none. Only root can.
pub fn take_groups_of(user: Option<&nix::unistd::User>) {
    let list = |user: &nix::unistd::User| {
        nix::unistd::getgrouplist(&std::ffi::CString::new(&*user.name).ok()?, user.gid).ok()
    };
    let _ = nix::unistd::setgroups(&user.and_then(list).unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_spaces_and_parentheses() {
        let process =
            |pid, parent, zombie, name: &str| Some(Process { pid, parent, zombie, name: name.into() });
        assert_eq!(parse("42 (a) Z 1 (b) S 7 42 42 0 -1 4194560"), process(42, 7, false, "a) Z 1 (b"));
        assert_eq!(parse("43 (sh) Z 42 43 43"), process(43, 42, true, "sh"));
        assert_eq!(parse(""), None);
    }

    #[test]
    fn resident_memory_does_not_depend_on_the_page_size() {
        assert_eq!(resident_in("VmHWM:\t   70000 kB\nVmRSS:\t   65536 kB\nThreads:\t9\n"), Some(64 << 20));
        assert_eq!(resident_in("Name:\tkthreadd\n"), None);
    }
}
