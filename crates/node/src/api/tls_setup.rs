//! Makes the settings of a TLS server from the files that the configuration names.

use crate::error::TlsError;
use quorate_api::{Authorities, certificates, private_key, usable};
use rustls::SupportedProtocolVersion;
use rustls::crypto::ring::default_provider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The versions of TLS that a server accepts.
pub(crate) type Versions = &'static [&'static SupportedProtocolVersion];

/// The settings for new connections.
#[derive(Clone)]
pub(crate) struct Served {
    pub(crate) acceptor: TlsAcceptor,
    /// The node's certificate, any issuer certificates in the same file, and the key.
    pub(crate) own: Arc<CertifiedKey>,
    /// The contents of `api.tls-clients`, if that is set.
    pub(crate) authorities: Option<Authorities>,
    /// Checks a client's certificate against `authorities`.
    pub(crate) clients: Option<Arc<dyn ClientCertVerifier>>,
}

fn refused(error: impl ToString) -> TlsError {
    TlsError::Refused(error.to_string())
}

fn read<T>(path: &Path, parse: impl Fn(&[u8]) -> Result<T, String>) -> Result<T, TlsError> {
    let file = std::fs::read(path).map_err(|error| error.to_string());
    file.and_then(|file| parse(&file)).map_err(|why| TlsError::File(path.to_owned(), why))
}

pub(crate) fn read_authorities(path: &Path) -> Result<Authorities, TlsError> {
    read(path, Authorities::parse)
}

/// Reads a certificate and its key, and checks that they belong together.
pub(crate) fn read_own(certificate: &Path, key: &Path) -> Result<Arc<CertifiedKey>, TlsError> {
    let (key, chain) = (read(key, private_key)?, read(certificate, certificates)?);
    usable(&chain[0]).map_err(refused)?;
    CertifiedKey::from_der(chain, key, &default_provider()).map(Arc::new).map_err(refused)
}

impl Served {
    pub(crate) fn new(
        own: Arc<CertifiedKey>,
        authorities: Option<Authorities>,
        versions: Versions,
    ) -> Result<Self, TlsError> {
        let clients = authorities.as_ref().map(Authorities::client_verifier).transpose().map_err(refused)?;
        let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(versions)
            .map_err(refused)?
            .with_client_cert_verifier(clients.clone().unwrap_or_else(WebPkiClientVerifier::no_client_auth))
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        if clients.is_some() {
            // A client that resumes a session shows no certificate, so an expired or revoked one would do.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Self { acceptor: TlsAcceptor::from(Arc::new(config)), own, authorities, clients })
    }
}
