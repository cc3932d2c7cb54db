//! Compares the write performance of a ledger and of etcd. The same load generator drives each
//! system in turn, on the same machine and disk.

mod etcd;

use crate::Runs;
use crate::net::Net;
use crate::table::spread;
use crate::writers::{Sample, load, put, signing};
use etcd::{Etcd, NODES};
use std::fmt::Write as _;
use std::path::Path;

const MEMBERS: u16 = 4;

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
            put(signing[client % signing.len()].clone(), key(client, number).into_bytes(), value.clone())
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
