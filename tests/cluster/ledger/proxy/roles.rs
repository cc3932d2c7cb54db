//! What a proxy can do whose key may write only some keys.

use super::{ONE_REPLICA, Proxy, ask, base64};
use quorate_client::Client;
use quorate_types::coord::{APP, Ending, LeaseGrant, LeaseId, Request, encode_bundle};
use quorate_types::roles::KeyRange;
use serde_json::json;
use support::harness::{Net, Place, until, words};

const WIDE: LeaseId = 1;

/// Grants a lease for all keys without a proxy, which would end it after its 2 s.
fn grant_wide_lease(net: &Net<'_>) {
    let grant = LeaseGrant { id: WIDE, ttl_s: 2, scope: KeyRange::ALL, ending: Ending::Delete, note: vec![] };
    let payload = encode_bundle([&Request::Grant(grant).to_bytes()[..]], 1_024);
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    let builder = builder.key_file(net.dir().join("keys/client.pem")).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = builder.connect().await.unwrap();
        client.execute_payload(APP, &payload).await.unwrap().committed().unwrap();
    });
}

fn leases(proxy: &Proxy) -> Vec<LeaseId> {
    let listed = proxy.done("lease/leases", &json!({}));
    let ids = listed["leases"].as_array().into_iter().flatten().map(|lease| lease["ID"].as_str().unwrap());
    let mut ids = Vec::from_iter(ids.map(|id| id.parse::<LeaseId>().unwrap()));
    ids.sort_unstable();
    ids
}

#[test]
fn a_narrow_key_touches_no_wider_lease_and_its_proxy_ends_only_its_own() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    std::fs::write(net.dir().join("acme.pub"), net.run(&words("key new --out acme.pem -q")).stdout).unwrap();
    for change in [
        "client add acme acme.pub",
        "role allow acme write acme/* --app coord",
        "role give acme acme",
        "role allow wide write --app coord",
        "role give wide client",
        "role revoke default all",
    ] {
        net.json(&words(change));
    }
    grant_wide_lease(&net);

    let too_wide = net.fail(&words("proxy --etcd 127.0.0.1:0 --key acme.pem"), 5);
    assert!(too_wide["fix"].to_string().contains("--scope"), "{too_wide}");
    let narrow = Proxy::start(&net, "--key acme.pem --scope acme/*");
    narrow.done("lease/grant", &json!({ "ID": 2, "TTL": 600 }));
    narrow.done("kv/put", &json!({ "key": base64("acme/a"), "lease": 2 }));
    assert!(narrow.call("lease/keepalive", &json!({ "ID": 2 })).body.contains(r#""TTL":"#));
    let before = narrow.get("acme/a");
    for (path, request) in [
        ("kv/put", json!({ "key": base64("bolt/a") })),
        ("kv/deleterange", json!({ "key": base64("acme/"), "range_end": base64("b") })),
        ("kv/compaction", json!({ "revision": 2 })),
        ("lease/keepalive", json!({ "ID": WIDE })),
        ("lease/revoke", json!({ "ID": WIDE })),
        ("kv/put", json!({ "key": base64("acme/a"), "lease": WIDE })),
    ] {
        let answer = narrow.call(path, &request);
        assert!(answer.body.contains("etcdserver: permission denied"), "{path} {request}: {}", answer.body);
    }
    assert_eq!(narrow.get("acme/a"), before);

    // This lease is younger and longer, so the wide one has expired when it ends.
    narrow.done("lease/grant", &json!({ "ID": 3, "TTL": 3 }));
    until("the proxy ends its own lease", || !leases(&narrow).contains(&3));
    assert_eq!(leases(&narrow), [WIDE, 2]);
    let health = ask(&narrow.etcd, "GET /health", "").body;
    assert!(!health.contains("may not revoke"), "the proxy has tried to end the wide lease: {health}");

    let wide = Proxy::start(&net, "");
    until("a wide proxy ends the wide lease", || leases(&narrow) == [2]);

    // Clients of etcd and Consul retry a 429 or 503, which would never help.
    net.json(&words("role budget default 0"));
    for refused in
        [wide.call("kv/put", &json!({ "key": base64("a") })), ask(&wide.consul, "PUT /v1/kv/a", "1")]
    {
        assert!(
            refused.status == 403 && refused.body.contains("budget"),
            "{} {}",
            refused.status,
            refused.body
        );
    }
}
