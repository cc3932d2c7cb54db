//! W6: a replica that cannot run a call stops, and records no result.

use super::{ONE_MEMBER, deploy_counter};
use crate::operate::proposals::{has, json};
use crate::support::harness::{Place, until};

/// With one member, any result that the replica recorded would be the ledger's.
#[test]
fn a_failed_engine_fails_a_query_and_stops_the_node_at_a_call() {
    let place = Place::beside_others(262);
    let net = place.new_testnet(&ONE_MEMBER);
    let config = net.dir().join("node0/quorate.toml");
    let healthy = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("{healthy}fail-contracts = true\n")).unwrap();
    net.up();
    deploy_counter(&net);
    let query = net.run(&["contract", "query", "count", "a"]);
    has(&String::from_utf8_lossy(&query.stderr), &["the engine for contracts has failed"]);
    net.json(&["kv", "put", "still", "running"]);

    let signed = json(&net, 1, "contract call count a --dry-run --valid-for 5m");
    let submit = ["tx", "submit", "--hex", signed["hex"].as_str().unwrap()];
    until("the node stops", || {
        assert!(!net.run(&[&submit[..], &["--timeout", "1s"]].concat()).status.success());
        std::fs::read_to_string(net.dir().join("node0/node.log"))
            .unwrap()
            .contains("a block cannot be executed")
    });
    net.succeed(&["testnet", "down"]);
    std::fs::write(&config, healthy).unwrap();
    net.up();
    assert_eq!(net.json(&submit)["output"], "1");
}
