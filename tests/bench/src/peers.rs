//! Compares the write performance of a ledger and of etcd. The same load generator drives each
//! system in turn, on the same machine and disk.

mod etcd;

use crate::Runs;
use crate::net::Net;
use crate::processes::cpu_seconds;
use crate::table::spread;
use etcd::{Etcd, NODES};
use quorate_client::{Client, Outcome, Session};
use quorate_crypto::Ed25519Signer;
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const MEMBERS: u16 = 4;
/// How many keys sign the transactions. Clients with the same key share one session.
const KEYS: usize = 16;
const WARM_UP: Duration = Duration::from_secs(1);

/// The figures of one run.
struct Sample {
    writes_per_second: f64,
    /// The median latency of a write, in milliseconds.
    p50: f64,
    p99: f64,
    /// CPU seconds of all nodes per 1,000 writes.
    cpu: f64,
}

/// Measures etcd and a ledger under load. `runs` sets the number and length of the measurements.
///
/// # Errors
/// If `etcd` is not installed, a command fails, or a write fails.
pub(crate) fn run(program: &Path, runs: &Runs, clients: usize, size: usize) -> Result<String, String> {
    let runtime = tokio::runtime::Runtime::new().map_err(|why| why.to_string())?;
    let etcd = Etcd::start()?;
    let net = Net::new(program, MEMBERS)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let members: Vec<u32> = net.pids()?.into_iter().flatten().collect();
    let channels = runtime.block_on(etcd.connect(clients))?;
    let signing = runtime.block_on(signing(&net))?;
    let value = vec![b'x'; size];
    let key = |client: usize, number: u64| format!("bench/{client}/{}", number % 64);

    let load_etcd = || {
        let write = |client: usize, number: u64| {
            let channel = channels[client % channels.len()].clone();
            etcd::put(channel, key(client, number).into_bytes(), value.clone())
        };
        runtime.block_on(load(clients, runs.duration(), &etcd.pids(), write))
    };
    let load_ledger = || {
        let write = |client: usize, number: u64| {
            put(signing[client % signing.len()].clone(), key(client, number), value.clone())
        };
        runtime.block_on(load(clients, runs.duration(), &members, write))
    };
    let mut samples = [Vec::new(), Vec::new()];
    for run in 0..runs.runs {
        for system in if run.is_multiple_of(2) { [0, 1] } else { [1, 0] } {
            let sample = if system == 0 { load_etcd()? } else { load_ledger()? };
            let Sample { writes_per_second, p50, p99, cpu } = sample;
            let name = ["etcd", "quorate"][system];
            eprintln!(
                "{}/{} {name:<8} {writes_per_second:>7.0}/s  p50 {p50:.1} ms  p99 {p99:.1} ms  cpu {cpu:.3}",
                run + 1,
                runs.runs
            );
            samples[system].push(sample);
        }
    }
    net.verify_ledgers(&[0, 1, 2, 3])?;
    Ok(text(etcd.version(), &samples))
}

/// Clients that sign with different keys and share their connections.
async fn signing(net: &Net<'_>) -> Result<Vec<Client>, String> {
    let client = net.client().await?;
    Ok((0..KEYS).map(|_| client.signing_as(Ed25519Signer::generate(), Session::random())).collect())
}

/// Sets a key, and verifies the receipt.
async fn put(client: Client, key: String, value: Vec<u8>) -> Result<(), String> {
    match client.kv().put(key, value).await {
        Ok(Outcome::Committed(_)) => Ok(()),
        other => Err(format!("a transaction did not commit: {other:?}")),
    }
}

/// Runs `clients` clients, each of which sends one write at a time. `write` is called with the
/// client's index and the write's sequence number.
async fn load<F>(
    clients: usize,
    duration: Duration,
    nodes: &[u32],
    write: impl Fn(usize, u64) -> F,
) -> Result<Sample, String>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let cpu = || nodes.iter().map(|pid| cpu_seconds(*pid)).sum::<Result<f64, String>>();
    let from = Instant::now() + WARM_UP;
    let until = from + duration;
    let (mut writes, mut numbers, mut latencies) = (JoinSet::new(), vec![0; clients], Vec::new());
    let timed = |client: usize, work: F| async move {
        let start = Instant::now();
        work.await.map(|()| (client, start))
    };
    for client in 0..clients {
        writes.spawn(timed(client, write(client, 0)));
    }
    let mut cpu_before = None;
    while let Some(done) = writes.join_next().await {
        let (client, start) = done.map_err(|why| why.to_string())??;
        let now = Instant::now();
        if now >= from && cpu_before.is_none() {
            cpu_before = Some(cpu()?);
        }
        if start >= from && now <= until {
            latencies.push(1_000.0 * (now - start).as_secs_f64());
        }
        if now < until {
            numbers[client] += 1;
            writes.spawn(timed(client, write(client, numbers[client])));
        }
    }
    let count = latencies.len() as f64;
    let used = cpu()? - cpu_before.ok_or("no write ended in time")?;
    latencies.sort_by(f64::total_cmp);
    let at = |percent: usize| latencies.get(percent * latencies.len() / 100).copied().unwrap_or(f64::NAN);
    Ok(Sample {
        writes_per_second: count / duration.as_secs_f64(),
        p50: at(50),
        p99: at(99),
        cpu: 1_000.0 * used / count,
    })
}

/// Takes one figure out of a sample.
type Figure = fn(&Sample) -> f64;

/// Formats a table that shows the medians, their spread, and each system's guarantees.
fn text(version: &str, samples: &[Vec<Sample>; 2]) -> String {
    let mut text =
        format!("| median (least–most) | {NODES} × {version} | {MEMBERS} × Quorate |\n|---|---|---|\n");
    let figures: [(&str, usize, Figure); 4] = [
        ("writes/s", 0, |sample| sample.writes_per_second),
        ("p50, ms", 1, |sample| sample.p50),
        ("p99, ms", 1, |sample| sample.p99),
        ("CPU-s per 1,000 writes", 3, |sample| sample.cpu),
    ];
    for (name, decimals, of) in figures {
        let _ = write!(text, "| {name} |");
        for samples in samples {
            let (median, least, most) = spread(samples.iter().map(of).collect());
            let _ = write!(text, " {median:.decimals$} ({least:.decimals$}–{most:.decimals$}) |");
        }
        text.push('\n');
    }
    text += "| nodes that may crash | 1 | 1 |\n| nodes that may lie | 0 | 1 |\n";
    text += "| who vouches for an answer | the node that answers | 3 nodes, by signatures |\n";
    text
}
