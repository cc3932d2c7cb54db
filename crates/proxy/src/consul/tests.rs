//! Calls the router in process, over a store with a ledger in memory.

mod keys;
mod sessions;
mod txns;

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use quorate_types::coord::{Op, Put};
use serde_json::{Value, json};
use tower_service::Service;

use super::params::duration;
use crate::{Store, testing};

#[derive(Clone)]
struct Client {
    store: Store,
    router: Router,
}

#[derive(Debug)]
struct Reply {
    status: u16,
    index: u64,
    last_contact_ms: u64,
    text: String,
}

impl Reply {
    #[track_caller]
    fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text);
        serde_json::from_str(&self.text).unwrap()
    }

    #[track_caller]
    fn refused(&self, status: u16, text: &str) {
        assert!(self.status == status && self.text.contains(text), "{self:?} is not {status} {text}");
    }
}

impl Client {
    async fn new() -> Self {
        Self::on(testing::store().await)
    }

    fn on(store: Store) -> Self {
        Self { router: super::router(store.clone()), store }
    }

    async fn call(&self, method: &str, path: &str, body: &str) -> Reply {
        let request = Request::builder().method(method).uri(format!("/v1/{path}"));
        let response = self.router.clone().call(request.body(Body::from(body.to_owned())).unwrap());
        let response = tokio::time::timeout(Duration::from_secs(60), response).await.unwrap().unwrap();
        let (parts, body) = response.into_parts();
        let number = |name| parts.headers.get(name).map_or(0, |text| text.to_str().unwrap().parse().unwrap());
        let (index, last_contact_ms) = (number("x-consul-index"), number("x-consul-lastcontact"));
        let text = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
        Reply { status: parts.status.as_u16(), index, last_contact_ms, text }
    }

    async fn get(&self, path: &str) -> Reply {
        self.call("GET", path, "").await
    }

    async fn put(&self, key: &str, value: &str) -> bool {
        self.call("PUT", &format!("kv/{key}"), value).await.json().as_bool().unwrap()
    }

    async fn delete(&self, key: &str) -> bool {
        self.call("DELETE", &format!("kv/{key}"), "").await.json().as_bool().unwrap()
    }

    async fn entry(&self, key: &str) -> Value {
        self.get(&format!("kv/{key}")).await.json()[0].take()
    }

    async fn session(&self, settings: &str) -> String {
        self.call("PUT", "session/create", settings).await.json()["ID"].as_str().unwrap().to_owned()
    }

    async fn destroy(&self, id: &str) {
        assert_eq!(self.call("PUT", &format!("session/destroy/{id}"), "").await.json(), true);
    }

    /// Writes as a client of another protocol would.
    async fn plant(&self, name: &[u8], value: &[u8], lease: i64) {
        let key = [super::record::PREFIX.as_bytes(), name].concat();
        let put = Put { key, value: Some(value.to_vec()), lease: Some(lease) };
        self.store.write(Op::Put(put).into()).await.unwrap();
    }
}

#[test]
fn durations_read_as_in_go() {
    for (text, nanos) in [
        ("0", 0),
        ("10.0s", 10_000_000_000),
        ("0.001s", 1_000_000),
        ("15000ms", 15_000_000_000),
        ("1h.5m2\u{b5}s", 3_630_000_002_000),
        ("+1.9999999999999999999999ns", 1),
    ] {
        assert_eq!(duration(text), Some(Duration::from_nanos(nanos)), "{text}");
    }
    for text in
        ["", "1", "s", ".s", "-1s", "1.2.3s", "1d", "1s2", "9999999h", "99999999999999999999ns", "1\u{e9}"]
    {
        assert_eq!(duration(text), None, "{text}");
    }
}

#[tokio::test]
async fn the_agent_names_its_node_and_a_leader() {
    let client = Client::new().await;
    let config = client.get("agent/self").await.json()["Config"].take();
    assert_eq!((&config["NodeName"], &config["SessionTTLMin"]), (&json!("quorate"), &json!(10_u64.pow(10))));
    assert_eq!(client.get("status/leader").await.json(), "127.0.0.1:8500");
}

#[tokio::test]
async fn refusals_name_what_is_missing() {
    let client = Client::new().await;
    for (path, what) in [
        ("catalog/nodes", "the catalog"),
        ("health/service/web", "health checks"),
        ("agent/service/register", "services"),
        ("acl/tokens", "ACLs"),
        ("event/list", "events"),
        ("snapshot", "/v1/snapshot"),
        ("kv/a?ns=team", "namespaces"),
    ] {
        client.get(path).await.refused(501, what);
    }
    client.call("PUT", "kv/a?dc=dc2", "").await.refused(500, "No path to datacenter");
    assert!(client.put("a?dc=dc1", "").await);
}

#[tokio::test]
async fn a_named_datacenter_is_the_only_one() {
    let store = testing::store().await;
    let client = Client { router: super::router_in(store.clone(), "EU-west".parse().unwrap()), store };
    assert_eq!(client.get("agent/self").await.json()["Config"]["Datacenter"], "eu-west");
    assert!(client.put("a?dc=eu-west", "").await && client.put("a", "").await);
    client.get("kv/a?dc=dc1").await.refused(500, "there is only eu-west");
    for name in ["", "a b", "a.b", &"a".repeat(65)] {
        assert!(name.parse::<super::Datacenter>().is_err(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn in_an_outage_stale_queries_wait_as_usual_and_tell_their_age() {
    for reads_work in [false, true] {
        let memory = testing::Memory::new();
        let client = Client::on(memory.store().await);
        assert!(client.put("a", "1").await);
        assert!(client.get("kv/a?stale").await.last_contact_ms <= 1_000);
        memory.switch(|now| (now.no_quorum, now.hold_bundles, now.trouble) = (!reads_work, true, true));
        for path in ["kv/a", "session/list"] {
            let reply = client.get(&format!("{path}?stale&index=999&wait=8s")).await;
            assert!(reply.status == 200 && reply.last_contact_ms >= 6_000, "{reply:?}");
        }
        client.get("kv/a?index=999").await.refused(500, "No cluster leader");
    }
}
