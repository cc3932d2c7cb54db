//! Compares the write performance of Quorate, etcd and CometBFT. The same load generator drives
//! each system in turn, on the same machine and disk.
//!
//! Every measurement starts a new cluster and removes it afterwards. So no idle system takes CPU
//! time from the measured one, none carries the history of earlier cases, and the disk holds the
//! data of one measurement at most.

mod chart;
mod cometbft;
mod etcd;
mod joining;
mod programs;
mod proxy;
mod relay;
mod results;
mod rpc;
mod single_client;
mod systems;
pub(crate) mod wide;

use crate::{Runs, at_least_one};
use clap::Args;
use programs::Program;
use results::{Case, Row};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
pub(crate) use systems::Kind;
use systems::System;
use tokio::runtime::Runtime;

/// How long each of a peer's settings is tried, after the warm-up.
const TRIAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    runs: Runs,
    /// Client counts to measure. Each client waits for the answer to one write before it sends the
    /// next
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,1000", value_parser = at_least_one)]
    clients: Vec<usize>,
    /// Sizes of the values, in bytes
    #[arg(long, value_delimiter = ',', default_value = "128,1024")]
    size: Vec<usize>,
    /// The systems to measure
    #[arg(long, value_delimiter = ',', default_value = "etcd,etcd-txn,cometbft,quorate,writer")]
    systems: Vec<Kind>,
    /// Measure linearizable reads of one key each, instead of writes. Only for `etcd` and `proxy`
    #[arg(long, conflicts_with_all = ["check", "svg"])]
    reads: bool,
    /// Also measure this older `quorate`, in each of the chosen systems `quorate`, `writer` and
    /// `proxy`
    #[arg(long, value_name = "PROGRAM")]
    old: Option<PathBuf>,
    /// The server of etcd. `etcdctl` must be in the same place
    #[arg(long, value_name = "PROGRAM", default_value = "etcd")]
    etcd: PathBuf,
    /// The program of CometBFT
    #[arg(long, value_name = "PROGRAM", default_value = "cometbft")]
    cometbft: PathBuf,
    /// How many Txns `etcd-txn` may have in flight. Each case uses the value that is fastest in a
    /// short trial
    #[arg(long, value_delimiter = ',', default_value = "1,2,4", value_parser = at_least_one)]
    txn_depth: Vec<usize>,
    /// CometBFT's `peer_gossip_sleep_duration`, in milliseconds. Each case uses the value that is
    /// fastest in a short trial
    #[arg(long, value_delimiter = ',', default_value = "1,3,10", value_parser = at_least_one)]
    gossip_sleep: Vec<usize>,
    /// Do not compare the load generator with `etcdctl check perf`, which takes a minute
    #[arg(long)]
    no_etcdctl: bool,
    /// Write a chart of the writes per second to this SVG file
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Fail if one client is slower with `writer` than with `quorate`. Ratios to the peers get no
    /// verdict, because they depend on the processor
    #[arg(long)]
    check: bool,
}

pub(crate) struct Report {
    pub(crate) text: String,
    /// Reasons to fail although there are results.
    pub(crate) broken: Vec<String>,
}

impl Plan {
    /// The name of the table, for `--into`.
    pub(crate) fn section(&self) -> &'static str {
        match (self.reads, self.systems.contains(&Kind::Proxy)) {
            (true, _) => "reads",
            (false, true) => "proxy",
            (false, false) => "peers",
        }
    }

    fn cases(&self) -> Vec<Case> {
        let of_size = |size| self.clients.iter().map(move |&clients| Case { clients, size });
        self.size
            .iter()
            .copied()
            .flat_map(of_size)
            .filter(|case| self.runs.wants(&case.to_string()))
            .collect()
    }

    /// The chosen systems. Fails if one of their programs is missing.
    fn systems(&self, quorate: &Path) -> Result<Vec<System>, String> {
        if self.reads && self.systems.iter().any(|kind| !matches!(kind, Kind::Etcd | Kind::Proxy)) {
            return Err("--reads measures only etcd and the proxy: pass --systems etcd,proxy".to_owned());
        }
        let (mut systems, reads) = (Vec::new(), self.reads);
        for &kind in
            <Kind as clap::ValueEnum>::value_variants().iter().filter(|kind| self.systems.contains(kind))
        {
            let (program, settings) = match kind {
                Kind::Etcd => (Program::etcd(&self.etcd)?, Vec::new()),
                Kind::EtcdTxn => (Program::etcd(&self.etcd)?, self.txn_depth.clone()),
                Kind::Cometbft => (Program::cometbft(&self.cometbft)?, self.gossip_sleep.clone()),
                Kind::Quorate | Kind::Writer | Kind::Proxy => (Program::quorate(quorate)?, Vec::new()),
            };
            systems.push(System { kind, old: false, reads, program, settings });
            if let (Some(old), Kind::Quorate | Kind::Writer | Kind::Proxy) = (&self.old, kind) {
                systems.push(System {
                    kind,
                    old: true,
                    reads,
                    program: Program::quorate(old)?,
                    settings: Vec::new(),
                });
            }
        }
        if self.old.is_some() && !systems.iter().any(|system| system.old) {
            return Err(
                "--old has nothing to measure: add `quorate`, `writer` or `proxy` to --systems".to_owned()
            );
        }
        Ok(systems)
    }
}

/// Measures each system for each combination of client count and value size.
///
/// # Errors
/// If a program is not installed, or if a command or a write fails.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<Report, String> {
    let (cases, systems) = (plan.cases(), plan.systems(program)?);
    if cases.is_empty() || plan.runs.runs == 0 || plan.runs.seconds == 0 {
        return Err("there is nothing to measure: --runs and --seconds must be at least 1, and --only must \
                    be part of a case's name, such as `clients=256 B=128`"
            .to_owned());
    }
    if plan.check {
        single_client::can_be_checked(&cases, &plan.systems)?;
    }
    let etcd =
        systems.iter().find(|system| system.kind == Kind::Etcd).filter(|_| !plan.no_etcdctl && !plan.reads);
    let etcdctl = etcd.map(|_| Program::etcdctl(&plan.etcd)).transpose()?;

    let runtime = Runtime::new().map_err(|why| why.to_string())?;
    let mut rows = Vec::new();
    for case in cases {
        rows.extend(measure(&runtime, &systems, case, &plan.runs)?);
    }
    let mut text = results::table(&rows, if plan.reads { "reads" } else { "writes" });
    if !plan.reads {
        text += &format!("\n{}", results::guarantees(&systems));
    }
    let mut broken = if plan.check { single_client::slowed(&rows) } else { Vec::new() };
    if let Some(path) = &plan.svg
        && let Err(why) = std::fs::write(path, chart::svg(&rows))
    {
        broken.push(format!("{}: {why}", path.display()));
    }
    if let Some((etcd, etcdctl)) = etcd.zip(etcdctl) {
        match check_generator(&runtime, etcd, &etcdctl, plan.runs.duration()) {
            Ok(line) => _ = writeln!(text, "\n{line}"),
            Err(why) => broken.push(why),
        }
    }
    Ok(Report { text, broken })
}

/// Lets `clients` write to a new ledger, with values of `size` bytes. `kind` must
/// be one of Quorate's systems.
pub(crate) fn sample(
    program: &Path,
    kind: Kind,
    clients: usize,
    size: usize,
    duration: Duration,
) -> Result<crate::writers::Sample, String> {
    let system =
        System { kind, old: false, reads: false, program: Program::quorate(program)?, settings: Vec::new() };
    let runtime = Runtime::new().map_err(|why| why.to_string())?;
    runtime.block_on(system.measure(Case { clients, size }, 0, duration))
}

/// Measures one case. The systems take turns, and their order is reversed after each run.
fn measure(runtime: &Runtime, systems: &[System], case: Case, runs: &Runs) -> Result<Vec<Row>, String> {
    let mut turns = Vec::new();
    for system in systems {
        let row = Row { case, kind: system.kind, old: system.old, samples: Vec::new() };
        turns.push((system, best_setting(runtime, system, case)?, row));
    }
    let mut order: Vec<_> = turns.iter_mut().collect();
    for run in 1..=runs.runs {
        for (system, setting, row) in &mut order {
            let sample = runtime.block_on(system.measure(case, *setting, runs.duration()));
            let sample = sample.map_err(|why| format!("{case} {}: {why}", row.name()))?;
            eprintln!("{run}/{} {case} {}: {:.0}/s", runs.runs, row.name(), sample.writes_per_second);
            row.samples.push(sample);
        }
        order.reverse();
    }
    Ok(turns.into_iter().map(|(_, _, row)| row).collect())
}

/// The setting with which `system` is fastest in `case`. The trials do not count as runs, because
/// the best of several is biased.
fn best_setting(runtime: &Runtime, system: &System, case: Case) -> Result<usize, String> {
    let mut best = (0.0, system.settings.first().copied().unwrap_or_default());
    // One client never has a second Txn in flight.
    if system.settings.len() < 2 || (system.kind == Kind::EtcdTxn && case.clients == 1) {
        return Ok(best.1);
    }
    for &setting in &system.settings {
        let title = format!("trial {case} {} with {setting}", system.kind.name());
        let sample = runtime.block_on(system.measure(case, setting, TRIAL));
        let rate = sample.map_err(|why| format!("{title}: {why}"))?.writes_per_second;
        eprintln!("{title}: {rate:.0}/s");
        if rate > best.0 {
            best = (rate, setting);
        }
    }
    Ok(best.1)
}

/// Checks that this program's load generator gets at least as many writes per second from a new
/// etcd cluster as `etcdctl check perf` does. A slower generator would make the comparison unfair
/// to etcd.
fn check_generator(
    runtime: &Runtime,
    etcd: &System,
    etcdctl: &Program,
    duration: Duration,
) -> Result<String, String> {
    let (clients, size) = etcd::CHECK_PERF_CASE;
    let own = runtime.block_on(etcd.measure(Case { clients, size }, 0, duration))?.writes_per_second;
    let cluster = etcd::Etcd::start(&etcd.program.path)?;
    runtime.block_on(cluster.connect(1))?;
    let theirs = cluster.check_perf(&etcdctl.path)?;
    let line = format!(
        "This load generator gets {own:.0} writes/s from etcd; `etcdctl check perf` gets {theirs:.0}."
    );
    if own >= theirs { Ok(line) } else { Err(format!("the comparison is unfair to etcd. {line}")) }
}

#[cfg(test)]
mod tests;
