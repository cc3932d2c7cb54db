//! Runs a fresh testnet, puts a load on it, and verifies the ledgers afterwards.

use crate::processes::{Guard, Running};
use crate::standard::Case;
use quorate_client::{Client, Session};
use quorate_crypto::Ed25519Signer;
use serde_json::Value;
use std::cell::Cell;
use std::fmt;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The figures of one run.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    /// Transactions per second.
    pub(crate) throughput: f64,
    /// The median latency in milliseconds, from signing a transaction until its receipt is
    /// verified.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    /// CPU seconds of all replicas per 1,000 transactions.
    pub(crate) cpu: f64,
    /// A lower bound for `cpu`: CPU seconds per 1,000 transactions if the replicas did nothing but
    /// verify each client signature once, in large batches.
    pub(crate) floor: f64,
    /// Transactions per block.
    pub(crate) per_block: f64,
    /// How many times per second the disk can write and sync 4 KiB.
    pub(crate) syncs: f64,
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { throughput, p50, p99, cpu, floor, per_block, syncs } = self;
        write!(
            f,
            "{throughput:>7.0} tx/s  p50 {p50:.1} ms  p99 {p99:.1} ms  cpu {cpu:.3} (floor {floor:.3})"
        )?;
        write!(f, "  {per_block:.0} tx/block  disk {syncs:.0} syncs/s")
    }
}

/// The load that the clients generate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) clients: u32,
    /// Bytes per value.
    pub(crate) size: u32,
    /// How many different keys the clients use to sign their transactions.
    pub(crate) keys: u32,
    /// How many times each transaction appends to a topic. If `None`, each transaction puts one
    /// value.
    pub(crate) appends: Option<u32>,
    /// If set, the clients read instead of writing. The value names the consistency level of the
    /// reads.
    pub(crate) reads: Option<&'static str>,
}

/// How long a member may take to stop, or to start with a large state.
pub(crate) const START_TIME_LIMIT: Duration = Duration::from_secs(300);

/// The whole response to a GET request.
fn get(api: SocketAddr, path: &str, limit: Duration) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(api)?;
    stream.set_read_timeout(Some(limit))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {api}\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Whether the replica at `api` can take transactions. Sleeps briefly before it returns false, so
/// that callers can poll in a plain loop.
pub(crate) fn is_ready(api: SocketAddr) -> bool {
    const INTERVAL: Duration = Duration::from_millis(2);
    let ready =
        get(api, "/readyz", Duration::from_secs(1)).is_ok_and(|answer| answer.starts_with("HTTP/1.1 200"));
    if !ready {
        std::thread::sleep(INTERVAL);
    }
    ready
}

/// The last block that the replica at `api` has executed, if it answers.
pub(crate) fn executed(api: SocketAddr) -> Option<u64> {
    gauge(api, "quorate_consensus_sequence_executed")
}

/// The value of the metric `name` of the replica at `api`, if it answers.
pub(crate) fn gauge(api: SocketAddr, name: &str) -> Option<u64> {
    let metrics = get(api, "/metrics", Duration::from_secs(1)).ok()?;
    let line = metrics.lines().find(|line| line.starts_with(name))?;
    line.rsplit(' ').next()?.parse().ok()
}

/// Returns `count` loopback addresses whose ports were free during the call.
pub(crate) fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, String> {
    // Keep every socket open until all ports are chosen, so that the system cannot assign the same
    // port twice.
    let held = (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>();
    let held = held.map_err(|why| why.to_string())?;
    held.iter().map(|socket| socket.local_addr().map_err(|why| why.to_string())).collect()
}

/// A testnet in a temporary directory. Its replicas stop when this value is dropped. They also stop
/// if this process dies before it can drop the value.
pub(crate) struct Net<'p> {
    program: &'p Path,
    members: u16,
    _guard: Guard,
    pub(crate) place: tempfile::TempDir,
}

impl<'p> Net<'p> {
    /// Creates the testnet without starting it. The ledger is open: clients may send transactions
    /// without being registered.
    pub(crate) fn new(program: &'p Path, members: u16) -> Result<Self, String> {
        Self::with(program, members, &["--open"])
    }

    /// Creates the testnet without starting it, passing `options` to `testnet new`.
    pub(crate) fn with(program: &'p Path, members: u16, options: &[&str]) -> Result<Self, String> {
        let place = tempfile::tempdir().map_err(|why| why.to_string())?;
        let down = [program.as_os_str(), "testnet".as_ref(), "down".as_ref(), place.path().as_ref()];
        let net = Self { program, members, _guard: Guard::of(place.path(), &down)?, place };
        let members = members.to_string();
        net.run(&[&["testnet", "new", ".", "-n", &members, "--base-port", "0"], options].concat())?;
        Ok(net)
    }
}

impl Net<'_> {
    /// Runs a command in the testnet's directory and waits for it.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<Value, String> {
        let output = self.output(arguments)?;
        if !output.status.success() {
            return Err(format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)));
        }
        Ok(serde_json::from_slice(&output.stdout).unwrap_or(Value::Null))
    }

    fn output(&self, arguments: &[&str]) -> Result<Output, String> {
        self.command(arguments).output().map_err(|why| why.to_string())
    }

    /// Starts a command in the testnet's directory.
    pub(crate) fn spawn(&self, arguments: &[&str]) -> Result<Child, String> {
        let mut command = self.command(arguments);
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().map_err(|why| why.to_string())
    }

    /// Starts a stopped member directly, as a child process of the calling thread. This bypasses
    /// the supervisor that normally runs the testnet's replicas, so the supervisor does not know
    /// about the child.
    pub(crate) fn spawn_member(&self, member: usize) -> Result<Running, String> {
        self.spawn_node(&self.path(member, ""))
    }

    /// Like [`Net::spawn_member`], for the node in any `folder`.
    pub(crate) fn spawn_node(&self, folder: &Path) -> Result<Running, String> {
        let log = std::fs::File::options().create(true).append(true).open(folder.join("node.log"));
        let mut command = self.command(&["node", "run", "--with-parent", &std::process::id().to_string()]);
        command.arg("--dir").arg(folder);
        command.stdout(Stdio::null()).stderr(log.map_err(|why| why.to_string())?);
        command.spawn().map(Running).map_err(|why| why.to_string())
    }

    /// The path of `name` in a member's directory.
    pub(crate) fn path(&self, member: usize, name: &str) -> PathBuf {
        self.place.path().join(format!("node{member}/{name}"))
    }

    /// Adds lines to the configuration of every member.
    pub(crate) fn configure(&self, lines: &str) -> Result<(), String> {
        (0..usize::from(self.members)).try_for_each(|member| {
            let path = self.path(member, "quorate.toml");
            let text = std::fs::read_to_string(&path).map_err(|why| why.to_string())?;
            std::fs::write(&path, text + lines).map_err(|why| why.to_string())
        })
    }

    /// Whether a member's store begins with block 1. After a fetched state, that takes a while.
    pub(crate) fn has_first_block(&self, member: usize) -> bool {
        !self.path(member, "data/blocks/base").exists()
    }

    /// A member's metrics, as text.
    pub(crate) fn metrics(&self, member: usize) -> Result<String, String> {
        get(self.api(member)?, "/metrics", START_TIME_LIMIT).map_err(|why| format!("member {member}: {why}"))
    }

    /// A command for the testnet's directory that writes JSON and no notes.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        self.plain_command(&[&["-o", "json", "-q"], arguments].concat())
    }

    pub(crate) fn plain_command(&self, arguments: &[&str]) -> Command {
        self.in_place(Command::new(self.program), arguments)
    }

    /// Like [`Net::command`], for a process that ends at the latest with the calling thread.
    pub(crate) fn bound_command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(self.program).args(["-o", "json", "-q"]);
        self.in_place(command, arguments)
    }

    fn in_place(&self, mut command: Command, arguments: &[&str]) -> Command {
        command.current_dir(self.place.path()).stdin(Stdio::null()).args(arguments);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("QUORATE_")) {
            command.env_remove(name);
        }
        command
    }

    /// Returns a client that signs with the testnet's client key.
    pub(crate) async fn client(&self) -> Result<Client, String> {
        self.client_of(0..usize::from(self.members)).await
    }

    /// Returns a client that talks only to `members`.
    pub(crate) async fn client_of(&self, members: impl IntoIterator<Item = usize>) -> Result<Client, String> {
        let endpoints = members.into_iter().map(|member| self.api(member).map(|api| format!("http://{api}")));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
        let place = self.place.path();
        let key = Ed25519Signer::read_file(&place.join("keys/client.pem"), None);
        let key = key.map_err(|why| why.to_string())?;
        let builder =
            Client::builder().genesis_file(place.join("genesis.toml")).map_err(|why| why.to_string())?;
        let client = builder.endpoints(endpoints).connect().await.map_err(|why| why.to_string())?;
        Ok(client.signing_as(key, Session::random()))
    }

    /// The process id of each running member.
    pub(crate) fn pids(&self) -> Result<Vec<Option<u32>>, String> {
        let status = self.run(&["testnet", "status", "."])?;
        let nodes = status["nodes"].as_array().ok_or("the testnet has no members")?;
        Ok(nodes.iter().map(|node| node["pid"].as_u64().and_then(|pid| u32::try_from(pid).ok())).collect())
    }

    /// The process id of a member. Fails if the member is not running.
    pub(crate) fn pid(&self, member: usize) -> Result<u32, String> {
        self.pids()?.get(member).copied().flatten().ok_or_else(|| format!("member {member} does not run"))
    }

    /// The address of a member's client API.
    pub(crate) fn api(&self, member: usize) -> Result<SocketAddr, String> {
        let path = self.place.path().join("testnet.toml");
        let text = std::fs::read_to_string(path).map_err(|why| why.to_string())?;
        let testnet: toml::Table = text.parse().map_err(|why: toml::de::Error| why.to_string())?;
        let api = testnet.get("node").and_then(|nodes| nodes.get(member)?.get("api")?.as_str());
        api.and_then(|api| api.parse().ok()).ok_or_else(|| format!("testnet.toml has no member {member}"))
    }

    /// Stops `member` and starts it again. Returns how many seconds the restarted member took to
    /// become ready for transactions.
    pub(crate) fn restart(&self, member: usize) -> Result<f64, String> {
        self.stop(member)?;
        self.start(member)
    }

    /// Stops a member as an operator does, with SIGTERM.
    pub(crate) fn stop(&self, member: usize) -> Result<(), String> {
        self.run(&["testnet", "kill", &member.to_string(), "--signal", "TERM"])?;
        let has_stopped = |net: &Self| net.pids().is_ok_and(|pids| pids.get(member) == Some(&None));
        self.wait_until("the member has stopped", START_TIME_LIMIT, has_stopped)
    }

    /// Starts `member`. Returns how many seconds it took to become ready for transactions.
    pub(crate) fn start(&self, member: usize) -> Result<f64, String> {
        let api = self.api(member)?;
        let start = Instant::now();
        self.run(&["testnet", "start", &member.to_string()])?;
        self.wait_until("the member is ready", START_TIME_LIMIT, |_| is_ready(api))?;
        Ok(start.elapsed().as_secs_f64())
    }

    /// Runs `quorate status`, and returns the status of all members. Ignores the command's exit
    /// code, which is nonzero whenever a member is not voting.
    fn status(&self) -> Result<Value, String> {
        let output = self.output(&["status"])?;
        serde_json::from_slice(&output.stdout).map_err(|why| why.to_string())
    }

    /// The numeric field `name`, such as `executed` or `epoch`, from the status of each member.
    pub(crate) fn statuses(&self, name: &str) -> Result<Vec<Option<u64>>, String> {
        let status = self.status()?;
        let nodes = status["nodes"].as_array().ok_or("the status has no members")?;
        Ok(nodes.iter().map(|node| node[name].as_u64()).collect())
    }

    /// The numeric field `name` from the status of `member`.
    pub(crate) fn status_of(&self, member: usize, name: &str) -> Result<u64, String> {
        let found = self.statuses(name)?.get(member).copied().flatten();
        found.ok_or_else(|| format!("member {member} reports no {name}"))
    }

    /// The status of each member that answers.
    fn members(&self) -> Result<Vec<Value>, String> {
        let status = self.status()?;
        let nodes = status["nodes"].as_array().ok_or("the status has no members")?;
        Ok(nodes.iter().filter(|node| node["view"].is_u64()).cloned().collect())
    }

    /// How many views have ended before their term.
    pub(crate) fn unplanned_view_changes(&self) -> usize {
        support::views::unplanned(self.place.path())
    }

    /// The current primary, as reported by the member with the highest view.
    pub(crate) fn primary(&self) -> Result<usize, String> {
        let members = self.members()?;
        let highest = members.iter().max_by_key(|node| node["view"].as_u64());
        let primary = highest.and_then(|node| node["primary"].as_u64()).ok_or("no member names a primary")?;
        usize::try_from(primary).map_err(|why| why.to_string())
    }

    /// The log lines that contain one of `words`, at most 40 from each member.
    pub(crate) fn logged(&self, words: &[&str]) -> String {
        const MAX_LINES: usize = 40;
        let mut found = String::new();
        for member in 0..self.members {
            let log = self.place.path().join(format!("node{member}/node.log"));
            let log = std::fs::read_to_string(log).unwrap_or_default();
            let matching = log.lines().filter(|line| words.iter().any(|word| line.contains(word)));
            matching.take(MAX_LINES).for_each(|line| found += &format!("node{member}  {line}\n"));
        }
        found
    }

    /// How many times a member has logged `event`.
    pub(crate) fn count_logged(&self, member: usize, event: &str) -> usize {
        let log = std::fs::read(self.path(member, "node.log")).unwrap_or_default();
        String::from_utf8_lossy(&log).matches(event).count()
    }

    /// Waits until `condition` holds. Fails once `limit` has elapsed.
    pub(crate) fn wait_until(
        &self,
        what: &str,
        limit: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let start = Instant::now();
        while !condition(self) {
            if start.elapsed() > limit {
                return Err(format!("gave up after {limit:?} of waiting until {what}"));
            }
        }
        Ok(())
    }

    /// The height up to which all `members` have executed. Returns `None` if their heights differ,
    /// or if any of them still has requests in its pool.
    fn common_height(&self, members: &[usize]) -> Option<u64> {
        let status = self.status().ok()?;
        let mut heights = members.iter().map(|member| {
            let node = &status["nodes"][*member];
            // Older programs report the size of the pool only as `custody`.
            let held = node["pool_requests"].as_u64().or(node["custody"].as_u64());
            node["executed"].as_u64().filter(|_| held.is_none_or(|held| held == 0))
        });
        let first = heights.next()??;
        heights.all(|height| height == Some(first)).then_some(first)
    }

    /// Waits until `members` have reached the same height and that height has stopped growing.
    /// Equal heights alone are not enough: in a benchmark that simulates an attack, the attacker's
    /// transactions may still commit after the attack has ended.
    pub(crate) fn settle(&self, members: &[usize]) -> Result<(), String> {
        let before = Cell::new(None);
        self.wait_until("all members stay at the same block", START_TIME_LIMIT, |net| {
            let height = net.common_height(members);
            height.is_some() && before.replace(height) == height
        })
    }

    /// Waits until `members` have executed the same blocks, and stops the testnet. Then checks each
    /// member's ledger from the genesis onwards, with `quorate verify`. Also replays the first
    /// member's ledger, and compares every other ledger with it.
    pub(crate) fn verify_ledgers(&self, members: &[usize]) -> Result<(), String> {
        self.settle(members)?;
        self.wait_until("all members have their old blocks", START_TIME_LIMIT, |net| {
            members.iter().all(|member| net.has_first_block(*member))
        })?;
        self.run(&["testnet", "down", "."])?;
        let Some((first, others)) = members.split_first() else { return Ok(()) };
        let blocks = self.verify(*first, &["--replay"])?["blocks"].clone();
        for other in others {
            let theirs = &self.verify(*other, &[])?["blocks"];
            if *theirs != blocks {
                return Err(format!("member {first} has {blocks} blocks, member {other} {theirs}"));
            }
            let (ours, theirs) = (format!("node{first}"), format!("node{other}"));
            self.run(&["--genesis", "genesis.toml", "verify", "compare", &ours, &theirs])?;
        }
        Ok(())
    }

    /// The result of `quorate verify` for a member's directory.
    pub(crate) fn verify(&self, member: usize, options: &[&str]) -> Result<Value, String> {
        let node = format!("node{member}");
        self.run(&[&["--genesis", "genesis.toml", "verify", &node], options].concat())
    }

    /// Puts a load on the testnet and measures it.
    pub(crate) fn measure(&self, load: &Load, duration: Duration) -> Result<Sample, String> {
        let (clients, size, keys) = (load.clients.to_string(), load.size.to_string(), load.keys.to_string());
        let duration = format!("{}s", duration.as_secs());
        let appends = load.appends.map(|count| count.to_string());
        let mut bench =
            vec!["tx", "bench", "--floor", "-c", &clients, "--size", &size, "--keys", &keys, "-d", &duration];
        bench.extend(appends.iter().flat_map(|count| ["--appends", count]));
        bench.extend(load.reads.iter().flat_map(|consistency| ["--reads", consistency]));
        let report = self.run(&bench)?;
        let number = |pointer: &str| {
            let found = report.pointer(pointer).and_then(Value::as_f64);
            found.ok_or_else(|| format!("the report has no {pointer}"))
        };
        Ok(Sample {
            throughput: number("/throughput")?,
            p50: number("/latency_ms/p50")?,
            p99: number("/latency_ms/p99")?,
            cpu: number("/replica_cpu_seconds_per_1000_txs")?,
            floor: f64::from(self.members) * 1_000.0 / number("/floor/verify_batch_per_core_s")?,
            per_block: number("/txs_per_block")?,
            syncs: number("/floor/syncs_per_s")?,
        })
    }
}

impl Drop for Net<'_> {
    fn drop(&mut self) {
        let _ = self.run(&["testnet", "down", "."]);
    }
}

/// Starts a fresh testnet, measures it once under the load that `case` describes, and verifies its
/// ledgers.
///
/// # Errors
/// If a command fails, a receipt does not verify, or two ledgers differ.
pub(crate) fn measure(program: &Path, case: &Case, duration: Duration) -> Result<Sample, String> {
    let net = Net::new(program, case.members)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let sample = net.measure(&case.load, duration)?;
    net.run(&["kv", "put", "last", "one", "--receipt", "receipt.json"])?;
    net.run(&["--genesis", "genesis.toml", "receipt", "verify", "receipt.json"])?;
    let members: Vec<usize> = (0..usize::from(case.members)).collect();
    net.verify_ledgers(&members)?;
    Ok(sample)
}
