//! Measures how the time of `quorate kv import` grows with the number of keys, and checks that its
//! memory does not grow.

use crate::at_least_one;
use crate::net::Net;
use crate::processes::{Running, watch};
use crate::table::spread;
use clap::{Args, value_parser};
use std::fmt::Write as _;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::Stdio;

pub(crate) const VALUE_BYTES: usize = 100;
/// The allocator's share of the memory varies by about 20 MiB, and a longer run meets higher peaks.
/// So growth is the median memory in the last quarter of a run, less that in the second. With a
/// million keys, this margin shows a leak of 17 bytes for each.
const GROWTH_MARGIN_MIB: f64 = 8.0;
/// How much higher the peak of a longer run may be.
const PEAK_MARGIN: f64 = 1.5;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Numbers of keys to import. The others are compared with the first
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = value_parser!(u64).range(1..))]
    keys: Vec<u64>,
    /// How many times to import each number, each time into a new testnet
    #[arg(long, default_value_t = 3, value_parser = at_least_one)]
    runs: usize,
}

/// The seconds, the peak MiB and the growth in MiB of one import.
type Sample = [f64; 3];

struct Case {
    keys: u64,
    samples: Vec<Sample>,
}

impl Case {
    fn spread(&self, field: usize) -> (f64, f64, f64) {
        spread(self.samples.iter().map(|sample| sample[field]).collect())
    }
}

/// Neighbouring rows get keys that are far apart, as in a file that is not sorted.
fn key(row: u64) -> String {
    format!("import/{:016x}", row.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn value_of(key: &str, bytes: usize) -> String {
    let mut value = key.repeat(bytes.div_ceil(key.len()));
    value.truncate(bytes);
    value
}

pub(crate) fn write_file(path: &Path, keys: u64, value_bytes: usize) -> std::io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    writeln!(file, "key,value")?;
    (0..keys).map(key).try_for_each(|key| writeln!(file, "{key},{}", value_of(&key, value_bytes)))?;
    // Otherwise the replicas' first syncs would wait for this file.
    file.into_inner()?.sync_all()
}

/// Fails unless the ledger has exactly the imported keys, each with its value. `genesis` is the
/// path of its genesis.
pub(crate) fn check(net: &Net<'_>, genesis: &str, keys: u64, value_bytes: usize) -> Result<(), String> {
    let mut expected: Vec<String> = (0..keys).map(key).collect();
    expected.sort_unstable();
    let mut list = net.plain_command(&["-q", "--genesis", genesis, "kv", "list"]);
    let mut list = Running(list.stdout(Stdio::piped()).spawn().map_err(|why| why.to_string())?);
    let mut lines = BufReader::new(list.0.stdout.take().ok_or("the list has no output")?).lines().skip(1);
    for key in expected {
        let line = lines.next().transpose().map_err(|why| why.to_string())?.unwrap_or_default();
        if !line.split('\t').step_by(2).eq([key.as_str(), &value_of(&key, value_bytes)]) {
            return Err(format!("the list has {line:?} in the place of the key {key}"));
        }
    }
    lines.next().map_or(Ok(()), |line| Err(format!("the list has a further line: {line:?}")))
}

pub(crate) fn measure(program: &Path, keys: u64) -> Result<Sample, String> {
    let net = Net::new(program, 4)?;
    write_file(&net.place.path().join("keys.csv"), keys, VALUE_BYTES).map_err(|why| why.to_string())?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    // The first write waits for the replicas to connect, which would flatter the ratio.
    net.run(&["--timeout", "60s", "topic", "append", "ready", "yes"])?;
    let mut import = net.command(&["--timeout", "60s", "kv", "import", "keys.csv"]);
    let (import, mut memory) =
        (import.stdout(Stdio::null()).spawn().map_err(|why| why.to_string())?, Vec::new());
    let (seconds, peak) = watch(import, |mib| memory.push(mib))?;
    let quarters = memory.chunks(memory.len().div_ceil(4).max(1)).skip(1);
    let medians: Vec<f64> = quarters.map(|quarter| spread(quarter.to_vec()).0).collect();
    let growth = medians.last().zip(medians.first()).map_or(0.0, |(last, second)| last - second);
    net.settle(&[0, 1, 2, 3])?;
    check(&net, "genesis.toml", keys, VALUE_BYTES)?;
    net.verify_ledgers(&[0, 1, 2, 3])?;
    Ok([seconds, peak, growth])
}

/// Returns the table of medians, and the bounds that they break.
///
/// # Errors
/// If an import fails, or a ledger does not hold what was imported.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    let mut cases: Vec<_> = plan.keys.iter().map(|keys| Case { keys: *keys, samples: Vec::new() }).collect();
    for run in 1..=plan.runs {
        for case in &mut cases {
            let sample @ [seconds, mib, _] = measure(program, case.keys)?;
            eprintln!("{run}/{} {} keys: {seconds:.2} s  {mib:.1} MiB", plan.runs, case.keys);
            case.samples.push(sample);
        }
    }
    Ok(judge(&cases))
}

fn judge(cases: &[Case]) -> (String, Vec<String>) {
    let mut text = String::from("| keys | seconds (least–most) | times the first row | keys/s |");
    text += " the command's peak, MiB | its growth, MiB |\n|---|---|---|---|---|---|\n";
    let mut broken = Vec::new();
    for case in cases {
        let (first, keys, (seconds, least, most)) = (&cases[0], case.keys, case.spread(0));
        let (more, longer) = (keys as f64 / first.keys as f64, seconds / first.spread(0).0);
        let (peak, growth) = (case.spread(1).0, case.spread(2).0);
        // The first run may end before its buffers are full.
        let shown = if more > 1.0 { format!("{growth:+.0}") } else { "–".to_owned() };
        let rate = keys as f64 / seconds;
        let _ = writeln!(
            text,
            "| {keys} | {seconds:.2} ({least:.2}–{most:.2}) | {longer:.1} | {rate:.0} | {peak:.0} | {shown} |"
        );
        if more > 1.0 && (growth > GROWTH_MARGIN_MIB || peak > PEAK_MARGIN * first.spread(1).0) {
            broken.push(format!("the memory grows by {growth:.0} MiB, to a peak of {peak:.0} MiB"));
        }
    }
    (text, broken)
}

#[cfg(test)]
mod tests {
    use super::{Case, judge};

    #[test]
    fn too_much_memory_breaks_a_bound() {
        let first = || Case { keys: 10, samples: vec![[1.0, 30.0, 20.0]] };
        let broken = |sample| judge(&[first(), Case { keys: 100, samples: vec![sample] }]).1;
        assert_eq!(broken([11.9, 40.0, 2.0]), [""; 0]);
        assert_eq!(broken([10.0, 39.0, 9.0]), ["the memory grows by 9 MiB, to a peak of 39 MiB"]);
        assert_eq!(broken([10.0, 46.0, 0.0]), ["the memory grows by 0 MiB, to a peak of 46 MiB"]);
    }
}
