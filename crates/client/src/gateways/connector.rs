//! Opens the connections to a gateway. For each one, the client looks up the gateway's name and
//! reads its certificate files again, since a client can outlive both.

use super::first_bytes::{FirstBytes, Refusal};
use super::lookup::LastLookup;
use super::opening::{Opening, Reach, Step};
use super::revocable::Revocable;
use crate::link::NO_ANSWER;
use hyper_util::rt::TokioIo;
use quorate_api::{Tls, TlsFiles};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::lookup_host;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{self, ClientConfig};
use tonic::codegen::http::Uri;
use tonic::codegen::{BoxFuture, Service, StdError};

/// How often an open connection looks for new revocation lists.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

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

    pub(crate) fn tls(&self) -> Tls {
        self.loaded().0.clone()
    }

    /// Reads the files again, and returns the settings for the next connection.
    fn config(&self) -> Result<Arc<ClientConfig>, String> {
        let mut loaded = self.loaded();
        let tls = self.files.read_again(&loaded.0);
        if let Some(config) = loaded.1.clone().filter(|_| tls == loaded.0) {
            return Ok(config);
        }
        // New settings have no sessions to resume, in which a gateway would show no certificate.
        let config = Arc::new(tls.client_config()?);
        *loaded = (tls, Some(config.clone()));
        Ok(config)
    }

    /// Resolves once the files revoke `presented`, the certificates that a gateway has shown under `config`.
    async fn revocation(
        self: Arc<Self>,
        mut config: Arc<ClientConfig>,
        presented: Vec<CertificateDer<'static>>,
    ) -> rustls::Error {
        let has_files = self.files.trusted.is_some() || self.files.known.is_some();
        let Some((own, issuers)) = presented.split_first().filter(|_| has_files) else {
            return std::future::pending().await;
        };
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let dialer = self.clone();
            let Ok(Ok(now)) = tokio::task::spawn_blocking(move || dialer.config()).await else { continue };
            if !Arc::ptr_eq(&now, &config)
                && let Ok(Err(error)) = self.tls().authorities().map(|all| all.check(own, issuers))
            {
                return error;
            }
            config = now;
        }
    }
}

/// A connection, with or without TLS.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Opens one of the connections to a gateway, and opens it again after it has ended.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) gateway: Uri,
    pub(super) dialer: Arc<Dialer>,
    pub(super) refusal: Refusal,
    pub(super) opening: Arc<Opening<Box<dyn Io>>>,
    pub(super) last: LastLookup,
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
        last: LastLookup,
        reached: impl Fn(Step),
    ) -> Result<Box<dyn Io>, StdError> {
        let has_tls = gateway.scheme_str() == Some("https");
        let host = gateway.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = gateway.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
        let name = (host.to_owned(), port);
        let tcp = last.connect(Box::pin(async { Ok(lookup_host(name).await?.collect()) }), &reached).await?;
        if !has_tls {
            return Ok(Box::new(tcp));
        }
        reached(Step::Tls);
        let reader = dialer.clone();
        let config = tokio::task::spawn_blocking(move || reader.config()).await??;
        let shake = TlsConnector::from(config.clone()).connect(ServerName::try_from(host.to_owned())?, tcp);
        let tls = shake.await.map_err(unanswered)?;
        if tls.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err("the server does not offer HTTP/2, which gRPC needs".into());
        }
        let presented = tls.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        Ok(Box::new(Revocable::until(tls, Box::pin(dialer.revocation(config, presented)))))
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
