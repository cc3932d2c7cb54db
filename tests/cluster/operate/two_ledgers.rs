//! Tests the alerts and the dashboard with two ledgers in one Prometheus.

use crate::support::promql::{Scrape, evaluate};
use crate::waiting::faults::alerts;
use std::collections::BTreeSet;

/// The metrics of a healthy replica, in which `{n}` grows with each scrape.
const HEALTHY: &str = "\
quorate_consensus_connected_members 4
quorate_consensus_quorum_size 3
quorate_consensus_members 4
quorate_consensus_sequence_executed 9{n}
quorate_consensus_sequence_certified 9{n}
quorate_blocks_total 9{n}
quorate_mempool_txs 1
quorate_peer_connected{peer=\"bob\"} 1
quorate_clock_seconds {n}
";

/// The alerts that fire if the ledger `a` has the metrics `text`, and the ledger `b` is healthy.
/// Without `text`, `a` stops answering after the first scrape.
fn firing(text: Option<&str>) -> BTreeSet<&'static str> {
    let scrape = |n: u8| {
        let mut scrape = Scrape { at: f64::from(n), samples: Vec::new() };
        let first = text.or((n == 0).then_some(HEALTHY));
        for (instance, id, text) in
            [("a1", "a", first), ("b1", "b", Some(HEALTHY)), ("b2", "b", Some(HEALTHY))]
        {
            let info = format!("quorate_ledger_info{{ledger=\"same name\",id=\"{id}\"}} 1");
            scrape.add(instance, text.map(|text| text.replace("{n}", &n.to_string()) + &info).as_deref());
        }
        scrape
    };
    let scrapes = [0, 1, 2].map(scrape);
    alerts()
        .into_iter()
        .filter(|(_, rule)| !evaluate(rule, &scrapes).is_empty())
        .map(|(name, _)| name)
        .collect()
}

#[test]
fn a_healthy_ledger_silences_no_alert_of_another() {
    for (healthy, sick, expected) in [
        ("connected_members 4", "connected_members 2", Some("NoQuorum")),
        ("connected_members 4", "connected_members 3", Some("NoFaultTolerated")),
        ("blocks_total 9{n}", "blocks_total 5", Some("NoCommits")),
        ("certified 9{n}", "certified 5", Some("NoCertificates")),
        ("\"bob\"} 1", "\"bob\"} 0", Some("MemberSilent")),
        // The replicas of one ledger need not agree with the clocks of another.
        ("clock_seconds {n}", "clock_seconds 7{n}", None),
    ] {
        assert_eq!(firing(Some(&HEALTHY.replace(healthy, sick))), expected.into_iter().collect(), "{sick}");
    }
    assert_eq!(firing(None), ["NoMetrics", "NodeDown"].into());
}

#[test]
fn every_panel_shows_only_the_chosen_ledger() {
    let dashboard: serde_json::Value =
        serde_json::from_str(include_str!("../../../deploy/grafana/quorate.json")).unwrap();
    let variables = dashboard["templating"]["list"].as_array().unwrap();
    let replicas = variables.iter().find(|variable| variable["name"] == "instance").unwrap();
    assert!(replicas["definition"].as_str().unwrap().contains("$id") && replicas["allValue"].is_null());
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            let expression = target["expr"].as_str().unwrap();
            let count = |text: &str| expression.matches(text).count();
            assert_eq!(count("quorate_"), count("$instance") + 2 * count("$id"), "{expression}");
        }
    }
}
