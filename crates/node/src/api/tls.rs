//! TLS for the client API. TLS keeps requests and answers confidential. Clients do not need TLS to
//! trust receipts and proofs, because they always check the members' signatures on them.

use crate::api::access_log::AccessLog;
use crate::api::certificate::{RenewedTls, Served, expiry_ms};
use crate::api::connections::set_options;
use crate::config::ApiSection;
use crate::error::TlsError;
use quorate_api::{certificates, private_key, usable};
use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// If a handshake takes longer than this, the connection is dropped.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How many handshakes may run at the same time. Further connections wait.
const MAX_HANDSHAKES: usize = 1_024;
/// How long to pause after `accept` fails, for example because too many files are open.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

fn read<T>(path: &Path, parse: impl Fn(&[u8]) -> Result<T, String>) -> Result<T, TlsError> {
    let file = std::fs::read(path).map_err(|error| error.to_string());
    file.and_then(|file| parse(&file)).map_err(|why| TlsError::File(path.to_owned(), why))
}

/// Sets up TLS with the certificate and the key that the configuration names. `None` if the
/// configuration names neither.
pub(crate) fn acceptor(api: &ApiSection) -> Result<Option<Served>, TlsError> {
    let (certificate, key) = match (&api.tls_cert, &api.tls_key) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) if api.tls_clients.is_none() => return Ok(None),
        _ => return Err(TlsError::Half),
    };
    let refused = |error: &dyn std::fmt::Display| TlsError::Refused(error.to_string());
    let key_read = read(key, private_key)?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| refused(&error))?;
    let builder = match &api.tls_clients {
        None => builder.with_no_client_auth(),
        Some(authorities) => {
            let mut roots = RootCertStore::empty();
            for authority in read(authorities, certificates)? {
                roots.add(authority).map_err(|error| refused(&error))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            builder.with_client_cert_verifier(verifier.build().map_err(|error| refused(&error))?)
        }
    };
    let chain = read(certificate, certificates)?;
    let expires_ms = chain.first().and_then(|own| expiry_ms(own));
    let unusable = |error: rustls::Error| {
        TlsError::Refused(usable(&chain[0]).err().unwrap_or_else(|| error.to_string()))
    };
    let mut config = builder.with_single_cert(chain.clone(), key_read).map_err(unusable)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Some(Served { acceptor: TlsAcceptor::from(Arc::new(config)), expires_ms, chain }))
}

/// Yields connections whose handshake is done. Handshakes run in parallel, so a slow one delays no
/// other client.
pub(crate) struct TlsListener {
    ready: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
    local: SocketAddr,
    accepting: JoinHandle<()>,
}

impl TlsListener {
    /// Creates the listener. If `log` is set, failed handshakes are recorded in it.
    pub(crate) fn new(
        listener: TcpListener,
        tls: Arc<RenewedTls>,
        log: Option<AccessLog>,
    ) -> io::Result<Self> {
        let local = listener.local_addr()?;
        let (done, ready) = mpsc::channel(1);
        Ok(Self { ready, local, accepting: tokio::spawn(accept(listener, tls, log, done)) })
    }
}

async fn accept(
    listener: TcpListener,
    tls: Arc<RenewedTls>,
    log: Option<AccessLog>,
    done: mpsc::Sender<(TlsStream<TcpStream>, SocketAddr)>,
) {
    let permits = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Ok((tcp, from)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
            continue;
        };
        set_options(&tcp);
        let (shake, done, log) = (tls.acceptor().accept(tcp), done.clone(), log.clone());
        tokio::spawn(async move {
            let _permit = permit;
            let why = match tokio::time::timeout(HANDSHAKE_TIMEOUT, shake).await {
                Ok(Ok(stream)) => return drop(done.send((stream, from)).await),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the handshake took too long".to_owned(),
            };
            tracing::debug!(event = "no_tls", %from, why, "{from}: {why}");
            if let Some(log) = log {
                log.refused_handshake(from, &why);
            }
        });
    }
}

impl Drop for TlsListener {
    /// Releases the socket so that the node can use it in the next epoch.
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl axum::serve::Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.ready.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }
}
