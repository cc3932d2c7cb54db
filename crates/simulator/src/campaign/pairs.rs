//! Sums up the seeds of `quorate-sim --pairs`.

use super::{MIN_SEEDS_FOR_SHARES, Total};
use crate::seed::pairs::REACHED;
use quorate_types::probes;

impl Total {
    fn hits(&self, name: &str) -> u64 {
        self.probes.get(name).copied().unwrap_or(0)
    }

    /// What the seeds of `--pairs` have reached, as a Markdown table.
    pub fn table_of_pairs(&self) -> String {
        let mut table = format!("| seeds | {} passed |\n|---|---|\n", self.seeds());
        table += &format!("| blocks | median {} |\n", self.height_at(50));
        for (name, _) in REACHED {
            table += &format!("| {name} | {:.1} % |\n", self.percent(self.hits(name)));
        }
        table
    }

    /// [`Self::table_of_pairs`] with the time taken, and with the probes if they are built in.
    pub fn text_of_pairs(&self) -> String {
        let (seconds, jobs) = (self.millis as f64 / 1_000.0, self.jobs);
        let mut text = format!("{}{seconds:.0} s with {jobs} jobs\n", self.table_of_pairs());
        for name in probes::OF_PAIRS.iter().filter(|_| cfg!(feature = "probes")) {
            text += &format!("{:>10} times {name}\n", self.hits(name));
        }
        text
    }

    /// Like [`Self::shortfalls`], for the seeds of `--pairs`.
    pub fn shortfalls_of_pairs(&self) -> Vec<String> {
        if self.seeds() < MIN_SEEDS_FOR_SHARES {
            return Vec::new();
        }
        let rare = REACHED.into_iter().filter_map(|(name, least)| {
            let share = self.percent(self.hits(name));
            (share < least as f64)
                .then(|| format!("only {share:.1} % of the seeds ran {name}; the minimum is {least} %"))
        });
        let never = probes::OF_PAIRS.iter().filter(|name| cfg!(feature = "probes") && self.hits(name) == 0);
        rare.chain(never.map(|name| format!("never reached: {name}"))).collect()
    }
}
