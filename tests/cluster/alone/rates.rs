//! Checks the metrics of a busy testnet.

use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use support::harness::{Net, Place, all_equal, until};
use support::load::Load;
use support::scrape;
use support::timing::is_timed;

fn total(net: &Net<'_>, name: &str) -> f64 {
    scrape::total(&net.dir(), name, "")
}

/// The mean of the samples added to the histogram `name` since an earlier reading. `before` holds
/// the sum and the count from that reading.
fn mean_since(net: &Net<'_>, name: &str, before: (f64, f64)) -> f64 {
    let (sum, count) = sums(net, name);
    (sum - before.0) / (count - before.1)
}

fn sums(net: &Net<'_>, name: &str) -> (f64, f64) {
    (total(net, &format!("{name}_sum")), total(net, &format!("{name}_count")))
}

#[test]
fn sent_messages_are_received() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "a", "b"]);
    until("all replicas have the same blocks", || all_equal(&net));
    let of =
        |name: &str, direction: &str| scrape::total(&net.dir(), name, &format!("direction=\"{direction}\""));
    for (name, least) in [("quorate_peer_messages_total", 50.0), ("quorate_peer_bytes_total", 5_000.0)] {
        let received = of(name, "received");
        let sent = of(name, "sent");
        assert!(received >= least && received <= sent, "{name}: received {received}, sent {sent}");
        until("the others receive all sent messages", || of(name, "received") >= sent);
    }
    assert_eq!(total(&net, "quorate_peer_unsent_messages_total"), 0.0);
}

#[test]
fn batches_grow_under_256_clients() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, 256);
    load.progress(1_000);
    let names = ["quorate_block_txs", "quorate_crypto_verify_batch_size"];
    // Other processes may slow down the clients, which makes the batches smaller. So the test takes
    // three measurements, and passes if at least one of them shows large batches.
    let windows: Vec<(f64, f64)> = (0..3)
        .map(|_| {
            let before = names.map(|name| sums(&net, name));
            load.progress(5_000);
            (mean_since(&net, names[0], before[0]), mean_since(&net, names[1], before[1]))
        })
        .collect();
    load.stop();
    for (blocks, verified) in &windows {
        println!("{blocks:.1} transactions in a block, {verified:.1} signatures in a call of the verifier");
    }
    // Without batching, both means would be 1 on any machine.
    let least = if is_timed() { (20.0, 8.0) } else { (2.0, 2.0) };
    assert!(windows.iter().any(|(blocks, verified)| *blocks > least.0 && *verified > least.1), "{windows:?}");
}

/// C5: a client gets at most the rate that the operator allows, and other clients are not affected.
#[test]
fn one_client_submits_no_faster_than_its_rate() {
    let mut place = Place::new();
    place.environment.push(("QUORATE_API__CLIENT_RATE", "20".into()));
    let net = place.testnet(&[]);
    let load = Load::start_at(&net, 32, vec![net.api(0)]);
    // The gateway accepts a burst of 20 transactions and then 20 per second, so 100 transactions
    // take about 4 seconds.
    assert!(load.progress(100) >= Duration::from_secs(3));
    let operator = net.dir().join("keys/operator.pem").display().to_string();
    net.json(&["-k", &operator, "-e", &net.api(0), "--genesis", "genesis.toml", "kv", "put", "a", "1"]);
    assert_eq!(net.primary(), 0, "the members must not change the view because a client has to wait");
    load.stop();
}

/// The text of a file in `deploy`.
fn deployed(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name);
    std::fs::read_to_string(path).unwrap()
}

/// Finds all fields called `name` in `document`, at any depth, and adds their string values to
/// `texts`.
fn fields(document: &Value, name: &str, texts: &mut Vec<String>) {
    match document {
        Value::Array(values) => values.iter().for_each(|value| fields(value, name, texts)),
        Value::Object(values) => {
            texts.extend(values.get(name).and_then(Value::as_str).map(str::to_owned));
            values.values().for_each(|value| fields(value, name, texts));
        }
        _ => {}
    }
}

/// Waits until `/metrics` has every metric and every label that the PromQL `expressions` use.
/// Returns how many metrics the expressions name.
fn check_metrics(net: &Net<'_>, expressions: &[String]) -> usize {
    let any_line = |what: String, matches: &dyn Fn(&str) -> bool| {
        until(&format!("{what} is in /metrics"), || {
            scrape::scrapes(&net.dir()).next().is_some_and(|metrics| metrics.lines().any(matches))
        });
    };
    let mut checked = 0;
    for expression in expressions {
        let words = expression.split(|character: char| !(character.is_alphanumeric() || character == '_'));
        // No node has the metrics of an SQL follower. `tests/deploy` looks for them on a follower.
        for name in words.filter(|word| word.starts_with("quorate_") && !word.starts_with("quorate_sql_")) {
            let is_sample =
                |line: &str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{']));
            any_line(name.to_owned(), &is_sample);
            checked += 1;
        }
        for label in ["state=\"", "file=\"", "direction=\""] {
            for rest in expression.split(label).skip(1) {
                let label = format!("{label}{}\"", rest.split('"').next().unwrap_or_default());
                any_line(label.clone(), &|line| line.contains(&label));
            }
        }
    }
    checked
}

#[test]
fn alerts_and_dashboard_name_metrics_that_exist() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "a", "b"]);
    let alerts = deployed("prometheus/alerts.yml");
    let expressions = alerts.lines().filter_map(|line| line.trim_start().strip_prefix("expr:"));
    let checked = check_metrics(&net, &expressions.map(str::to_owned).collect::<Vec<_>>());
    assert!(checked >= 8, "only {checked} metrics were found in the alerts");
    let dashboard: Value = serde_json::from_str(&deployed("grafana/quorate.json")).unwrap();
    let mut expressions = Vec::new();
    fields(&dashboard["panels"], "expr", &mut expressions);
    fields(&dashboard["templating"], "definition", &mut expressions);
    let panels = dashboard["panels"].as_array().unwrap().len();
    let checked = check_metrics(&net, &expressions);
    assert!(checked > panels, "only {checked} metrics were found in {panels} panels");
}
