//! The client API of a node that waits to join. It has one method, `GetReady`, with which an operator
//! on another machine learns that the node runs and reaches the members (G3). Every other call gets
//! the answer that the node is unavailable, so that clients turn to another gateway.

use crate::api::errors::{self, Reason, WAITS_TO_JOIN, refuse};
use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::api::members::{cannot_sign, signed_ready};
use crate::api::web;
use crate::config::FileConfig;
use crate::startup::following;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use futures_util::future::BoxFuture;
use quorate_api::v1;
use quorate_custody::SigningKey;
use quorate_proof::TrustRoot;
use quorate_types::StoreId;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tonic::Status;
use tonic::server::{Grpc, UnaryService};

/// The file in the data directory that holds the address on which the waiting node listens.
const ADDRESS_FILE: &str = "waiting";
/// How long the node repeats an answer. Anybody may ask, and each new answer costs a connection to
/// every member.
const REUSE: Duration = Duration::from_millis(250);
/// The request of `GetReady` has no fields.
const MAX_REQUEST_BYTES: usize = 1_024;

/// What a waiting node needs to sign a READY.
pub(crate) struct Waiting {
    config: FileConfig,
    /// Knows the newest epoch that the node has seen.
    trust: TrustRoot,
    store: StoreId,
    keys: Vec<SigningKey>,
    last: Mutex<Option<(Instant, Result<v1::Ready, Status>)>>,
}

impl Waiting {
    pub(crate) fn new(config: FileConfig, trust: TrustRoot, store: StoreId, keys: Vec<SigningKey>) -> Self {
        Self { config, trust, store, keys, last: Mutex::default() }
    }

    async fn ready(&self) -> Result<v1::Ready, Status> {
        let mut last = self.last.lock().await;
        if let Some((_, answer)) = last.as_ref().filter(|(at, _)| at.elapsed() < REUSE) {
            return answer.clone();
        }
        let sign = |key: SigningKey, bytes: Vec<u8>| async move {
            let signed = tokio::task::spawn_blocking(move || key.sign(&bytes)).await;
            signed.map_err(|_| errors::stopping())?.map_err(|error| cannot_sign(&error))
        };
        let answer = match following::height(&self.config, &self.trust).await {
            Ok(height) => {
                signed_ready(&self.trust.ledger(), (self.store, height), self.keys.clone(), sign).await
            }
            Err(why) => Err(refuse(Reason::WaitsToJoin, format!("{WAITS_TO_JOIN}, but {why}"))),
        };
        last.insert((Instant::now(), answer)).1.clone()
    }
}

pub(crate) fn routes(waiting: Waiting) -> Router {
    let origins = waiting.config.api.origins.clone();
    let router = Router::new()
        .route("/quorate.v1.Ledger/GetReady", post(get_ready))
        .route("/livez", get(async || "ok\n"))
        .fallback(turn_away)
        .with_state(Arc::new(waiting));
    web::for_origins(router, &origins)
}

struct GetReady(Arc<Waiting>);

impl UnaryService<v1::GetReadyRequest> for GetReady {
    type Response = v1::Ready;
    type Future = BoxFuture<'static, Result<tonic::Response<v1::Ready>, Status>>;

    fn call(&mut self, _: tonic::Request<v1::GetReadyRequest>) -> Self::Future {
        // The task runs to its end if the caller hangs up. Otherwise a caller could make the node
        // begin any number of rounds, and finish none.
        let waiting = self.0.clone();
        let answer = tokio::spawn(async move { waiting.ready().await });
        Box::pin(async { answer.await.map_err(|_| errors::stopping())?.map(tonic::Response::new) })
    }
}

async fn get_ready(State(waiting): State<Arc<Waiting>>, request: Request) -> Response {
    let mut grpc = Grpc::new(tonic_prost::ProstCodec::default()).max_decoding_message_size(MAX_REQUEST_BYTES);
    grpc.unary(GetReady(waiting), request).await.into_response()
}

async fn turn_away(request: Request) -> Response {
    if is_grpc(request.headers()) {
        refuse(Reason::WaitsToJoin, WAITS_TO_JOIN).into_http()
    } else {
        Problem::from(refuse(Reason::WaitsToJoin, WAITS_TO_JOIN)).into_response()
    }
}

/// Tells commands on this machine where the waiting node listens, as long as the value lives. The
/// configuration does not say so if it names port 0, or if `--listen` overrides it.
pub(crate) struct Announcement(PathBuf);

impl Announcement {
    pub(crate) fn new(data: &Path, address: SocketAddr) -> Self {
        let path = data.join(ADDRESS_FILE);
        // Without the file, commands use the configured address.
        let _ = std::fs::write(&path, address.to_string());
        Self(path)
    }
}

impl Drop for Announcement {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// The address of the node that waits to join in the data directory `data`. A node that was killed
/// leaves its address behind, so only an answer from there shows that it runs.
pub fn waiting_at(data: &Path) -> Option<SocketAddr> {
    std::fs::read_to_string(data.join(ADDRESS_FILE)).ok()?.parse().ok()
}
