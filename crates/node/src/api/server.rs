//! Serves the client API over both gRPC and HTTP on one socket, with or without TLS. The gRPC
//! server includes the standard health and reflection services.

use crate::api::access_log::AccessLog;
use crate::api::certificate::RenewedTls;
use crate::api::connections::{Limited, max_connections, set_options};
use crate::api::service::Service;
use crate::api::serving::serve;
use crate::api::tls::TlsListener;
use crate::api::{health, http};
use crate::config::{ApiSection, Origin};
use axum::serve::ListenerExt;
use futures_util::future::BoxFuture;
use quorate_api::v1::ledger_server::LedgerServer;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Spawns and returns the task that serves the client API. Connections close when the epoch ends or
/// the node stops. If `log` is set, calls are recorded in it.
pub(crate) fn start(
    listener: TcpListener,
    service: Service,
    api: &ApiSection,
    log: Option<AccessLog>,
) -> io::Result<JoinHandle<()>> {
    let (tls, ended) = (service.tls.clone(), service.shared.ended());
    start_with(listener, routes(service, &api.origins), api, tls, log, Box::pin(ended))
}

/// Spawns and returns a task that serves `app` until `ended` resolves. With a generic `ended`, each
/// caller's crate would compile the whole HTTP server again.
pub(crate) fn start_with(
    listener: TcpListener,
    app: axum::Router,
    api: &ApiSection,
    tls: Option<Arc<RenewedTls>>,
    log: Option<AccessLog>,
    ended: BoxFuture<'static, ()>,
) -> io::Result<JoinHandle<()>> {
    let limit = max_connections();
    let idle = Duration::from_secs(api.idle_timeout_seconds.get().into());
    Ok(match tls {
        None => {
            let listener = listener.tap_io(|tcp| set_options(tcp));
            tokio::spawn(serve(Limited::new(listener, limit).logged(log), app, idle, ended))
        }
        Some(tls) => {
            let listener = TlsListener::new(listener, tls, log.clone())?;
            tokio::spawn(serve(Limited::new(listener, limit).logged(log), app, idle, ended))
        }
    })
}

/// How many bytes a request may contain in addition to the transaction.
const REQUEST_OVERHEAD: usize = 64 * 1024;

fn routes(service: Service, origins: &[Origin]) -> axum::Router {
    // The largest requests are those that submit a transaction. So the size limit for requests is
    // derived from the size limit for transactions.
    let largest = service.shared.trust.genesis().parameters.max_transaction_bytes as usize;
    let ledger = LedgerServer::new(service.clone())
        .max_decoding_message_size(2 * largest + REQUEST_OVERHEAD)
        .max_encoding_message_size(quorate_api::MAX_MESSAGE_BYTES);
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(quorate_api::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    const READABLE: &str = "the compiled descriptors can be read";
    let grpc = tonic::service::Routes::new(ledger)
        .add_service(health::service(service.shared.clone()))
        .add_service(reflection().build_v1().expect(READABLE))
        // Also serve the older `v1alpha` reflection protocol, because many tools support no other.
        .add_service(reflection().build_v1alpha().expect(READABLE));
    http::routes(grpc.into_axum_router(), service, origins)
}
