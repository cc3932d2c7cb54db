//! The protocol between CLI commands and a testnet's supervisor, the process that runs the
//! replicas. They talk over a socket in the testnet's directory. Each request and each answer is
//! one line of JSON.

use crate::failure::{Failure, Result};
use crate::testnet::links::{LinkState, Rule};
use quorate_types::ErrorCode;
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the supervisor may take to answer. The answer to `Down` takes longest, since the
/// supervisor first stops all replicas.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// A request to the supervisor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "do")]
pub(crate) enum Request {
    Status,
    Signal {
        node: usize,
        signal: String,
    },
    Start {
        node: usize,
    },
    Restart {
        node: usize,
    },
    /// Injects the network fault `rule` into links between replicas. `directions` lists the links
    /// as (sender, receiver) pairs.
    Link {
        directions: Vec<(usize, usize)>,
        rule: Rule,
    },
    /// Removes all injected faults from the links between the replicas.
    Heal,
    Down,
}

/// The supervisor's answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) error: Option<String>,
    /// True if a valid request failed because a replica could not be started.
    #[serde(default)]
    pub(crate) not_started: bool,
    pub(crate) nodes: Vec<NodeState>,
    /// The state of the links between the replicas. Empty unless the testnet was started with
    /// `--links`.
    #[serde(default)]
    pub(crate) links: Vec<LinkState>,
}

/// The state of one replica's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeState {
    pub(crate) name: String,
    /// `running`, `paused` or `down`.
    pub(crate) state: String,
    pub(crate) pid: Option<u32>,
    pub(crate) since_ms: u64,
    /// How the process ended. Empty unless the process is down.
    pub(crate) ended: String,
}

/// The lock that a supervisor holds on its directory. The file contains the supervisor's pid and
/// start time.
pub(crate) struct Lock {
    _file: File,
}

fn lock_path(dir: &Path) -> PathBuf {
    dir.join("testnet.lock")
}

impl Lock {
    /// Locks `dir`, and writes this process's pid and start time to the lock file.
    pub(crate) fn take(dir: &Path) -> Result<Self> {
        let path = lock_path(dir);
        let io = |error: std::io::Error| Failure::io(&path, &error);
        let mut file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path).map_err(io)?;
        if file.try_lock().is_err() {
            return Err(Failure::new(ErrorCode::StoreLocked)
                .what(format!("the testnet in {} is up already", dir.display()))
                .why(format!("its supervisor is process {}", holder(dir).unwrap_or_default()))
                .fix(format!("quorate testnet down {}", dir.display())));
        }
        let pid = std::process::id();
        let started = crate::process::start_time(pid).unwrap_or_default();
        file.set_len(0).and_then(|()| file.rewind()).map_err(io)?;
        write!(file, "{pid} {started}").and_then(|()| file.sync_all()).map_err(io)?;
        Ok(Self { _file: file })
    }
}

/// Whether a supervisor holds the lock on `dir`.
pub(crate) fn is_up(dir: &Path) -> bool {
    let Ok(file) = File::open(lock_path(dir)) else { return false };
    match file.try_lock_shared() {
        Ok(()) => false,
        Err(std::fs::TryLockError::WouldBlock) => true,
        Err(std::fs::TryLockError::Error(_)) => false,
    }
}

fn holder(dir: &Path) -> Option<String> {
    let mut text = String::new();
    File::open(lock_path(dir)).ok()?.read_to_string(&mut text).ok()?;
    text.split_whitespace().next().map(ToOwned::to_owned)
}

/// Calls `work` with a short path to the testnet's socket. Unix socket paths are limited to about
/// 100 bytes, but `dir` can be longer. So this function opens `dir` and builds a path through
/// /proc/self/fd.
pub(crate) fn with_socket_path<R>(dir: &Path, work: impl FnOnce(&Path) -> R) -> std::io::Result<R> {
    let handle = File::open(dir)?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/control.sock", handle.as_raw_fd()));
    Ok(work(&path))
}

fn connect(dir: &Path) -> std::io::Result<UnixStream> {
    with_socket_path(dir, |path| UnixStream::connect(path))?
}

/// Sends `request` to the supervisor of the testnet in `dir`, and returns the answer.
pub(crate) fn ask(dir: &Path, request: &Request) -> Result<Reply> {
    let stream = connect(dir).map_err(|_| {
        Failure::new(ErrorCode::NotRunning)
            .what(format!("the testnet in {} is not running", dir.display()))
            .fix(format!("quorate testnet up {}", dir.display()))
    })?;
    let io = |error: std::io::Error| Failure::io(&dir.join("control.sock"), &error);
    stream.set_read_timeout(Some(ANSWER_LIMIT)).map_err(io)?;
    let text = serde_json::to_string(request).expect("a request must have a JSON form");
    writeln!(&stream, "{text}").map_err(io)?;
    let mut line = String::new();
    BufReader::new(&stream).read_line(&mut line).map_err(io)?;
    let reply: Reply = serde_json::from_str(&line).map_err(|error| {
        Failure::input("the supervisor's answer cannot be read", error.to_string())
            .fix("stop the testnet with the version of quorate that started it")
    })?;
    match reply.error {
        Some(why) if reply.not_started => Err(Failure::new(ErrorCode::Io)
            .what("the replica does not run")
            .why(why)
            .fix("correct this error, then start the replica: quorate testnet start NODE")),
        Some(why) => {
            Err(Failure::new(ErrorCode::Usage).what("the testnet's supervisor refused the request").why(why))
        }
        None => Ok(reply),
    }
}
