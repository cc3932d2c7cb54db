//! The table of `quorate-bench age`, and its bounds.

use super::MEMBERS;
use super::cases::{COPYING, RESTORE, WAYS_BACK};
use super::trial::Figure;
use crate::table::spread;
use std::fmt::Write as _;

/// How many times as long as copying and hashing its files a restore may take.
const RESTORE_FACTOR: f64 = 3.0;
/// How many times as long as in the first ledger a member of the last one may take to vote again.
const VOTING_FACTOR: f64 = 2.0;
/// How much more memory it may need. Two runs on one ledger differ by a few MiB.
const NOISE_MIB: f64 = 16.0;

/// What was measured on one ledger.
pub(super) struct Column {
    pub(super) blocks: u64,
    pub(super) disk_mib: f64,
    pub(super) figures: Vec<Figure>,
}

impl Column {
    fn get(&self, name: &str) -> Option<&Figure> {
        self.figures.iter().find(|figure| figure.name == name)
    }

    fn restore_factor(&self) -> Option<f64> {
        Some(self.get(RESTORE)?.seconds / self.get(COPYING)?.seconds)
    }

    /// Replaces the figure `name` with the medians of itself and of its namesakes among `more`.
    pub(super) fn take_medians(&mut self, name: &str, more: &[Figure]) {
        let Some(figure) = self.figures.iter_mut().find(|figure| figure.name == name) else { return };
        let all = Vec::from_iter(more.iter().copied().filter(|other| other.name == name).chain([*figure]));
        figure.seconds = spread(all.iter().map(|figure| figure.seconds).collect()).0;
        figure.peak_mib = Some(spread(all.iter().filter_map(|figure| figure.peak_mib).collect()).0);
    }
}

/// Says how the figure `name` has grown too much from the first ledger to the last, if it has.
pub(super) fn growth(columns: &[Column], name: &str) -> Option<String> {
    let (first, last) = (columns.first()?.get(name)?, columns.last()?.get(name)?);
    let (factor, more_mib) = (last.seconds / first.seconds, last.peak_mib? - first.peak_mib?);
    (factor > VOTING_FACTOR || more_mib > NOISE_MIB)
        .then(|| format!("\"{name}\" takes {factor:.1} times as long, and {more_mib:.0} MiB more"))
}

/// The broken bounds. Only the last ledger's restore counts, because fixed costs dominate a short one.
pub(super) fn judge(columns: &[Column]) -> Vec<String> {
    let factor = columns.last().and_then(Column::restore_factor).filter(|factor| *factor > RESTORE_FACTOR);
    let restore = factor.map(|factor| format!("a restore takes {factor:.1} times as long as {COPYING}"));
    WAYS_BACK.iter().filter_map(|way| growth(columns, way.votes)).chain(restore).collect()
}

pub(super) fn text(epochs: u64, columns: &[Column]) -> String {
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
    use super::{COPYING, Column, Figure, RESTORE, WAYS_BACK, judge, text};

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

    #[test]
    fn a_way_back_may_take_twice_the_time_and_hardly_more_memory() {
        for name in WAYS_BACK.map(|way| way.votes) {
            let figure = |seconds, mib| Figure { name, seconds, peak_mib: Some(mib) };
            let column = |figure| Column { blocks: 1, disk_mib: 1.0, figures: vec![figure] };
            let judged = |last| judge(&[column(figure(1.0, 50.0)), last]).len();
            let [level, slow, large] = [figure(2.0, 66.0), figure(2.1, 50.0), figure(1.0, 67.0)];
            assert_eq!([level, slow, large].map(column).map(judged), [0, 1, 1]);
            // One slow try of three is noise, and two are not.
            for (more, broken) in [([level, large], 0), ([level, slow], 1)] {
                let mut last = column(slow);
                last.take_medians(name, &more);
                assert_eq!(judged(last), broken);
            }
        }
    }
}
