//! The protocol between CLI commands and a testnet's supervisor, the process that runs the
//! replicas. They talk over a socket in the testnet's directory. Each request and each answer is
//! one line of JSON.

use crate::error::{Error, Result};
use crate::links::{LinkState, Rule};
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the supervisor may take to answer. The answer to `Down` takes longest, since the
/// supervisor first stops all replicas.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// A request to the supervisor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "do")]
#[non_exhaustive]
pub enum Request {
    /// Changes nothing. Like every request, it is answered with the state of replicas and links.
    Status,
    /// Sends the replica with the index `node` a signal, named without `SIG`, such as `KILL`.
    Signal { node: usize, signal: String },
    /// Starts a replica that is down.
    Start { node: usize },
    /// Stops a replica with SIGTERM, and starts it again.
    Restart { node: usize },
    /// Injects the network fault `rule` into links between replicas. `directions` lists the links
    /// as (sender, receiver) pairs.
    Link { directions: Vec<(usize, usize)>, rule: Rule },
    /// Removes all injected faults from the links between the replicas.
    Heal,
    /// Stops all replicas, and then the supervisor.
    Down,
}

/// The supervisor's answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Reply {
    /// Why the request failed, if it did.
    pub error: Option<String>,
    /// True if a valid request failed because a replica could not be started.
    #[serde(default)]
    pub not_started: bool,
    /// The state of each replica after the request.
    pub nodes: Vec<NodeState>,
    /// The state of the links between the replicas. Empty unless the testnet was started with
    /// `--links`.
    #[serde(default)]
    pub links: Vec<LinkState>,
}

/// The state of one replica's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeState {
    /// The replica's name.
    pub name: String,
    /// `running`, `paused` or `down`.
    pub state: String,
    /// `None` if the process is down.
    pub pid: Option<u32>,
    /// Time since the process started or ended.
    pub since_ms: u64,
    /// How the process ended. Empty unless the process is down.
    pub ended: String,
}

/// The lock that a supervisor holds on its directory. The file contains the supervisor's pid.
pub(crate) struct Lock {
    _file: File,
}

fn lock_path(dir: &Path) -> PathBuf {
    dir.join("testnet.lock")
}

impl Lock {
    /// Locks `dir`, and writes this process's pid to the lock file.
    pub(crate) fn take(dir: &Path) -> Result<Self> {
        let path = lock_path(dir);
        let io = |error: std::io::Error| Error::io(&path, error);
        let mut file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path).map_err(io)?;
        if file.try_lock().is_err() {
            return Err(Error::AlreadyUp {
                dir: dir.to_owned(),
                supervisor: holder(dir).unwrap_or_default(),
            });
        }
        file.set_len(0).and_then(|()| file.rewind()).map_err(io)?;
        write!(file, "{}", std::process::id()).and_then(|()| file.sync_all()).map_err(io)?;
        Ok(Self { _file: file })
    }
}

/// Whether a supervisor holds the lock on `dir`.
pub fn is_up(dir: &Path) -> bool {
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

fn connect(dir: &Path) -> std::io::Result<UnixStream> {
    quorate_system::with_short_path(dir, |dir| UnixStream::connect(dir.join("control.sock")))
}

/// Sends `request` to the supervisor of the testnet in `dir`, and returns the answer.
///
/// # Errors
/// If no supervisor runs in `dir`, or if it cannot do what `request` asks.
pub fn ask(dir: &Path, request: &Request) -> Result<Reply> {
    let stream = connect(dir).map_err(|_| Error::NotRunning { dir: dir.to_owned() })?;
    let io = |error: std::io::Error| Error::io(&dir.join("control.sock"), error);
    stream.set_read_timeout(Some(ANSWER_LIMIT)).map_err(io)?;
    let text = serde_json::to_string(request).expect("a request must have a JSON form");
    writeln!(&stream, "{text}").map_err(io)?;
    let mut line = String::new();
    BufReader::new(&stream).read_line(&mut line).map_err(io)?;
    let reply: Reply =
        serde_json::from_str(&line).map_err(|error| Error::BadAnswer { why: error.to_string() })?;
    match reply.error {
        Some(why) if reply.not_started => Err(Error::NotStarted { why }),
        Some(why) => Err(Error::Refused { why }),
        None => Ok(reply),
    }
}
