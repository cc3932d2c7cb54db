//! Checks that the writer does not slow a single client down, for `--check`.

use super::results::{Case, Row, find};
use super::systems::Kind;
use crate::verdict::Better;

/// Fails if a check of these measurements would pass because it compares nothing.
pub(super) fn can_be_checked(cases: &[Case], systems: &[Kind]) -> Result<(), String> {
    let has_both = systems.contains(&Kind::Quorate) && systems.contains(&Kind::Writer);
    if has_both && cases.iter().any(|case| case.clients == 1) {
        return Ok(());
    }
    Err("--check has nothing to compare: add `quorate` and `writer` to --systems, and 1 to --clients"
        .to_owned())
}

/// A sentence for each case in which one client is slower with the writer than without it.
pub(super) fn slowed(rows: &[Row]) -> Vec<String> {
    let slowed = |row: &Row| {
        let (with, without) = (row.rates(), find(rows, row.case, Kind::Quorate)?.rates());
        (!Better::Higher.keeps_up(with, without)).then(|| {
            format!("{}: {:.0} writes/s with the writer, and {:.0} without it", row.case, with.0, without.0)
        })
    };
    rows.iter()
        .filter(|row| row.kind == Kind::Writer && row.case.clients == 1 && !row.old)
        .filter_map(slowed)
        .collect()
}
