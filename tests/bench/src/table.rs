//! Computes medians and percentiles and writes Markdown tables.

use crate::net::Sample;
use crate::standard::Case;
use std::fmt::Write as _;

/// The median, the minimum and the maximum. With an even number of values, the median is the mean
/// of the two in the middle.
pub(crate) fn spread(mut values: Vec<f64>) -> (f64, f64, f64) {
    values.sort_by(f64::total_cmp);
    let at = |place: usize| values.get(place).copied().unwrap_or(f64::NAN);
    let last = values.len().saturating_sub(1);
    (f64::midpoint(at(last / 2), at(last.div_ceil(2))), at(0), at(last))
}

/// The 50th and the 90th percentile and the maximum, as table cells without decimals.
pub(crate) fn percentiles(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    let at = |percent: usize| {
        let rank = (percent * values.len()).div_ceil(100);
        values.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
    };
    [50, 90, 100].map(|percent| format!("{:.0}", at(percent))).join(" | ")
}

/// The median of the figure that `of` extracts from each sample.
fn median(samples: &[Sample], of: impl Fn(&Sample) -> f64) -> f64 {
    spread(samples.iter().map(of).collect()).0
}

/// Formats a table of medians, with one row per case. The table omits the minimum and maximum; the
/// chart from `plot.rs` shows them. Each run's figures are printed to stderr as the benchmark
/// proceeds.
pub(crate) fn text(cases: &[Case], samples: &[Vec<Sample>]) -> String {
    let mut text =
        String::from("| case | tx/s | p50, ms | p99, ms | CPU-s per 1,000 |\n|---|---|---|---|---|\n");
    for (case, samples) in cases.iter().zip(samples) {
        let _ = writeln!(
            text,
            "| {} | {:.0} | {:.1} | {:.1} | {:.3} |",
            case.name,
            median(samples, |sample| sample.throughput),
            median(samples, |sample| sample.p50),
            median(samples, |sample| sample.p99),
            median(samples, |sample| sample.cpu),
        );
    }
    text
}
