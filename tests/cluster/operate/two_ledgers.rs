//! Checks that the dashboard keeps two ledgers in one Prometheus apart. `tests/deploy` checks the
//! same for the alerts.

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
