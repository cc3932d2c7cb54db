//! Opens the connections to a gateway. For each one, the client looks up the gateway's name and
//! reads its certificate files again, since a client can outlive both.

use super::first_bytes::{FirstBytes, Refusal};
use super::opening::{Opening, Reach, Step};
use crate::link::{NO_ADDRESS, NO_ANSWER};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use quorate_api::{Tls, TlsFiles};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::http::Uri;
use tonic::codegen::{BoxFuture, Service, StdError};

/// How long a lookup, or one address of a name, may be silent before the client also tries another address.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// What the connections to all gateways of a client share.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    files: TlsFiles,
    /// The last usable contents of the files, and the settings made of them.
    loaded: Mutex<(Tls, Option<Arc<ClientConfig>>)>,
    pub(super) reach: Reach,
}

impl Dialer {
    /// `patience` is the caller's timeout.
    pub(crate) fn new(tls: Tls, files: TlsFiles, patience: Duration) -> Arc<Self> {
        Arc::new(Self { files, loaded: Mutex::new((tls, None)), reach: Reach::new(patience) })
    }

    fn loaded(&self) -> MutexGuard<'_, (Tls, Option<Arc<ClientConfig>>)> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn tls(&self) -> Tls {
        self.loaded().0.clone()
    }

    /// Reads the files again, and returns the settings for the next connection.
    fn config(&self) -> Result<Arc<ClientConfig>, String> {
        let mut loaded = self.loaded();
        let tls = self.files.read_again(&loaded.0);
        if let Some(config) = loaded.1.clone().filter(|_| tls == loaded.0) {
            return Ok(config);
        }
        let config = Arc::new(tls.client_config()?);
        *loaded = (tls, Some(config.clone()));
        Ok(config)
    }
}

/// A connection, with or without TLS.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Where any connection to a gateway has last reached it. Clones share it.
pub(super) type LastAddress = watch::Sender<Option<SocketAddr>>;

/// Opens one of the connections to a gateway, and opens it again after it has ended.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) gateway: Uri,
    pub(super) dialer: Arc<Dialer>,
    pub(super) refusal: Refusal,
    pub(super) opening: Arc<Opening<Box<dyn Io>>>,
    pub(super) last: LastAddress,
}

impl Connector {
    fn attempt(&self) -> impl Fn() -> BoxFuture<Box<dyn Io>, StdError> + Send + use<> {
        // An attempt must not own the `Opening`, whose end stops it.
        let (gateway, dialer, last) = (self.gateway.clone(), self.dialer.clone(), self.last.clone());
        let reached = self.opening.reached();
        move || Box::pin(Self::open(gateway.clone(), dialer.clone(), last.clone(), reached.clone()))
    }

    async fn open(
        gateway: Uri,
        dialer: Arc<Dialer>,
        last: LastAddress,
        reached: impl Fn(Step),
    ) -> Result<Box<dyn Io>, StdError> {
        let has_tls = gateway.scheme_str() == Some("https");
        let host = gateway.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = gateway.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
        let tcp = connect(lookup_host((host, port)), &last, &reached).await?;
        tcp.set_nodelay(true)?;
        if !has_tls {
            return Ok(Box::new(tcp));
        }
        reached(Step::Tls);
        let config = tokio::task::spawn_blocking(move || dialer.config()).await??;
        let shake = TlsConnector::from(config).connect(ServerName::try_from(host.to_owned())?, tcp);
        let tls = shake.await.map_err(unanswered)?;
        if tls.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err("the server does not offer HTTP/2, which gRPC needs".into());
        }
        Ok(Box::new(tls))
    }
}

fn named(step: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{step}: {error}"))
}

/// Connects to an address that `lookup` finds. While that is slow, the `last` address will do.
async fn connect(
    lookup: impl Future<Output = io::Result<impl Iterator<Item = SocketAddr>>>,
    last: &LastAddress,
    reached: impl Fn(Step),
) -> io::Result<TcpStream> {
    let known = *last.borrow();
    let again = async {
        sleep(NEXT_ADDRESS_AFTER).await;
        TcpStream::connect(known?).await.ok()
    };
    let addresses = tokio::select! {
        found = lookup => found.map_err(|error| named(NO_ADDRESS, &error))?,
        Some(tcp) = again => return Ok(tcp),
    };
    reached(Step::Tcp);
    let tcp = first_to_answer(addresses).await.map_err(|error| named("tcp connect error", &error))?;
    last.send_replace(tcp.peer_addr().ok());
    Ok(tcp)
}

/// Connects to the first of `addresses` that answers.
async fn first_to_answer(mut addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    let (mut tried, mut last) = (FuturesUnordered::new(), io::Error::other("the name has no address"));
    loop {
        tried.extend(addresses.next().map(TcpStream::connect));
        match timeout(NEXT_ADDRESS_AFTER, tried.next()).await {
            Ok(Some(Ok(tcp))) => return Ok(tcp),
            Ok(Some(Err(error))) => last = error,
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

/// Says so if a TLS handshake ended without an alert. A node gives a reason when it refuses a client,
/// but a port forwarder whose node is down just closes the connection.
fn unanswered(error: io::Error) -> io::Error {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    match error.kind() {
        BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof => {
            io::Error::other(format!("the TLS handshake got {NO_ANSWER}: connection closed"))
        }
        _ => error,
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<FirstBytes<Box<dyn Io>>>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let opened = this.opening.open(this.attempt()).await;
            let (io, open) = opened.inspect_err(|error| this.refusal.failed(error.as_ref()))?;
            Ok(TokioIo::new(FirstBytes::new(io, this.refusal, open)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn only_the_first_connection_waits_for_a_slow_name_server() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, last) = (listener.local_addr().unwrap(), LastAddress::default());
        let slow = pending::<io::Result<std::iter::Empty<SocketAddr>>>;
        assert!(timeout(NEXT_ADDRESS_AFTER * 2, connect(slow(), &last, drop)).await.is_err());
        connect(ready(Ok([address].into_iter())), &last, drop).await.unwrap();
        assert_eq!(connect(slow(), &last, drop).await.unwrap().peer_addr().unwrap(), address);
    }
}
