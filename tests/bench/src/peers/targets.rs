//! The speeds that the writer must reach, for `--check`.

use super::results::{Case, Row, find};
use super::systems::Kind;

/// The share of the slowest run without the writer that one client's median must reach with it.
/// Both send the same transactions, so without this margin, noise would fail every second check.
const NOISE: f64 = 0.9;

/// The system that the writer is compared with in `case`, and the least ratio.
fn target(case: Case) -> Option<(Kind, f64)> {
    match (case.clients, case.size) {
        (1, _) => Some((Kind::Quorate, NOISE)),
        (256, 128) => Some((Kind::Etcd, 1.7)),
        (1_000, 128) => Some((Kind::Etcd, 2.5)),
        (256.., 1_024) => Some((Kind::Etcd, 1.0)),
        _ => None,
    }
}

/// Fails if a check of these measurements would pass because it compares nothing.
pub(super) fn can_be_checked(cases: &[Case], systems: &[Kind]) -> Result<(), String> {
    let others: Vec<Kind> = cases.iter().filter_map(|case| Some(target(*case)?.0)).collect();
    if others.is_empty() {
        return Err(
            "--check has no target for these cases: measure 1, 256 or 1000 clients with 128 or 1024 bytes"
                .to_owned(),
        );
    }
    for (kind, name) in [(Kind::Writer, "writer"), (Kind::Etcd, "etcd"), (Kind::Quorate, "quorate")] {
        if (kind == Kind::Writer || others.contains(&kind)) && !systems.contains(&kind) {
            return Err(format!("--check cannot compare these cases: add `{name}` to --systems"));
        }
    }
    Ok(())
}

/// A sentence for each target that the writer misses.
pub(super) fn missed(rows: &[Row]) -> Vec<String> {
    let miss = |writer: &Row| {
        let (kind, least) = target(writer.case)?;
        let (median, slowest, _) = find(rows, writer.case, kind)?.rates();
        let (theirs, what) =
            if kind == Kind::Quorate { (slowest, "slowest run") } else { (median, "median") };
        let ratio = writer.rates().0 / theirs;
        (!ratio.is_finite() || ratio < least).then(|| {
            format!(
                "{}: the writer has {ratio:.2} times the {what} of {}, and needs {least}",
                writer.case,
                kind.name()
            )
        })
    };
    rows.iter().filter(|row| row.kind == Kind::Writer && !row.old).filter_map(miss).collect()
}
