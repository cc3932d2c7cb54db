//! The processes of one case of `quorate-bench age`, and its figures. Every wait has a limit.

use super::{MEMBERS, Plan};
use crate::net::{Net, executed, gauge, is_ready};
use crate::old_ledger::put;
use crate::processes::{Running, peak_mib};
use quorate_client::{Client, Outcome};
use quorate_types::Operations;
use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The member that is away, damaged or replaced.
pub(super) const ABSENT: usize = MEMBERS - 1;
/// The member that stops at the end of a case, so that commits need the one that has returned.
const SPARE: usize = ABSENT - 1;
/// How long one call to the ledger may take.
const CALL_LIMIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(super) struct Figure {
    pub(super) name: &'static str,
    pub(super) seconds: f64,
    /// `None` for the benchmark's own work.
    pub(super) peak_mib: Option<f64>,
}

impl Figure {
    pub(super) fn since(name: &'static str, start: Instant) -> Self {
        Self { name, seconds: start.elapsed().as_secs_f64(), peak_mib: None }
    }
}

struct Node {
    process: Running,
    folder: PathBuf,
    api: SocketAddr,
    started: Instant,
}

pub(super) struct Trial<'t> {
    pub(super) net: &'t Net<'t>,
    pub(super) figures: Vec<Figure>,
    plan: &'t Plan,
    /// The highest block that is known to exist.
    height: u64,
    client: Option<Client>,
    runtime: Runtime,
    nodes: BTreeMap<usize, Node>,
}

impl<'t> Trial<'t> {
    /// Starts nothing. The members of `net` have `height` blocks.
    pub(super) fn new(net: &'t Net<'t>, plan: &'t Plan, height: u64) -> Result<Self, String> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|why| why.to_string())?;
        Ok(Self { net, figures: Vec::new(), plan, height, client: None, runtime, nodes: BTreeMap::new() })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.net.place.path().join(name)
    }

    /// Polls until `holds` is true. Fails if a node ends. The pauses grow, to leave the cores to the nodes.
    fn until(&mut self, what: &str, mut holds: impl FnMut() -> Result<bool, String>) -> Result<(), String> {
        let (start, limit) = (Instant::now(), Duration::from_secs(self.plan.step_seconds));
        while !holds()? {
            for (member, node) in &mut self.nodes {
                if let Some(status) = node.process.0.try_wait().map_err(|why| why.to_string())? {
                    return Err(format!("member {member} ended ({status}) during the wait until {what}"));
                }
            }
            if start.elapsed() > limit {
                return Err(format!("gave up after {limit:?} of waiting until {what}"));
            }
            let pause = start.elapsed() / 50;
            std::thread::sleep(pause.clamp(Duration::from_millis(2), Duration::from_millis(100)));
        }
        Ok(())
    }

    /// Runs the command `line`, whose words contain no spaces. Returns its peak memory in MiB.
    pub(super) fn run(&mut self, line: &str) -> Result<f64, String> {
        let errors = self.path("command.log");
        let mut command = self.net.command(&Vec::from_iter(line.split(' ')));
        command.stdout(Stdio::null()).stderr(File::create(&errors).map_err(|why| why.to_string())?);
        let (mut child, mut peak) = (Running(command.spawn().map_err(|why| why.to_string())?), 0.0);
        self.until(&format!("`{line}` ends"), || {
            // A process that has ended shows no peak.
            peak = peak_mib(child.0.id()).unwrap_or(peak);
            match child.0.try_wait().map_err(|why| why.to_string())? {
                Some(status) if !status.success() => Err(format!(
                    "`{line}`: {status}: {}",
                    std::fs::read_to_string(&errors).unwrap_or_default()
                )),
                status => Ok(status.is_some()),
            }
        })?;
        Ok(peak)
    }

    /// Like [`Trial::run`], and records the command's time and memory.
    pub(super) fn measure(&mut self, name: &'static str, line: &str) -> Result<(), String> {
        let start = Instant::now();
        let peak_mib = Some(self.run(line)?);
        self.figures.push(Figure { peak_mib, ..Figure::since(name, start) });
        Ok(())
    }

    /// The command `line`, with the patience of a call to the ledger.
    pub(super) fn call(line: &str) -> String {
        format!("{line} --timeout {}s", CALL_LIMIT.as_secs())
    }

    /// Starts the node in `folder`, which listens at `api`.
    pub(super) fn start_in(&mut self, member: usize, folder: PathBuf, api: SocketAddr) -> Result<(), String> {
        let (started, process) = (Instant::now(), self.net.spawn_node(&folder)?);
        self.nodes.insert(member, Node { process, folder, api, started });
        Ok(())
    }

    pub(super) fn start(&mut self, member: usize) -> Result<(), String> {
        self.start_in(member, self.net.path(member, ""), self.net.api(member)?)
    }

    /// Starts the first `count` members, and lets them commit a block.
    pub(super) fn start_ledger(&mut self, count: usize) -> Result<(), String> {
        (0..count).try_for_each(|member| self.start(member))?;
        self.await_all()?;
        self.client = Some(self.runtime.block_on(self.net.client_of(0..SPARE))?.with_timeout(CALL_LIMIT));
        self.write()
    }

    /// Waits until all running nodes are ready.
    pub(super) fn await_all(&mut self) -> Result<(), String> {
        let apis = Vec::from_iter(self.nodes.values().map(|node| node.api));
        self.until("the members are ready", || Ok(apis.iter().copied().all(is_ready)))
    }

    /// Commits one more block.
    pub(super) fn write(&mut self) -> Result<(), String> {
        let client = self.client.as_ref().ok_or("the ledger does not run")?;
        let operations = Operations(vec![put(self.height)]);
        match self.runtime.block_on(client.execute(&operations)).map_err(|why| why.to_string())? {
            Outcome::Committed(done) if done.verified.height.get() > self.height => {
                self.height = done.verified.height.get();
                Ok(())
            }
            other => Err(format!("a write did not commit above block {}: {other}", self.height)),
        }
    }

    /// Runs the command `line`, which changes the members. Then writes until the next epoch has a block,
    /// because an idle ledger would take a minute for that.
    pub(super) fn change_members(&mut self, line: &str) -> Result<(), String> {
        self.run(&Self::call(line))?;
        self.write()?;
        let end = self.height.next_multiple_of(self.plan.checkpoint_every);
        while self.height <= end {
            self.write()?;
        }
        Ok(())
    }

    /// Waits until `member` has executed all blocks, and records its time and memory since its start.
    pub(super) fn catches_up(&mut self, name: &'static str, member: usize) -> Result<(), String> {
        self.measure_node(name, member, |_| true)
    }

    /// Like [`Trial::catches_up`], but `member` must also be ready. Then checks that it really votes.
    pub(super) fn votes(&mut self, name: &'static str, member: usize) -> Result<(), String> {
        self.measure_node(name, member, is_ready)?;
        self.nodes.remove(&SPARE);
        self.write().map_err(|why| format!("member {member} is ready, but with its vote, {why}"))
    }

    /// Waits until the absent member has fetched and indexed all old blocks. It must have caught up.
    pub(super) fn has_history(&mut self, name: &'static str) -> Result<(), String> {
        let net = self.net;
        // Right after a fetched state, the metric may not show the gap yet.
        self.measure_node(name, ABSENT, |api| {
            net.has_first_block(ABSENT) && gauge(api, "quorate_history_missing_blocks") == Some(0)
        })
    }

    fn measure_node(
        &mut self,
        name: &'static str,
        member: usize,
        is_done: impl Fn(SocketAddr) -> bool,
    ) -> Result<(), String> {
        let node = self.nodes.get(&member).ok_or_else(|| format!("member {member} does not run"))?;
        let (pid, api, started, height) = (node.process.0.id(), node.api, node.started, self.height);
        self.until(&format!("\"{name}\""), || Ok(is_done(api) && executed(api) >= Some(height)))?;
        self.figures.push(Figure { peak_mib: Some(peak_mib(pid)?), ..Figure::since(name, started) });
        Ok(())
    }

    /// The last lines of the nodes' logs, which vanish with the testnet.
    pub(super) fn ends_of_logs(&self) -> String {
        const LINES: usize = 10;
        let mut text = String::new();
        for (member, node) in &self.nodes {
            let log = std::fs::read_to_string(node.folder.join("node.log")).unwrap_or_default();
            let earlier = log.lines().count().saturating_sub(LINES);
            log.lines().skip(earlier).for_each(|line| text += &format!("node{member}  {line}\n"));
        }
        text
    }
}
