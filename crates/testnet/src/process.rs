//! Looks up information about processes in /proc.

use std::path::Path;

/// Reads a file in /proc. Its text need not be UTF-8: a program's name may hold any bytes, and Linux
/// cuts it after 15 of them, even inside a character.
pub fn read_text(path: impl AsRef<Path>) -> Option<String> {
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned())
}

/// When a process started, in clock ticks since boot. Pids are reused, but a pid and a start time
/// together identify one process.
pub fn start_time(pid: u32) -> Option<u64> {
    let stat = read_text(format!("/proc/{pid}/stat"))?;
    // The second field is the program's name in parentheses. The name itself may contain spaces and
    // parentheses, so count the fields after the last closing parenthesis.
    let rest = stat.rsplit_once(')')?.1;
    rest.split_whitespace().nth(19)?.parse().ok()
}

/// Describes the local process that listens on `port`. Returns `None` if /proc does not show the
/// process to this user.
pub fn holder_of_port(protocol: &str, port: u16) -> Option<String> {
    let table = read_text(format!("/proc/net/{protocol}"))?;
    let wanted = format!(":{port:04X}");
    let inode = table.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let listens = protocol == "udp" || fields.get(3) == Some(&"0A");
        (fields.get(1)?.ends_with(&wanted) && listens).then(|| fields.get(9).map(ToString::to_string))?
    })?;
    let socket = format!("socket:[{inode}]");
    for process in std::fs::read_dir("/proc").ok()?.flatten() {
        let Some(pid) = process.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        if owns(&process.path(), &socket) {
            let command = read_text(process.path().join("cmdline")).unwrap_or_default().replace('\0', " ");
            return Some(format!("process {pid} \"{}\" listens on it", command.trim()));
        }
    }
    None
}

fn owns(process: &Path, socket: &str) -> bool {
    let Ok(files) = std::fs::read_dir(process.join("fd")) else { return false };
    files
        .flatten()
        .any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket))
}
