//! The server of the web console, for `quorate console` and `quorate dev`. It serves the page on a
//! loopback port, and relays the page's calls. It vouches for nothing: the page verifies answers
//! against the genesis.
//!
//! - `guard` turns strangers away, and sets the headers of every answer.
//! - `files` holds the page and the JavaScript SDK.
//! - `api` answers the page's questions from memory.
//! - `relay` passes gRPC-web calls on to gateways.
//! - `cluster` remembers what `poll` hears from each gateway, and the latest diagnosis.
//! - `verdict` gets that diagnosis from the [`Advisor`].
//! - `demand` stops polls and diagnoses while no page asks.
//! - `controls` disturbs the replicas of a local testnet.

mod advisor;
mod api;
mod cluster;
mod controls;
mod demand;
mod events;
mod files;
mod guard;
mod poll;
mod problem;
mod relay;
mod verdict;

pub use advisor::{Advisor, Members, Observation, Polled};
use axum::Router;
use axum::routing::{get, post};
use cluster::Cluster;
use controls::Controls;
use quorate_api::server::{self, Limits};
use quorate_client::ClientError;
use quorate_client::relay::Relay;
use quorate_testnet::Testnet;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;

/// A browser opens six.
const MAX_CONNECTIONS: usize = 256;

/// Serves the ledger of `relay` on `listener`, a loopback port, until the runtime ends. The page is at
/// `/#SECRET`. It can stop and start the replicas of `testnet`, which comes with its directory.
///
/// # Errors
/// As for [`Relay::route`].
///
/// # Panics
/// If this is called outside of a Tokio runtime.
pub fn start(
    listener: TcpListener,
    secret: &str,
    relay: Relay,
    testnet: Option<(PathBuf, Testnet)>,
    advisor: Arc<dyn Advisor>,
) -> Result<(), ClientError> {
    let controls = testnet.map(|(dir, testnet)| Arc::new(Controls::new(dir, testnet, advisor.clone())));
    let cluster = Arc::new(Cluster::new(relay, controls, advisor)?);
    for address in cluster.relay.endpoints() {
        poll::add(&cluster, address)?;
    }
    tokio::spawn(verdict::keep_current(cluster.clone()));
    if let Some(controls) = cluster.controls.clone() {
        tokio::spawn(controls.keep_current(cluster.demand.clone()));
    }
    tokio::spawn(server::listen(listener, routes(cluster, secret), Limits::MODEST, MAX_CONNECTIONS));
    Ok(())
}

fn routes(cluster: Arc<Cluster>, secret: &str) -> Router {
    let relayed = post(relay::call).layer(tonic_web::GrpcWebLayer::new());
    Router::new()
        .route("/api/setup", get(api::setup))
        .route("/api/cluster", get(api::cluster))
        .route("/api/testnet", post(api::testnet))
        .route("/api/gateways/{index}/quorate.v1.Ledger/{method}", relayed)
        .fallback(files::serve)
        .method_not_allowed_fallback(async || problem::wrong_method())
        .layer(axum::middleware::from_fn_with_state(Arc::from(secret), guard::check))
        .with_state(cluster)
}
