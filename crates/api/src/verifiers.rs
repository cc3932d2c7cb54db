//! Verifies the certificates that servers and clients present.

use crate::authorities::Authorities;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature as verify12, verify_tls13_signature as verify13,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use std::sync::Arc;

/// A verifier of servers that may have a pinned certificate. Unless it is revoked, it accepts `known` for every
/// host, even after expiry. Any other certificate must come from a trusted authority and match the host.
#[derive(Debug)]
pub(crate) struct KnownOrTrusted {
    known: Option<CertificateDer<'static>>,
    authorities: Authorities,
    others: Option<Arc<WebPkiServerVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl KnownOrTrusted {
    pub(crate) fn new(known: Option<CertificateDer<'static>>, authorities: Authorities) -> Self {
        let provider = Arc::new(ring::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.certificates().iter().cloned());
        // `build` fails if `roots` has no usable authority. The verifier then accepts only `known`.
        let others = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().ok();
        Self { known, authorities, others, algorithms }
    }
}

impl ServerCertVerifier for KnownOrTrusted {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = match &self.others {
            _ if self.known.as_ref() == Some(own) => ServerCertVerified::assertion(),
            Some(others) => others.verify_server_cert(own, intermediates, host, ocsp, now)?,
            None => return Err(CertificateError::UnknownIssuer.into()),
        };
        self.authorities.check(own, intermediates).map(|()| verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify12(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify13(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Authorities {
    /// A verifier that demands of each client a certificate of these authorities that is not revoked.
    ///
    /// # Errors
    /// If the certificate of an authority is unusable.
    pub fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let mut roots = RootCertStore::empty();
        for authority in self.certificates() {
            roots.add(authority.clone()).map_err(|error| error.to_string())?;
        }
        let provider = Arc::new(ring::default_provider());
        let issued = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        Ok(Arc::new(Unrevoked {
            issued: issued.map_err(|error| error.to_string())?,
            authorities: self.clone(),
        }))
    }
}

#[derive(Debug)]
struct Unrevoked {
    issued: Arc<dyn ClientCertVerifier>,
    authorities: Authorities,
}

impl ClientCertVerifier for Unrevoked {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.issued.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.issued.verify_client_cert(own, intermediates, now)?;
        self.authorities.check(own, intermediates).map(|()| verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issued.supported_verify_schemes()
    }
}
