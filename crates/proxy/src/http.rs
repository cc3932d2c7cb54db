//! The client's calls as JSON over HTTP, for programs in languages without an SDK.
//!
//! Every answer is verified as the client verifies it. Every request is safe to repeat, since HTTP
//! libraries repeat requests unasked: `sign` changes nothing, and the ledger executes signed bytes once.

mod body;
mod bytes;
mod description;
mod direct;
mod lists;
mod login;
mod metrics;
mod operations;
mod problem;
mod reads;
mod sealing;
mod verify;
mod watch;
mod writes;

use crate::judge::Judge;
use crate::{AbortOnDrop, Store, Users};
use axum::Router;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use problem::Problem;
use quorate_client::sealed::ReaderKey;
use quorate_client::{Client, ClientError, SessionPool};
use std::sync::Arc;
use tokio::sync::Semaphore;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// No node has this prefix, so a program that is pointed at one gets 404, and no unverified answer.
pub const PREFIX: &str = "/verified/v1";

/// How many bytes of requests the proxy holds at a time.
const MAX_BODY_BYTES: usize = 256 << 20;
/// How many lists and queries run at a time. Each holds an answer of up to 4 MiB.
const MAX_AGREEING: usize = 48;
/// How many proofs are verified, or values opened, at a time.
const MAX_VERIFYING: usize = 2;
/// How many values are sealed at a time. Each may need a current read for each reader.
const MAX_SEALING: usize = 8;
/// How many authors of opened values are looked up at a time.
const MAX_AUTHORS: usize = 128;
const MAX_WATCHES: usize = 1_024;
/// How many watches catch up at a time. A gateway has 256 subscriptions for all its clients.
const MAX_BEHIND: usize = 64;

/// What the routes share. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Service(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    client: Client,
    reader_keys: Vec<ReaderKey>,
    sessions: SessionPool,
    judge: Arc<Judge>,
    _judging: Arc<AbortOnDrop>,
    requests: metrics::Requests,
    bodies: Arc<Semaphore>,
    agreeing: Semaphore,
    verifying: Arc<Semaphore>,
    sealing: Semaphore,
    authors: Semaphore,
    watches: Arc<Semaphore>,
    behind: Arc<Semaphore>,
}

impl Service {
    /// Serves the ledger of `client`, with its key. Succeeds even while no quorum answers. Whoever reaches
    /// the routes can open what is sealed for `reader_keys`.
    ///
    /// # Errors
    /// If the ledger is private, and refuses the client's key.
    pub async fn start(client: Client, reader_keys: Vec<ReaderKey>) -> Result<Self, ClientError> {
        let judge = direct::start_judge(&client).await?;
        Ok(Self::new(client, reader_keys, judge))
    }

    /// Like [`Service::start`], for a proxy whose `store` was started with the same `client`. Both then have
    /// one health, which is checked and logged once.
    pub fn beside(store: &Store, client: Client, reader_keys: Vec<ReaderKey>) -> Self {
        Self::new(client, reader_keys, store.judge())
    }

    fn new(
        client: Client,
        reader_keys: Vec<ReaderKey>,
        (judge, judging): (Arc<Judge>, Arc<AbortOnDrop>),
    ) -> Self {
        Self(Arc::new(Shared {
            judge,
            _judging: judging,
            requests: metrics::Requests::default(),
            sessions: client.session_pool(),
            client,
            reader_keys,
            bodies: Arc::new(Semaphore::new(MAX_BODY_BYTES)),
            agreeing: Semaphore::new(MAX_AGREEING),
            verifying: Arc::new(Semaphore::new(MAX_VERIFYING)),
            sealing: Semaphore::new(MAX_SEALING),
            authors: Semaphore::new(MAX_AUTHORS),
            watches: Arc::new(Semaphore::new(MAX_WATCHES)),
            behind: Arc::new(Semaphore::new(MAX_BEHIND)),
        }))
    }

    pub(crate) fn health(&self) -> Result<(), String> {
        self.0.judge.health()
    }

    /// The routes below [`PREFIX`]. With `users`, all but the description demand a password.
    pub fn router(&self, users: Option<Users>) -> Router {
        let (mut router, _) = calls().split_for_parts();
        if let Some(users) = users {
            router = router.route_layer(from_fn_with_state(users, login::guard));
        }
        router
            .route_layer(from_fn_with_state(self.clone(), metrics::count))
            .route(&format!("{PREFIX}/openapi.json"), get(description::serve))
            .method_not_allowed_fallback(async |method: Method, uri: Uri| {
                let other = if method == Method::POST { "GET" } else { "POST, and JSON in the body" };
                Problem::plain(StatusCode::METHOD_NOT_ALLOWED, format!("call {} with {other}", uri.path()))
            })
            .fallback(async || {
                let routes = "sign, submit, get, list, query, watch, verify, seal, open and openapi.json";
                Problem::plain(StatusCode::NOT_FOUND, format!("the routes are below {PREFIX}/: {routes}"))
            })
            .with_state(self.clone())
    }
}

fn calls() -> OpenApiRouter<Service> {
    let calls = OpenApiRouter::new()
        .routes(routes!(writes::sign))
        .routes(routes!(writes::submit))
        .routes(routes!(reads::get))
        .routes(routes!(lists::list))
        .routes(routes!(reads::query))
        .routes(routes!(watch::watch))
        .routes(routes!(verify::verify))
        .routes(routes!(sealing::seal))
        .routes(routes!(sealing::open));
    OpenApiRouter::new().nest(PREFIX, calls)
}
