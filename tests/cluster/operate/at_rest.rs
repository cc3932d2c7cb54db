//! Checks the metrics of an idle testnet.

use std::time::Duration;
use support::harness::{Place, all_equal, until};
use support::scrape;
use support::timing::within;

#[test]
fn sixty_idle_seconds_make_no_block() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "a", "b"]);
    until("all replicas have the same blocks", || all_equal(&net));
    let total = |name: &str| scrape::total(&net.dir(), name, "");
    let before = total("quorate_blocks_total");
    let cpu = total("quorate_process_cpu_seconds");
    std::thread::sleep(Duration::from_secs(60));
    assert_eq!(total("quorate_blocks_total"), before);
    let cpu = total("quorate_process_cpu_seconds") - cpu;
    assert!(cpu < 24.0, "idle replicas must not spin, but used {cpu} s");
    // On a quiet machine, each of the four may use 2 % of a core.
    within(Duration::from_secs(60) * 4 / 50, Duration::from_secs_f64(cpu), "the CPU time of idle replicas");
    net.json(&["kv", "put", "a", "c"]);
    assert!(total("quorate_blocks_total") > before);
}
