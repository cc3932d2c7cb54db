//! Checks that the time of `quorate reopen all` grows with the number of keys and no faster, that its
//! memory is bounded, and that it shows its progress.

use crate::at_least_one;
use crate::import::{VALUE_BYTES, check, write_file};
use crate::net::{Net, START_TIME_LIMIT, is_ready};
use crate::processes::{Running, disk_mib, peak};
use crate::table::spread;
use clap::{Args, value_parser};
use std::fmt::Write as _;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

/// Ten times the keys may take twelve times as long.
const TIME_MARGIN: f64 = 1.2;
/// The default size of a node's cache for the state.
const CACHE_MIB: f64 = 128.0;
/// How much more memory the command may take.
const ABOVE_CACHE_MIB: f64 = 256.0;
/// The command prints a line every few seconds if stderr is no terminal.
const MAX_SILENCE_SECONDS: f64 = 10.0;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Numbers of keys in the ledgers. The others are compared with the first
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = value_parser!(u64).range(1..))]
    keys: Vec<u64>,
    /// The size of each value. Large values give a state that exceeds the bound on memory
    #[arg(long, default_value_t = VALUE_BYTES, value_parser = at_least_one)]
    value_bytes: usize,
    /// How many times to reopen each ledger
    #[arg(long, default_value_t = 3, value_parser = at_least_one)]
    runs: usize,
}

/// The seconds, the peak MiB, and the longest seconds without a line on stderr of one reopening.
type Sample = [f64; 3];

struct Case {
    keys: u64,
    /// The size of one new member's state on disk.
    state_mib: f64,
    samples: Vec<Sample>,
}

impl Case {
    fn spread(&self, field: usize) -> (f64, f64, f64) {
        spread(self.samples.iter().map(|sample| sample[field]).collect())
    }
}

/// Reopens the ledger from the two disks in `survivors`, into four directories in `new`.
fn reopen(net: &Net<'_>) -> Result<Sample, String> {
    let sources = ["survivors/node0", "survivors/node1"];
    let options = ["--genesis", "genesis.toml", "--out", "new", "--yes"];
    let mut command = net.plain_command(&[&["reopen", "all"], &sources[..], &options].concat());
    let mut child =
        command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().map_err(|why| why.to_string())?;
    let (stderr, mut last) = (child.stderr.take().ok_or("the command has no stderr")?, Instant::now());
    let listener = std::thread::spawn(move || {
        let (mut text, mut silence) = (String::new(), 0.0_f64);
        // The empty line stands for the end of the command.
        for line in BufReader::new(stderr).lines().map_while(Result::ok).chain([String::new()]) {
            silence = silence.max(std::mem::replace(&mut last, Instant::now()).elapsed().as_secs_f64());
            let _ = writeln!(text, "{line}");
        }
        (text, silence)
    });
    let measured = peak(child);
    let (text, silence) = listener.join().map_err(|_| "stderr cannot be read")?;
    let (seconds, mib) = measured.map_err(|why| format!("{why}: {text}"))?;
    Ok([seconds, mib, silence])
}

/// Fails unless the new ledger commits, has the old topic entry and all keys, and verifies.
fn check_new_ledger(net: &Net<'_>, keys: u64, value_bytes: usize) -> Result<(), String> {
    const GENESIS: &str = "new/genesis.toml";
    let (parent, dirs) = (std::process::id().to_string(), [0, 1, 2, 3].map(|at| format!("new/node{at}")));
    let start =
        |dir: &String| net.spawn(&["node", "run", "--with-parent", &parent, "--dir", dir]).map(Running);
    let _nodes = dirs.iter().map(start).collect::<Result<Vec<_>, _>>()?;
    let apis = (0..4).map(|member| net.api(member)).collect::<Result<Vec<_>, _>>()?;
    net.wait_until("the new members vote", START_TIME_LIMIT, |_| apis.iter().copied().all(is_ready))?;
    let run = |arguments: &[&str]| {
        net.run(
            &[&["--genesis", GENESIS, "--key", "keys/client.pem", "--timeout", "60s"], arguments].concat(),
        )
    };
    run(&["topic", "append", "ready", "again"])?;
    let entries = run(&["topic", "read", "ready"])?;
    if entries["entries"][0]["entry"] != "yes" {
        return Err(format!("the new ledger lacks the old topic entry: {entries}"));
    }
    check(net, GENESIS, keys, value_bytes)?;
    dirs.iter().try_for_each(|dir| run(&["verify", dir]).map(drop))
}

fn measure(program: &Path, keys: u64, plan: &Plan) -> Result<Case, String> {
    let net = Net::new(program, 4)?;
    let path = |name: &str| net.place.path().join(name);
    write_file(&path("keys.csv"), keys, plan.value_bytes).map_err(|why| why.to_string())?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    // With a topic entry in an early block, the command must read all blocks.
    net.run(&["--timeout", "60s", "topic", "append", "ready", "yes"])?;
    net.run(&["--timeout", "60s", "kv", "import", "keys.csv"])?;
    net.settle(&[0, 1, 2, 3])?;
    net.run(&["testnet", "down", "."])?;
    let mut samples = Vec::new();
    for run in 1..=plan.runs {
        // A sealed directory remembers its successor, so each run gets its own copies.
        let copy =
            "rm -rf new survivors && mkdir survivors && cp -a genesis.toml node0 node1 survivors && sync";
        let copied = std::process::Command::new("sh").args(["-c", copy]).current_dir(path("")).status();
        copied.ok().filter(|status| status.success()).ok_or("the disks cannot be copied")?;
        let sample @ [seconds, mib, _] = reopen(&net)?;
        eprintln!("{run}/{} {keys} keys: {seconds:.2} s  {mib:.1} MiB", plan.runs);
        samples.push(sample);
    }
    let state_mib = disk_mib(&path("new/node0/data/state"));
    check_new_ledger(&net, keys, plan.value_bytes)?;
    Ok(Case { keys, state_mib, samples })
}

/// The seconds that one reopening of a new ledger with `keys` keys takes.
pub(crate) fn seconds(program: &Path, keys: u64) -> Result<f64, String> {
    let plan = Plan { keys: vec![keys], value_bytes: VALUE_BYTES, runs: 1 };
    Ok(measure(program, keys, &plan)?.spread(0).0)
}

/// Returns the table of results, and the bounds that they break.
///
/// # Errors
/// If a command fails, or a new ledger does not hold what the old one did.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    let cases = plan.keys.iter().map(|keys| measure(program, *keys, plan));
    Ok(judge(&cases.collect::<Result<Vec<_>, _>>()?))
}

fn judge(cases: &[Case]) -> (String, Vec<String>) {
    let mut text = String::from("| keys | state on disk, MiB | seconds (least–most) | times the first row |");
    text += " highest peak, MiB | longest silence, seconds |\n|---|---|---|---|---|---|\n";
    let mut broken = Vec::new();
    for case in cases {
        let (first, Case { keys, state_mib, .. }, (seconds, least, most)) = (&cases[0], case, case.spread(0));
        let (more, longer) = (*keys as f64 / first.keys as f64, seconds / first.spread(0).0);
        let (peak, silence) = (case.spread(1).2, case.spread(2).2);
        let _ = writeln!(
            text,
            "| {keys} | {state_mib:.0} | {seconds:.2} ({least:.2}–{most:.2}) | {longer:.1} | {peak:.0} | {silence:.1} |"
        );
        if more > 1.0 && longer > TIME_MARGIN * more {
            broken.push(format!("{more:.1} times the keys take {longer:.1} times as long"));
        }
        if peak > CACHE_MIB + ABOVE_CACHE_MIB {
            broken.push(format!("{keys} keys take {peak:.0} MiB"));
        }
        if silence > MAX_SILENCE_SECONDS {
            broken.push(format!("with {keys} keys, the command shows no progress for {silence:.0} s"));
        }
    }
    (text, broken)
}

#[cfg(test)]
mod tests {
    use super::{Case, judge};

    #[test]
    fn too_much_time_memory_or_silence_breaks_a_bound() {
        let case = |keys, sample| Case { keys, state_mib: 1.0, samples: vec![sample] };
        let broken = |sample| judge(&[case(10, [1.0, 30.0, 1.0]), case(100, sample)]).1;
        assert_eq!(broken([11.9, 384.0, 5.5]), [""; 0]);
        assert_eq!(broken([12.1, 30.0, 5.5]), ["10.0 times the keys take 12.1 times as long"]);
        assert_eq!(broken([10.0, 385.0, 5.5]), ["100 keys take 385 MiB"]);
        assert_eq!(broken([11.0, 30.0, 11.0]), ["with 100 keys, the command shows no progress for 11 s"]);
    }
}
