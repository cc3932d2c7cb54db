//! A file of authorities, with their revocation lists.
//!
//! rustls can check such lists too, but not by our rule. It consults only the first list of each issuer's name,
//! checks a list's signature only in the handshake, and overlooks a revoked authority that is itself in the file.

use crate::certificates::{certificates, is_der, pem};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::{CertificateError, Error};
use std::collections::BTreeSet;
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT;
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

const LIST: &str = "X509 CRL";
const CONVERT: &str = "to convert a revocation list to PEM: openssl crl -inform DER -in FILE";
/// How the labels end of the PEM blocks that say nothing about whom to trust.
const HARMLESS: [&str; 3] = [" KEY", " PARAMETERS", "CERTIFICATE REQUEST"];

/// The certificates that one side of TLS trusts, and what they have revoked.
///
/// Every list counts for the certificates of its issuer, whatever its dates. An issuer needs no list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
    lists: Vec<CertificateRevocationListDer<'static>>,
    revoked: Vec<Revoked>,
}

/// Some certificates of one issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Revoked {
    name: Vec<u8>,
    key: Vec<u8>,
    /// `None` for all, if the issuer is revoked itself.
    serials: Option<BTreeSet<BigUint>>,
}

impl Revoked {
    fn of(issuer: &X509Certificate<'_>, serials: Option<BTreeSet<BigUint>>) -> Self {
        Self { name: issuer.subject().as_raw().to_vec(), key: issuer.public_key().raw.to_vec(), serials }
    }

    fn has(&self, certificate: &X509Certificate<'_>) -> bool {
        // Two authorities can have one name, and use the same numbers.
        let is_of_namesake = || {
            SubjectPublicKeyInfo::from_der(&self.key).is_ok_and(|(_, key)| {
                matches!(certificate.verify_signature(Some(&key)), Err(X509Error::SignatureVerificationError))
            })
        };
        certificate.issuer().as_raw() == self.name
            && self.serials.as_ref().is_none_or(|serials| serials.contains(&certificate.serial))
            && !is_of_namesake()
    }
}

impl Authorities {
    /// Parses `file`, which holds either certificates and revocation lists in PEM, or one certificate in DER.
    ///
    /// # Errors
    /// If it has no certificate, or anything about trust that cannot be honoured. The message gives the reason but
    /// not the file name.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let text = if is_der(file) {
            String::new()
        } else {
            pem(file).map_err(|why| format!("{why}; {CONVERT}"))?
        };
        let (certificates, lists) = (certificates(file)?, lists_in(&text)?);
        let issuers = if lists.is_empty() { Vec::new() } else { parsed(&certificates) };
        let revoked = lists.iter().map(|list| revoked_by(list, &issuers)).collect::<Result<_, _>>()?;
        Ok(Self { certificates, lists, revoked }.with_revoked_issuers())
    }

    /// The certificates, in the order of the file.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// The revocation lists, in the order of the file.
    pub fn lists(&self) -> &[CertificateRevocationListDer<'static>] {
        &self.lists
    }

    /// Trusts those of `other` too, and refuses what either has revoked.
    pub(crate) fn joined(mut self, other: Self) -> Self {
        self.certificates.extend(other.certificates);
        self.lists.extend(other.lists);
        self.revoked.extend(other.revoked);
        self.with_revoked_issuers()
    }

    /// A peer need not present an issuer that is in the file, so a revoked one takes its certificates with it.
    fn with_revoked_issuers(mut self) -> Self {
        let mut standing = if self.revoked.is_empty() { Vec::new() } else { parsed(&self.certificates) };
        while let Some(at) =
            standing.iter().position(|one| self.revoked.iter().any(|revoked| revoked.has(one)))
        {
            self.revoked.push(Revoked::of(&standing.swap_remove(at), None));
        }
        drop(standing);
        self
    }

    /// Checks that neither `own` nor one of its `issuers` is revoked, and nothing else.
    ///
    /// # Errors
    /// If one is revoked, or cannot be compared with the lists.
    pub fn check(&self, own: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> Result<(), Error> {
        if self.revoked.is_empty() {
            return Ok(());
        }
        for der in std::iter::once(own.as_ref()).chain(issuers.iter().map(AsRef::as_ref)) {
            let (_, one) = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
            if self.revoked.iter().any(|revoked| revoked.has(&one)) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(())
    }
}

fn parsed<'a>(certificates: &'a [CertificateDer<'_>]) -> Vec<X509Certificate<'a>> {
    certificates.iter().filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1)).collect()
}

/// The lists in `text`. Fails if the PEM parser would pass over anything that may limit the trust.
fn lists_in(text: &str) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
    // Every list in DER has such bytes.
    if text.contains(|character: char| character < '\t') {
        return Err(format!("a part of it is binary; {CONVERT}"));
    }
    let mut markers = 0;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        for rest in ["-----BEGIN ", "-----END "].into_iter().flat_map(|marker| line.split(marker).skip(1)) {
            let label = rest.split('-').next().unwrap_or(rest);
            if label == LIST {
                markers += 1;
            } else if label != "CERTIFICATE" && !HARMLESS.iter().any(|end| label.ends_with(end)) {
                return Err(format!(
                    "it has a block {label:?}, which cannot be honoured; keep only CERTIFICATE and {LIST}"
                ));
            }
        }
    }
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).collect();
    lists.ok().filter(|lists| 2 * lists.len() == markers).ok_or_else(damaged)
}

fn damaged() -> String {
    "a revocation list in it is damaged; get the list again from its authority".to_owned()
}

fn revoked_by(der: &[u8], issuers: &[X509Certificate<'_>]) -> Result<Revoked, String> {
    let Ok(([], list)) = x509_parser::parse_x509_crl(der) else { return Err(damaged()) };
    let refused = |why: &str| format!("the revocation list of {:?} {why}", list.issuer().to_string());
    // A distribution point only narrows a list. The other critical extensions change what its entries mean.
    let own = list.extensions().iter().filter(|one| one.oid != OID_X509_EXT_ISSUER_DISTRIBUTION_POINT);
    let mut extensions = own.chain(list.iter_revoked_certificates().flat_map(|entry| entry.extensions()));
    if let Some(extension) = extensions.find(|one| one.critical) {
        return Err(refused(&format!(
            "has the critical extension {}, as a delta or an indirect list does; use the authority's complete list",
            extension.oid
        )));
    }
    let mut why = "has no issuer in the file; add the certificate of that authority, or remove the list";
    for issuer in issuers.iter().filter(|one| one.subject().as_raw() == list.issuer().as_raw()) {
        why = match list.verify_signature(issuer.public_key()) {
            Ok(()) => {
                let serials = list.iter_revoked_certificates().map(|entry| entry.serial().clone());
                return Ok(Revoked::of(issuer, Some(serials.collect())));
            }
            Err(X509Error::SignatureUnsupportedAlgorithm) => {
                "has a kind of signature that cannot be checked; have it signed with SHA-256"
            }
            Err(_) => {
                "is not signed by the authority of that name in the file; get the list again, or remove it"
            }
        };
    }
    Err(refused(why))
}

#[cfg(test)]
mod tests;
