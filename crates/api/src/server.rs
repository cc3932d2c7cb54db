//! The HTTP server behind every port of Quorate: a node's, the proxy's, the console's and a follower's. Each of them
//! brings its own routes and limits, and chooses which hosts it answers to.

mod closing;
mod unread;

pub use closing::Grace;

use axum::Router;
use axum::serve::Listener;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// How long a connection may take to finish its calls once it must stop. A client that does not read would otherwise
/// keep its answers in memory for ever.
const FINISH_LIMIT: Duration = Duration::from_secs(30);

/// A connection. As a trait object, it lets all kinds share one copy of hyper's code.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What one connection may take.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long a client may be silent at first, or take for the headers of a request of HTTP/1.
    pub header_time: Duration,
    /// Whether HTTP/1 may carry a second request.
    pub keep_alive: bool,
    /// How many calls HTTP/2 may carry at once.
    pub calls: u32,
    /// How many bytes of requests may be unread, in one call and in all.
    pub windows: [u32; 2],
    /// How long HTTP/2 may be silent before the server pings it, and how long the answer may take.
    pub ping: [Duration; 2],
}

impl Limits {
    /// For a port that serves a few browsers or probes.
    pub const MODEST: Self = Self {
        header_time: Duration::from_secs(30),
        keep_alive: true,
        calls: 200,
        windows: [1 << 20; 2],
        ping: [Duration::from_secs(30); 2],
    };
}

/// Serves HTTP/1 or HTTP/2 on one connection, until that ends. After `stop`, only the calls under way go on.
pub fn serve(stream: Box<dyn Stream>, routes: Router, limits: Limits, stop: Task<()>) -> Task<()> {
    Box::pin(async move {
        let Limits { header_time, keep_alive, calls, windows, ping } = limits;
        let mut builder = Builder::new(TokioExecutor::new());
        builder.http1().timer(TokioTimer::new()).header_read_timeout(header_time).keep_alive(keep_alive);
        builder.http1().half_close(true);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(calls)
            // A client may cancel all its calls while the server is slow. By default, 20 end the connection. So do
            // 1,024 late messages for calls that the server has ended.
            .max_pending_accept_reset_streams(calls as usize)
            .max_local_error_reset_streams(calls as usize)
            .initial_stream_window_size(windows[0])
            .initial_connection_window_size(windows[1])
            .keep_alive_interval(ping[0])
            .keep_alive_timeout(ping[1]);
        let grace = Grace::default();
        let stream = TokioIo::new(closing::Closing::new(stream, grace.clone()));
        let service = TowerToHyperService::new(unread::ReadingOn(routes, grace));
        let mut serving = pin!(builder.serve_connection(stream, service));
        tokio::select! {
            served = serving.as_mut() => if let Err(error) = served {
                tracing::debug!(%error, "a client's connection failed");
            },
            () = stop => {
                serving.as_mut().graceful_shutdown();
                let _ = tokio::time::timeout(FINISH_LIMIT, serving).await;
            }
        }
    })
}

/// Serves up to `most` plain connections at a time, for ever. Further ones wait in the system's backlog.
pub async fn listen(mut listener: TcpListener, routes: Router, limits: Limits, most: usize) {
    let places = Arc::new(Semaphore::new(most));
    while let Ok(place) = places.clone().acquire_owned().await {
        let (tcp, _) = Listener::accept(&mut listener).await;
        let _ = tcp.set_nodelay(true);
        let serving = serve(Box::new(tcp), routes.clone(), limits, Box::pin(std::future::pending()));
        tokio::spawn(async move {
            serving.await;
            drop(place);
        });
    }
}

/// What a request's `Host` names. A web page can reach a loopback port under a name of its own that resolves there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Host {
    /// `localhost`, or a loopback address.
    ThisMachine,
    /// Another IP address.
    Address,
    /// Anything else.
    Name,
}

impl Host {
    /// Any port is accepted, because a tunnel may forward another one.
    pub fn of(text: &str) -> Self {
        let is_port = |port: &str| port.is_empty() || port.parse::<u16>().is_ok();
        let name = text.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(text, |(name, _)| name);
        let address = match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(inner) => inner.parse::<Ipv6Addr>().map(IpAddr::V6),
            // Some clients leave the brackets out.
            None => name.parse().or_else(|_| text.parse()),
        };
        match address.ok().or(name.eq_ignore_ascii_case("localhost").then_some(Ipv4Addr::LOCALHOST.into())) {
            Some(address) if address.to_canonical().is_loopback() => Self::ThisMachine,
            Some(_) => Self::Address,
            None => Self::Name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    #[test]
    fn only_localhost_and_loopback_addresses_are_this_machine() {
        let own =
            ["localhost", "LOCALHOST:80", "127.0.0.1:7000", "127.3.2.1", "[::1]", "[::1]:7000", "::1:7000"];
        let addresses = ["0.0.0.0", "[::]", "10.0.0.1:80"];
        let names =
            ["", "localhost.example", "127.0.0.1.example:80", "a@localhost", "localhost:a", "[localhost]"];
        for (hosts, kind) in
            [(&own[..], Host::ThisMachine), (&addresses, Host::Address), (&names, Host::Name)]
        {
            hosts.iter().for_each(|host| assert_eq!(Host::of(host), kind, "{host}"));
        }
    }

    #[tokio::test]
    async fn a_client_that_stalls_holds_its_place_only_for_a_while() {
        for begun in ["", "PRI * HTTP", "GET / HTTP/1.1\r\nHost:", "GET / HTTP/1.1\r\nHost: a\r\n\r\n"] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let limits = Limits { header_time: Duration::from_millis(200), ..Limits::MODEST };
            let mut stalled = TcpStream::connect(address).await.unwrap();
            stalled.write_all(begun.as_bytes()).await.unwrap();
            let mut next = TcpStream::connect(address).await.unwrap();
            next.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
            let (start, mut answer) = (std::time::Instant::now(), String::new());
            tokio::spawn(listen(listener, Router::new(), limits, 1));
            next.read_to_string(&mut answer).await.unwrap();
            assert!(answer.contains(" 404 ") && start.elapsed() >= limits.header_time, "{begun:?}: {answer}");
        }
    }
}
