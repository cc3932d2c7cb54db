//! Checks that the time of `quorate kv import` grows with the number of keys and no faster, and that
//! its memory does not grow.

use crate::at_least_one;
use crate::net::Net;
use crate::processes::{Running, peak};
use crate::table::spread;
use clap::{Args, value_parser};
use std::fmt::Write as _;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::Stdio;

const VALUE_BYTES: usize = 100;
/// Ten times the keys may take twelve times as long.
const TIME_MARGIN: f64 = 1.2;
/// The peak of a longer run is a little higher by chance. At 900,000 more keys, this margin still
/// shows a leak of 10 bytes for each.
const MEMORY_MARGIN_MIB: f64 = 8.0;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Numbers of keys to import. The others are compared with the first
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = value_parser!(u64).range(1..))]
    keys: Vec<u64>,
    /// How many times to import each number, each time into a new testnet
    #[arg(long, default_value_t = 3, value_parser = at_least_one)]
    runs: usize,
}

/// The seconds and the peak MiB of each import of `keys` keys.
struct Case {
    keys: u64,
    samples: Vec<(f64, f64)>,
}

/// Neighbouring rows get keys that are far apart, as in a file that is not sorted.
fn key(row: u64) -> String {
    format!("import/{:016x}", row.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn value_of(key: &str) -> String {
    let mut value = key.repeat(VALUE_BYTES.div_ceil(key.len()));
    value.truncate(VALUE_BYTES);
    value
}

fn write_file(path: &Path, keys: u64) -> std::io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    writeln!(file, "key,value")?;
    (0..keys).map(key).try_for_each(|key| writeln!(file, "{key},{}", value_of(&key)))?;
    // Otherwise the replicas' first syncs would wait for this file.
    file.into_inner()?.sync_all()
}

/// Fails unless the ledger has exactly the imported keys, each with its value.
fn check(net: &Net<'_>, keys: u64) -> Result<(), String> {
    let mut expected: Vec<String> = (0..keys).map(key).collect();
    expected.sort_unstable();
    let mut list = net.plain_command(&["-q", "kv", "list"]);
    let mut list = Running(list.stdout(Stdio::piped()).spawn().map_err(|why| why.to_string())?);
    let mut lines = BufReader::new(list.0.stdout.take().ok_or("the list has no output")?).lines().skip(1);
    for key in expected {
        let line = lines.next().transpose().map_err(|why| why.to_string())?.unwrap_or_default();
        if !line.split('\t').step_by(2).eq([key.as_str(), &value_of(&key)]) {
            return Err(format!("the list has {line:?} in the place of the key {key}"));
        }
    }
    lines.next().map_or(Ok(()), |line| Err(format!("the list has a further line: {line:?}")))
}

fn measure(program: &Path, keys: u64) -> Result<(f64, f64), String> {
    let net = Net::new(program, 4)?;
    write_file(&net.place.path().join("keys.csv"), keys).map_err(|why| why.to_string())?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    // The first write waits for the replicas to connect, which would flatter the ratio.
    net.run(&["--timeout", "60s", "topic", "append", "ready", "yes"])?;
    let mut import = net.command(&["--timeout", "60s", "kv", "import", "keys.csv"]);
    let sample = peak(import.stdout(Stdio::null()).spawn().map_err(|why| why.to_string())?)?;
    net.settle(&[0, 1, 2, 3])?;
    check(&net, keys)?;
    net.verify_ledgers(&[0, 1, 2, 3])?;
    Ok(sample)
}

/// Returns the table of medians, and the bounds that they break.
///
/// # Errors
/// If an import fails, or a ledger does not hold what was imported.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    let mut cases: Vec<_> = plan.keys.iter().map(|keys| Case { keys: *keys, samples: Vec::new() }).collect();
    for run in 1..=plan.runs {
        for case in &mut cases {
            let (seconds, mib) = measure(program, case.keys)?;
            eprintln!("{run}/{} {} keys: {seconds:.2} s  {mib:.1} MiB", plan.runs, case.keys);
            case.samples.push((seconds, mib));
        }
    }
    Ok(judge(&cases))
}

fn judge(cases: &[Case]) -> (String, Vec<String>) {
    let seconds_of = |case: &Case| spread(case.samples.iter().map(|sample| sample.0).collect());
    let mib_of = |case: &Case| spread(case.samples.iter().map(|sample| sample.1).collect()).0;
    let mut text = String::from("| keys | seconds (least–most) | keys/s | the command's peak, MiB |");
    text += " times the keys | times the time | times the memory |\n|---|---|---|---|---|---|---|\n";
    let mut broken = Vec::new();
    for case in cases {
        let (first, keys, (seconds, least, most), mib) =
            (&cases[0], case.keys, seconds_of(case), mib_of(case));
        let (more, longer) = (keys as f64 / first.keys as f64, seconds / seconds_of(first).0);
        let _ = writeln!(
            text,
            "| {keys} | {seconds:.2} ({least:.2}–{most:.2}) | {:.0} | {mib:.1} | {more:.1} | {longer:.1} | {:.2} |",
            keys as f64 / seconds,
            mib / mib_of(first),
        );
        if more > 1.0 && longer > TIME_MARGIN * more {
            broken.push(format!("{more:.1} times the keys take {longer:.1} times as long"));
        }
        if more > 1.0 && mib > mib_of(first) + MEMORY_MARGIN_MIB {
            broken.push(format!("the memory grows from {:.1} to {mib:.1} MiB", mib_of(first)));
        }
    }
    (text, broken)
}

#[cfg(test)]
mod tests {
    use super::{Case, judge};

    #[test]
    fn too_much_time_or_memory_breaks_a_bound() {
        let broken = |sample| {
            judge(&[Case { keys: 10, samples: vec![(1.0, 30.0)] }, Case { keys: 100, samples: vec![sample] }])
                .1
        };
        assert_eq!(broken((11.9, 33.0)), [""; 0]);
        assert_eq!(broken((12.1, 30.0)), ["10.0 times the keys take 12.1 times as long"]);
        assert_eq!(broken((10.0, 39.0)), ["the memory grows from 30.0 to 39.0 MiB"]);
    }
}
