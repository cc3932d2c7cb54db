//! Sums up the seeds of `quorate-sim --reopen` and `--roles`. Each kind lists what its seeds can
//! reach, with the least share of seeds that must reach it, in percent.

use super::{MIN_SEEDS_FOR_SHARES, Total};

impl Total {
    fn share(&self, name: &str) -> f64 {
        self.percent(self.probes.get(name).copied().unwrap_or(0))
    }

    /// The share of the seeds for each entry of `reached`, as a Markdown table.
    pub fn table_of(&self, reached: &[(&str, u64)]) -> String {
        let rows = reached.iter().map(|(name, _)| format!("| {name} | {:.1} % |\n", self.share(name)));
        format!("| seeds | {} passed |\n|---|---|\n{}", self.seeds(), rows.collect::<String>())
    }

    /// [`Self::table_of`] with the time taken.
    pub fn text_of(&self, reached: &[(&str, u64)]) -> String {
        format!("{}{:.0} s with {} jobs\n", self.table_of(reached), self.millis as f64 / 1_000.0, self.jobs)
    }

    /// Like [`Self::shortfalls`], for the entries of `reached`.
    pub fn shortfalls_of(&self, reached: &[(&str, u64)]) -> Vec<String> {
        let is_rare = |(name, least): &(&str, u64)| {
            self.seeds() >= MIN_SEEDS_FOR_SHARES && self.share(name) < *least as f64
        };
        let text = |(name, least)| {
            format!("only {:.1} % of the seeds ran {name}; the minimum is {least} %", self.share(name))
        };
        reached.iter().copied().filter(is_rare).map(text).collect()
    }
}
