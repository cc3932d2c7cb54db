//! Judges a server's certificate.
//!
//! rustls follows the rules of the web. They forbid what `psql` accepts and OpenSSL's defaults make: a certificate
//! of version 1, one that is marked as an authority, and a host in the common name. We judge only those ourselves.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor as verify_for_web;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::net::IpAddr;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::x509::X509Version;

/// How many issuers a server may send. It bounds the signatures that we verify.
const MAX_ISSUERS: usize = 8;

/// The signatures for which tokio-postgres-rustls binds a channel: RSA of PKCS #1 with SHA-1, SHA-256, SHA-384 or
/// SHA-512, and ECDSA with SHA-256 or SHA-384.
const BINDING: [&str; 6] = [
    "1.2.840.113549.1.1.5",
    "1.2.840.113549.1.1.11",
    "1.2.840.113549.1.1.12",
    "1.2.840.113549.1.1.13",
    "1.2.840.10045.4.3.2",
    "1.2.840.10045.4.3.3",
];

#[derive(Debug)]
pub(super) struct Verifier {
    /// The certificates of `sslrootcert`. `None` accepts any server that holds the key of its certificate.
    pub(super) roots: Option<Vec<CertificateDer<'static>>>,
    pub(super) checks_name: bool,
    pub(super) must_bind: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let parsed = x509_parser::parse_x509_certificate(der);
    parsed.map(|(_, certificate)| certificate).map_err(|_| CertificateError::BadEncoding.into())
}

fn invalid(why: &str) -> Error {
    Error::General(format!("invalid peer certificate: {why}"))
}

fn is_current(certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    let (from, until) = (&certificate.validity().not_before, &certificate.validity().not_after);
    i64::try_from(now.as_secs()).is_ok_and(|now| (from.timestamp()..=until.timestamp()).contains(&now))
}

/// Whether it is current, may serve a server, and sets no limit that [`leads_to_root`] would overlook.
fn is_plain(certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    is_current(certificate, now)
        && certificate.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => true,
            ParsedExtension::ExtendedKeyUsage(usage) => usage.server_auth,
            ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => false,
            _ => !extension.critical,
        })
}

/// Whether `issuer` has signed `certificate`, and may do so with `below` authorities between it and the server.
fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>, below: usize) -> bool {
    let may_sign = issuer.extensions().iter().all(|extension| match extension.parsed_extension() {
        ParsedExtension::BasicConstraints(limits) => {
            limits.path_len_constraint.is_none_or(|most| below <= most as usize)
        }
        ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
        _ => true,
    });
    let algorithm = &certificate.signature_algorithm.algorithm;
    may_sign
        && issuer.subject().as_raw() == certificate.issuer().as_raw()
        && *algorithm != OID_PKCS1_SHA1WITHRSA
        && *algorithm != OID_SHA1_WITH_RSA
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

fn leads_to_root(
    own: &[u8],
    sent: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    now: UnixTime,
) -> bool {
    let Ok(own) = parse(own) else { return false };
    let sent = sent.iter().take(MAX_ISSUERS).filter_map(|der| parse(der).ok());
    let sent = Vec::from_iter(sent.filter(|issuer| issuer.is_ca() && is_plain(issuer, now)));
    // Version 1 cannot mark an authority, so only the user's choice makes it one.
    let roots = Vec::from_iter(
        roots
            .iter()
            .filter_map(|der| parse(der).ok())
            .filter(|root| (root.is_ca() || root.version() == X509Version::V1) && is_plain(root, now)),
    );
    let mut last = Some(&own).filter(|own| is_plain(own, now));
    for below in 0..=sent.len() {
        let Some(certificate) = last else { break };
        if roots.iter().any(|root| has_issued(root, certificate, below)) {
            return true;
        }
        last = sent.iter().find(|issuer| has_issued(issuer, certificate, below));
    }
    false
}

fn fits(pattern: &str, host: &str) -> bool {
    let domains = pattern.strip_prefix("*.").zip(host.split_once('.'));
    pattern.eq_ignore_ascii_case(host)
        || domains.is_some_and(|(one, (_, other))| one.eq_ignore_ascii_case(other))
}

/// Whether an alternative name fits `host`. `None` if none does and none is of its kind, so that the common name counts.
fn has_alternative_name(certificate: &X509Certificate<'_>, host: &str) -> Option<bool> {
    let address = host.parse::<IpAddr>().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let Ok(names) = certificate.subject_alternative_name() else { return Some(false) };
    let verdicts = names?.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(pattern) if fits(pattern, host) => Some(true),
        GeneralName::DNSName(_) if address.is_none() => Some(false),
        GeneralName::IPAddress(bytes) => address.as_deref().map(|address| address == *bytes),
        _ => None,
    });
    verdicts.max()
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.must_bind
            && !BINDING.contains(&parse(der)?.signature_algorithm.algorithm.to_id_string().as_str())
        {
            return Err(Error::General(
                "this program has no channel binding for a certificate that is signed with RSA-PSS, EdDSA or ECDSA \
                 with SHA-512: in place of channel_binding=require, prove the server with sslmode=verify-full"
                    .to_owned(),
            ));
        }
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let (own, host) = (parse(der)?, host.to_str());
        let host = host.trim_end_matches('.');
        if !is_current(&own, now) {
            return Err(invalid("it has expired, or is not valid yet"));
        }
        let is_named = if self.checks_name { has_alternative_name(&own, host) } else { Some(true) };
        // rustls would not hold a common name to the limits of its issuers.
        let is_for_web = own.version() == X509Version::V3 && !own.is_ca() && is_named.is_some();
        let is_vouched_for = if roots.iter().any(|root| root[..] == der[..]) {
            true
        } else if is_for_web {
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(roots.iter().cloned());
            match verify_for_web(&ParsedCertificate::try_from(der)?, &store, sent, now, self.algorithms.all) {
                Err(Error::InvalidCertificate(
                    CertificateError::UnknownIssuer | CertificateError::BadSignature,
                )) => false,
                verdict => verdict.map(|()| true)?,
            }
        } else {
            leads_to_root(der, sent, roots, now)
        };
        let common_name = own.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        if !is_vouched_for {
            Err(invalid("no certificate in sslrootcert vouches for it"))
        } else if is_named.unwrap_or_else(|| common_name.is_some_and(|pattern| fits(pattern, host))) {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(invalid(&format!("it is not for {host}, and only sslmode=verify-ca accepts another name")))
        }
    }

    // The library's own functions for a handshake's signature refuse version 1 too.
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let own = parse(der)?;
        let key: &[u8] = &own.public_key().subject_public_key.data;
        let is_signed = self.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signed.scheme
                && algorithms.iter().any(|it| it.verify_signature(key, message, signed.signature()).is_ok())
        });
        if is_signed {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(parse(der)?.public_key().raw.to_vec());
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
