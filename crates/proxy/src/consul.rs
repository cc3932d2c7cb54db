//! Consul's keys and sessions, translated into keys and leases of `coord`.

mod delays;
mod failure;
mod kv;
mod listing;
mod params;
mod query;
mod record;
mod session;
mod txn;

pub(crate) use record::PREFIX;

use std::str::FromStr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::routing::{any, get, put};
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use self::delays::Delays;
use self::failure::Failure;
use crate::Store;

/// All proxies of a ledger appear as one node, so a session can move between them.
const NODE: &str = "quorate";

/// The name of the one datacenter that a proxy serves. The default is `dc1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datacenter(String);

impl Default for Datacenter {
    fn default() -> Self {
        Self("dc1".to_owned())
    }
}

impl FromStr for Datacenter {
    type Err = &'static str;

    /// Like Consul, turns the name into lower case.
    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if (1..=64).contains(&name.len()) && name.bytes().all(is_allowed) {
            Ok(Self(name.to_ascii_lowercase()))
        } else {
            Err("give 1 to 64 letters, digits, `-` or `_`, such as eu-west")
        }
    }
}

/// What the handlers share.
struct Consul {
    store: Store,
    datacenter: Datacenter,
    delays: Arc<Delays>,
    /// One permit for each session without a TTL that this proxy may keep alive.
    keepers: Arc<Semaphore>,
    follower: AbortHandle,
}

impl Drop for Consul {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

type Shared = State<Arc<Consul>>;

/// Serves `/v1/kv`, `/v1/txn`, `/v1/session`, `/v1/agent/self` and `/v1/status`. Other paths get status
/// 501, since Consul's clients take 404 for an empty answer.
///
/// # Panics
/// Outside a Tokio runtime: a task notes when sessions end.
pub fn router(store: Store) -> Router {
    router_in(store, Datacenter::default())
}

/// Like [`router`], for clients that name another datacenter.
///
/// # Panics
/// As [`router`].
pub fn router_in(store: Store, datacenter: Datacenter) -> Router {
    let delays = Arc::new(Delays::new(store.mirror().clone()));
    let follower = tokio::spawn(Arc::clone(&delays).follow()).abort_handle();
    let keepers = Arc::new(Semaphore::new(session::MAX_KEPT));
    let keys = get(kv::get).put(kv::put).delete(kv::delete);
    Router::new()
        .route("/v1/kv", keys.clone())
        .route("/v1/kv/", keys.clone())
        .route("/v1/kv/{*key}", keys)
        .route("/v1/txn", put(txn::run))
        .route("/v1/session/create", put(session::create))
        .route("/v1/session/destroy/{id}", put(session::destroy))
        .route("/v1/session/renew/{id}", put(session::renew))
        .route("/v1/session/info/{id}", get(session::info))
        .route("/v1/session/node/{node}", get(session::node))
        .route("/v1/session/list", get(session::list))
        .route("/v1/session/{verb}/", any(async || Failure::bad("Missing session: put its ID in the path")))
        .route("/v1/agent/self", get(agent))
        .route("/v1/status/leader", get(leader))
        .route("/v1/status/peers", get(async |headers: HeaderMap| Json(json!([dialled(&headers)]))))
        .method_not_allowed_fallback(async |method: Method| {
            Failure(StatusCode::METHOD_NOT_ALLOWED, format!("method {method} not allowed"))
        })
        .fallback(refuse)
        .with_state(Arc::new(Consul { store, datacenter, delays, keepers, follower }))
}

async fn agent(State(consul): Shared) -> Json<Value> {
    Json(json!({
        "Config": {
            "Datacenter": consul.datacenter.0,
            "NodeName": NODE,
            "Server": false,
            "SessionTTLMin": session::MIN_TTL.as_nanos(),
        },
        "Member": { "Name": NODE },
    }))
}

/// The proxy stands in for the leader. An empty address means that there is none.
async fn leader(State(consul): Shared, headers: HeaderMap) -> Json<Value> {
    let has_quorum = *consul.store.quorum().borrow();
    Json(json!(if has_quorum { dialled(&headers) } else { "" }))
}

fn dialled(headers: &HeaderMap) -> &str {
    headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("127.0.0.1:8500")
}

async fn refuse(uri: Uri) -> Failure {
    let mut parts = uri.path().strip_prefix("/v1/").unwrap_or_default().split('/');
    Failure::missing(match (parts.next(), parts.next()) {
        (Some("catalog"), _) => "the catalog",
        (Some("health"), _) | (Some("agent"), Some("check" | "checks" | "health")) => "health checks",
        (Some("agent"), Some("service" | "services")) => "services",
        (Some("acl"), _) => "ACLs",
        (Some("event"), _) => "events",
        _ => uri.path(),
    })
}

#[cfg(test)]
mod tests;
