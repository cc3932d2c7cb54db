use axum::Router;
use axum::body::to_bytes;
use axum::routing::{get, post};
use futures_util::stream;
use prost_reflect::DescriptorPool;
use serde_json::Value;

use super::*;
use crate::etcd::fixtures::{put, soon, write};
use crate::etcd::pb::watch_client::WatchClient;
use crate::etcd::{Settings, router_with};
use crate::{UsersFile, testing};

const EMPTY: &str = "etcdserver: user name is empty";

struct Guarded {
    store: Store,
    file: UsersFile,
    users: Users,
    router: Router,
}

impl Guarded {
    async fn new() -> Self {
        let (store, mut file) = (testing::store().await, UsersFile::generate());
        file.set("shop", "secret").unwrap();
        let users = Users::new(file.clone());
        let settings = Settings { users: Some(users.clone()), ..Settings::default() };
        let more = Router::new().route("/more", get(async || "more"));
        let more = more.route("/endless", post(std::future::pending::<()>));
        let router = router_with(store.clone(), settings, more);
        Self { store, file, users, router }
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> axum::response::Response {
        let request = extract::Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        soon(self.router.clone().call(request.body(Body::from(body.to_owned())).unwrap())).await.unwrap()
    }

    async fn json(&self, path: &str, token: &str, body: &str) -> (u16, Value) {
        let response = self.send("POST", path, &[("authorization", token)], body).await;
        let status = response.status().as_u16();
        (status, serde_json::from_slice(&to_bytes(response.into_body(), 9_999).await.unwrap()).unwrap())
    }

    /// The error with which a gRPC call is refused at once, if it is.
    async fn refusal(&self, path: &str, token: &str) -> String {
        let headers = [("content-type", "application/grpc"), ("token", token)];
        let status = Status::from_header_map(self.send("POST", path, &headers, "").await.headers());
        status.map(|status| status.message().to_owned()).unwrap_or_default()
    }

    async fn log_in(&self) -> String {
        let (_, answer) =
            self.json("/v3/auth/authenticate", "", r#"{"name": "shop", "password": "secret"}"#).await;
        answer["token"].as_str().unwrap().to_owned()
    }

    /// Watches the key `a`, and returns the first response and the stream.
    async fn watch(&self, token: &str) -> (pb::WatchResponse, Streaming<pb::WatchResponse>) {
        let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut request = Request::new(stream::iter([create]).chain(stream::pending()));
        request.metadata_mut().insert("token", token.parse().unwrap());
        let mut responses = WatchClient::new(self.router.clone()).watch(request).await.unwrap().into_inner();
        (soon(responses.message()).await.unwrap().unwrap(), responses)
    }
}

#[tokio::test]
async fn every_path_needs_a_token_unless_it_is_listed() {
    let guarded = Guarded::new().await;
    let mut open = Vec::new();
    for service in DescriptorPool::decode(pb::DESCRIPTORS).unwrap().services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            if guarded.refusal(&path, "").await != EMPTY {
                open.push(method.name().to_owned());
            } else if path != WATCH {
                assert_eq!(guarded.refusal(&path, "shop.9999999999.00").await, BAD_TOKEN, "{path}");
            }
        }
    }
    assert_eq!(open, ["MemberList", "Authenticate"]);
    for path in
        ["/v3/kv/range", "/v3beta/watch", "/v3/kv/%72ange", "/version/../v3/kv/range", "/more", "/new"]
    {
        let ((status, answer), (other, forged)) =
            (guarded.json(path, "", "").await, guarded.json(path, "x", "").await);
        assert_eq!(
            (status, &answer["message"], other, &forged["code"]),
            (400, &EMPTY.into(), 401, &16.into())
        );
    }
    assert_eq!(guarded.send("GET", "/more", &[], "").await.status(), 400);
    assert_eq!(guarded.send("GET", "/version", &[], "").await.status(), 200);

    let token = guarded.log_in().await;
    assert_eq!(
        guarded.send("GET", "/more", &[("authorization", &format!("Bearer {token}"))], "").await.status(),
        200
    );
    assert_eq!(guarded.json("/v3/auth/status", &token, "").await.1["enabled"], true);
}

#[tokio::test]
async fn a_bad_login_gets_etcds_error() {
    let guarded = Guarded::new().await;
    let long = format!(r#"{{"name": "shop", "password": "{}"}}"#, "x".repeat(MAX_OPEN_BYTES));
    for (body, why) in [
        (r#"{"name": "shop", "password": "wrong"}"#, "authentication failed, invalid user ID or password"),
        ("{}", "authentication failed, invalid user ID or password"),
        (&long, "request is too large"),
    ] {
        let (status, answer) = guarded.json("/v3/auth/authenticate", "", body).await;
        assert_eq!((status, &answer["message"]), (400, &format!("etcdserver: {why}").into()));
    }
}

#[tokio::test]
async fn an_expired_token_only_renews_leases() {
    let guarded = Guarded::new().await;
    let token = guarded.users.expired_token("shop");
    assert_eq!(guarded.refusal("/etcdserverpb.KV/Range", &token).await, BAD_TOKEN);
    assert_eq!(guarded.refusal(KEEP_ALIVE, &token).await, "");
    let (first, _) = guarded.watch(&token).await;
    assert!(first.canceled && first.cancel_reason.ends_with(BAD_TOKEN), "{first:?}");
}

#[tokio::test]
async fn a_watch_ends_with_its_user_and_with_no_other_change() {
    let mut guarded = Guarded::new().await;
    let token = guarded.log_in().await;
    let (_, mut responses) = guarded.watch(&token).await;
    guarded.file.set("other", "secret").unwrap();
    guarded.users.replace(guarded.file.clone());
    write(&guarded.store, vec![put("a", "1")]).await;
    assert_eq!(soon(responses.message()).await.unwrap().unwrap().events.len(), 1);

    guarded.file.remove("shop");
    guarded.users.replace(guarded.file.clone());
    write(&guarded.store, vec![put("a", "2")]).await;
    assert!(soon(responses.message()).await.is_err());
    assert_eq!(guarded.refusal(KEEP_ALIVE, &token).await, BAD_TOKEN);
}

#[tokio::test]
async fn a_call_that_has_begun_ends_with_an_error_after_which_clients_do_not_repeat_it() {
    let guarded = Guarded::new().await;
    let token = guarded.log_in().await;
    let ((_, answer), ()) = tokio::join!(biased; guarded.json("/endless", &token, ""), async {
        guarded.users.replace(UsersFile::generate());
    });
    assert_eq!(answer["code"], i32::from(tonic::Code::Unavailable));
}
