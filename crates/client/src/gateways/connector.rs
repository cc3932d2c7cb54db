//! Opens the connections to a gateway. For each one, the client looks up the gateway's name and
//! reads its certificate files again, since a client can outlive both.

use super::first_bytes::{FirstBytes, Refusal};
use crate::link::NO_ANSWER;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use quorate_api::{Tls, TlsFiles};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::http::Uri;
use tonic::codegen::{BoxFuture, Service, StdError};

/// How long a TCP connection may take to open.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the TLS handshake may take. Keep-alive pings begin only after it, so nothing else would
/// notice that the connection was dropped meanwhile.
const TLS_TIMEOUT: Duration = Duration::from_secs(4);

/// The certificates of a client, for all its gateways.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    files: TlsFiles,
    /// The last usable contents of the files, and the settings made of them.
    loaded: Mutex<(Tls, Option<Arc<ClientConfig>>)>,
}

impl Certificates {
    pub(crate) fn new(tls: Tls, files: TlsFiles) -> Arc<Self> {
        Arc::new(Self { files, loaded: Mutex::new((tls, None)) })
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

/// Connects to one gateway.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) gateway: Uri,
    pub(super) certificates: Arc<Certificates>,
    pub(super) refusal: Refusal,
}

impl Connector {
    async fn open(&self) -> Result<Box<dyn Io>, StdError> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        std::future::poll_fn(|context| tcp.poll_ready(context)).await?;
        let tcp = tcp.call(self.gateway.clone()).await?.into_inner();
        if self.gateway.scheme_str() != Some("https") {
            return Ok(Box::new(tcp));
        }
        let certificates = self.certificates.clone();
        let config = tokio::task::spawn_blocking(move || certificates.config()).await??;
        let host = self.gateway.host().unwrap_or_default().trim_matches(['[', ']']);
        let shake = TlsConnector::from(config).connect(ServerName::try_from(host.to_owned())?, tcp);
        let too_slow =
            |_| io::Error::new(io::ErrorKind::TimedOut, format!("the TLS handshake got {NO_ANSWER}"));
        let tls = tokio::time::timeout(TLS_TIMEOUT, shake).await.map_err(too_slow)?.map_err(unanswered)?;
        if tls.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err("the server does not offer HTTP/2, which gRPC needs".into());
        }
        Ok(Box::new(tls))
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
            let io = this.open().await.inspect_err(|error| this.refusal.failed(error.as_ref()))?;
            Ok(TokioIo::new(FirstBytes::new(io, this.refusal)))
        })
    }
}
