//! Aggregates the reports of a campaign, which is a long run over many seeds. Also checks that the
//! campaign injected enough faults.

mod distinct;
mod pairs;
mod reached;

use crate::seed::Report;
use distinct::Distinct;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

/// A hash of all sources that can affect a simulated run; `build.rs` computes it.
pub const CODE: &str = env!("QUORATE_CODE");

/// A run with at least this many seeds must meet the thresholds in [`MIN_SHARES_PERCENT`].
const MIN_SEEDS_FOR_SHARES: u64 = 1_000;

/// A run with at least this many seeds is expected to trigger every rare event listed in
/// `quorate_types::probes`.
const MIN_SEEDS_FOR_PROBES: u64 = 20_000;

/// The events that a campaign must cover. Each must occur in at least the given percentage of
/// seeds.
const MIN_SHARES_PERCENT: [(&str, u64); 4] = [
    ("with a view change", 50),
    ("with a Byzantine member", 40),
    ("with a crash inside a view change", 30),
    (POWER_CUT_AFTER_KILL, 5),
];

const POWER_CUT_AFTER_KILL: &str = "with a kill, a restart and then a power cut of one member";

/// At least half of the seeds must produce at least this many blocks.
const MIN_MEDIAN_BLOCKS: u64 = 100;

/// Statistics summed over all simulated runs (seeds) that passed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Total {
    /// A histogram: for each block height, how many simulated runs ended at that height.
    heights: BTreeMap<u64, u64>,
    counts: BTreeMap<String, u64>,
    lies: BTreeMap<u16, u64>,
    probes: BTreeMap<String, u64>,
    states: Distinct,
    /// How the number of explored states grew during the campaign. Each pair holds the number of
    /// seeds run so far and the estimated number of distinct states that they reached.
    growth: Vec<(u64, u64)>,
    /// `millis` is the total running time in milliseconds. `jobs` is how many threads ran the
    /// latest part of the campaign.
    millis: u64,
    jobs: usize,
}

impl Total {
    /// The number of seeds that passed.
    pub fn seeds(&self) -> u64 {
        self.heights.values().sum()
    }

    /// Records the wall-clock duration (`time`) and the number of threads (`jobs`) of the latest
    /// part of the campaign.
    pub fn took(&mut self, time: std::time::Duration, jobs: usize) {
        self.millis += u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.jobs = jobs;
    }

    /// Adds the report of a seed that passed.
    pub fn add(&mut self, report: Report) {
        *self.heights.entry(report.height).or_default() += 1;
        for (name, count) in [
            ("with a view change", u64::from(report.view_changes > 0)),
            ("with a Byzantine member", u64::from(report.liars > 0)),
            ("with faulty disks or memory", u64::from(report.faulty_hardware > 0)),
            ("with more than f Byzantine members", u64::from(report.too_many_liars)),
            ("with a crash", u64::from(report.crashes > 0)),
            ("with a crash inside a view change", u64::from(report.crashes_in_view_changes > 0)),
            (POWER_CUT_AFTER_KILL, u64::from(report.lost_power_after_kill > 0)),
            ("with a change of members", u64::from(report.epoch > 0)),
            ("changes of members", report.epoch),
            ("with a transfer", u64::from(report.catch_ups > 0)),
            ("outcomes", report.answered),
            ("events", report.events),
            ("seconds of virtual time", report.virtual_time / 1_000_000),
        ] {
            *self.counts.entry(name.to_owned()).or_default() += count;
        }
        for (way, count) in report.lies {
            *self.lies.entry(way).or_default() += count;
        }
        for (name, count) in report.probes {
            *self.probes.entry(name.to_owned()).or_default() += count;
        }
        for state in report.states {
            self.states.add(state);
        }
        let seeds = self.seeds();
        if seeds.is_power_of_two() {
            self.growth.push((seeds, self.states.about()));
        }
    }

    fn percent(&self, count: u64) -> f64 {
        100.0 * count as f64 / self.seeds().max(1) as f64
    }

    /// Returns a percentile of the final block heights of all simulated runs. `share` selects the
    /// percentile: 50 gives the median.
    fn height_at(&self, share: u64) -> u64 {
        let place = self.seeds() * share / 100;
        let mut below = 0;
        let reached = self.heights.iter().find(|(_, count)| {
            below += **count;
            below > place
        });
        reached.map_or(0, |(height, _)| *height)
    }

    /// The main figures as a Markdown table for the documentation. [`Total::text`] has all figures.
    pub fn table(&self) -> String {
        let [median, low, high] = [50, 10, 90].map(|share| self.height_at(share));
        let mut table = format!("| seeds | {} passed |\n|---|---|\n", self.seeds());
        let mut row = |name: &str, value: String| table += &format!("| {name} | {value} |\n");
        row("blocks", format!("median {median}; {low} to {high} in eight of ten seeds"));
        for (name, count) in self.counts.iter().filter(|(name, _)| name.starts_with("with ")) {
            row(name, format!("{:.1} %", self.percent(*count)));
        }
        if cfg!(feature = "probes") {
            let all = quorate_types::probes::ALL;
            let reached = all.iter().filter(|name| self.probes.contains_key(**name)).count();
            let of = if reached == all.len() { "all".to_owned() } else { format!("{reached} of") };
            row("rare moments", format!("{of} {} reached", all.len()));
        }
        table
    }

    /// Formats all figures as plain text.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let mut line = |words: std::fmt::Arguments<'_>| {
            let _ = text.write_fmt(words);
            text.push('\n');
        };
        let (seeds, jobs, seconds) = (self.seeds(), self.jobs, self.millis as f64 / 1_000.0);
        let rate = seeds as f64 / seconds;
        line(format_args!("{seeds} seeds passed in {seconds:.0} s with {jobs} jobs: {rate:.1} a second"));
        let [median, low, high] = [50, 10, 90].map(|share| self.height_at(share));
        line(format_args!("blocks per seed: median {median}; {low} to {high} in eight of ten seeds"));
        for (low, high) in [(0, 10), (10, 50), (50, 100), (100, 200), (200, 400), (400, 800), (800, u64::MAX)]
        {
            let count: u64 = self.heights.range(low..high).map(|(_, count)| count).sum();
            let bar = "#".repeat(usize::try_from(60 * count / seeds.max(1)).unwrap_or(0));
            line(format_args!("{}", format!("  {low:>4} blocks or more {count:>7} {bar}").trim_end()));
        }
        for (name, count) in &self.counts {
            if name.starts_with("with ") {
                line(format_args!("{count} {name} ({:.1} %)", self.percent(*count)));
            } else {
                line(format_args!("{count} {name}"));
            }
        }
        let lies: Vec<String> = self.lies.iter().map(|(way, count)| format!("{way}: {count}")).collect();
        line(format_args!("Byzantine actions, by number of the behaviour: {}", lies.join(", ")));
        let states = self.states.about();
        let hours = seconds * jobs as f64 / 3_600.0;
        line(format_args!(
            "about {states} distinct abstract states: {:.0} per hour and core",
            states as f64 / hours
        ));
        let growth: Vec<String> =
            self.growth.iter().map(|(seeds, states)| format!("{states} after {seeds} seeds")).collect();
        line(format_args!("distinct abstract states so far: {}", growth.join(", ")));
        for name in quorate_types::probes::ALL.iter().filter(|_| cfg!(feature = "probes")) {
            line(format_args!("{:>10} times {name}", self.probes.get(*name).copied().unwrap_or(0)));
        }
        text
    }

    /// Lists the coverage targets that the campaign has missed: too few blocks, too few faults, or
    /// rare events that never occurred. The targets apply only from 1,000 seeds on, so a shorter
    /// campaign gets an empty list.
    pub fn shortfalls(&self) -> Vec<String> {
        if self.seeds() < MIN_SEEDS_FOR_SHARES {
            return Vec::new();
        }
        let mut missing = Vec::new();
        if self.height_at(50) < MIN_MEDIAN_BLOCKS {
            missing.push(format!("half of the seeds end with fewer than {MIN_MEDIAN_BLOCKS} blocks"));
        }
        for (name, least) in MIN_SHARES_PERCENT {
            let share = self.percent(self.counts.get(name).copied().unwrap_or(0));
            if share < least as f64 {
                missing.push(format!("only {share:.1} % of the seeds ran {name}; the minimum is {least} %"));
            }
        }
        if cfg!(feature = "probes") && self.seeds() >= MIN_SEEDS_FOR_PROBES {
            let never = quorate_types::probes::ALL.iter().filter(|name| !self.probes.contains_key(**name));
            missing.extend(never.map(|name| format!("never reached: {name}")));
        }
        missing
    }
}

/// A campaign that runs in parts. After each part it saves its totals to a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Campaign {
    /// The value of [`CODE`] in the build that ran the campaign's seeds.
    code: String,
    /// The first seed.
    from: u64,
    pub total: Total,
}

impl Campaign {
    /// Begins a new campaign. `from` is its first seed.
    pub fn begin(from: u64) -> Self {
        Self { code: CODE.to_owned(), from, total: Total::default() }
    }

    /// The next seed to run.
    pub fn next(&self) -> u64 {
        self.from + self.total.seeds()
    }

    /// Loads a campaign from `path`. If the file does not exist, begins a new campaign, with `from`
    /// as its first seed.
    ///
    /// # Errors
    /// If the file cannot be read, or if the saved campaign ran on a different version of the code.
    pub fn open(path: &Path, from: u64) -> io::Result<Self> {
        let text = match std::fs::read_to_string(path) {
            Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Self::begin(from)),
            text => text?,
        };
        let campaign: Self = serde_json::from_str(&text)?;
        if campaign.code != CODE {
            let what = format!(
                "the campaign ran on code {}, \
                 but this build is {CODE}; remove the file to begin a new campaign",
                campaign.code
            );
            return Err(io::Error::other(what));
        }
        Ok(campaign)
    }

    /// Saves the campaign atomically.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn keep(&self, path: &Path) -> io::Result<()> {
        let new = path.with_extension("new");
        std::fs::write(&new, serde_json::to_string(self)? + "\n")?;
        std::fs::rename(new, path)
    }

    /// Formats the main figures of the campaign as Markdown. The first line gives the hash of the
    /// source code ([`CODE`]) and the range of seeds.
    pub fn table(&self) -> String {
        format!("Code {}, seeds {} to {}:\n\n{}", self.code, self.from, self.next() - 1, self.total.table())
    }

    /// Formats all figures of the campaign as plain text. The first line gives the hash of the
    /// source code ([`CODE`]) and the range of seeds.
    pub fn text(&self) -> String {
        format!("code {}, seeds {} to {}\n{}", self.code, self.from, self.next() - 1, self.total.text())
    }
}

/// Replaces a section of the file at `path` with `text`. The section lies between the lines
/// `<!-- begin NAME -->` and `<!-- end NAME -->`, where NAME is the value of `section`.
///
/// # Errors
/// If the file cannot be read or written, or has no such lines.
pub fn publish(path: &Path, section: &str, text: &str) -> io::Result<()> {
    let before = std::fs::read_to_string(path)?;
    let (begin, end) = (format!("<!-- begin {section} -->\n"), format!("<!-- end {section} -->"));
    let missing = || io::Error::other(format!("no lines {begin:?} and {end:?}"));
    let start = before.find(&begin).ok_or_else(missing)? + begin.len();
    let stop = before[start..].find(&end).ok_or_else(missing)? + start;
    std::fs::write(path, format!("{}{text}{}", &before[..start], &before[stop..]))
}

#[cfg(test)]
mod tests;
