//! The Prometheus text format, version 0.0.4, for programs that do not read OpenMetrics.

use std::collections::BTreeMap;

/// Converts `metrics` from OpenMetrics to the older Prometheus format. The older format differs in
/// two ways. It has no metric type `info`. It also needs the suffix `_total` on a counter's name in
/// the `# HELP` and `# TYPE` lines, whereas OpenMetrics uses that suffix only in samples.
pub(crate) fn in_older_format(metrics: &str) -> String {
    let typed = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let types: BTreeMap<&str, &str> = typed.collect();
    let mut text = String::with_capacity(metrics.len());
    for line in metrics.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            text.extend([line, "\n"]);
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        let (Some(kind @ ("HELP" | "TYPE")), Some(name), Some(rest)) =
            (words.next(), words.next(), words.next())
        else {
            continue;
        };
        let (suffix, older) = match types.get(name) {
            Some(&"counter") => ("_total", "counter"),
            Some(&"info") => ("_info", "gauge"),
            Some(&"unknown") | None => ("", "untyped"),
            Some(other) => ("", *other),
        };
        text.extend(["# ", kind, " ", name, suffix, " ", if kind == "TYPE" { older } else { rest }, "\n"]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Metrics;

    #[test]
    fn older_programs_can_read_all_metrics() {
        let metrics = Metrics::new("alice", "deal", "id");
        metrics.executed_block(1, 200);
        let text = in_older_format(&metrics.encode());
        for line in [
            "# TYPE quorate_blocks_total counter\nquorate_blocks_total 1\n",
            "# TYPE quorate_build_info gauge\nquorate_build_info{",
            "# TYPE quorate_block_bytes histogram\nquorate_block_bytes_sum 200",
        ] {
            assert!(text.contains(line), "{line} is missing: {text}");
        }
        assert!(!text.contains("# EOF") && !text.contains(" info\n"), "{text}");
    }
}
