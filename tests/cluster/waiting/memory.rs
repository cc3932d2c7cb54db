//! Tests the settings that limit the memory of a node.

use support::harness::{Place, until};

#[test]
fn a_node_with_a_small_cache_avoids_huge_pages() {
    let place = Place::new().with_huge_pages();
    let net = place.new_testnet(&[]);
    let config = net.dir().join("node1/quorate.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("{text}\n[storage]\ncache-mib = 32\n")).unwrap();
    net.up();
    until("all replicas vote", || net.status().0);
    let setting = |process: &str| {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        status.lines().find_map(|line| line.strip_prefix("THP_enabled:")).unwrap().trim().to_owned()
    };
    let of_node = |node: usize| setting(&net.json(&["status"])["nodes"][node]["pid"].to_string());
    assert_eq!(of_node(1), "0");
    assert_eq!(of_node(0), setting("self"), "a node with the default cache keeps the system's setting");
}
