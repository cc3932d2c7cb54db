//! Measures the costs that may grow with the number of blocks: starts, repairs, new members, backups,
//! reopenings and a client's first calls. All ledgers have a state of the same size.

mod cases;
mod report;
mod trial;

use crate::copying::copy;
use crate::net::Net;
use crate::old_ledger::{self, MOST_BLOCKS};
use crate::processes::disk_mib;
use cases::{Case, WAYS_BACK};
use clap::{Args, ValueEnum, value_parser};
use report::{Column, growth, judge, text};
use std::path::{Path, PathBuf};
use std::time::Instant;
use trial::{Figure, Trial};

const MEMBERS: usize = 4;
/// The folder in the testnet from which each case gets its files.
const ORIGINALS: &str = "originals";

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Numbers of blocks in the ledgers. The last is compared with the first
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = value_parser!(u64).range(1..=MOST_BLOCKS))]
    blocks: Vec<u64>,
    /// The number of epochs in each ledger
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    epochs: u64,
    /// Measure only these cases
    #[arg(long, value_delimiter = ',')]
    only: Vec<Case>,
    /// Also wait until a member that votes again has its whole history, and report that time
    #[arg(long)]
    history: bool,
    /// Blocks between checkpoints
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u64).range(1..=MOST_BLOCKS))]
    checkpoint_every: u64,
    /// Give up on a case if one of its steps takes this many seconds
    #[arg(long, default_value_t = 3_600)]
    step_seconds: u64,
}

/// Returns the table of results, and the bounds that they break.
///
/// # Errors
/// If a ledger cannot be written, or a case fails. The other cases are still measured and printed.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    for blocks in &plan.blocks {
        old_ledger::last_block(*blocks, plan.epochs, plan.checkpoint_every)?;
    }
    let (mut ledgers, mut columns, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for blocks in &plan.blocks {
        match measure(program, plan, *blocks, &mut failures) {
            Ok((ledger, column)) => {
                ledgers.push(ledger);
                columns.push(column);
            }
            Err(why) => failures.push(why),
        }
    }
    // These times are a few seconds, so one pause of the machine can double them.
    for way in WAYS_BACK {
        let Some(why) = growth(&columns, way.votes) else { continue };
        eprintln!("{why}, so both ledgers get two more tries");
        for at in [0, ledgers.len() - 1] {
            let tries = [(); 2].map(|()| ledgers[at].try_case(way.case, None, &mut failures));
            columns[at].take_medians(way.votes, &tries.concat());
        }
    }
    let text = text(plan.epochs, &columns);
    if failures.is_empty() {
        return Ok((text, judge(&columns)));
    }
    print!("{text}");
    Err(failures.join("\n"))
}

/// A testnet, with the files from which each case begins.
struct Ledger<'p> {
    net: Net<'p>,
    plan: &'p Plan,
    blocks: u64,
}

fn measure<'p>(
    program: &'p Path,
    plan: &'p Plan,
    blocks: u64,
    failures: &mut Vec<String>,
) -> Result<(Ledger<'p>, Column), String> {
    let net = Net::with(program, 4, &["--checkpoint-every", &plan.checkpoint_every.to_string()])?;
    let (history, start) = (original(&net, "history"), Instant::now());
    eprintln!("{blocks} blocks: writing the ledger");
    let blocks = old_ledger::write(net.place.path(), &history, blocks, plan.epochs)?;
    let mut figures = vec![Figure::since("writing the ledger", start)];
    for member in 0..MEMBERS {
        copy(&net.path(member, ""), &original(&net, &format!("node{member}")))?;
    }
    let ledger = Ledger { net, plan, blocks };
    for case in Case::value_variants().iter().filter(|case| plan.only.is_empty() || plan.only.contains(case))
    {
        let way = WAYS_BACK.iter().find(|way| plan.history && way.case == *case);
        figures.extend(ledger.try_case(*case, way.map(|way| way.is_whole), failures));
    }
    Ok((ledger, Column { blocks, disk_mib: disk_mib(&history), figures }))
}

fn original(net: &Net<'_>, name: &str) -> PathBuf {
    net.place.path().join(ORIGINALS).join(name)
}

impl Ledger<'_> {
    /// Returns the figures of `case`. With `is_whole`, also one of that name for the member's history.
    fn try_case(
        &self,
        case: Case,
        is_whole: Option<&'static str>,
        failures: &mut Vec<String>,
    ) -> Vec<Figure> {
        let blocks = self.blocks;
        let mut trial = match self.begin() {
            Ok(trial) => trial,
            Err(why) => {
                failures.push(why);
                return Vec::new();
            }
        };
        let measured =
            case.measure(&mut trial).and_then(|()| is_whole.map_or(Ok(()), |name| trial.has_history(name)));
        if let Err(why) = measured {
            eprintln!("{blocks} blocks: {case:?}: FAILED: {why}\n{}", trial.ends_of_logs());
            failures.push(format!("{blocks} blocks: {case:?}: {why}"));
        }
        for Figure { name, seconds, .. } in &trial.figures {
            eprintln!("{blocks} blocks: {name}: {seconds:.2} s");
        }
        trial.figures
    }

    /// No case may inherit the blocks, the epochs or the unfinished repairs of another.
    fn begin(&self) -> Result<Trial<'_>, String> {
        let (net, testnet) = (&self.net, self.net.place.path());
        clear(testnet).map_err(|why| format!("{}: {why}", testnet.display()))?;
        for member in 0..MEMBERS {
            copy(&original(net, &format!("node{member}")), &net.path(member, ""))?;
        }
        old_ledger::hand_out(&original(net, "history"), testnet)?;
        Trial::new(net, self.plan, self.blocks)
    }
}

/// Removes the folders that a case may have changed or made.
fn clear(testnet: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(testnet)? {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with(ORIGINALS) && !path.ends_with("keys") {
            std::fs::remove_dir_all(path)?;
        }
    }
    Ok(())
}
