//! Calls the router in process, over a store with a ledger in memory.

mod keys;
mod sessions;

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
        let index = parts.headers.get("x-consul-index").map_or(0, |i| i.to_str().unwrap().parse().unwrap());
        let text = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
        Reply { status: parts.status.as_u16(), index, text }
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
        ("txn", "/v1/txn"),
        ("snapshot", "/v1/snapshot"),
        ("kv/a?ns=team", "namespaces"),
    ] {
        client.get(path).await.refused(501, what);
    }
    client.call("PUT", "kv/a?dc=dc2", "").await.refused(500, "No path to datacenter");
    assert!(client.put("a?dc=dc1", "").await);
}
