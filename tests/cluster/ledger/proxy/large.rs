//! Values that need several transactions, and deletions that do.

use super::receipts::proven_put;
use super::{ONE_REPLICA, Proxy, ask, base64};
use crate::ledger::contracts::connect;
use quorate_client::roles::LedgerChange;
use serde_json::json;
use support::harness::{Net, Place, until, words};
use support::scrape;

/// A text in which no two pieces are equal.
pub(crate) fn long_text(mark: char, length: usize) -> String {
    (0..length / 8).map(|at| format!("{mark}{at:07}")).collect()
}

impl Proxy {
    fn metric(&self, name: &str) -> f64 {
        scrape::value(&ask(&self.etcd, "GET /metrics", "").body, &format!("quorate_proxy_{name}"), "")
    }

    fn has(&self, key: &str, value: &str) -> bool {
        self.get(key)["kvs"][0]["value"] == base64(value)
    }
}

#[test]
fn a_running_proxy_takes_large_values_once_operators_have_upgraded_coord() {
    let place = Place::new();
    let net = place.new_testnet(&[&ONE_REPLICA[..], &["--first-rules"]].concat());
    place.succeed(&words("testnet up net --detach --only 0"));
    until("the replica votes", || net.status().0);
    let refusal = |line: &str| net.fail(&words(&format!("{line} --key keys/operator.pem")), 4).to_string();
    assert!(refusal("app upgrade coord").contains("rules raise"));
    net.succeed(&words("--timeout 60s rules raise"));
    assert!(refusal("app upgrade coord").contains("app add coord"));
    // Earlier releases added coord without its upgrade.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (operator, add) = (connect(&net, "operator").await, LedgerChange::AddApplication("coord".into()));
        operator.access().propose(vec![add]).await.unwrap().committed().unwrap();
    });

    let (proxy, large) = (Proxy::start(&net, ""), long_text('a', 1_536 << 10));
    let put = json!({ "key": base64("a"), "value": base64(&large) });
    assert!(proxy.call("kv/put", &put).body.contains("quorate app upgrade coord"));
    let txn = json!({ "success": [{ "request_put": put }] });
    assert_eq!(proxy.call("kv/txn", &txn).json()["message"], "etcdserver: request is too large");
    assert!(refusal("app upgrade kv").contains("only coord"));
    net.json(&words("app upgrade coord"));
    assert_eq!(net.json(&words("app upgrade coord"))["change"], "coord is upgraded already");

    assert_eq!(proxy.put("a", &large), 2);
    assert!(proxy.has("a", &large));
    until("the pieces are gone", || proxy.done("lease/leases", &json!({}))["leases"].is_null());
    let proven = proven_put(&net, &proxy.etcd, "2");
    assert!(proven["key"] == "a" && proven["pieces"].as_array().unwrap().len() == 25, "{proven}");
    let verify = words("receipt verify receipt.json --file document");
    std::fs::write(net.dir().join("document"), &large).unwrap();
    assert_eq!(net.json(&verify)["file"]["part"], "value");
    for other in [large.clone() + "x", large[1..].to_owned(), String::new()] {
        std::fs::write(net.dir().join("document"), other).unwrap();
        net.fail(&verify, 6);
    }
    let of_consul = long_text('c', 512 << 10);
    assert_eq!(ask(&proxy.consul, "PUT /v1/kv/c", &of_consul).json(), true);
    assert!(ask(&proxy.consul, "GET /v1/kv/c?raw", "").body == of_consul);
}

/// Starts to write, and calls `fault` once `observer` has seen a part of the pieces. Returns the status.
fn interrupted(address: String, observer: &Proxy, value: &str, fault: impl FnOnce()) -> Option<u16> {
    let (before, put) =
        (observer.metric("stored_bytes"), json!({ "key": base64("a"), "value": base64(value) }));
    let write = std::thread::spawn(move || ask(&address, "POST /v3/kv/put", &put.to_string()).status);
    until("a piece has arrived", || observer.metric("stored_bytes") > before + 60e3);
    assert!(!write.is_finished());
    fault();
    write.join().ok()
}

fn set_rate(net: &Net<'_>, rate: &str) {
    (0..4).for_each(|node| net.succeed(&words(&format!("testnet net {node} --rate {rate}"))));
}

#[test]
#[ignore = "takes a minute; `.ci/full compat` runs it"]
fn a_large_value_is_old_or_new_after_a_crash_and_travels_with_the_state() {
    let mut place = Place::new();
    place.environment.push(("QUORATE_STORAGE__RETAIN_BLOCKS", "4".into()));
    place.environment.push(("QUORATE_STORAGE__BLOCK_FILE_MIB", "1".into()));
    let net = place.new_testnet(&["--checkpoint-every", "4"]);
    net.up_with(&["--links"]);
    let [old, new] = ['a', 'b'].map(|mark| long_text(mark, 1_536 << 10));
    let (observer, doomed) = (Proxy::start(&net, ""), Proxy::start(&net, ""));
    observer.put("a", &old);
    let settle = || until("the pieces are gone", || observer.metric("leases") == 0.0);
    settle();
    let stored = observer.metric("stored_bytes");

    set_rate(&net, "4Mbit");
    assert_eq!(interrupted(doomed.etcd.clone(), &observer, &new, || drop(doomed)), None);
    settle();
    assert!(observer.has("a", &old) && observer.metric("stored_bytes") == stored);

    let primary = net.primary();
    let kill = || net.succeed(&["testnet", "kill", &primary.to_string()]);
    let is_written = interrupted(observer.etcd.clone(), &observer, &new, kill) == Some(200);
    net.succeed(&words("testnet heal"));
    settle();
    assert!(observer.has("a", &new) || !is_written && observer.has("a", &old));
    assert_eq!(observer.metric("stored_bytes"), stored);

    for round in 0..30 {
        observer.put("a", if round % 10 == 9 { &new } else { "short" });
    }
    (0..20).for_each(|_| _ = observer.put("other", "1"));
    std::fs::remove_dir_all(net.dir().join(format!("node{primary}/data"))).unwrap();
    net.succeed(&words(&format!("node recover --dir node{primary}")));
    net.succeed(&["testnet", "start", &primary.to_string()]);
    until("the wiped replica has the state", || {
        let executed = |node: usize| net.status().1["nodes"][node]["executed"].as_u64();
        executed(primary).is_some_and(|height| Some(height) == executed((primary + 1) % 4))
    });
    let later = Proxy::start(&net, "");
    assert!(later.has("a", &new) && later.metric("downloads_total") == 1.0);
}
