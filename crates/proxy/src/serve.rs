//! Listens for the clients of one protocol, over HTTP/1 and HTTP/2 without TLS. Adds `/health` and
//! `/metrics`, and turns web pages away.

mod unsent;

use crate::Store;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::sync::Semaphore;
use unsent::Unsent;

/// Further connections wait in the system's backlog.
const MAX_CONNECTIONS: usize = 16_384;
/// A client of etcd sends all its calls, watches and keepalives over one connection.
const MAX_STREAMS: u32 = 16_384;
/// How long a connection may be silent before the proxy pings it, and how long the answer may take.
const PING_EVERY: Duration = Duration::from_secs(60);
/// How long a connection of HTTP/1 may wait for a request's headers. Go's clients close an idle
/// connection after 90 s, so they do not race with this.
const HEADER_TIME: Duration = Duration::from_secs(120);
/// How many bytes of answers may wait for the clients of one listener: four of the largest listings.
const MAX_UNSENT: usize = 1 << 30;

/// Where the proxy listens: `HOST:PORT` or `unix:PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Address {
    /// A TCP port.
    Tcp(SocketAddr),
    /// A Unix socket.
    Unix(PathBuf),
}

impl Address {
    /// Whether only programs on this machine can connect.
    pub fn is_local(&self) -> bool {
        match self {
            Self::Tcp(address) => address.ip().to_canonical().is_loopback(),
            Self::Unix(_) => true,
        }
    }
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(path) = text.strip_prefix("unix://").or(text.strip_prefix("unix:")) {
            return if path.is_empty() { Err("unix: needs a path") } else { Ok(Self::Unix(path.into())) };
        }
        let text = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
        let address = match text.strip_prefix("localhost:") {
            Some(port) => port.parse().ok().map(|port: u16| (Ipv4Addr::LOCALHOST, port).into()),
            None => text.parse().ok(),
        };
        address
            .map(Self::Tcp)
            .ok_or("expected an IP address and a port, such as 127.0.0.1:2379, or unix:PATH")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

/// An open socket.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    address: Address,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Listener {
    /// Opens `address`. Replaces a Unix socket on which nobody listens.
    ///
    /// # Errors
    /// If the system refuses the address.
    pub async fn bind(address: &Address) -> io::Result<Self> {
        match address {
            Address::Tcp(address) => {
                let socket = TcpListener::bind(address).await?;
                Ok(Self { address: Address::Tcp(socket.local_addr()?), socket: Socket::Tcp(socket) })
            }
            Address::Unix(path) => {
                if is_abandoned(path).await {
                    tokio::fs::remove_file(path).await?;
                }
                Ok(Self { socket: Socket::Unix(UnixListener::bind(path)?), address: address.clone() })
            }
        }
    }

    /// The address, with the port that the system has chosen for port 0.
    pub const fn address(&self) -> &Address {
        &self.address
    }

    /// Serves the routes of `protocol` for ever. Whoever reaches the socket writes with the key of
    /// `store`. Unless `is_shared`, HTTP requests must name this machine as their host.
    pub fn serve(self, protocol: Router, store: Store, is_shared: bool) -> BoxFuture<'static, ()> {
        let own = Router::new().route("/health", get(health)).route("/metrics", get(metrics));
        // A web page cannot reach a Unix socket, and clients put any name into `Host` there.
        let any_host = is_shared || matches!(self.socket, Socket::Unix(_));
        let routes = protocol.merge(own.with_state(store)).layer(from_fn_with_state(any_host, guard));
        match self.socket {
            Socket::Tcp(socket) => {
                use axum::serve::ListenerExt;
                Box::pin(accept(socket.tap_io(|tcp| drop(tcp.set_nodelay(true))), routes, MAX_UNSENT))
            }
            Socket::Unix(socket) => Box::pin(accept(socket, routes, MAX_UNSENT)),
        }
    }
}

async fn is_abandoned(path: &Path) -> bool {
    tokio::fs::symlink_metadata(path).await.is_ok_and(|file| file.file_type().is_socket())
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

async fn accept(mut listener: impl axum::serve::Listener, routes: Router, max_unsent: usize) {
    let (places, unsent) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), Unsent::new(max_unsent));
    while let Ok(place) = places.clone().acquire_owned().await {
        let connection = converse(Box::new(listener.accept().await.0), routes.clone(), unsent.clone());
        tokio::spawn(async move {
            connection.await;
            drop(place);
        });
    }
}

/// A TCP or Unix connection. As a trait object, it lets both share one copy of hyper's code.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

async fn converse(stream: Box<dyn Stream>, routes: Router, unsent: Arc<Unsent>) {
    let (routes, (account, closed)) = (TowerToHyperService::new(routes), unsent.open());
    let service = service_fn(move |request| {
        let account = account.clone();
        routes.call(request).map_ok(|response: Response| response.map(|body| account.count(body)))
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIME);
    let mut http2 = builder.http2();
    http2.timer(TokioTimer::new()).max_concurrent_streams(MAX_STREAMS);
    http2.keep_alive_interval(PING_EVERY).keep_alive_timeout(PING_EVERY);
    tokio::select! {
        served = builder.serve_connection(TokioIo::new(stream), service) => if let Err(error) = served {
            tracing::debug!(%error, "a client's connection failed");
        },
        _ = closed => {}
    }
}

/// A web page can send requests to loopback, directly or under a name of its own that resolves there.
/// The first kind has an `Origin`, and the second a foreign `Host`.
async fn guard(State(any_host): State<bool>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    // The authority of gRPC need not be an address, and a page cannot POST without an `Origin`. It can
    // GET without one, and with any content type.
    let is_grpc = request.method() == Method::POST
        && headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let host = request.uri().authority().cloned().or_else(|| headers.get(HOST)?.as_bytes().try_into().ok());
    let why = if headers.contains_key(ORIGIN) {
        "The proxy refuses web pages: the request has an Origin header. Call it from a program.\n"
    } else if any_host || is_grpc || host.as_ref().is_some_and(is_this_machine) {
        return next.run(request).await;
    } else {
        "The request's Host is not this machine. Use localhost or 127.0.0.1, or start the proxy with --shared.\n"
    };
    (StatusCode::FORBIDDEN, why).into_response()
}

fn is_this_machine(authority: &Authority) -> bool {
    let host = authority.host();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

/// Has the form of etcd's answer.
async fn health(State(store): State<Store>) -> Response {
    let (status, health, reason) = match store.health() {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, "false", why),
    };
    (status, axum::Json(json!({ "health": health, "reason": reason }))).into_response()
}

async fn metrics(State(store): State<Store>) -> Response {
    ([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], store.metrics())
        .into_response()
}

#[cfg(test)]
mod tests;
