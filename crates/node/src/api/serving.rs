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
use quorate_api::server::{self, Limits, Stream};
use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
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
    let limits = Limits {
        header_time: idle,
        keep_alive: !only_probes,
        calls: CALLS_PER_CONNECTION,
        windows: [CALL_WINDOW, 2 * CALL_WINDOW],
        ping: [PING_INTERVAL, PING_LIMIT],
    };
    // Nothing is ever sent on `stopped`. The channel closes when `serve` ends.
    let stop = Box::pin(async move { _ = stopped.changed().await });
    let over = async { if only_probes { tokio::time::sleep(PROBE_LIMIT).await } else { pending().await } };
    tokio::select! {
        () = server::serve(connection, app, limits, stop) => {}
        () = over => {}
        () = account.must_close() => {
            tracing::debug!(event = "api_reader_dropped", "closing a connection whose client does not read");
        }
    }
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
