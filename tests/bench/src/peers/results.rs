//! The results of the comparison, and their Markdown tables.

use super::systems::{Kind, System};
use crate::table::spread;
use crate::writers::Sample;
use std::fmt::{self, Write as _};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Case {
    pub(super) clients: usize,
    /// Bytes per value.
    pub(super) size: usize,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "clients={} B={}", self.clients, self.size)
    }
}

/// The runs of one system in one case.
pub(super) struct Row {
    pub(super) case: Case,
    pub(super) kind: Kind,
    pub(super) old: bool,
    pub(super) samples: Vec<Sample>,
}

impl Row {
    pub(super) fn name(&self) -> String {
        format!("{}{}", if self.old { "old " } else { "" }, self.kind.name())
    }

    /// The median, the least and the most writes per second.
    pub(super) fn rates(&self) -> (f64, f64, f64) {
        spread(self.samples.iter().map(|sample| sample.writes_per_second).collect())
    }

    fn median(&self, of: fn(&Sample) -> f64) -> f64 {
        spread(self.samples.iter().map(of).collect()).0
    }
}

/// The row of `kind` in `case`, and not that of `--old`.
pub(super) fn find(rows: &[Row], case: Case, kind: Kind) -> Option<&Row> {
    rows.iter().find(|row| row.case == case && row.kind == kind && !row.old)
}

/// Rounds `number`, and separates its thousands by commas.
pub(super) fn thousands(number: f64) -> String {
    let mut digits = format!("{number:.0}");
    for place in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(place, ',');
    }
    digits
}

/// A table of medians. Only the first row of a case names the case. `requests` names what was counted.
pub(super) fn table(rows: &[Row], requests: &str) -> String {
    let mut text = format!(
        "| clients | B | system | {requests}/s (least–most) | × etcd | p50, ms | p99, ms | CPU-s per 1,000 |\n\
         |---|---|---|---|---|---|---|---|\n",
    );
    let mut before = None;
    for row in rows {
        let case = if before.replace(row.case) == Some(row.case) {
            "| | |".to_owned()
        } else {
            format!("| {} | {} |", thousands(row.case.clients as f64), thousands(row.case.size as f64))
        };
        let (median, least, most) = row.rates();
        let etcd = find(rows, row.case, Kind::Etcd);
        let ratio = etcd.map_or("–".to_owned(), |etcd| format!("{:.2}", median / etcd.rates().0));
        let _ = writeln!(
            text,
            "{case} {} | {} ({}–{}) | {ratio} | {:.1} | {:.1} | {:.3} |",
            row.name(),
            thousands(median),
            thousands(least),
            thousands(most),
            row.median(|sample| sample.p50),
            row.median(|sample| sample.p99),
            row.median(|sample| sample.cpu),
        );
    }
    text
}

/// A table of what each of the measured systems guarantees, as this benchmark runs it.
pub(super) fn guarantees(systems: &[System]) -> String {
    let mut lines: Vec<String> = systems
        .iter()
        .map(|system| {
            let title = if system.kind == Kind::Proxy { system.kind.name() } else { &system.program.title };
            format!("| {title} | {} |\n", promises(system.kind).join(" | "))
        })
        .collect();
    lines.dedup();
    "| system | survives | requests | answers | on disk at the answer |\n|---|---|---|---|---|\n".to_owned()
        + &lines.concat()
}

fn promises(kind: Kind) -> [&'static str; 4] {
    match kind {
        Kind::Etcd | Kind::EtcdTxn => [
            "1 of 3 nodes that crashes",
            "not signed",
            "no proof: the client trusts one node",
            "the write, synced in the logs of 2 nodes",
        ],
        Kind::Cometbft => [
            "1 of 4 nodes that crashes or lies",
            "not signed: `kvstore` checks only their form",
            "blocks are signed, but this client trusts one node; `kvstore` proves no value",
            "the block, synced in the logs of 3 nodes; `kvstore` is in memory, and is rebuilt from the blocks",
        ],
        Kind::Proxy => [
            "1 of 4 nodes that crashes or lies",
            "signed by the proxy, and verified by the replicas",
            "a block signed by 3 nodes, which the proxy verifies; the client trusts its proxy",
            "the batch and its votes, synced in the logs of 3 nodes",
        ],
        Kind::Quorate | Kind::Writer => [
            "1 of 4 nodes that crashes or lies",
            "signed, and verified by the replicas",
            "a receipt signed by 3 nodes, which the client verifies",
            "the batch and its votes, synced in the logs of 3 nodes",
        ],
    }
}
