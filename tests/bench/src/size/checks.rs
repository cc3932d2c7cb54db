//! Runs the checks of `size --check`, compares figures with limits, and collects the failures.

use super::ledger::{Ledger, MEMBERS};
use super::plan::Check;
use crate::processes::MIB;
use clap::ValueEnum;
use std::time::Instant;

const MAX_PEAK_MIB: f64 = 1e9 / MIB;

pub(super) struct Checks<'l> {
    ledger: &'l Ledger<'l>,
    failures: Vec<String>,
}

impl<'l> Checks<'l> {
    pub(super) fn new(ledger: &'l Ledger<'l>) -> Self {
        Self { ledger, failures: Vec::new() }
    }

    /// Runs `body` if the plan asks for `check`.
    pub(super) fn run(&mut self, check: Check, body: impl FnOnce(&Ledger<'_>) -> Result<(), String>) {
        if !self.ledger.plan.wants(check) {
            return;
        }
        let value = check.to_possible_value().expect("every check must have a name");
        let (name, start) = (value.get_name(), Instant::now());
        let result = body(self.ledger);
        let failed = result.is_err();
        self.record(name, result);
        if failed {
            // The next check needs all members, so restart any that are down. Ignore errors here:
            // if a member cannot start, the next check reports that.
            (0..MEMBERS).for_each(|member| drop(self.ledger.revive(member)));
        } else {
            self.ledger.say(&format!("{name}: passed in {:.1?}", start.elapsed()));
        }
    }

    /// Prints and remembers a failure. Also prints the last lines of the members' logs, because the
    /// logs are deleted with the testnet.
    pub(super) fn record(&mut self, name: &str, result: Result<(), String>) {
        const LINES: usize = 10;
        let Err(why) = result else { return };
        self.ledger.say(&format!("{name}: FAILED: {why}"));
        self.failures.push(format!("{} keys: {name}: {why}", self.ledger.contents.get().keys));
        for member in 0..MEMBERS {
            let log = std::fs::read_to_string(self.ledger.net.path(member, "node.log")).unwrap_or_default();
            let earlier = log.lines().count().saturating_sub(LINES);
            log.lines().skip(earlier).for_each(|line| eprintln!("node{member}  {line}"));
        }
    }

    /// Checks the peak memory of the whole run, and returns all failures.
    pub(super) fn finish(mut self) -> Vec<String> {
        let ledger = self.ledger;
        if ledger.plan.check {
            ledger.note_peaks();
            let check = |member: usize| {
                let name = format!("peak memory of member {member}, MiB");
                below(ledger, &name, ledger.peaks[member].get(), MAX_PEAK_MIB)
            };
            self.record("memory", all((0..MEMBERS).map(check)));
        }
        self.failures
    }
}

/// Prints a figure. Fails unless the figure is below `limit`.
pub(super) fn below(ledger: &Ledger<'_>, name: &str, value: f64, limit: f64) -> Result<(), String> {
    let line = format!("{name}: {value:.2} (limit {limit:.2})");
    ledger.say(&line);
    if value < limit { Ok(()) } else { Err(line) }
}

/// Consumes all `results`, even after an error, and joins their errors.
pub(super) fn all(results: impl IntoIterator<Item = Result<(), String>>) -> Result<(), String> {
    let errors: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("; ")) }
}
