//! What routes may know about the connection on which a request came.

use super::{Address, authority};
use crate::lock;
use axum::http::HeaderValue;
use axum::http::uri::Authority;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// An extension of every request.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// `None` on a Unix socket.
    pub(crate) client: Option<IpAddr>,
    /// The proxy's end.
    pub(crate) local: Address,
    pub(crate) has_tls: bool,
    /// The header with which a user has last logged in on this connection, and the token for it.
    pub(crate) login: Arc<Mutex<Option<(HeaderValue, String)>>>,
}

impl Connection {
    /// A URL at which this client reaches the proxy. `host` is from its request. That is preferred,
    /// since the proxy knows neither its names nor what forwards to it.
    pub(crate) fn url(&self, host: Option<&Authority>) -> String {
        let scheme = if self.has_tls { "https" } else { "http" };
        match (&self.local, host.filter(|host| !authority::is_replaced(host))) {
            (Address::Unix(path), _) => {
                format!("unix://{}", std::path::absolute(path).as_ref().unwrap_or(path).display())
            }
            (Address::Tcp(_), Some(host)) => format!("{scheme}://{host}"),
            (Address::Tcp(local), None) => {
                format!("{scheme}://{}", SocketAddr::new(local.ip().to_canonical(), local.port()))
            }
        }
    }
}

/// Logs why clients are refused. Anybody can cause that, so it writes at most one line a second.
pub(crate) struct Refusals(Mutex<Option<Instant>>);

impl Refusals {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(None))
    }

    pub(crate) fn log(&self, client: Option<IpAddr>, why: &str) {
        let mut last = lock(&self.0);
        if last.is_none_or(|last| last.elapsed() >= Duration::from_secs(1)) {
            *last = Some(Instant::now());
            drop(last);
            let place = client.map_or_else(|| "the Unix socket".to_owned(), |ip| ip.to_string());
            tracing::warn!("refused a client at {place}: {why}");
        }
    }
}
