//! Generates the table of `docs/reference/metrics.md` from the registry, and checks that the page
//! is current.

use super::text::in_older_format;
use super::{Metrics, StateLabel};
use quorate_network::PeerStats;
use std::collections::BTreeSet;
use std::time::Duration;

/// People write the page up to this line, and the test writes the rest.
const MARK: &str = "<!-- A test writes the rest of this page. To update it: \
                    QUORATE_REWRITE=1 cargo test --workspace --lib metrics::page -->\n";

/// Metrics of a node to which everything has happened once. A metric with labels appears only
/// after its first sample.
fn eventful() -> Metrics {
    let metrics = Metrics::new("alice", "ledger", "id");
    metrics.expect_peers(["bob"].into_iter());
    metrics.peer("bob", &PeerStats::default(), Some(Duration::ZERO));
    metrics.rivals("bob", 0);
    metrics.disk_space([("wal", 0); 4], 0);
    metrics.synced("wal", Duration::ZERO);
    metrics.outcomes([("committed", 1); 3]);
    metrics.refused("busy");
    metrics.primaries.expect(["bob"].into_iter());
    metrics.state.get_or_create(&StateLabel { state: "normal" }).set(1);
    metrics
}

/// One row for each metric in `scrape`, sorted by name.
fn rows(scrape: &str) -> BTreeSet<String> {
    let row = |metric: &str| {
        let mut lines = metric.lines();
        let (name, help) = lines.next()?.split_once(' ')?;
        let kind = lines.next()?.rsplit(' ').next()?;
        let labels = lines.next()?.split(['{', ',']).filter_map(|part| Some(part.split_once('=')?.0));
        let labels = Vec::from_iter(labels.map(|label| format!("`{label}`"))).join(", ");
        Some(format!("| `{name}` | {kind} | {labels} | {} |\n", help.trim_end_matches('.')))
    };
    scrape.split("# HELP ").skip(1).map(|metric| row(metric).expect(metric)).collect()
}

#[test]
fn the_reference_of_metrics_is_current() {
    let metrics = eventful();
    let rows = rows(&in_older_format(&metrics.encode()));
    // Only the registry's debug output tells how many metrics it has.
    let registered = format!("{:?}", metrics.registry).matches("Descriptor {").count();
    assert_eq!(rows.len(), registered, "`eventful` must give every metric a sample");
    let table =
        format!("\n| name | type | labels | meaning |\n|---|---|---|---|\n{}", String::from_iter(rows));

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (written, stored) = page.split_once(MARK).expect("the page has the mark");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        return std::fs::write(path, [written, MARK, &table].concat()).unwrap();
    }
    assert_eq!(stored, table, "run with QUORATE_REWRITE=1");
}
