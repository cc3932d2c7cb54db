//! Checks the metrics of an idle testnet.

use crate::support::harness::{Place, all_equal, until};
use crate::support::scrape;
use std::time::Duration;

#[test]
fn sixty_idle_seconds_make_no_block() {
    // This test checks block counts and CPU time, not delays, so it can wait while busy tests run.
    let place = Place::beside_others(21);
    let net = place.testnet(&[]);
    net.json(&["kv", "put", "a", "b"]);
    until("all replicas have the same blocks", || all_equal(&net));
    let total = |name: &str| scrape::total(&net.dir(), name, "");
    let before = total("quorate_blocks_total");
    let cpu = total("quorate_process_cpu_seconds");
    std::thread::sleep(Duration::from_secs(60));
    assert_eq!(total("quorate_blocks_total"), before);
    let cpu = total("quorate_process_cpu_seconds") - cpu;
    println!("{cpu:.2} CPU-seconds of four replicas");
    assert!(
        cpu < 4.0 * 60.0 * 0.02,
        "the four idle replicas used {cpu} s of CPU time in a minute, over 2 % of a core each"
    );
    net.json(&["kv", "put", "a", "c"]);
    assert!(total("quorate_blocks_total") > before);
}
