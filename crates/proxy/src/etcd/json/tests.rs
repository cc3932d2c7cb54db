use tower_service::Service;

use super::*;
use crate::etcd::fixtures::{put, soon, write};
use crate::etcd::router;
use crate::testing;

async fn send(store: &Store, path: &str, body: &str) -> Response {
    let request = Request::post(format!("/v3/{path}")).header(HOST, "localhost:2379");
    soon(router(store.clone()).call(request.body(Body::from(body.to_owned())).unwrap())).await.unwrap()
}

async fn ask(store: &Store, path: &str, body: &str) -> (u16, Value) {
    let response = send(store, path, body).await;
    let status = response.status().as_u16();
    (
        status,
        serde_json::from_slice(&soon(to_bytes(response.into_body(), usize::MAX)).await.unwrap()).unwrap(),
    )
}

#[tokio::test]
async fn requests_may_use_either_spelling_and_answers_use_that_of_etcd() {
    let store = testing::store().await;
    let txn = r#"{"compare": [{"key": "YQ", "target": "CREATE", "result": 0, "createRevision": 0}], "new": 1,
        "success": [{"request_put": {"key": "YQ==", "value": "-_8", "lease": null}}]}"#;
    let (status, answer) = ask(&store, "kv/txn", txn).await;
    assert_eq!(
        (status, &answer["succeeded"], &answer["header"]["revision"]),
        (200, &json!(true), &json!("2"))
    );
    let (_, answer) = ask(&store, "kv/range", r#"{"key": "YQ==", "revision": "2", "limit": 1.0}"#).await;
    let kv = json!({ "key": "YQ==", "value": "+/8=", "create_revision": "2", "mod_revision": "2", "version": "1" });
    assert_eq!((&answer["kvs"], answer.get("more")), (&json!([kv]), None));
}

#[tokio::test]
async fn errors_have_a_code_and_change_nothing() {
    let store = testing::store().await;
    let large = format!(r#"{{"key": "YQ==", "value": "{}"}}"#, "A".repeat(1 << 20));
    let deep = r#"{"success": [{"request_txn": "#.repeat(1_000);
    for (path, body, http, code, text) in [
        ("kv/put", "{}", 400, 3, "etcdserver: key is not provided"),
        ("kv/put", "{", 400, 3, "no valid PutRequest"),
        ("kv/put", "[]", 400, 3, "must be an object"),
        ("kv/put", r#"{"key": "!"}"#, 400, 3, "`key` must be a string in base64"),
        ("kv/put", r#"{"key": "YQ==", "lease": 1.5}"#, 400, 3, "`lease` must be a whole number"),
        ("kv/put", &large, 400, 3, "etcdserver: request is too large"),
        ("kv/txn", &deep, 400, 3, "recursion limit"),
        ("lease/revoke", r#"{"ID": 1}"#, 404, 5, "etcdserver: requested lease not found"),
        ("auth/user/add", "{}", 501, 12, "users and roles"),
        ("auth/authenticate", "{}", 400, 9, "etcdserver: authentication is not enabled"),
        ("maintenance/snapshot", "{}", 501, 12, "snapshots"),
        ("nothing", "{}", 404, 5, "Not Found"),
    ] {
        let (status, answer) = ask(&store, path, body).await;
        assert_eq!((status, &answer["code"]), (http, &json!(code)), "{answer}");
        assert!(answer["message"].as_str().unwrap().contains(text), "{answer}");
    }
    assert_eq!(store.mirror().latest().revision(), 1);
}

#[tokio::test]
async fn a_watch_outlasts_its_request_and_sends_a_line_for_each_response() {
    let store = testing::store().await;
    let response = send(&store, "watch", r#"{"create_request": {"key": "YQ=="}}"#).await;
    let mut lines = response.into_body().into_data_stream();
    let mut next = async || {
        let line = soon(lines.next()).await.unwrap().unwrap();
        assert!(line.ends_with(b"\n"));
        serde_json::from_slice::<Value>(&line).unwrap()["result"].take()
    };
    assert_eq!(next().await["created"], true);
    write(&store, vec![put("a", "")]).await;
    assert_eq!(next().await["events"][0]["kv"]["mod_revision"], "2");
    write(&store, vec![quorate_types::coord::Op::Delete(quorate_types::roles::KeyRange::ALL)]).await;
    assert_eq!(next().await["events"][0]["type"], "DELETE");
}

#[tokio::test]
async fn a_keepalive_ends_after_its_answer() {
    let store = testing::store().await;
    assert_eq!(ask(&store, "lease/grant", r#"{"TTL": 600, "ID": "7"}"#).await.1["TTL"], "600");
    let (_, answer) = ask(&store, "lease/keepalive", r#"{"ID": 7}"#).await;
    assert!(answer["result"]["TTL"].is_string(), "{answer}");
    assert_eq!(ask(&store, "lease/keepalive", r#"{"ID": 8}"#).await.1["result"].get("TTL"), None);
}

#[tokio::test]
async fn the_member_list_names_the_dialled_address() {
    let (_, answer) = ask(&testing::store().await, "cluster/member/list", "").await;
    assert_eq!(answer["members"][0]["clientURLs"], json!(["http://localhost:2379"]));
}

#[test]
fn every_served_method_has_a_path() {
    for service in DescriptorPool::decode(pb::DESCRIPTORS).unwrap().services() {
        for method in service.methods() {
            let grpc = format!("/{}/{}", service.full_name(), method.name());
            assert!(METHODS.iter().any(|(_, known)| *known == grpc), "{grpc}");
        }
    }
}

#[tokio::test]
async fn only_large_messages_are_converted_on_another_thread() {
    let here = std::thread::current().id();
    for (bytes, stays) in [(100, true), (100_000, false)] {
        let thread = convert(vec![0; bytes].into(), |_| Ok(std::thread::current().id())).await.unwrap();
        assert_eq!(thread == here, stays);
    }
    let (store, value) = (testing::store().await, "A".repeat(100_000));
    assert_eq!(ask(&store, "kv/put", &json!({ "key": "YQ==", "value": value }).to_string()).await.0, 200);
    assert!(ask(&store, "kv/range", r#"{"key": "YQ=="}"#).await.1["kvs"][0]["value"] == value);
}

#[tokio::test]
async fn another_method_than_post_gets_an_error_in_json() {
    let request = Request::get("/v3/kv/range").body(Body::empty()).unwrap();
    let response = router(testing::store().await).call(request).await.unwrap();
    assert_eq!(response.status(), StatusCode::NOT_IMPLEMENTED);
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&body).unwrap()["code"], 12);
}
