//! Compares the write performance of a ledger and of etcd. The same load generator drives each
//! system in turn, on the same machine and disk.

mod etcd;

use crate::net::Net;
use crate::table::spread;
use crate::writers::{Sample, load, put, signing};
use crate::{Runs, at_least_one};
use clap::Args;
use etcd::{Etcd, NODES};
use quorate_client::Client;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;

const MEMBERS: u16 = 4;
const GUARANTEES: &str = "Both systems survive the crash of one node. Only Quorate survives a node that lies, \
                          and proves each answer with the signatures of three nodes.";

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
    /// Also measure this older `quorate`
    #[arg(long, value_name = "PROGRAM")]
    old: Option<PathBuf>,
    /// Do not compare the load generator with `etcdctl check perf`, which takes a minute
    #[arg(long)]
    no_etcdctl: bool,
}

/// A number of clients, and the size of their values in bytes.
type Case = (usize, usize);

enum System<'a> {
    Etcd(&'a Etcd),
    Ledger(Net<'a>, Vec<Client>),
}

impl<'a> System<'a> {
    async fn ledger(program: &'a Path) -> Result<Self, String> {
        let net = Net::new(program, MEMBERS)?;
        net.run(&["testnet", "up", ".", "--detach"])?;
        let signers = signing(&net).await?;
        Ok(Self::Ledger(net, signers))
    }

    async fn measure(&self, (clients, size): Case, duration: Duration) -> Result<Sample, String> {
        let key = |client: usize, number: u64| format!("bench/{client}/{}", number % 64).into_bytes();
        match self {
            Self::Etcd(etcd) => {
                let channels = etcd.connect(clients).await?;
                let write = |client: usize, number| {
                    etcd::put(
                        channels[client % channels.len()].clone(),
                        key(client, number),
                        vec![b'x'; size],
                    )
                };
                load(clients, duration, &etcd.pids(), write).await
            }
            Self::Ledger(net, signers) => {
                let pids: Vec<u32> = net.pids()?.into_iter().flatten().collect();
                let write = |client: usize, number| {
                    put(signers[client % signers.len()].clone(), key(client, number), vec![b'x'; size])
                };
                let sample = load(clients, duration, &pids, write).await?;
                // Wait for lagging members. Otherwise they would use CPU time while the next system
                // is measured.
                net.settle(&[0, 1, 2, 3])?;
                Ok(sample)
            }
        }
    }
}

/// Measures etcd and Quorate for each combination of client count and value size. The systems take
/// turns, and their order is reversed after each run.
///
/// # Errors
/// If etcd is not installed, or if a command or a write fails. Also if this program's load
/// generator is slower than `etcdctl`, which would make the comparison unfair to etcd.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<String, String> {
    let runtime = Runtime::new().map_err(|why| why.to_string())?;
    let old = plan.old.as_deref().map(crate::absolute).transpose()?;
    let etcd = Etcd::start()?;
    let mut systems = vec![(format!("{NODES} × {}", etcd.version()), System::Etcd(&etcd))];
    systems.push((format!("{MEMBERS} × Quorate"), runtime.block_on(System::ledger(program))?));
    if let Some(old) = &old {
        systems.push((format!("{MEMBERS} × old Quorate"), runtime.block_on(System::ledger(old))?));
    }
    let mut text = String::from("| median (least–most) | system | writes/s | p50, ms | p99, ms |");
    text += " CPU-s per 1,000 |\n|---|---|---|---|---|---|\n";
    for case in plan.size.iter().flat_map(|size| plan.clients.iter().map(|clients| (*clients, *size))) {
        let title = format!("clients={} B={}", case.0, case.1);
        if plan.runs.only.as_ref().is_some_and(|only| !title.contains(only)) {
            continue;
        }
        let mut samples: Vec<Vec<Sample>> = systems.iter().map(|_| Vec::new()).collect();
        let mut order: Vec<_> = systems.iter().zip(&mut samples).collect();
        for run in 1..=plan.runs.runs {
            for ((name, system), samples) in &mut order {
                let sample = runtime.block_on(system.measure(case, plan.runs.duration()))?;
                eprintln!("{run}/{} {title} {name}: {:.0}/s", plan.runs.runs, sample.writes_per_second);
                samples.push(sample);
            }
            order.reverse();
        }
        for ((name, _), samples) in systems.iter().zip(&samples) {
            let _ = writeln!(text, "| {title} | {name} | {} |", cells(samples).join(" | "));
        }
    }
    for (_, system) in &systems {
        if let System::Ledger(net, _) = system {
            net.verify_ledgers(&[0, 1, 2, 3])?;
        }
    }
    let _ = writeln!(text, "\n{GUARANTEES}");
    if !plan.no_etcdctl {
        let checked = check_generator(&runtime, plan.runs.duration()).inspect_err(|_| print!("{text}"))?;
        let _ = writeln!(text, "{checked}");
    }
    Ok(text)
}

/// Checks that this program's load generator gets at least as many writes per second from a new
/// etcd cluster as `etcdctl check perf` does. A slower generator would make the comparison unfair
/// to etcd.
fn check_generator(runtime: &Runtime, duration: Duration) -> Result<String, String> {
    let etcd = Etcd::start()?;
    let own =
        runtime.block_on(System::Etcd(&etcd).measure(etcd::CHECK_PERF_CASE, duration))?.writes_per_second;
    let theirs = etcd.check_perf()?;
    let line = format!(
        "This load generator gets {own:.0} writes/s from etcd; `etcdctl check perf` gets {theirs:.0}."
    );
    if own >= theirs { Ok(line) } else { Err(format!("the comparison is unfair to etcd. {line}")) }
}

fn cells(samples: &[Sample]) -> [String; 4] {
    let cell = |decimals: usize, of: fn(&Sample) -> f64| {
        let (median, least, most) = spread(samples.iter().map(of).collect());
        format!("{median:.decimals$} ({least:.decimals$}–{most:.decimals$})")
    };
    [
        cell(0, |one| one.writes_per_second),
        cell(1, |one| one.p50),
        cell(1, |one| one.p99),
        cell(3, |one| one.cpu),
    ]
}
