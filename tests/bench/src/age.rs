//! Measures the costs that may grow with the number of blocks: starts, repairs, new members, backups,
//! reopenings and a client's first calls. All ledgers have a state of the same size.

mod cases;
mod trial;

use crate::copying::copy;
use crate::net::Net;
use crate::old_ledger::{self, MOST_BLOCKS};
use crate::processes::disk_mib;
use cases::{COPYING, Case, RESTORE};
use clap::{Args, ValueEnum, value_parser};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Instant;
use trial::{Figure, Trial};

const MEMBERS: usize = 4;
/// The folder in the testnet from which each case gets its files.
const ORIGINALS: &str = "originals";
/// How many times as long as copying and hashing its files a restore may take.
const RESTORE_FACTOR: f64 = 3.0;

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
    /// Blocks between checkpoints
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u64).range(1..=MOST_BLOCKS))]
    checkpoint_every: u64,
    /// Give up on a case if one of its steps takes this many seconds
    #[arg(long, default_value_t = 3_600)]
    step_seconds: u64,
}

/// What was measured on one ledger.
struct Column {
    blocks: u64,
    disk_mib: f64,
    figures: Vec<Figure>,
}

impl Column {
    fn get(&self, name: &str) -> Option<&Figure> {
        self.figures.iter().find(|figure| figure.name == name)
    }

    fn restore_factor(&self) -> Option<f64> {
        Some(self.get(RESTORE)?.seconds / self.get(COPYING)?.seconds)
    }
}

/// Returns the table of results, and the bounds that they break.
///
/// # Errors
/// If a ledger cannot be written, or a case fails. The other cases are still measured and printed.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    for blocks in &plan.blocks {
        old_ledger::last_block(*blocks, plan.epochs, plan.checkpoint_every)?;
    }
    let (mut columns, mut failures) = (Vec::new(), Vec::new());
    for blocks in &plan.blocks {
        match measure(program, plan, *blocks, &mut failures) {
            Ok(column) => columns.push(column),
            Err(why) => failures.push(why),
        }
    }
    let text = text(plan.epochs, &columns);
    if failures.is_empty() {
        return Ok((text, judge(&columns)));
    }
    print!("{text}");
    Err(failures.join("\n"))
}

fn measure(program: &Path, plan: &Plan, blocks: u64, failures: &mut Vec<String>) -> Result<Column, String> {
    let net = Net::with(program, 4, &["--checkpoint-every", &plan.checkpoint_every.to_string()])?;
    let (testnet, start) = (net.place.path(), Instant::now());
    let history = testnet.join(ORIGINALS).join("history");
    eprintln!("{blocks} blocks: writing the ledger");
    let blocks = old_ledger::write(testnet, &history, blocks, plan.epochs)?;
    let mut figures = vec![Figure::since("writing the ledger", start)];
    let originals = Vec::from_iter((0..MEMBERS).map(|at| testnet.join(format!("{ORIGINALS}/node{at}"))));
    for (member, original) in originals.iter().enumerate() {
        copy(&net.path(member, ""), original)?;
    }
    for case in Case::value_variants().iter().filter(|case| plan.only.is_empty() || plan.only.contains(case))
    {
        // No case may inherit the blocks, the epochs or the unfinished repairs of another.
        clear(testnet).map_err(|why| format!("{}: {why}", testnet.display()))?;
        for (member, original) in originals.iter().enumerate() {
            copy(original, &net.path(member, ""))?;
        }
        old_ledger::hand_out(&history, testnet)?;
        let mut trial = Trial::new(&net, plan, blocks)?;
        if let Err(why) = case.measure(&mut trial) {
            eprintln!("{blocks} blocks: {case:?}: FAILED: {why}\n{}", trial.ends_of_logs());
            failures.push(format!("{blocks} blocks: {case:?}: {why}"));
        }
        for Figure { name, seconds, .. } in &trial.figures {
            eprintln!("{blocks} blocks: {name}: {seconds:.2} s");
        }
        figures.append(&mut trial.figures);
    }
    Ok(Column { blocks, disk_mib: disk_mib(&history), figures })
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

/// Only the last ledger counts, because fixed costs dominate the restore of a short one.
fn judge(columns: &[Column]) -> Vec<String> {
    let factor = columns.last().and_then(Column::restore_factor).filter(|factor| *factor > RESTORE_FACTOR);
    Vec::from_iter(factor.map(|factor| format!("a restore takes {factor:.1} times as long as {COPYING}")))
}

fn text(epochs: u64, columns: &[Column]) -> String {
    let cell = |value: Option<f64>, decimals: usize| {
        value.map_or_else(|| " – |".to_owned(), |value| format!(" {value:.decimals$} |"))
    };
    let mut text = format!("| members: {MEMBERS}, epochs: {epochs} |");
    let mut names = Vec::new();
    for column in columns {
        let _ = write!(text, " {} blocks: seconds | peak MiB |", column.blocks);
        for figure in &column.figures {
            if !names.contains(&figure.name) {
                names.push(figure.name);
            }
        }
    }
    let _ = writeln!(text, " times as long |\n|{}", "---|".repeat(2 * columns.len() + 2));
    for name in names {
        let _ = write!(text, "| {name} |");
        let row = Vec::from_iter(columns.iter().map(|column| column.get(name)));
        for figure in &row {
            text += &cell(figure.map(|figure| figure.seconds), 2);
            text += &cell(figure.and_then(|figure| figure.peak_mib), 0);
        }
        let longer = row[0].zip(row[row.len() - 1]).map(|(first, last)| last.seconds / first.seconds);
        let _ = writeln!(text, "{}", cell(longer, 1));
    }
    for column in columns {
        let _ = write!(text, "\n{} blocks take {:.0} MiB on each member.", column.blocks, column.disk_mib);
        if let Some(factor) = column.restore_factor() {
            let _ = write!(text, " A restore takes {factor:.1} times as long as {COPYING}.");
        }
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::{COPYING, Column, Figure, RESTORE, judge, text};

    #[test]
    fn ledgers_are_compared_and_a_slow_restore_of_the_last_breaks_a_bound() {
        let column = |blocks, restore| {
            let copying = Figure { name: COPYING, seconds: 2.0, peak_mib: None };
            let restore = Figure { name: RESTORE, seconds: restore, peak_mib: Some(30.0) };
            Column { blocks, disk_mib: 1.0, figures: vec![copying, restore] }
        };
        assert_eq!(judge(&[column(10, 9.0), column(100, 6.0)]), [""; 0]);
        let slow = [column(10, 2.0), column(100, 7.0)];
        assert_eq!(judge(&slow), [format!("a restore takes 3.5 times as long as {COPYING}")]);
        let table = text(60, &slow);
        assert!(table.contains(&format!("| {RESTORE} | 2.00 | 30 | 7.00 | 30 | 3.5 |\n")), "{table}");
        assert!(table.contains(&format!("| {COPYING} | 2.00 | – | 2.00 | – | 1.0 |\n")), "{table}");
    }
}
