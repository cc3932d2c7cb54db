//! Measures the costs that may grow with the number of keys: memory, startup, membership changes,
//! checkpoints, backups, key listings and state transfer.

mod checkpoints;
mod checks;
mod damage;
mod every_key;
mod ledger;
mod load;
mod plan;
mod reader;
mod stall;
mod start;

pub(crate) use plan::Plan;

use crate::processes::{peak, resident_mib};
use crate::table::spread;
use checkpoints::Checkpoints;
use checks::Checks;
use ledger::{CHANGED, Ledger, MEMBERS};
use plan::Check;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Instant;

/// The name and the value of one measurement.
type Figure = (&'static str, f64);

/// Runs the benchmark once for each ledger size in `plan`. Each run fills a new testnet with that
/// many keys, takes measurements, and runs the checks.
///
/// # Errors
/// If a command or a check fails, or a step takes too long.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<String, String> {
    let (mut measured, mut columns, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for keys in &plan.keys {
        let ledger = Ledger::start(program, plan, *keys)?;
        let mut checks = Checks::new(&ledger);
        match measure(&ledger, &mut checks) {
            Ok(figures) => {
                measured.push(*keys);
                columns.push(figures);
            }
            Err(why) => checks.record("table", Err(why)),
        }
        failures.extend(checks.finish());
    }
    let text = text(&measured, plan.size as usize, &columns);
    if failures.is_empty() {
        return Ok(text);
    }
    print!("{text}");
    Err(failures.join("\n"))
}

fn measure(ledger: &Ledger<'_>, checks: &mut Checks<'_>) -> Result<Vec<Figure>, String> {
    let (net, contents) = (&ledger.net, ledger.contents.get());
    let mut figures = Vec::new();
    let mut add = |name: &'static str, value: f64| {
        ledger.say(&format!("{name}: {value:.2}"));
        figures.push((name, value));
    };
    let (before, start) = (Checkpoints::read(net)?, Instant::now());
    ledger.runtime.block_on(contents.fill(&ledger.client))?;
    add("filling, s", start.elapsed().as_secs_f64());
    let (seconds, mib) = before.mean_until(&Checkpoints::read(net)?);
    add("checkpoint while filling, s", seconds);
    add("checkpoint while filling, MiB written", mib);
    checkpoints::store_state(ledger)?;
    let filled = Checkpoints::read(net)?;
    checkpoints::store_state(ledger)?;
    let (seconds, mib) = filled.mean_until(&Checkpoints::read(net)?);
    add("checkpoint after few changes, s", seconds);
    add("checkpoint after few changes, MiB written", mib);
    let resident = net.pids()?.into_iter().flatten().map(resident_mib).collect::<Result<Vec<_>, _>>()?;
    add("memory of a replica, MiB", spread(resident).0);
    add("start until ready, s", ledger.restart(0)?);
    // One purpose of `Check::Start` is to detect a member that reads all its blocks at startup.
    // That only shows while the members still have many blocks, so run the check before pruning.
    checks.run(Check::Start, start::check);
    checks.run(Check::Checkpoints, checkpoints::check);
    add("pause at a change of members, s", ledger.pause(contents)?);

    let (seconds, mib) = peak(net.spawn(&["backup", "create", "copy", "--dir", "node0"])?)?;
    add("`backup create`, s", seconds);
    add("`backup create`, peak MiB", mib);
    let (_, mib) = peak(net.spawn(&["backup", "verify", "copy"])?)?;
    add("`backup verify`, peak MiB", mib);
    if ledger.plan.wants_slow_rows() {
        let (seconds, mib) = peak(net.spawn(&["kv", "list"])?)?;
        add("`kv list` of all keys, s", seconds);
        add("`kv list` of all keys, peak MiB", mib);
    }

    // Make the members prune the blocks in which the test data was written, so that a wiped member
    // fetches only the state.
    net.configure("retain-blocks = 10\n")?;
    (0..MEMBERS).try_for_each(|member| ledger.restart(member).map(drop))?;
    let first_file = |member| net.path(member, &format!("data/blocks/{:016}.blk", 1));
    ledger.prune(&(0..CHANGED).map(first_file).collect::<Vec<_>>())?;
    add("wiped member fetches the state, s", ledger.refill()?);
    if net.logged(&["state_installed"]).is_empty() {
        return Err("the wiped member fetched no state".to_owned());
    }

    checks.run(Check::Stall, stall::check);
    checks.run(Check::EveryKey, every_key::check);
    checks.run(Check::Damage, damage::check);
    ledger.note_peaks();
    net.run(&["testnet", "down", "."])?;
    checks.record("verify", (0..MEMBERS).try_for_each(|member| net.verify(member, &[]).map(drop)));
    Ok(figures)
}

/// Formats the results as a Markdown table, with one column for each ledger size.
fn text(keys: &[u64], size: usize, columns: &[Vec<Figure>]) -> String {
    let mut text = format!("| {MEMBERS} replicas, values of {size} bytes |");
    for count in keys {
        let _ = write!(text, " {count} keys |");
    }
    text += &format!("\n|---|{}\n", "---|".repeat(keys.len()));
    let names = columns.first().into_iter().flatten().map(|(name, _)| name);
    for (row, name) in names.enumerate() {
        let _ = write!(text, "| {name} |");
        for column in columns {
            let value = column[row].1;
            let decimals = if value < 10.0 { 2 } else { 0 };
            let _ = write!(text, " {value:.decimals$} |");
        }
        text.push('\n');
    }
    text
}
