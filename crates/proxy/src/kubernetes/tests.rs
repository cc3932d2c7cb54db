//! Calls the router in process, over a store with a ledger in memory.

use axum::body::{Body, to_bytes};
use axum::http::Request;
use futures_util::future::join_all;
use prost::encoding::encode_varint;
use quorate_types::coord::{Op, Put};
use serde_json::{Value, json};
use tower_service::Service;

use super::objects::PROTOBUF;
use crate::{Store, testing};

const ALL: &str = "/apis/coordination.k8s.io/v1/namespaces/ns/leases";
const ONE: &str = "/apis/coordination.k8s.io/v1/namespaces/ns/leases/a";

type Reply = (u16, Value);

async fn send(store: &Store, method: &str, path: &str, content_type: &str, body: Vec<u8>) -> Reply {
    let request = Request::builder().method(method).uri(path).header("content-type", content_type);
    let response = super::router(store.clone()).call(request.body(Body::from(body)).unwrap()).await.unwrap();
    let (parts, body) = response.into_parts();
    assert_eq!(parts.headers["content-type"], "application/json");
    (parts.status.as_u16(), serde_json::from_slice(&to_bytes(body, usize::MAX).await.unwrap()).unwrap())
}

async fn call(store: &Store, method: &str, path: &str, body: &Value) -> Reply {
    let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
    send(store, method, path, "application/json; charset=utf-8", body).await
}

#[track_caller]
fn refused((code, status): Reply, expected: u16, reason: &str) -> String {
    let found = json!([code, status["code"], status["kind"], status["status"], status["reason"]]);
    assert_eq!(found, json!([expected, expected, "Status", "Failure", reason]), "{status}");
    status["message"].as_str().unwrap().to_owned()
}

fn lease(holder: &str) -> Value {
    json!({ "metadata": { "name": "a", "creationTimestamp": null }, "spec": { "holderIdentity": holder } })
}

fn with(lease: &Value, part: &str, name: &str, value: Value) -> Value {
    let mut lease = lease.clone();
    lease[part][name] = value;
    lease
}

fn number(tag: u64, value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(tag << 3, &mut bytes);
    encode_varint(value, &mut bytes);
    bytes
}

fn field(tag: u64, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(tag << 3 | 2, &mut bytes);
    encode_varint(value.as_ref().len() as u64, &mut bytes);
    [&bytes, value.as_ref()].concat()
}

fn envelope(kind: &str, fields: &[Vec<u8>]) -> Vec<u8> {
    let type_meta = [field(1, "coordination.k8s.io/v1"), field(2, kind)].concat();
    [b"k8s\0".to_vec(), field(1, type_meta), field(2, fields.concat()), field(3, ""), field(4, "")].concat()
}

#[tokio::test]
async fn a_lease_is_created_updated_and_deleted() {
    let store = &testing::store().await;
    refused(call(store, "GET", ONE, &Value::Null).await, 404, "NotFound");
    let (code, first) = call(store, "POST", ALL, &lease("one")).await;
    assert_eq!((code, &first["kind"], &first["metadata"]["namespace"]), (201, &json!("Lease"), &json!("ns")));
    assert_eq!(first["metadata"]["resourceVersion"], store.mirror().latest().revision().to_string());
    assert_eq!(first["metadata"]["creationTimestamp"].as_str().unwrap().len(), "2000-01-01T00:00:00Z".len());
    refused(call(store, "POST", ALL, &lease("two")).await, 409, "AlreadyExists");
    refused(call(store, "GET", &ONE.replace("/ns/", "/other/"), &Value::Null).await, 404, "NotFound");
    assert_eq!(call(store, "GET", ONE, &Value::Null).await, (200, first.clone()));
    assert_eq!(call(store, "PUT", ONE, &first).await, (200, first.clone()));

    let renewed = with(&first, "spec", "renewTime", json!("1970-01-01T00:59:59.5+01:00"));
    let (code, second) = call(store, "PUT", ONE, &with(&renewed, "metadata", "uid", Value::Null)).await;
    assert_eq!((code, &second["spec"]["renewTime"]), (200, &json!("1969-12-31T23:59:59.500000Z")));
    assert_eq!(second["metadata"]["uid"], first["metadata"]["uid"]);
    refused(call(store, "PUT", ONE, &first).await, 409, "Conflict");
    refused(call(store, "PUT", ONE, &lease("blind")).await, 422, "Invalid");

    let only = |lease: &Value| json!({ "preconditions": lease["metadata"] });
    refused(call(store, "DELETE", ONE, &only(&first)).await, 409, "Conflict");
    let (code, status) = call(store, "DELETE", ONE, &only(&second)).await;
    assert_eq!((code, &status["status"]), (200, &json!("Success")));
    refused(call(store, "DELETE", ONE, &Value::Null).await, 404, "NotFound");
    refused(call(store, "PUT", ONE, &second).await, 409, "Conflict");
    assert_eq!(call(store, "PUT", ONE, &lease("three")).await.0, 201);

    let (_, named) = call(store, "POST", ALL, &json!({ "metadata": { "generateName": "b-" } })).await;
    let path = format!("{ALL}/{}", named["metadata"]["name"].as_str().unwrap());
    assert_eq!(call(store, "GET", &path, &Value::Null).await, (200, named));
}

#[tokio::test]
async fn one_of_many_candidates_wins() {
    let store = &testing::store().await;
    let (_, free) = call(store, "POST", ALL, &lease("")).await;
    let bids: Vec<_> = (0..10).map(|i| with(&free, "spec", "holderIdentity", json!(i.to_string()))).collect();
    let mut replies = join_all(bids.iter().map(|bid| call(store, "PUT", ONE, bid))).await;
    replies.sort_by_key(|(code, _)| *code);
    assert_eq!(call(store, "GET", ONE, &Value::Null).await, replies.remove(0));
    for reply in replies {
        refused(reply, 409, "Conflict");
    }
}

#[tokio::test]
async fn protobuf_is_read_and_answered_in_json() {
    let store = &testing::store().await;
    let label = field(11, [field(1, "k"), field(2, "v")].concat());
    let metadata = field(1, [field(1, "a"), field(6, ""), number(7, 0), field(8, ""), label].concat());
    let time = [number(1, 1_000_000_000), number(2, 123_456_789)].concat();
    let spec =
        field(2, [field(1, "one"), number(2, 15), field(3, ""), field(4, time), number(5, 0)].concat());
    let (code, created) = send(store, "POST", ALL, PROTOBUF, envelope("Lease", &[metadata, spec])).await;
    let expected = json!({
        "holderIdentity": "one", "leaseDurationSeconds": 15, "leaseTransitions": 0,
        "renewTime": "2001-09-09T01:46:40.123456Z",
    });
    assert_eq!((code, &created["spec"]), (201, &expected));
    assert_eq!(created["metadata"]["labels"], json!({ "k": "v" }));

    let only = |uid: &str| envelope("DeleteOptions", &[field(2, field(1, uid))]);
    refused(send(store, "DELETE", ONE, PROTOBUF, only("other")).await, 409, "Conflict");
    let uid = created["metadata"]["uid"].as_str().unwrap();
    assert_eq!(send(store, "DELETE", ONE, PROTOBUF, only(uid)).await.0, 200);
}

#[tokio::test]
async fn malformed_and_oversize_requests_change_nothing() {
    let store = &testing::store().await;
    let before = store.current().await.unwrap().head();
    let good = lease("one");
    for body in [
        Value::Null,
        json!([]),
        json!({ "kind": "Pod", "metadata": { "name": "a" } }),
        with(&good, "spec", "renewTime", json!("today")),
        with(&good, "spec", "leaseDurationSeconds", json!(1_u64 << 40)),
        with(&good, "metadata", "namespace", json!("other")),
        with(&good, "metadata", "resourceVersion", json!("1")),
    ] {
        refused(call(store, "POST", ALL, &body).await, 400, "BadRequest");
    }
    refused(call(store, "PUT", &format!("{ALL}/b"), &good).await, 400, "BadRequest");
    refused(call(store, "POST", &format!("{ALL}?dryRun=All"), &good).await, 400, "BadRequest");
    refused(call(store, "DELETE", ONE, &json!({ "dryRun": ["All"] })).await, 400, "BadRequest");
    for (part, name, value) in [
        ("metadata", "name", json!("")),
        ("metadata", "name", json!("a/b")),
        ("metadata", "name", json!("a".repeat(254))),
        ("metadata", "finalizers", json!(["f"])),
        ("spec", "leaseDurationSeconds", json!(0)),
        ("spec", "leaseTransitions", json!(-1)),
    ] {
        let message =
            refused(call(store, "POST", ALL, &with(&good, part, name, value)).await, 422, "Invalid");
        assert!(message.contains(name), "{message}");
    }
    refused(call(store, "POST", &ALL.replace("/ns/", "/n%2Fs/"), &good).await, 422, "Invalid");

    let name = field(1, field(1, "a"));
    for time in [number(1, u64::MAX / 2), [number(1, 0), number(2, u64::MAX)].concat()] {
        let body = envelope("Lease", &[name.clone(), field(2, field(4, time))]);
        refused(send(store, "POST", ALL, PROTOBUF, body).await, 422, "Invalid");
    }
    let cut = envelope("Lease", &[name[..3].to_vec()]);
    for body in [name.clone(), envelope("Pod", &[name]), cut, b"k8s\0\x12\xff\xff\xff\xff\x0f".to_vec()] {
        refused(send(store, "POST", ALL, PROTOBUF, body).await, 400, "BadRequest");
    }
    let deep = r#"{"a":"#.repeat(5_000).into_bytes();
    refused(send(store, "POST", ALL, "application/json", deep).await, 400, "BadRequest");
    refused(send(store, "POST", ALL, "text/yaml", b"a: b".to_vec()).await, 415, "UnsupportedMediaType");
    for length in [store.max_request_bytes() - 100, store.max_request_bytes()] {
        refused(call(store, "POST", ALL, &lease(&"h".repeat(length))).await, 413, "RequestEntityTooLarge");
    }
    assert_eq!(store.current().await.unwrap().head(), before);
}

#[tokio::test]
async fn a_value_that_does_not_decode_gives_500() {
    let store = &testing::store().await;
    for value in [&b""[..], b"\xff", b"{}", br#"{"metadata":{},"spec":{"renewTime":1}}"#] {
        let put = Put { key: b"/quorate/leases/ns/a".to_vec(), value: Some(value.to_vec()), lease: Some(0) };
        store.write(Op::Put(put).into()).await.unwrap();
        for (method, body) in [("GET", Value::Null), ("PUT", lease("one")), ("DELETE", Value::Null)] {
            let message = refused(call(store, method, ONE, &body).await, 500, "InternalError");
            assert!(message.contains("/quorate/leases/ns/a holds no Lease"), "{message}");
        }
    }
}

#[tokio::test]
async fn refusals_name_what_is_missing() {
    let store = &testing::store().await;
    let watch = format!("{ONE}?watch=true");
    for (method, path, what) in [("GET", ALL, "list"), ("GET", &watch, "watch"), ("PATCH", ONE, "PATCH")] {
        assert!(
            refused(call(store, method, path, &Value::Null).await, 405, "MethodNotAllowed").contains(what)
        );
    }
    let events = "/api/v1/namespaces/ns/events";
    assert!(refused(call(store, "POST", events, &json!({})).await, 404, "NotFound").contains(events));
}

#[tokio::test]
async fn a_name_that_is_no_text_gets_a_status() {
    let reply = call(&testing::store().await, "GET", &format!("{ALL}/%ff"), &Value::Null).await;
    assert!(refused(reply, 400, "BadRequest").contains("UTF-8"));
}
