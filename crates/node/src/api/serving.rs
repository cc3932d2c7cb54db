//! Serves HTTP/1 and HTTP/2 on the connections of clients, and closes connections whose client has
//! disappeared.

use crate::api::access_log::Caller;
use crate::api::budget::{Account, Budget};
use crate::api::connections::Limited;
use crate::api::errors::{Reason, refuse};
use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::api::{access_log, delivery};
use crate::pipeline::marks::RelayTurn;
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::serve::Listener;
use axum::{Extension, Router};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// How often the node sends a ping over an idle HTTP/2 connection, and how long the answer may
/// take.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_LIMIT: Duration = Duration::from_secs(20);
/// How many concurrent calls one HTTP/2 connection may carry. A busy client may have 1,024 calls
/// waiting for the outcomes of transactions. The limit is well above that number, so that the
/// client can still make other calls.
const CALLS_PER_CONNECTION: u32 = 4_096;
/// How many bytes of one call the node takes before it has read them. It slows a stream of transactions
/// by not reading it, so a connection's window is larger, and leaves room for the other calls.
const CALL_WINDOW: u32 = 1 << 20;
/// How long the node keeps a spare connection open. Once clients have reached the connection limit,
/// the node accepts a few spare connections, which only health probes may use.
const PROBE_LIMIT: Duration = Duration::from_secs(5);
/// How long a connection may take to finish its calls after the server has ended. A client that does
/// not read would otherwise keep its answers in memory for ever.
const FINISH_LIMIT: Duration = Duration::from_secs(30);
/// The paths that health probes request.
pub(crate) const PROBES: [&str; 4] = ["/livez", "/readyz", "/metrics", "/grpc.health.v1.Health/Check"];

/// Accepts connections until `ended` resolves. When this function returns or is aborted, each
/// connection finishes its in-flight requests, and then closes. An HTTP/1 connection also closes if
/// the headers of its next request take longer than `idle`.
pub(crate) async fn serve<L: Listener<Addr = SocketAddr>>(
    mut listener: Limited<L>,
    app: Router,
    idle: Duration,
    ended: impl Future<Output = ()>,
) {
    let for_probes = app.clone().layer(middleware::from_fn(refuse_others));
    let (stop, stopped) = watch::channel(());
    let budget = Arc::new(Budget::default());
    let mut ended = pin!(ended);
    loop {
        let connection = tokio::select! {
            () = &mut ended => break,
            connection = listener.accept() => connection,
        };
        let app = if connection.only_probes { &for_probes } else { &app };
        let (only_probes, caller) = (connection.only_probes, connection.caller.clone());
        let account = Account::new(budget.clone());
        tokio::spawn(serve_one(
            Box::new(connection),
            only_probes,
            caller,
            app.clone(),
            idle,
            account,
            stopped.clone(),
        ));
    }
    drop(stop);
}

/// A connection with or without TLS. As a trait object, it lets both share one copy of hyper's code.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

async fn serve_one(
    connection: Box<dyn Stream>,
    only_probes: bool,
    caller: Option<Caller>,
    app: Router,
    idle: Duration,
    account: Arc<Account>,
    mut stopped: watch::Receiver<()>,
) {
    let app = app.layer(middleware::from_fn_with_state(account.clone(), delivery::track));
    let app = app.layer(Extension(RelayTurn::default()));
    let app = match caller {
        Some(caller) => app.layer(middleware::from_fn_with_state(caller, access_log::record)),
        None => app,
    };
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(idle).keep_alive(!only_probes);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(CALLS_PER_CONNECTION)
        // A client may cancel all its calls while the node is slow. By default, 20 end the connection.
        .max_pending_accept_reset_streams(CALLS_PER_CONNECTION as usize)
        .initial_stream_window_size(CALL_WINDOW)
        .initial_connection_window_size(2 * CALL_WINDOW)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_LIMIT);
    let serving = builder.serve_connection(TokioIo::new(connection), TowerToHyperService::new(app));
    let mut serving = pin!(serving);
    let over = async { if only_probes { tokio::time::sleep(PROBE_LIMIT).await } else { pending().await } };
    tokio::select! {
        _ = serving.as_mut() => return,
        () = over => return,
        () = account.must_close() => {
            tracing::debug!(event = "api_reader_dropped", "closing a connection whose client does not read");
            return;
        }
        // Nothing is ever sent on `stopped`. This branch runs when the channel closes, which
        // happens when `serve` ends.
        _ = stopped.changed() => {}
    }
    serving.as_mut().graceful_shutdown();
    let _ = tokio::time::timeout(FINISH_LIMIT, serving).await;
}

/// Answers every request with an error, except health probes and requests for metrics. The node
/// uses this filter on the few spare connections that it accepts after clients have reached the
/// connection limit.
async fn refuse_others(request: Request, next: Next) -> Response {
    if PROBES.contains(&request.uri().path()) {
        return next.run(request).await;
    }
    let why = "all connections of this node's client API are taken: ask another node, or try again later";
    if is_grpc(request.headers()) {
        refuse(Reason::Full, why).into_http()
    } else {
        Problem::from(refuse(Reason::Full, why)).into_response()
    }
}

#[cfg(test)]
mod tests;
