//! `quorate tls revoke`, and what an authority must remember for it.

use super::{Authority, DAY, failed, pem, read, replace, unusable};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::Document;
use clap::Args;
use quorate_api::{Authorities, certificates};
use quorate_system::wall_ms;
use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use utoipa::ToSchema;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

#[derive(Clone, Debug, Args)]
pub(crate) struct Revoke {
    /// Files with the certificates, such as shop/tls.pem
    #[arg(required = true, value_name = "FILE")]
    certificates: Vec<PathBuf>,
    /// Directory of the authority's ca.pem, ca-key.pem and crl.pem
    #[arg(long, default_value = ".", value_name = "DIR")]
    ca: PathBuf,
}

/// What the directory of an authority says about the certificates that it has issued.
pub(super) struct Record {
    /// The authority, with the list in `crl.pem`.
    own: Authorities,
    former_file: PathBuf,
    /// The certificates that were renewed or revoked. A list names no keys, and a renewal keeps the key. So without
    /// these, a thief could go on with an earlier certificate, or get a later one.
    former: Vec<Vec<u8>>,
}

fn parsed(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(parse_x509_certificate(der).ok()?.1)
}

fn certificates_of(path: &Path) -> Result<Vec<Vec<u8>>> {
    let file = std::fs::read(path).map_err(|error| Failure::io(path, &error))?;
    Ok(certificates(&file).map_err(|why| unusable(path, &why))?.iter().map(|der| der.to_vec()).collect())
}

impl Record {
    pub(super) fn read(dir: &Path, authority: &Authority) -> Result<Self> {
        let (list_file, former_file) = (dir.join("crl.pem"), dir.join("former.pem"));
        let (list, source) = if list_file.exists() {
            (read(&list_file)?, list_file)
        } else {
            (String::new(), dir.join("ca.pem"))
        };
        let own = Authorities::parse(format!("{}\n{list}", authority.pem).as_bytes()).map_err(|why| {
            unusable(&source, &why)
                .only_fix("bring the file back; if it belongs to an earlier authority, move it away")
        })?;
        let former = if former_file.exists() { certificates_of(&former_file)? } else { Vec::new() };
        Ok(Self { own, former_file, former })
    }

    fn authority(&self) -> Option<X509Certificate<'_>> {
        parsed(&self.own.certificates()[0])
    }

    fn is_own(&self, der: &[u8]) -> bool {
        self.own.certificates().iter().any(|own| own.as_ref() == der)
    }

    fn has_issued(&self, der: &[u8]) -> bool {
        let is_signed = |(one, by): (X509Certificate<'_>, X509Certificate<'_>)| {
            one.public_key().raw != by.public_key().raw && one.verify_signature(Some(by.public_key())).is_ok()
        };
        parsed(der).zip(self.authority()).is_some_and(is_signed)
    }

    /// Keeps the certificate in the file at `path`, if it has one of this authority.
    pub(super) fn remember(&mut self, path: &Path) -> Result {
        let Ok(chain) = certificates_of(path) else { return Ok(()) };
        self.keep(&chain[0])
    }

    fn keep(&mut self, der: &[u8]) -> Result {
        if !self.has_issued(der) || self.former.iter().any(|former| former == der) {
            return Ok(());
        }
        self.former.push(der.to_vec());
        replace(&self.former_file, &String::from_iter(self.former.iter().map(|der| pem("CERTIFICATE", der))))
    }

    /// The former certificates of this authority for `key`.
    fn with_key<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let has_key = move |der: &&[u8]| {
            parsed(der).is_some_and(|one| *one.public_key().subject_public_key.data == *key)
        };
        self.former.iter().map(Vec::as_slice).filter(has_key).filter(|der| self.has_issued(der))
    }

    pub(super) fn revokes_key(&self, key: &[u8]) -> bool {
        self.with_key(key).any(|der| self.own.check(&der.into(), &[]).is_err())
    }

    /// A list in PEM with all entries of the present one, and with `more`. It lasts as long as the authority.
    fn list_with(&self, authority: &Authority, more: &[X509Certificate<'_>]) -> Result<String> {
        let time = |ms| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(ms);
        let (now_ms, own) = (wall_ms(), self.authority());
        let now = time(now_ms / 1_000 * 1_000);
        let mut entries = BTreeMap::from_iter(more.iter().map(|one| (one.raw_serial().to_vec(), now)));
        for (_, list) in self.own.lists().iter().filter_map(|der| parse_x509_crl(der).ok()) {
            if own.as_ref().is_some_and(|own| list.verify_signature(own.public_key()).is_ok()) {
                let old = list.iter_revoked_certificates();
                entries.extend(old.map(|one| (one.raw_serial().to_vec(), one.revocation_date.to_datetime())));
            }
        }
        let entry = |(serial, revocation_time): (Vec<u8>, _)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(&serial),
            revocation_time,
            reason_code: None,
            invalidity_date: None,
        };
        let key_id =
            own.iter().flat_map(|own| own.extensions()).find_map(|one| match one.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => Some(KeyIdMethod::PreSpecified(id.0.to_vec())),
                _ => None,
            });
        let list = CertificateRevocationListParams {
            // As for a certificate, the clocks of others may be slow.
            this_update: now - DAY,
            next_update: own.as_ref().map_or(now, |own| own.validity().not_after.to_datetime().max(now)),
            crl_number: now_ms.into(),
            issuing_distribution_point: None,
            revoked_certs: entries.into_iter().map(entry).collect(),
            key_identifier_method: key_id.unwrap_or(KeyIdMethod::Sha256),
        };
        list.signed_by(&authority.issuer).and_then(|list| list.pem()).map_err(|error| match error {
            rcgen::Error::IssuerNotCrlSigner => {
                Failure::input("the authority cannot revoke certificates", "its key usage lacks cRLSign")
                    .only_fix("replace it; to create another in an empty directory: quorate tls new")
            }
            error => failed(&error),
        })
    }
}

pub(super) fn run(context: &Context, options: &Revoke) -> Result {
    let (ca, file) = (options.ca.join("ca.pem"), options.ca.join("crl.pem"));
    let fix = "name the directory of the authority that has issued the certificate: --ca DIR";
    let authority =
        Authority::read(&ca, &options.ca.join("ca-key.pem")).map_err(|failure| failure.fix(fix))?;
    let mut record = Record::read(&options.ca, &authority)?;
    let mut named = Vec::new();
    for path in &options.certificates {
        let mut all = certificates_of(path)?;
        // The file of a chain ends with the authority's own certificate.
        all.retain(|der| !record.is_own(der));
        if all.is_empty() || !all.iter().all(|der| record.has_issued(der)) {
            let why = format!(
                "the authority in {} has not issued all its certificates, or it is that authority's own",
                ca.display()
            );
            return Err(Failure::input(format!("{} cannot be revoked", path.display()), why).only_fix(fix));
        }
        named.extend(all);
    }
    named.iter().try_for_each(|der| record.keep(der))?;
    let named = Vec::from_iter(named.iter().filter_map(|der| parsed(der)));
    let all = named.iter().flat_map(|one| record.with_key(&one.public_key().subject_public_key.data));
    let mut all = Vec::from_iter(all.filter_map(parsed));
    all.sort_by(|one, other| one.serial.cmp(&other.serial));
    all.dedup_by(|one, other| one.serial == other.serial);
    replace(&file, &record.list_with(&authority, &all)?)?;

    let serials = all.iter().map(|one| hex::encode(one.raw_serial())).collect();
    let revoked = RevocationList { file: file.display().to_string(), serials };
    context.output.data(&TLS_REVOKE.of(&revoked), || revoked.file.clone());
    context.output.note(format!(
        "next: append {} to every file that trusts this authority, on nodes, proxies and clients. It counts only there",
        revoked.file
    ));
    Ok(())
}

#[derive(Serialize, ToSchema)]
pub(super) struct RevocationList {
    /// The authority's revocation list.
    file: String,
    /// The serial numbers of all known certificates for the named keys, in hex.
    serials: Vec<String>,
}

pub(super) const TLS_REVOKE: Document<RevocationList> = Document::new("tls.revoke");
