//! Reads CPU time, memory and disk usage from the operating system. Also provides a way to keep one
//! CPU core busy.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::hint::black_box;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Bytes per MiB.
pub(crate) const MIB: f64 = 1_048_576.0;

/// A child process that is killed on drop.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Removes a directory when this value is dropped, or when this process ends without dropping it.
pub(crate) struct Guard(Child);

impl Guard {
    /// Creates a guard that, on cleanup, first runs the command `stop` and then removes
    /// `directory`.
    pub(crate) fn of(directory: &Path, stop: &[&OsStr]) -> Result<Self, String> {
        // Start a shell that waits for this process to end, and then cleans up. The shell waits by
        // running `cat` on a pipe, which the system closes when this process ends. The shell has
        // its own process group, so that Ctrl-C does not kill it too.
        let mut command = Command::new("sh");
        command.args(["-c", r#"cat; "$@"; rm -rf "$0""#]).arg(directory).args(stop).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Self).map_err(|why| format!("sh: {why}"))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// The CPU time of a process in user and kernel mode.
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64, String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).map_err(|why| why.to_string())?;
    let fields: Vec<&str> = stat.rsplit_once(") ").map_or("", |(_, rest)| rest).split(' ').collect();
    // Add up the fields `utime` and `stime` (user and system CPU time), which count hundredths of a
    // second.
    let ticks: f64 = fields.iter().skip(11).take(2).filter_map(|field| field.parse::<f64>().ok()).sum();
    Ok(ticks / 100.0)
}

/// Resident memory of a process, in MiB.
pub(crate) fn resident_mib(pid: u32) -> Result<f64, String> {
    status_mib(pid, "VmRSS:")
}

/// The field `name` of `/proc/PID/status`, in MiB.
fn status_mib(pid: u32, name: &str) -> Result<f64, String> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).map_err(|why| why.to_string())?;
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let kib = line.and_then(|rest| rest.trim().split(' ').next()?.parse::<f64>().ok());
    Ok(kib.ok_or_else(|| format!("the process status has no {name}"))? / 1_024.0)
}

/// The peak resident memory of a process so far, in MiB.
pub(crate) fn peak_mib(pid: u32) -> Result<f64, String> {
    status_mib(pid, "VmHWM:")
}

/// How many MiB a process has read from files so far. Reads from the system's cache count too.
pub(crate) fn read_mib(pid: u32) -> Result<f64, String> {
    let path = format!("/proc/{pid}/io");
    let io = std::fs::read_to_string(&path).map_err(|why| format!("{path}: {why}"))?;
    let bytes = io.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<f64>().ok());
    Ok(bytes.ok_or_else(|| format!("{path} has no rchar"))? / MIB)
}

/// The size of the files in `directory`, in MiB. Includes removed files that process `pid` still
/// holds open.
pub(crate) fn occupied_mib(pid: u32, directory: &Path) -> f64 {
    let directory = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
    let descriptors = PathBuf::from(format!("/proc/{pid}/fd"));
    let is_inside = |link: &PathBuf| link.read_link().is_ok_and(|file| file.starts_with(&directory));
    // Each link in `/proc` stands for an open descriptor. The process may reuse a descriptor for
    // another file at any time. So check twice that the link points into `directory`: before
    // reading the file's size, and afterwards.
    let open = entries(&descriptors).filter(is_inside);
    let open = open.filter_map(|link| link.metadata().ok().filter(|_| is_inside(&link)));
    let files = entries(&directory).filter_map(|file| file.metadata().ok()).chain(open);
    let sizes: BTreeMap<u64, u64> = files.map(|file| (file.ino(), file.len())).collect();
    sizes.values().sum::<u64>() as f64 / MIB
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The size and path of each non-empty file in `directory` whose name ends with `ending`. The
/// largest file comes first.
pub(crate) fn files(directory: &Path, ending: &str) -> Vec<(u64, PathBuf)> {
    let named = entries(directory).filter(|path| path.to_string_lossy().ends_with(ending));
    let sized = named.filter_map(|path| Some((path.metadata().ok()?.len(), path)));
    let mut files: Vec<_> = sized.filter(|(size, _)| *size > 0).collect();
    files.sort();
    files.reverse();
    files
}

/// Waits for `child` to exit. Returns the elapsed seconds and the child's peak resident memory in
/// MiB.
///
/// # Errors
/// If the process fails.
pub(crate) fn peak(child: Child) -> Result<(f64, f64), String> {
    watch(child, |_| {})
}

/// Like [`peak`], and shows the child's resident memory in MiB to `see` every few milliseconds.
pub(crate) fn watch(child: Child, mut see: impl FnMut(f64)) -> Result<(f64, f64), String> {
    const INTERVAL: Duration = Duration::from_millis(2);
    let (mut child, start, mut peak) = (Running(child), Instant::now(), 0.0);
    loop {
        // Once the process has ended, its status has no `VmHWM` line, so `peak` keeps its last
        // value.
        peak = peak_mib(child.0.id()).unwrap_or(peak);
        resident_mib(child.0.id()).into_iter().for_each(&mut see);
        match child.0.try_wait().map_err(|why| why.to_string())? {
            None => std::thread::sleep(INTERVAL),
            Some(status) if status.success() => return Ok((start.elapsed().as_secs_f64(), peak)),
            Some(status) => return Err(format!("a measured command failed: {status}")),
        }
    }
}

/// The total size of the files under `directory`, in MiB. Files that disappear during the scan
/// count as 0.
pub(crate) fn disk_mib(directory: &Path) -> f64 {
    let Ok(entries) = std::fs::read_dir(directory) else { return 0.0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(data) if data.is_dir() => disk_mib(&entry.path()),
            Ok(data) => data.len() as f64 / MIB,
            Err(_) => 0.0,
        })
        .sum()
}

/// Kills a process with SIGKILL.
pub(crate) fn kill_at_once(pid: u32) -> Result<(), String> {
    send(pid, Signal::SIGKILL)
}

/// Sends a signal to a process.
pub(crate) fn send(pid: u32, signal: Signal) -> Result<(), String> {
    let pid = i32::try_from(pid).map_err(|why| why.to_string())?;
    kill(Pid::from_raw(pid), signal).map_err(|why| why.to_string())
}

/// A thread that keeps one core busy until it is dropped.
pub(crate) struct Spinner {
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Spinner {
    pub(crate) fn start() -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let seen = over.clone();
        let spin = move || {
            let mut count = 0u64;
            while !seen.load(Ordering::Relaxed) {
                count = black_box(count).wrapping_add(1);
            }
        };
        Self { over, thread: Some(std::thread::spawn(spin)) }
    }
}

impl Drop for Spinner {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
