//! The routes for probes and for monitoring, which every port has.

use crate::{Store, http};
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::FutureExt;
use futures_util::stream::{self, BoxStream, StreamExt};
use serde_json::json;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::{Request, Status};
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// How often gRPC's `Watch` looks for a change.
const WATCH_EVERY: Duration = Duration::from_secs(1);
const STARTING: &str = "the proxy is starting: its mirror is not current yet";

/// What a proxy tells probes. Until it has something to report on, it is alive but not ready. Clones
/// share that.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<OnceLock<(Option<Store>, Option<http::Service>)>>);

impl Health {
    /// Reports on `store` from now on. Only the first call counts.
    pub fn report_on(&self, store: Store) {
        self.report_on_all(Some(store), None);
    }

    /// Like [`Health::report_on`], for all parts that a proxy has.
    pub fn report_on_all(&self, store: Option<Store>, http: Option<http::Service>) {
        self.0.get_or_init(|| (store, http));
    }

    /// Whether all parts can do their work.
    fn ready(&self) -> Result<(), String> {
        let (store, http) = self.0.get().ok_or(STARTING)?;
        store.iter().try_for_each(Store::health)?;
        http.iter().try_for_each(http::Service::health)
    }

    /// Fails only if a restart could help. An outage of the ledger is no reason for one.
    fn alive(&self) -> Result<(), String> {
        self.0.get().and_then(|(store, _)| store.as_ref()?.stopped().now_or_never()).map_or(Ok(()), Err)
    }

    /// The routes that a [`Listener`](crate::Listener) adds to those of its protocol.
    pub fn routes(self) -> Router {
        let grpc = HealthServer::new(self.clone()).max_decoding_message_size(1024).accept_compressed(Gzip);
        Router::new()
            .route("/health", get(health))
            .route("/livez", get(async |State(own): State<Self>| probe(own.alive())))
            .route("/readyz", get(async |State(own): State<Self>| probe(own.ready())))
            .route("/metrics", get(metrics))
            .route_service("/grpc.health.v1.Health/{method}", grpc)
            .with_state(self)
    }

    fn status(&self) -> HealthCheckResponse {
        let status = if self.ready().is_ok() { ServingStatus::Serving } else { ServingStatus::NotServing };
        HealthCheckResponse { status: status as i32 }
    }
}

fn probe(outcome: Result<(), String>) -> (StatusCode, String) {
    match outcome {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

/// Has the form of etcd's answer. As there, `?serializable=true` asks only about this process.
async fn health(State(own): State<Health>, RawQuery(query): RawQuery) -> Response {
    let is_local = query.is_some_and(|query| query.split('&').any(|pair| pair == "serializable=true"));
    let outcome = if is_local { own.alive() } else { own.ready() };
    let (status, health, reason) = match outcome {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, "false", why),
    };
    (status, axum::Json(json!({ "health": health, "reason": reason }))).into_response()
}

async fn metrics(State(own): State<Health>) -> Response {
    let Some((store, http)) = own.0.get() else { return probe(Err(STARTING.to_owned())).into_response() };
    let text = http.as_ref().map(|http| http.metrics(store.is_none())).unwrap_or_default()
        + &store.as_ref().map_or_else(|| "# EOF\n".to_owned(), Store::metrics);
    ([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], text).into_response()
}

/// Like etcd, the proxy reports only on the whole server, whose name is empty.
fn whole_server(request: &Request<HealthCheckRequest>) -> Result<(), Status> {
    let known = request.get_ref().service.is_empty();
    known.then_some(()).ok_or_else(|| Status::not_found("unknown service: leave the name empty"))
}

#[tonic::async_trait]
impl health_server::Health for Health {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<HealthCheckResponse>, Status> {
        whole_server(&request)?;
        Ok(self.status().into())
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, Status> {
        whole_server(&request)?;
        let changes = stream::unfold((self.clone(), None), |(own, sent)| async move {
            loop {
                let status = own.status();
                if sent != Some(status) {
                    return Some((Ok(status), (own, Some(status))));
                }
                tokio::time::sleep(WATCH_EVERY).await;
            }
        });
        Ok(changes.boxed().into())
    }
}
