//! `quorate-bench worst`: executes the costliest valid blocks that we know on a state on disk, and
//! compares each with a full block of small puts.
//!
//! The state grows in stages, because leases and lifetimes make every write do more. The plain block
//! runs on the first stage, which has neither. Each block runs in a process of its own, which starts
//! from the stored state with an empty cache, and commits nothing.

mod cases;
mod contracts;
mod coord;
mod ledger;
pub(crate) mod modules;
mod roles;

use crate::processes::peak_mib;
use cases::{CASES, Case, Sizes, Stage};
use clap::Args;
use ledger::Ledger;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A block may take this many times the CPU time of the plain one.
const MOST_TIMES: f64 = 4.0;
/// The same for a block of `coord`.
const MOST_TIMES_IN_COORD: f64 = 2.0;
/// The same for a block of contracts, whose code operators must have approved.
const MOST_TIMES_IN_CONTRACTS: f64 = 12.0;
/// A unit of fuel may take this many times as long as in a transfer of the token.
const MOST_TIMES_PER_UNIT: f64 = 15.0;
/// With less fuel, a block spends its time on other things.
const LEAST_FUEL: f64 = 50e6;
/// A block may need this much memory above the cache.
const MOST_MIB: f64 = 256.0;
const MIB: f64 = (1 << 20) as f64;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// The size of the state, in multiples of about 170 MiB
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=40))]
    scale: u32,
    /// The memory for the state, like `storage.cache-mib`
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    cache_mib: u32,
    /// How many times to execute each block; the fastest run counts
    #[arg(long, default_value_t = 2, value_parser = crate::at_least_one)]
    runs: usize,
    /// Measure only the plain block, and those whose name contains this text
    #[arg(long)]
    only: Option<String>,
    /// Divide the sizes of blocks and state by this number, to try the benchmark quickly. Times are
    /// then not held to their bound
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    shrink: u32,
    /// The module of the template `token`. With it, fail if a unit of fuel takes 15 times as long in any
    /// contract as in its transfers
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
    /// Execute one block on the state in this folder, and print its cost
    #[arg(long, hide = true, requires = "only")]
    on: Option<PathBuf>,
}

/// What executing one block took.
#[derive(Clone, Copy)]
struct Cost {
    cpu_ms: f64,
    peak_mib: f64,
    /// The block with its outputs, and the pages that it added to the state.
    disk_mib: f64,
    fuel: f64,
}

/// The table, and a description of each broken bound.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) text: String,
    pub(crate) broken: Vec<String>,
}

pub(crate) fn run(plan: &Plan) -> Result<Report, String> {
    let sizes = Sizes::new(plan.scale, plan.shrink);
    if let Some(folder) = &plan.on {
        let case = all_cases().find(|case| Some(case.name) == plan.only.as_deref());
        let Cost { cpu_ms, peak_mib, disk_mib, fuel } =
            execute(case.ok_or("no such block")?, &sizes, plan, folder)?;
        return Ok(Report { text: format!("{cpu_ms} {peak_mib} {disk_mib} {fuel}"), ..Report::default() });
    }
    let token =
        plan.token.as_ref().map(std::fs::read).transpose().map_err(|why| format!("--token: {why}"))?;
    let is_wanted = |case: &&Case| match case.name {
        contracts::TOKEN => token.is_some(),
        name => plan.only.as_ref().is_none_or(|part| name.contains(part)),
    };
    let others: Vec<_> = all_cases().skip(1).filter(is_wanted).collect();
    if others.is_empty() {
        return Err("no block's name contains that text".to_owned());
    }
    let (mut left, mut costs, mut states) = ([vec![&CASES[0]], others].concat(), Vec::new(), Vec::new());
    for line in Stage::LINES {
        // The plain block runs in the first line that another block needs.
        let others = &left[usize::from(costs.is_empty())..];
        let needs = |stage: &Stage| others.iter().any(|case| case.stage == *stage);
        let Some(last) = line.iter().rposition(needs) else { continue };
        let folder = tempfile::tempdir().map_err(|why| format!("cannot make a temporary folder: {why}"))?;
        let mut state_mib = 0.0;
        for stage in &line[..=last] {
            let mut ledger = Ledger::open(folder.path(), plan.cache_mib, &sizes)?;
            stage.build(&mut ledger, &sizes, token.as_deref())?;
            state_mib = ledger.commit()? as f64 / MIB;
            for case in left.extract_if(.., |case| case.stage == *stage) {
                let cost = measure(case, plan, folder.path())?;
                eprintln!("{}: {:.0} ms, {:.0} MiB", case.name, cost.cpu_ms, cost.peak_mib);
                costs.push((case, cost));
            }
        }
        let app = match line[last] {
            Stage::Contracts => "contracts",
            Stage::Coord | Stage::CoordRoles => "`coord`",
            _ => "`kv`",
        };
        states.push(format!("{state_mib:.0} MiB for {app}"));
    }
    let (mut report, states) = (compare(&costs, plan), states.join(", and to "));
    let _ = writeln!(report.text, "\nThe state grew to {states}. The cache had {} MiB.", plan.cache_mib);
    Ok(report)
}

/// The plain block comes first.
fn all_cases() -> impl Iterator<Item = &'static Case> {
    CASES.iter().chain(roles::CASES).chain(coord::CASES).chain(contracts::CASES)
}

/// Compares all `costs` with the first.
fn compare(costs: &[(&Case, Cost)], plan: &Plan) -> Report {
    let mut text = String::from(
        "| block | CPU, ms | ratio | peak memory, MiB | ratio | disk, MiB | ratio |\n|---|---|---|---|---|---|---|\n",
    );
    let (plain, mut broken) = (costs[0].1, Vec::new());
    for (Case { name, stage, .. }, Cost { cpu_ms, peak_mib, disk_mib, .. }) in costs {
        let (times, above) = (cpu_ms / plain.cpu_ms, peak_mib - f64::from(plan.cache_mib));
        let _ = writeln!(
            text,
            "| {name} | {cpu_ms:.0} | {times:.2} | {peak_mib:.0} | {:.2} | {disk_mib:.1} | {:.2} |",
            peak_mib / plain.peak_mib,
            disk_mib / plain.disk_mib,
        );
        let most = match *stage {
            Stage::Contracts => MOST_TIMES_IN_CONTRACTS,
            stage if stage >= Stage::Coord => MOST_TIMES_IN_COORD,
            _ => MOST_TIMES,
        };
        if plan.shrink == 1 && times > most {
            broken.push(format!("\"{name}\" took {times:.1} times as long as the plain block, over {most}"));
        }
        if above > MOST_MIB {
            broken.push(format!("\"{name}\" needed {above:.0} MiB above the cache, over {MOST_MIB}"));
        }
    }
    let mut report = Report { text, broken };
    compare_fuel(costs, &mut report);
    report
}

/// Compares the slowest unit of fuel with the token's, if `costs` has the token.
fn compare_fuel(costs: &[(&Case, Cost)], report: &mut Report) {
    let units = costs.iter().filter(|(_, cost)| cost.fuel >= LEAST_FUEL);
    let mut units = units.map(|(case, cost)| (case.name, 1e6 * cost.cpu_ms / cost.fuel));
    let slowest = units.clone().max_by(|one, other| one.1.total_cmp(&other.1));
    let Some(((_, usual), (name, most))) = units.find(|(name, _)| *name == contracts::TOKEN).zip(slowest)
    else {
        return;
    };
    let times = most / usual;
    let _ = writeln!(
        report.text,
        "\nA unit of fuel took {usual:.2} ns in the token, and at most {times:.1} times as long (\"{name}\")."
    );
    if times >= MOST_TIMES_PER_UNIT {
        report.broken.push(format!("\"{name}\" took {times:.1} times as long per unit of fuel as the token"));
    }
}

/// Executes the block of `case` in new processes. Returns the least time and the most memory.
fn measure(case: &Case, plan: &Plan, folder: &Path) -> Result<Cost, String> {
    let once = || {
        let mut command = Command::new(std::env::current_exe().map_err(|why| why.to_string())?);
        command.args(["worst", "--only", case.name, "--on"]).arg(folder).stderr(Stdio::inherit());
        for (option, number) in
            [("scale", plan.scale), ("cache-mib", plan.cache_mib), ("shrink", plan.shrink)]
        {
            command.arg(format!("--{option}={number}"));
        }
        let output = command.output().map_err(|why| format!("cannot start this program again: {why}"))?;
        let said = String::from_utf8_lossy(&output.stdout);
        match said.split(' ').map(str::parse).collect::<Result<Vec<f64>, _>>().as_deref() {
            Ok(&[cpu_ms, peak_mib, disk_mib, fuel]) => Ok(Cost { cpu_ms, peak_mib, disk_mib, fuel }),
            _ => Err(format!("\"{}\" could not be executed ({})", case.name, output.status)),
        }
    };
    (1..plan.runs).try_fold(once()?, |best, _| {
        let next = once()?;
        Ok(Cost { cpu_ms: best.cpu_ms.min(next.cpu_ms), peak_mib: best.peak_mib.max(next.peak_mib), ..best })
    })
}

fn execute(case: &Case, sizes: &Sizes, plan: &Plan, folder: &Path) -> Result<Cost, String> {
    let mut ledger = Ledger::open(folder, plan.cache_mib, sizes)?;
    let batch = ledger.batch(case.after_ms, &mut (case.calls)(sizes).peekable());
    let before = cpu_ms()?;
    let block = ledger.execute(batch)?;
    // Count the writes that the block leaves to the next checkpoint too.
    let pages = ledger.save()?;
    let cpu_ms = cpu_ms()? - before;
    case.ending.check(&block.results)?;
    let outputs: usize = block.result_leaves().iter().map(Vec::len).sum();
    let input = block.batch.as_ref().map_or(0, |batch| batch.batch().size());
    let disk_mib = (pages as f64 + (input + outputs) as f64) / MIB;
    let fuel = block.contract_calls.iter().map(|call| call.fuel as f64).sum();
    Ok(Cost { cpu_ms, peak_mib: peak_mib(std::process::id())?, disk_mib, fuel })
}

/// The CPU time of this process so far, with its time in the kernel.
fn cpu_ms() -> Result<f64, String> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).map_err(|why| format!("cannot read the CPU time: {why}"))?;
    Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1_000.0)
}

#[cfg(test)]
mod tests;
