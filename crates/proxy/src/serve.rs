//! Listens for the clients of one protocol, over HTTP/1 and HTTP/2. Adds the routes for health and
//! metrics, and turns web pages away.

mod authority;
mod connection;
mod health;
mod unsent;

pub(crate) use connection::{Connection, Refusals};
pub use health::Health;
pub use quorate_api::server::Stream;

use crate::Store;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{Method, StatusCode, Version};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use quorate_api::server::{self, Host, Limits};
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::Semaphore;
use unsent::Unsent;

/// Further connections wait in the system's backlog.
const MAX_CONNECTIONS: usize = 16_384;
/// A client of etcd sends all its calls, watches and keepalives over one connection.
const MAX_STREAMS: u32 = 16_384;
/// How many bytes of requests may be unread on one connection. `h2` derives from this how many small
/// messages may wait, and closes the connection beyond that: here 32,000 renewals, but by default 2,000.
const CONNECTION_WINDOW: u32 = 16 << 20;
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
pub struct Listener {
    socket: Socket,
    address: Address,
    tls: Option<Handshake>,
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Runs a server's side of TLS on a new connection, within a limited time. If it refuses the client, it
/// gives the reason to its second argument.
pub type Handshake = Arc<
    dyn Fn(TcpStream, Box<dyn FnOnce(String) + Send>) -> BoxFuture<'static, Option<Box<dyn Stream>>>
        + Send
        + Sync,
>;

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
                let socket = TcpListener::from_std(quorate_system::listen(*address)?)?;
                Ok(Self {
                    address: Address::Tcp(socket.local_addr()?),
                    socket: Socket::Tcp(socket),
                    tls: None,
                })
            }
            Address::Unix(path) => {
                if is_abandoned(path).await {
                    tokio::fs::remove_file(path).await?;
                }
                Ok(Self {
                    socket: Socket::Unix(UnixListener::bind(path)?),
                    address: address.clone(),
                    tls: None,
                })
            }
        }
    }

    /// The address, with the port that the system has chosen for port 0.
    pub const fn address(&self) -> &Address {
        &self.address
    }

    /// Makes a TCP port accept only TLS. Leaves a Unix socket as it is.
    #[must_use]
    pub fn with_tls(self, handshake: Handshake) -> Self {
        Self { tls: matches!(self.socket, Socket::Tcp(_)).then_some(handshake), ..self }
    }

    /// Serves the routes of `protocol` for ever. Whoever reaches them writes with the key of `store`.
    /// Unless `is_shared`, plain HTTP requests must name this machine as their host.
    pub fn serve(self, protocol: Router, store: Store, is_shared: bool) -> BoxFuture<'static, ()> {
        let health = Health::default();
        health.report_on(store);
        self.serve_with(protocol, health, is_shared)
    }

    /// Like [`Listener::serve`], for a proxy that may have no store.
    pub fn serve_with(self, protocol: Router, health: Health, is_shared: bool) -> BoxFuture<'static, ()> {
        self.serve_routes(protocol.merge(health.routes()), is_shared)
    }

    /// Serves only health and metrics, for ever.
    pub fn serve_health(self, health: Health) -> BoxFuture<'static, ()> {
        let is_shared = !self.address.is_local();
        self.serve_routes(health.routes(), is_shared)
    }

    fn serve_routes(self, routes: Router, is_shared: bool) -> BoxFuture<'static, ()> {
        // A web page cannot reach a Unix socket, and clients put any name into `Host` there. With TLS,
        // the browser refuses a name that the certificate lacks.
        let any_host = is_shared || self.tls.is_some() || matches!(self.socket, Socket::Unix(_));
        Box::pin(accept(self, routes.layer(from_fn_with_state(any_host, guard)), MAX_UNSENT))
    }

    /// Waits for a client. The handshake is left to the returned future, so that it delays nobody else.
    async fn next(&mut self) -> (Connection, BoxFuture<'static, Option<Box<dyn Stream>>>) {
        static REFUSALS: Refusals = Refusals::new();
        let (local, has_tls) = (self.address.clone(), self.tls.is_some());
        let mut connection = Connection { client: None, local, has_tls, login: Arc::default() };
        let stream: Box<dyn Stream> = match &mut self.socket {
            Socket::Unix(socket) => Box::new(axum::serve::Listener::accept(socket).await.0),
            Socket::Tcp(socket) => {
                let (tcp, from) = axum::serve::Listener::accept(socket).await;
                drop(tcp.set_nodelay(true));
                let client = Some(from.ip().to_canonical());
                connection.client = client;
                connection.local = tcp.local_addr().map_or(connection.local, Address::Tcp);
                if let Some(handshake) = &self.tls {
                    let refused = move |why| REFUSALS.log(client, &format!("TLS: {why}"));
                    return (connection, handshake(tcp, Box::new(refused)));
                }
                Box::new(tcp)
            }
        };
        (connection, Box::pin(async { Some(stream) }))
    }
}

async fn is_abandoned(path: &Path) -> bool {
    tokio::fs::symlink_metadata(path).await.is_ok_and(|file| file.file_type().is_socket())
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

async fn accept(mut listener: Listener, routes: Router, max_unsent: usize) {
    let (places, unsent) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), Unsent::new(max_unsent));
    while let Ok(place) = places.clone().acquire_owned().await {
        let ((connection, stream), routes, unsent) = (listener.next().await, routes.clone(), unsent.clone());
        tokio::spawn(async move {
            if let Some(stream) = stream.await {
                converse(stream, connection, routes, unsent).await;
            }
            drop(place);
        });
    }
}

async fn converse(stream: Box<dyn Stream>, connection: Connection, routes: Router, unsent: Arc<Unsent>) {
    let (account, closed) = unsent.open();
    let counted = from_fn(move |mut request: Request, next: Next| {
        let account = account.clone();
        request.extensions_mut().insert(connection.clone());
        async move { next.run(request).await.map(|body| account.count(body)) }
    });
    let limits = Limits {
        header_time: HEADER_TIME,
        keep_alive: true,
        calls: MAX_STREAMS,
        windows: [1 << 20, CONNECTION_WINDOW],
        ping: [PING_EVERY; 2],
    };
    // A layer on `routes` itself would copy each of them for each connection.
    let routes = Router::new().fallback_service(routes).layer(counted);
    tokio::select! {
        () = server::serve(Box::new(authority::Mended::new(stream)), routes, limits, Box::pin(pending())) => {}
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
    // A probe of HTTP/1.0 names no host, but a browser always does.
    let is_nameless = request.version() == Version::HTTP_10 && host.is_none() && !headers.contains_key(HOST);
    let why = if headers.contains_key(ORIGIN) {
        "The proxy refuses web pages: the request has an Origin header. Call it from a program.\n"
    } else if any_host || is_grpc || is_nameless || host.as_ref().is_some_and(is_this_machine) {
        return next.run(request).await;
    } else {
        "The request's Host is not this machine. Use localhost or 127.0.0.1, or start the proxy with --shared.\n"
    };
    (StatusCode::FORBIDDEN, why).into_response()
}

fn is_this_machine(authority: &Authority) -> bool {
    Host::of(authority.host()) == Host::ThisMachine
}

#[cfg(test)]
mod tests;
