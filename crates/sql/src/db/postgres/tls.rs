//! Decides how a connection is secured, and reads the files for that. Each connection reads them anew, so a
//! follower takes up renewed certificates.

use super::files;
use super::settings::Settings;
use super::verifier::Verifier;
use crate::error::{Error, Result};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, SupportedProtocolVersion};
use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_postgres_rustls::MakeRustlsConnect;

/// Where Debian, Red Hat and macOS keep the public authorities.
const SYSTEM_ROOTS: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// An error names the parameter that leads to the trouble.
type Usable<T> = std::result::Result<T, String>;

/// One way to reach a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Plain,
    /// TLS with any certificate.
    Unverified,
    /// TLS with a certificate for which `sslrootcert` vouches.
    Issuer,
    /// The certificate must name the host too.
    Name,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Plain { "without TLS" } else { "with TLS" })
    }
}

fn root_file(settings: &Settings) -> Option<PathBuf> {
    if !settings.is("sslrootcert", "system") {
        return settings.file("sslrootcert", ".postgresql/root.crt");
    }
    let usual = SYSTEM_ROOTS.into_iter().find(|path| Path::new(path).exists()).unwrap_or(SYSTEM_ROOTS[0]);
    Some(std::env::var_os("SSL_CERT_FILE").map_or_else(|| PathBuf::from(usual), PathBuf::from))
}

/// The ways to try, in order, for a server on TCP. Unlike `psql`, we leave this machine without proof of the
/// server only if `sslmode` says so, and take an `sslrootcert` in the text for a demand of that proof.
pub(super) fn ways(settings: &Settings, is_local: bool) -> Result<&'static [Way]> {
    let (has_roots, is_public) = (root_file(settings).is_some(), settings.is("sslrootcert", "system"));
    let may_be_plain = is_local && !is_public && !settings.is_in_text("sslrootcert");
    match settings.text("sslmode").as_deref().unwrap_or("prefer") {
        "disable" => Ok(&[Way::Plain]),
        "allow" if may_be_plain => Ok(&[Way::Plain, Way::Unverified]),
        "prefer" if may_be_plain => Ok(&[Way::Unverified, Way::Plain]),
        // A public authority vouches for anyone, so only the name tells.
        "verify-ca" if has_roots && !is_public => Ok(&[Way::Issuer]),
        _ if has_roots => Ok(&[Way::Name]),
        "require" => Ok(&[Way::Unverified]),
        "allow" | "prefer" => Err(Error::Location(
            "nothing vouches for the server: add sslrootcert=FILE, or on a network that you trust, sslmode=require or sslmode=disable".to_owned(),
        )),
        _ => Err(settings.refusal("sslmode", "asks for proof of the server: add sslrootcert=FILE")),
    }
}

fn certificates(parameter: &str, path: &Path) -> Usable<Vec<CertificateDer<'static>>> {
    let unusable = |why: String| format!("{parameter} {}: {why}", path.display());
    let file = files::read(path).map_err(|error| unusable(error.to_string()))?;
    let found: std::result::Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&file).collect();
    let found = found.map_err(|error| unusable(format!("the file is damaged: {error}")))?;
    if found.is_empty() { Err(unusable("the file has no certificate in PEM".to_owned())) } else { Ok(found) }
}

/// Fails if there is a revocation list for the server, wherever it stands, since we cannot honour one.
pub(super) fn refuse_revocation_lists(settings: &Settings) -> Usable<()> {
    let has_list = |path: &PathBuf| {
        path.is_file()
            && files::read(path)
                .is_ok_and(|file| String::from_utf8_lossy(&file).contains("-----BEGIN X509 CRL"))
    };
    let list = settings.file("sslcrl", ".postgresql/root.crl");
    let list = list.or_else(|| settings.text("sslcrldir").map(PathBuf::from));
    list.or_else(|| root_file(settings).filter(has_list)).map_or(Ok(()), |path| {
        Err(format!(
            "{}: revocation lists (sslcrl, sslcrldir, or in sslrootcert) are not supported; in their place, \
             put only the server's own certificate into sslrootcert",
            path.display()
        ))
    })
}

fn roots(settings: &Settings) -> Usable<Vec<CertificateDer<'static>>> {
    certificates("sslrootcert", &root_file(settings).ok_or("sslrootcert names no file")?)
}

/// The client's certificate and key. As for `psql`, a missing certificate is for the server to refuse.
fn identity(settings: &Settings) -> Usable<Option<CertifiedKey>> {
    let path = settings.file("sslcert", ".postgresql/postgresql.crt");
    let Some(path) = path.filter(|path| path.exists() && !settings.is("sslcertmode", "disable")) else {
        return Ok(None);
    };
    let chain = certificates("sslcert", &path)?;
    let path = settings.file("sslkey", ".postgresql/postgresql.key").ok_or("sslcert needs an sslkey")?;
    let unusable = |why: &str| format!("sslkey {}: {why}", path.display());
    let about = path.metadata().map_err(|error| unusable(&error.to_string()))?;
    let forbidden = if about.uid() == 0 { 0o037 } else { 0o077 };
    if !about.is_file() || about.mode() & forbidden != 0 {
        return Err(unusable("it must be a regular file with the permissions 0600, or 0640 if root owns it"));
    }
    let file = files::read(&path).map_err(|error| unusable(&error.to_string()))?;
    let key = PrivateKeyDer::from_pem_slice(&file).ok().or_else(|| PrivateKeyDer::try_from(file).ok());
    let key = key.ok_or_else(|| unusable("it has no unencrypted key, and sslpassword is not supported"))?;
    let key =
        rustls::crypto::ring::sign::any_supported_type(&key).map_err(|error| unusable(&error.to_string()))?;
    // The library would compare the two only in a certificate of version 3.
    let fits = x509_parser::parse_x509_certificate(&chain[0])
        .is_ok_and(|(_, own)| key.public_key().is_none_or(|public| public[..] == *own.public_key().raw));
    if fits { Ok(Some(CertifiedKey::new(chain, key))) } else { Err(unusable("it is not the key of sslcert")) }
}

pub(super) fn connector(settings: &Settings, way: Way) -> Usable<MakeRustlsConnect> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier {
        roots: (way != Way::Unverified).then(|| roots(settings)).transpose()?,
        checks_name: way == Way::Name,
        must_bind: settings.is("channel_binding", "require"),
        algorithms: provider.signature_verification_algorithms,
    };
    let mut versions: Vec<&'static SupportedProtocolVersion> = Vec::new();
    versions.extend((!settings.is("ssl_max_protocol_version", "TLSv1.2")).then_some(&TLS13));
    versions.extend((!settings.is("ssl_min_protocol_version", "TLSv1.3")).then_some(&TLS12));
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|_| "ssl_min_protocol_version exceeds ssl_max_protocol_version")?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match identity(settings)? {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
        None => builder.with_no_client_auth(),
    };
    config.enable_sni = !settings.is("sslsni", "0");
    if settings.is("sslnegotiation", "direct") {
        config.alpn_protocols = vec![b"postgresql".to_vec()];
    }
    Ok(MakeRustlsConnect::new(config))
}
