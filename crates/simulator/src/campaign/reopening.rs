//! Sums up the seeds of `quorate-sim --reopen`.

use super::{MIN_SEEDS_FOR_SHARES, Total};
use crate::seed::reopening::REACHED;

impl Total {
    fn share(&self, name: &str) -> f64 {
        self.percent(self.probes.get(name).copied().unwrap_or(0))
    }

    /// What the seeds of `--reopen` have reached, as a Markdown table.
    pub fn table_of_reopenings(&self) -> String {
        let rows = REACHED.map(|(name, _)| format!("| {name} | {:.1} % |\n", self.share(name)));
        format!("| seeds | {} passed |\n|---|---|\n{}", self.seeds(), rows.concat())
    }

    /// [`Self::table_of_reopenings`] with the time taken.
    pub fn text_of_reopenings(&self) -> String {
        format!(
            "{}{:.0} s with {} jobs\n",
            self.table_of_reopenings(),
            self.millis as f64 / 1_000.0,
            self.jobs
        )
    }

    /// Like [`Self::shortfalls`], for the seeds of `--reopen`.
    pub fn shortfalls_of_reopenings(&self) -> Vec<String> {
        let is_rare = |(name, least): &(&str, u64)| {
            self.seeds() >= MIN_SEEDS_FOR_SHARES && self.share(name) < *least as f64
        };
        let text = |(name, least)| {
            format!("only {:.1} % of the seeds ran {name}; the minimum is {least} %", self.share(name))
        };
        REACHED.into_iter().filter(is_rare).map(text).collect()
    }
}
