//! Compares the throughput of single writes to random keys in ledgers of different sizes.

use crate::at_least_one;
use crate::contents::Contents;
use crate::net::Net;
use crate::table::spread;
use crate::writers::{Sample, load, put, signing};
use clap::{Args, value_parser};
use quorate_client::Client;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;

const VALUE_BYTES: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Ledger sizes to measure, in keys. Each size gets its own testnet
    #[arg(long, value_delimiter = ',', default_value = "1000,1000000", value_parser = value_parser!(u64).range(1..))]
    keys: Vec<u64>,
    /// Also measure this older `quorate`, on a ledger whose size is the first value of --keys
    #[arg(long, value_name = "PROGRAM")]
    old: Option<PathBuf>,
    /// How many times to measure each testnet
    #[arg(long, default_value_t = 5, value_parser = at_least_one)]
    rounds: usize,
    /// Seconds of each measurement, after one second of warm-up
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The number of clients. Each waits for the answer to one write before it sends the next
    #[arg(long, default_value_t = 256, value_parser = at_least_one)]
    clients: usize,
}

/// A testnet that has been filled with keys, and its measurements.
struct Case<'p> {
    name: String,
    net: Net<'p>,
    contents: Contents,
    signers: Vec<Client>,
    samples: Vec<Sample>,
}

impl<'p> Case<'p> {
    async fn fill(program: &'p Path, keys: u64, remark: &str) -> Result<Self, String> {
        let (name, contents) = (format!("{keys} keys{remark}"), Contents::new(keys, VALUE_BYTES));
        eprintln!("{name}: filling");
        let net = Net::new(program, 4)?;
        net.run(&["testnet", "up", ".", "--detach"])?;
        contents.fill(&net.client().await?).await?;
        let signers = signing(&net).await?;
        Ok(Self { name, net, contents, signers, samples: Vec::new() })
    }

    async fn measure(&self, plan: &Plan) -> Result<Sample, String> {
        let pids: Vec<u32> = self.net.pids()?.into_iter().flatten().collect();
        let (contents, signers) = (self.contents, self.signers.clone());
        let write = move |client: usize, _| {
            let (key, value) = contents.random_entry();
            put(signers[client % signers.len()].clone(), key, value)
        };
        let sample = load(plan.clients, Duration::from_secs(plan.seconds), &pids, write).await?;
        // Wait for lagging members. Otherwise they would use CPU time while the next testnet is
        // measured.
        self.net.settle(&[0, 1, 2, 3])?;
        Ok(sample)
    }

    fn spread(&self, of: fn(&Sample) -> f64) -> (f64, f64, f64) {
        spread(self.samples.iter().map(of).collect())
    }
}

/// Fills each testnet with its number of keys, then measures the write throughput of one testnet at
/// a time. Each round measures the testnets in the reverse order of the previous round.
///
/// # Errors
/// If a command or a write fails, or two members' ledgers differ.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<String, String> {
    let old = plan.old.as_deref().map(crate::absolute).transpose()?;
    let runtime = Runtime::new().map_err(|why| why.to_string())?;
    let filled = plan.keys.iter().map(|keys| runtime.block_on(Case::fill(program, *keys, "")));
    let mut cases = filled.collect::<Result<Vec<_>, _>>()?;
    if let Some(old) = &old {
        cases.push(runtime.block_on(Case::fill(old, plan.keys[0], ", old program"))?);
    }
    let mut order: Vec<_> = cases.iter_mut().collect();
    for round in 1..=plan.rounds {
        for case in &mut order {
            let sample = runtime.block_on(case.measure(plan))?;
            let Sample { writes_per_second, p99, .. } = sample;
            eprintln!("{round}/{} {}: {writes_per_second:.0} tx/s  p99 {p99:.1} ms", plan.rounds, case.name);
            case.samples.push(sample);
        }
        order.reverse();
    }
    cases.iter().try_for_each(|case| case.net.verify_ledgers(&[0, 1, 2, 3]))?;
    Ok(text(&cases))
}

/// Formats the medians as a table, with one row for each testnet. The last column gives the
/// testnet's throughput as a percentage of the first testnet's. The speed of a shared machine
/// drifts over time, so the percentage is computed separately for each round. (A round measures
/// each testnet once.)
fn text(cases: &[Case<'_>]) -> String {
    let mut text = String::from("| ledger | tx/s (least–most) | p99, ms | CPU-s per 1,000 |");
    text += " of the first row (least–most) |\n|---|---|---|---|---|\n";
    for case in cases {
        let (median, least, most) = case.spread(|sample| sample.writes_per_second);
        let rounds = case.samples.iter().zip(&cases[0].samples);
        let percents = rounds.map(|(own, first)| 100.0 * own.writes_per_second / first.writes_per_second);
        let (percent, worst, best) = spread(percents.collect());
        let _ = writeln!(
            text,
            "| {} | {median:.0} ({least:.0}–{most:.0}) | {:.1} | {:.3} | {percent:.0} ({worst:.0}–{best:.0}) % |",
            case.name,
            case.spread(|sample| sample.p99).0,
            case.spread(|sample| sample.cpu).0,
        );
    }
    text
}
