//! The supervisor of a testnet runs the replicas as child processes. At startup, each replica asks
//! the kernel for a SIGKILL when its parent thread exits. The replicas therefore never outlive the
//! supervisor, even if the supervisor is killed.
//!
//! Each child has its own process group, so Ctrl-C reaches only the supervisor. The supervisor
//! restarts a replica only when a command asks for a restart. The supervisor never signals a child
//! after reaping it, because another process may have reused the pid.

use crate::control::{Lock, NodeState, Reply, Request};
use crate::error::{Error, Result};
use crate::layout::Testnet;
use crate::links::Links;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_types::time::millis;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// The delay between SIGTERM and SIGKILL when stopping a replica.
const STOP_LIMIT: Duration = Duration::from_secs(5);
/// How long to wait for a request after a client connects to the control socket.
const REQUEST_LIMIT: Duration = Duration::from_secs(2);

struct Replica {
    name: String,
    child: Option<Child>,
    paused: bool,
    since: Instant,
    ended: String,
}

/// Why the supervisor stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ended {
    /// `testnet down` asked the supervisor to stop.
    Asked,
    /// The supervisor received a signal. The field is the signal number.
    Signal(i32),
}

/// The replicas of the testnet in one directory.
pub struct Supervisor {
    dir: PathBuf,
    /// The path of this program's executable, from which the supervisor starts replicas. If a build
    /// replaces the file while the testnet runs, replicas that start afterwards run the new build.
    program: PathBuf,
    replicas: Vec<Replica>,
    /// The simulated links between the replicas. `None` without `--links`.
    links: Option<Links>,
    socket: UnixListener,
    _lock: Lock,
}

impl Supervisor {
    /// Locks the testnet's directory and starts the replicas. If the list `only` is not empty, just
    /// the replicas with those indices start. If `links` is true, the replicas reach each other
    /// over simulated links. Call this function on the main thread, since the kernel kills the
    /// replicas when the thread that started them ends.
    ///
    /// # Errors
    /// If the testnet is up already, or if a socket or a process cannot be created.
    pub async fn start(dir: &Path, testnet: &Testnet, only: &[usize], links: bool) -> Result<Self> {
        if let Some(none) = only.iter().find(|index| **index >= testnet.node.len()) {
            return Err(Error::NoReplica { index: *none, replicas: testnet.node.len() });
        }
        let lock = Lock::take(dir)?;
        let path = dir.join("control.sock");
        let io = |error: std::io::Error| Error::io(&path, error);
        let _ = std::fs::remove_file(&path);
        let socket = quorate_system::with_short_path(dir, |dir| UnixListener::bind(dir.join("control.sock")))
            .map_err(io)?;
        let replica = |name: &str| Replica {
            name: name.to_owned(),
            child: None,
            paused: false,
            since: Instant::now(),
            ended: "not started".to_owned(),
        };
        let replicas = testnet.node.iter().map(|place| replica(&place.name)).collect();
        let links = match links {
            false => None,
            true => Some(Links::start(testnet).await.map_err(io)?),
        };
        let program = std::env::current_exe().map_err(|error| Error::Spawn(error.to_string()))?;
        let mut supervisor = Self { dir: dir.to_owned(), program, replicas, links, socket, _lock: lock };
        for index in 0..testnet.node.len() {
            if only.is_empty() || only.contains(&index) {
                supervisor.spawn(index).map_err(Error::Spawn)?;
            }
        }
        Ok(supervisor)
    }

    fn spawn(&mut self, index: usize) -> Result<(), String> {
        let node = Testnet::node_dir(&self.dir, index);
        let replica = &mut self.replicas[index];
        if replica.child.is_some() {
            return Err(format!("{} is already running", replica.name));
        }
        let log = OpenOptions::new().create(true).append(true).open(node.join("node.log"));
        let log: File = log.map_err(|error| format!("{}: {error}", node.join("node.log").display()))?;
        let child = Command::new(program_at(&self.program))
            .envs(self.links.as_ref().map(|links| links.environment(index)))
            // Commands read the log, so it must have no colour.
            .env_remove("CLICOLOR_FORCE")
            .args(["node", "run", "--with-parent", &std::process::id().to_string(), "--dir"])
            .arg(&node)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(0)
            .spawn()
            .map_err(|error| format!("{} cannot be started: {error}", replica.name))?;
        replica.child = Some(child);
        replica.paused = false;
        replica.since = Instant::now();
        Ok(())
    }

    /// Records which children have ended, and how.
    fn reap(&mut self) {
        for replica in &mut self.replicas {
            let Some(child) = &mut replica.child else { continue };
            if let Ok(Some(status)) = child.try_wait() {
                replica.ended = describe(status);
                replica.child = None;
                replica.paused = false;
                replica.since = Instant::now();
            }
        }
    }

    /// Answers requests, and stops all replicas before returning. Returns when the `until` future
    /// completes, or when a `Down` request or a stop signal arrives.
    ///
    /// # Errors
    /// Says what stopped the supervisor before `until` completed.
    ///
    /// # Panics
    /// If the runtime cannot report signals.
    pub async fn serve<T>(mut self, until: impl Future<Output = T>) -> Result<T, Ended> {
        tokio::pin!(until);
        let mut interrupt = signal(SignalKind::interrupt()).expect("the system must report signals");
        let mut terminate = signal(SignalKind::terminate()).expect("the system must report signals");
        let mut hang_up = signal(SignalKind::hangup()).expect("the system must report signals");
        let mut child = signal(SignalKind::child()).expect("the system must report signals");
        let ended = loop {
            tokio::select! {
                done = &mut until => break Ok(done),
                _ = interrupt.recv() => break Err(Ended::Signal(2)),
                _ = terminate.recv() => break Err(Ended::Signal(15)),
                _ = hang_up.recv() => break Err(Ended::Signal(1)),
                _ = child.recv() => self.reap(),
                accepted = self.socket.accept() => match accepted {
                    Ok((stream, _)) => if self.answer(stream).await {
                        break Err(Ended::Asked);
                    },
                    // Perhaps too many files are open.
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                },
            }
        };
        tokio::select! {
            () = self.stop_all() => {}
            // If SIGINT or SIGTERM arrives while the replicas are stopping, kill them at once.
            _ = interrupt.recv() => self.kill_all(),
            _ = terminate.recv() => self.kill_all(),
        }
        let _ = std::fs::remove_file(self.dir.join("control.sock"));
        ended
    }

    /// Answers one request. Returns `true` if the request is `Down`, which means that the
    /// supervisor must stop. The reply to `Down` is sent only after all replicas have stopped.
    async fn answer(&mut self, stream: UnixStream) -> bool {
        let (read, mut write) = stream.into_split();
        let mut line = String::new();
        let asked = tokio::time::timeout(REQUEST_LIMIT, BufReader::new(read).read_line(&mut line)).await;
        self.reap();
        let request = match asked {
            Ok(Ok(_)) => serde_json::from_str::<Request>(&line).map_err(|error| error.to_string()),
            _ => Err("no request came".to_owned()),
        };
        let mut down = false;
        let to_start = match request {
            Ok(Request::Start { node } | Request::Restart { node }) => Some(node),
            _ => None,
        };
        let done = match request {
            Ok(Request::Status) => Ok(()),
            Ok(Request::Signal { node, signal }) => self.signal(node, &signal).await,
            Ok(Request::Start { node }) => self.known(node).and_then(|()| self.spawn(node)),
            Ok(Request::Restart { node }) => self.restart(node).await,
            Ok(Request::Link { directions, rule }) => {
                self.known_links().and_then(|links| links.set(&directions, rule))
            }
            Ok(Request::Heal) => self.known_links().map(Links::heal),
            Ok(Request::Down) => {
                down = true;
                self.stop_all().await;
                Ok(())
            }
            Err(why) => Err(why),
        };
        let links = self.links.as_ref().map(Links::states).unwrap_or_default();
        let is_down = |node: usize| self.replicas.get(node).is_some_and(|replica| replica.child.is_none());
        let not_started = done.is_err() && to_start.is_some_and(is_down);
        let reply = Reply { error: done.err(), not_started, nodes: self.states(), links };
        let text = serde_json::to_string(&reply).expect("a reply must have a JSON form") + "\n";
        // Ignore write errors: the requester may have exited without waiting for the reply.
        let _ = write.write_all(text.as_bytes()).await;
        down
    }

    fn known_links(&self) -> Result<&Links, String> {
        self.links.as_ref().ok_or_else(|| "the testnet was started without --links".to_owned())
    }

    fn known(&self, node: usize) -> Result<(), String> {
        match self.replicas.get(node) {
            Some(_) => Ok(()),
            None => Err(format!(
                "there is no replica {node}; this testnet has the replicas 0 to {}",
                self.replicas.len() - 1
            )),
        }
    }

    async fn signal(&mut self, node: usize, name: &str) -> Result<(), String> {
        self.known(node)?;
        let replica = &mut self.replicas[node];
        let which: Signal = format!("SIG{name}").parse().map_err(|_| format!("{name} is not a signal"))?;
        // The signal cannot reach an unrelated process. `Child::id` returns a pid only until the
        // child is reaped, and the system does not reuse the pid before then.
        let pid =
            replica.child.as_ref().and_then(Child::id).ok_or_else(|| format!("{} is down", replica.name))?;
        kill(Pid::from_raw(i32::try_from(pid).map_err(|error| error.to_string())?), which)
            .map_err(|error| error.to_string())?;
        match which {
            Signal::SIGSTOP => replica.paused = true,
            Signal::SIGCONT => replica.paused = false,
            // Wait until the replica has ended, so that the next status shows it as down.
            Signal::SIGKILL => stop(replica).await,
            _ => {}
        }
        Ok(())
    }

    async fn restart(&mut self, node: usize) -> Result<(), String> {
        self.known(node)?;
        stop(&mut self.replicas[node]).await;
        self.spawn(node)
    }

    async fn stop_all(&mut self) {
        for replica in &self.replicas {
            terminate(replica);
        }
        for replica in &mut self.replicas {
            stop(replica).await;
        }
    }

    fn kill_all(&mut self) {
        for replica in &mut self.replicas {
            if let Some(child) = &mut replica.child {
                let _ = child.start_kill();
            }
        }
    }

    fn states(&self) -> Vec<NodeState> {
        let state = |replica: &Replica| NodeState {
            name: replica.name.clone(),
            state: match &replica.child {
                None => "down".to_owned(),
                Some(_) if replica.paused => "paused".to_owned(),
                Some(_) => "running".to_owned(),
            },
            pid: replica.child.as_ref().and_then(Child::id),
            since_ms: millis(replica.since.elapsed()),
            ended: if replica.child.is_some() { String::new() } else { replica.ended.clone() },
        };
        self.replicas.iter().map(state).collect()
    }
}

/// The executable from which to start a replica. Normally returns `path`, so a replica that
/// restarts after a rebuild runs the new build. If the file is missing, returns the executable that
/// this process is running.
fn program_at(path: &Path) -> PathBuf {
    if path.exists() { path.to_owned() } else { quorate_system::this_program() }
}

/// Asks `replica` to exit. Also sends SIGCONT, because a paused replica cannot handle SIGTERM.
fn terminate(replica: &Replica) {
    let pid = replica.child.as_ref().and_then(Child::id).and_then(|pid| i32::try_from(pid).ok());
    if let Some(pid) = pid.map(Pid::from_raw) {
        let _ = kill(pid, Signal::SIGTERM);
        let _ = kill(pid, Signal::SIGCONT);
    }
}

async fn stop(replica: &mut Replica) {
    terminate(replica);
    let Some(mut child) = replica.child.take() else { return };
    let status = match tokio::time::timeout(STOP_LIMIT, child.wait()).await {
        Ok(status) => status,
        Err(_) => {
            let _ = child.start_kill();
            child.wait().await
        }
    };
    replica.ended = status.map_or_else(|error| error.to_string(), describe);
    replica.paused = false;
    replica.since = Instant::now();
}

fn describe(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit {code}"),
        (None, Some(number)) => match Signal::try_from(number) {
            Ok(name) => format!("killed by {name}"),
            Err(_) => format!("killed by signal {number}"),
        },
        (None, None) => "ended".to_owned(),
    }
}
