//! The speeds that the writer and the proxy must reach, for `--check`.

use super::results::{Case, Row, find};
use super::systems::Kind;

/// The share of the slowest run without the writer that one client's median must reach with it.
/// Both send the same transactions, so without this margin, noise would fail every second check.
const NOISE: f64 = 0.9;

/// The system that `kind` is compared with in `case`, and the least ratio.
fn target(kind: Kind, case: Case) -> Option<(Kind, f64)> {
    match (kind, case.clients, case.size) {
        (Kind::Writer, 1, _) => Some((Kind::Quorate, NOISE)),
        (Kind::Writer, 256, 128) => Some((Kind::Etcd, 1.7)),
        (Kind::Writer, 1_000, 128) => Some((Kind::Etcd, 2.5)),
        (Kind::Writer, 256.., 1_024) | (Kind::Proxy, 256.., _) => Some((Kind::Etcd, 1.0)),
        _ => None,
    }
}

/// Fails if a check of these measurements would pass because it compares nothing.
pub(super) fn can_be_checked(cases: &[Case], systems: &[Kind]) -> Result<(), String> {
    if !systems.iter().any(|kind| matches!(kind, Kind::Writer | Kind::Proxy)) {
        return Err("--check has nothing to check: add `writer` or `proxy` to --systems".to_owned());
    }
    let targets = systems.iter().flat_map(|kind| cases.iter().filter_map(|case| target(*kind, *case)));
    let others: Vec<Kind> = targets.map(|(other, _)| other).collect();
    if others.is_empty() {
        return Err(
            "--check has no target for these cases: measure 256 or 1000 clients with 128 or 1024 bytes"
                .to_owned(),
        );
    }
    for (kind, name) in [(Kind::Etcd, "etcd"), (Kind::Quorate, "quorate")] {
        if others.contains(&kind) && !systems.contains(&kind) {
            return Err(format!("--check cannot compare these cases: add `{name}` to --systems"));
        }
    }
    Ok(())
}

/// A sentence for each target that is missed. `slack` eases only the comparisons with etcd.
pub(super) fn missed(rows: &[Row], slack: f64) -> Vec<String> {
    let miss = |row: &Row| {
        let (kind, least) = target(row.kind, row.case)?;
        let (median, slowest, _) = find(rows, row.case, kind)?.rates();
        let (theirs, what, slack) =
            if kind == Kind::Quorate { (slowest, "slowest run", 1.0) } else { (median, "median", slack) };
        let (ratio, who) = (row.rates().0 / theirs, if row.kind == Kind::Proxy { "proxy" } else { "writer" });
        (!ratio.is_finite() || ratio * slack < least).then(|| {
            format!(
                "{}: the {who} has {ratio:.2} times the {what} of {}, and needs {least}",
                row.case,
                kind.name()
            )
        })
    };
    rows.iter().filter(|row| !row.old).filter_map(miss).collect()
}
