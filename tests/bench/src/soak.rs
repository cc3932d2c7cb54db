//! Measures the replicas' memory and disk usage while clients send transactions at a fixed rate for
//! a long time. The run injects no faults, so the replicas have no reason to replace a primary
//! before the end of its term. Such a view change fails the run (V11).

use crate::contents::Contents;
use crate::net::Net;
use crate::processes::{Spinner, disk_mib, resident_mib};
use crate::table::spread;
use crate::writers::{at_rate, put, signing};
use clap::Args;
use serde_json::{Value, json};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const MEMBERS: usize = 4;
/// Roughly how many times a run samples memory and disk usage.
const READING_COUNT: u32 = 120;
/// A run with `--keys` fails if a member's memory grows by this amount or more during the second
/// half of the run.
const MAX_GROWTH_MIB: f64 = 5.0;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// Transactions per second, sent without waiting for answers
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Keep one core busy during the load
    #[arg(long)]
    pub(crate) busy: bool,
    /// Fill the ledger with this many keys first, then write to random keys. Fail if a replica's
    /// memory grows by 5 MiB in the second half of the run
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    keys: Option<u64>,
    /// With --keys, send this many transactions at the same moment
    #[arg(long, default_value_t = 1, value_parser = crate::at_least_one)]
    burst: usize,
    /// Set `storage.cache-mib` to this value in each replica's configuration
    #[arg(long)]
    cache_mib: Option<u32>,
}

/// Memory and disk usage of all members at one moment.
struct Reading {
    /// Seconds since the start.
    at: f64,
    /// Resident memory of each member, in MiB.
    resident: Vec<f64>,
    /// Disk usage of each member, in MiB.
    disk: Vec<f64>,
}

/// Puts a load on a testnet at a fixed rate.
///
/// # Errors
/// Fails if a command fails, if a view ends early, or if memory grows too much. Also fails if the
/// replicas' copies of the ledger differ at the end.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<String, String> {
    let duration = Duration::from_secs(plan.seconds);
    let net = Net::new(program, u16::try_from(MEMBERS).expect("16 bits must be enough"))?;
    if let Some(mib) = plan.cache_mib {
        net.configure(&format!("\n[storage]\ncache-mib = {mib}\n"))?;
    }
    net.run(&["testnet", "up", ".", "--detach"])?;
    let pids: Vec<u32> = net.pids()?.into_iter().flatten().collect();
    if pids.len() != MEMBERS {
        return Err("not all members run".to_owned());
    }
    let runtime = Runtime::new().map_err(|why| why.to_string())?;
    let contents = plan.keys.map(|keys| Contents::new(keys, 100));
    let mut before = 0;
    if let Some(contents) = contents {
        runtime.block_on(async { contents.fill(&net.client().await?).await })?;
        before = net.unplanned_view_changes();
    }
    let (seconds, rate) = (format!("{}s", duration.as_secs()), plan.rate.to_string());
    let load = ["tx", "bench", "--floor", "-c", "64", "--keys", "16", "--rate", &rate, "-d", &seconds];
    let spinner = plan.busy.then(Spinner::start);
    let (report, readings) = thread::scope(|scope| -> Result<_, String> {
        let load = scope.spawn(|| match contents {
            Some(contents) => runtime.block_on(write_random_keys(&net, contents, plan)),
            None => net.run(&load),
        });
        let (start, mut readings) = (Instant::now(), Vec::new());
        while !load.is_finished() {
            readings.push(read_usage(&net, &pids, start)?);
            thread::park_timeout(duration / READING_COUNT);
        }
        let report =
            load.join().unwrap_or_else(|_| Err("the thread that runs the load has panicked".to_owned()))?;
        Ok((report, readings))
    })?;
    drop(spinner);
    let (changes, text) = (net.unplanned_view_changes().saturating_sub(before), text(&report, &readings));
    // Print the figures now, because verifying the ledgers takes minutes after a long run, and may
    // fail.
    eprintln!("{text}");
    let grown: Vec<f64> = (0..MEMBERS).map(|member| growth(&readings, member)).collect();
    eprintln!("growth of each member's memory in the second half, MiB: {grown:+.1?}");
    let members: Vec<usize> = (0..MEMBERS).collect();
    net.verify_ledgers(&members)?;
    if changes > 0 {
        let why = net.logged(&["suspects", "suspicion"]);
        return Err(format!("{changes} views ended early without a fault\n{why}"));
    }
    if contents.is_some() && !grown.iter().all(|mib| *mib < MAX_GROWTH_MIB) {
        return Err(format!("memory must grow by less than {MAX_GROWTH_MIB} MiB, but grew by {grown:+.1?}"));
    }
    Ok(text)
}

/// Overwrites random keys at a fixed rate. Returns a report that uses the field names of
/// `quorate tx bench`.
async fn write_random_keys(net: &Net<'_>, contents: Contents, plan: &Plan) -> Result<Value, String> {
    let (clients, start) = (signing(net).await?, Instant::now());
    let write = |number: usize| {
        let (key, value) = contents.random_entry();
        put(clients[number % clients.len()].clone(), key, value)
    };
    let committed = at_rate((plan.rate, plan.burst), Duration::from_secs(plan.seconds), write).await?;
    let seconds = start.elapsed().as_secs_f64();
    Ok(json!({ "committed": committed, "seconds": seconds, "throughput": committed as f64 / seconds }))
}

/// How many MiB a member's memory grew in the second half of the run. Memory rises and falls with
/// each checkpoint, so single readings would mislead. This function therefore compares two
/// averages: one over the readings just before the middle of the run, and one over the readings
/// just before the end. Each average covers a twelfth of the run.
fn growth(readings: &[Reading], member: usize) -> f64 {
    let mean_at_end = |half: &[Reading]| {
        let count = half.len().div_ceil(6);
        half.iter().rev().take(count).map(|reading| reading.resident[member]).sum::<f64>() / count as f64
    };
    let (first, second) = readings.split_at(readings.len() / 2);
    mean_at_end(second) - mean_at_end(first)
}

fn read_usage(net: &Net<'_>, pids: &[u32], start: Instant) -> Result<Reading, String> {
    let resident = pids.iter().map(|pid| resident_mib(*pid)).collect::<Result<_, _>>()?;
    let disk =
        (0..pids.len()).map(|member| disk_mib(&net.place.path().join(format!("node{member}")))).collect();
    Ok(Reading { at: start.elapsed().as_secs_f64(), resident, disk })
}

/// Returns the growth in MiB per hour, from a least-squares fit to the second half of the readings.
/// The fit ignores the first half, in which bounded caches are still filling up and would look like
/// a leak.
fn slope(readings: &[Reading], of: impl Fn(&Reading) -> f64) -> f64 {
    let half = &readings[readings.len() / 2..];
    let count = half.len() as f64;
    let mean_at = half.iter().map(|reading| reading.at).sum::<f64>() / count;
    let mean = half.iter().map(&of).sum::<f64>() / count;
    let covariance: f64 = half.iter().map(|reading| (reading.at - mean_at) * (of(reading) - mean)).sum();
    let variance: f64 = half.iter().map(|reading| (reading.at - mean_at).powi(2)).sum();
    3_600.0 * covariance / variance
}

/// Formats the results as a Markdown table with one row. A cell that shows a range gives the lowest
/// and the highest value among the members. Growth is measured over the second half of the run.
fn text(report: &Value, readings: &[Reading]) -> String {
    let number = |pointer: &str| report.pointer(pointer).and_then(Value::as_f64).unwrap_or(f64::NAN);
    let mut text = String::from(
        "| load | MiB after half | MiB at the end | growth, MiB/h | disk, KiB per 1,000 |\n|---|---|---|---|---|\n",
    );
    let Some(last) = readings.last() else { return text };
    let half = &readings[(readings.len() / 2).saturating_sub(1)];
    let thousands = number("/committed") / 1_000.0;
    let members = 0..last.resident.len();
    let (_, least_half, most_half) = spread(half.resident.clone());
    let (_, least, most) = spread(last.resident.clone());
    let growth = members.clone().map(|member| slope(readings, |reading| reading.resident[member]));
    let (_, least_growth, most_growth) = spread(growth.collect());
    let disk = members.map(|member| 1_024.0 * (last.disk[member] - readings[0].disk[member]) / thousands);
    let (_, _, disk) = spread(disk.collect());
    text += &format!(
        "| {:.0} tx/s for {:.0} s | {least_half:.0}–{most_half:.0} | {least:.0}–{most:.0} | {least_growth:+.0} to {most_growth:+.0} | {disk:.0} |\n",
        number("/throughput"),
        number("/seconds"),
    );
    text
}
