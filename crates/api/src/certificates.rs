//! Reads certificate files in the common formats, and says why clients would refuse a certificate.

use quorate_types::text_file::{self, TextFileError};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

/// Parses `file`, which holds either PEM certificates or a single DER certificate.
///
/// # Errors
/// If `file` contains no certificate. The message gives the reason but not the file name.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    if is_der(file) {
        let certificate = CertificateDer::from(file.to_vec());
        return match RootCertStore::empty().add(certificate.clone()) {
            Ok(()) => Ok(vec![certificate]),
            Err(_) => Err("it is a binary file without a certificate; convert it to PEM".to_owned()),
        };
    }
    let text = pem(file)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|error| format!("it is damaged: {error}"))?;
    if found.is_empty() { Err(format!("it has no certificate, only {}", contents(&text))) } else { Ok(found) }
}

/// No text file begins with the first two bytes of a certificate in DER.
pub(crate) fn is_der(file: &[u8]) -> bool {
    matches!(file, [0x30, 0x81 | 0x82, ..])
}

/// Reads the private key of a PEM file.
///
/// # Errors
/// If `file` contains no usable private key. The message gives the reason but not the file name.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = pem(file)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        rustls::pki_types::pem::Error::NoItemsFound => {
            format!("it has no unencrypted private key, only {}", contents(&text))
        }
        error => format!("it is damaged: {error}"),
    })
}

/// Decodes a PEM file as text. An editor may have saved the file as UTF-16 or with a byte-order
/// mark, or may have indented it. Joining two files can leave a mark, or no line end, between them.
pub(crate) fn pem(file: &[u8]) -> Result<String, String> {
    let text = match text_file::from_bytes(file.to_vec()) {
        // Text outside the PEM blocks may have any encoding, so tolerate invalid UTF-8.
        Err(TextFileError::Encoding { .. }) => String::from_utf8_lossy(file).into_owned(),
        text => text.map_err(|error| error.to_string())?,
    };
    let text = text.replace('\u{feff}', "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    Ok(text
        .split(['\n', '\r'])
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .flat_map(|line| [line, "\n"])
        .collect())
}

/// Lists the labels of the PEM blocks in `text`, such as `PRIVATE KEY`.
fn contents(text: &str) -> String {
    let label = |line: &str| Some(line.trim().strip_prefix("-----BEGIN ")?.strip_suffix("-----")?.to_owned());
    let mut labels: Vec<String> = text.lines().filter_map(label).collect();
    labels.dedup();
    if labels.is_empty() { "other text".to_owned() } else { labels.join(", ") }
}

/// Checks that a client or a server can use a certificate.
///
/// # Errors
/// If TLS libraries would refuse `certificate`. The message gives the reason.
pub fn usable(certificate: &CertificateDer<'_>) -> Result<(), String> {
    match ParsedCertificate::try_from(certificate) {
        Ok(_) => Ok(()),
        Err(error) if format!("{error:?}").contains("UnsupportedCertVersion") => {
            Err("the certificate has X.509 version 1, which TLS libraries refuse; create one with extensions, for \
                 example with quorate tls add"
                .to_owned())
        }
        Err(error) => Err(reason(&error)),
    }
}

/// Checks that the PEM data in `file` contains a client certificate and a private key. Returns
/// `file` as text.
///
/// # Errors
/// If the certificate or the key is missing or unusable. The message gives the reason but not the
/// file name.
pub fn identity(file: &[u8]) -> Result<String, String> {
    usable(&certificates(file)?[0])?;
    private_key(file)?;
    pem(file)
}

/// Says why `certificate` is not valid at `now`, if it has expired or is not valid yet.
pub(crate) fn out_of_date(certificate: &CertificateDer<'_>, now: UnixTime) -> Option<&'static str> {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    // The library checks the dates before it looks for an issuer, so it needs no authority here.
    let none = RootCertStore::empty();
    match rustls::client::verify_server_cert_signed_by_trust_anchor(&parsed, &none, &[], now, &[]).err()? {
        Error::InvalidCertificate(Expired | ExpiredContext { .. }) => Some("has expired"),
        Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. }) => Some("is not valid yet"),
        _ => None,
    }
}

/// Checks whether a client that connects to `host` would accept the first certificate in `chain`,
/// which its issuers follow. Returns the reason if the client would refuse the certificate. The
/// check ignores an unknown issuer.
pub fn refusal(chain: &[CertificateDer<'_>], host: Option<&str>, now: UnixTime) -> Option<String> {
    let own = chain.first()?;
    if let Err(why) = usable(own) {
        return Some(why);
    }
    if let Some(why) = out_of_date(own, now) {
        return Some(format!("the certificate {why}"));
    }
    if let Some(why) = chain[1..].iter().find_map(|issuer| out_of_date(issuer, now)) {
        return Some(format!("the certificate of an issuer {why}"));
    }
    let parsed = ParsedCertificate::try_from(own).ok()?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(chain.iter().cloned());
    let algorithms = ring::default_provider().signature_verification_algorithms;
    let signed = rustls::client::verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &roots,
        &chain[1..],
        now,
        algorithms.all,
    );
    match signed {
        // An unknown issuer is not an error here. This check knows only the issuers in `chain`,
        // whereas a real client may trust others.
        Ok(()) | Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {}
        Err(error) => return Some(reason(&error)),
    }
    let host = ServerName::try_from(host?).ok()?;
    rustls::client::verify_server_name(&parsed, &host).err().map(|error| reason(&error))
}

/// Turns a certificate error into a readable message.
fn reason(error: &Error) -> String {
    let text = error.to_string();
    if text.contains("CaUsedAsEndEntity") {
        return "it is marked as the certificate of an authority (basicConstraints CA:TRUE)".to_owned();
    }
    text.strip_prefix("invalid peer certificate: ").unwrap_or(&text).to_owned()
}

#[cfg(test)]
mod tests;
