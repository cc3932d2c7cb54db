//! The receipts of writes through the proxy.

use super::{LEASES, ONE_REPLICA, Proxy, ask, base64};
use serde_json::{Value, json};
use std::io::Write;
use support::harness::{Net, Place, words};

/// Fetches and verifies the receipt of `revision`. Returns the put that it proves for this revision.
pub(super) fn proven_put(net: &Net<'_>, address: &str, revision: &str) -> Value {
    let answer = ask(address, &format!("GET /quorate/receipts/{revision}"), "");
    assert_eq!(answer.status, 200, "{revision}: {}", answer.body);
    std::fs::write(net.dir().join("receipt.json"), answer.body).unwrap();
    assert_eq!(net.json(&words("receipt verify receipt.json"))["valid"], true);
    let shown = net.json(&words("receipt show receipt.json"));
    let made_it = |request: &&Value| request["revision"] == revision && request["made_revision"] == true;
    let request = shown["operations"].as_array().unwrap().iter().find(made_it);
    request.unwrap_or_else(|| panic!("{revision}: {shown}"))["puts"][0].clone()
}

#[test]
fn a_receipt_proves_a_write_of_each_protocol_also_after_a_compaction_and_a_restart() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let proxy = Proxy::start(&net, "");
    let of_etcd = proxy.put("greeting", "hello").to_string();
    net.json(&words("kv put between 1"));
    assert_eq!(ask(&proxy.consul, "PUT /v1/kv/colour", "green").json(), true);
    let of_consul = ask(&proxy.consul, "GET /v1/kv/colour", "").json()[0]["ModifyIndex"].to_string();
    let lease = json!({ "metadata": { "name": "job" }, "spec": { "holderIdentity": "alice" } });
    let created = ask(&proxy.kubernetes, &format!("POST {LEASES}"), &lease.to_string()).json();
    let of_lease = created["metadata"]["resourceVersion"].as_str().unwrap();
    net.json(&words("kv put between 2"));

    let check = |proxy: &Proxy| {
        for (address, revision, key, value) in [
            (&proxy.etcd, &*of_etcd, "greeting", "hello"),
            (&proxy.consul, &*of_consul, "/quorate/consul/colour", "green"),
            (&proxy.kubernetes, of_lease, "/quorate/leases/default/job", "alice"),
        ] {
            let put = proven_put(&net, address, revision);
            assert!(put["key"] == key && put["value"].as_str().unwrap().contains(value), "{put}");
        }
    };
    check(&proxy);
    let newest = proxy.put("greeting", "again");
    proxy.done("kv/compaction", &json!({ "revision": newest }));
    check(&proxy);
    drop(proxy);
    let proxy = Proxy::start(&net, "");
    proven_put(&net, &proxy.etcd, &of_etcd);

    let found = net.json(&words("receipt verify receipt.json"));
    let (id, height) = (found["txid"].as_str().unwrap(), &found["height"]);
    for command in ["receipt show receipt.json", &format!("tx show {id}"), &format!("block show {height}")] {
        let text = String::from_utf8(net.run(&words(command)).stdout).unwrap();
        assert!(text.contains(r#"revision 2: put "greeting" = "hello""#), "{command}: {text}");
    }

    // A write whose comparison fails has a receipt too, which must not pass for that of a put.
    let put = json!({ "request_put": { "key": base64("greeting"), "value": base64("forged") } });
    let absent = json!({ "key": base64("greeting"), "target": "VERSION", "version": 0 });
    proxy.done("kv/txn", &json!({ "compare": [absent], "success": [put] }));
    let block = String::from_utf8(net.run(&words("block show")).stdout).unwrap();
    assert!(block.contains("    no key changed: if version of"), "{block}");

    for (revision, status) in [("1", 400), ("-3", 400), ("x", 400), ("1000", 404)] {
        assert_eq!(ask(&proxy.etcd, &format!("GET /quorate/receipts/{revision}"), "").status, status);
    }
}

#[test]
fn a_pruned_block_has_no_receipt() {
    let place = Place::new();
    let net = place.new_testnet(&[&ONE_REPLICA[..], &["--checkpoint-every", "16"]].concat());
    let config = std::fs::File::options().append(true).open(net.dir().join("node0/quorate.toml"));
    config.unwrap().write_all(b"\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n").unwrap();
    net.up();
    let proxy = Proxy::start(&net, "");
    let first = format!("GET /quorate/receipts/{}", proxy.put("first", "1"));
    let large = "x".repeat(120_000);
    for round in 0.. {
        assert!(round < 20, "the replica does not prune");
        (0..16).for_each(|_| _ = proxy.put("large", &large));
        if ask(&proxy.etcd, &first, "").status != 200 {
            break;
        }
    }
    let last = proxy.put("last", "2").to_string();
    // The first proxy knows the transaction. The second must search for it.
    for proxy in [proxy, Proxy::start(&net, "")] {
        let gone = ask(&proxy.etcd, &first, "");
        assert!(gone.status == 410 && gone.body.contains("retain-blocks"), "{}", gone.body);
        assert_eq!(proven_put(&net, &proxy.etcd, &last), json!({ "key": "last", "value": "2" }));
    }
}
