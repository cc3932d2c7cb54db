//! The raise to version 7 stops no released proxy. The upgrade of `coord` stops that of 0.2.0, and nothing else.

use crate::ledger::proxy::large::long_text;
use crate::ledger::proxy::{Proxy, base64};
use crate::promises::bundles_for_released_clients::see_no_change_in_between;
use crate::promises::released_clients::old_command;
use crate::promises::upgrades::old_rules;
use quorate_client::{Client, Outcome};
use quorate_types::coord::{self, Request};
use serde_json::json;
use std::fs::File;
use support::harness::{Place, TIME_LIMIT, until};

#[test]
#[ignore = "needs the program and the Python client of an older version: see the top of upgrades.rs"]
fn the_released_proxy_works_until_coord_is_upgraded_and_used() {
    let place = Place::new();
    let net = place.testnet_with_first_rules(&[]);
    for line in ["rules raise", "app add coord", "kv put before 1"] {
        net.json(&Vec::from_iter(line.split(' ')));
    }
    let mut command = old_command(&net, &[]);
    command.stderr(File::create(place.path("proxy.err")).unwrap());
    let mut released = Proxy::of(command, "");

    // Each key weighs 2 units, and a lease 8,160.
    released.done("lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    let put = |n: usize| json!({ "request_put": { "key": base64(&format!("k{n}")), "lease": 7 } });
    for first in (0..4_080).step_by(120) {
        released.done("kv/txn", &json!({ "success": Vec::from_iter((first..first + 120).map(put)) }));
    }
    let one_more = released.call("kv/txn", &json!({ "success": [put(4_080)] }));
    assert!(one_more.body.contains("more leases"), "{}", one_more.body);
    released.done("lease/revoke", &json!({ "ID": 7 }));
    assert!(released.get("k0")["kvs"].is_null());

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
        let builder = builder.timeout(TIME_LIMIT).key_file(net.dir().join("keys/client.pem")).unwrap();
        let payload = coord::encode_requests(&[Request::Advance(1_000)], 0);
        let outcome = builder.connect().await.unwrap().execute_payload(coord::APP, &payload).await;
        assert!(matches!(outcome, Ok(Outcome::Failed(_))), "{outcome:?}");
    });
    released.put("a", "after the failed bundle");

    net.json(&["app", "upgrade", "coord"]);
    let current = Proxy::start(&net, "");
    current.put("a", "small");
    assert_eq!(released.get("a")["kvs"][0]["value"], base64("small"));
    current.put("a", &long_text('a', 1 << 20));
    if old_rules() >= 7 {
        assert!(
            released.get("a")["kvs"] == current.get("a")["kvs"],
            "the released proxy reads a large value"
        );
    } else {
        until("the released proxy exits", || released.process.0.try_wait().unwrap().is_some());
        let said = std::fs::read_to_string(place.path("proxy.err")).unwrap();
        assert!(said.contains("upgrade the proxy"), "{said}");
    }
    see_no_change_in_between(&net);
}
