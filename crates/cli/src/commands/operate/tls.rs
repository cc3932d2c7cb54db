//! `quorate tls`: creates a certificate authority, and issues and revokes TLS certificates.

mod revocation;

use crate::context::{Context, load_config};
use crate::failure::{Failure, Result};
use crate::options::NodeFile;
use crate::safe_files;
use crate::schema::{Document, Schema, Time};
use base64::Engine;
use clap::{Args, Subcommand};
use quorate_crypto::KeyError;
use quorate_system::wall_ms;
use quorate_types::time::millis;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SerialNumber,
};
use serde::Serialize;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use utoipa::ToSchema;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Tls {
    /// Create a certificate authority, and the certificate of a node
    #[command(
        after_help = "Example:\n  quorate tls new --host 10.0.0.1 --out alice\n\nClients and nodes trust \
                            ca.pem. Keep ca-key.pem secret: whoever has it can issue certificates."
    )]
    New(NodeCertificate),
    /// Create or renew a node's certificate, using the certificate authority from `tls new`
    #[command(
        after_help = "Example:\n  quorate tls add --host 10.0.0.2,bob.example.com --out bob\n\nIf the \
                      --out directory already has a tls-key.pem, the new certificate reuses that key, \
                      unless it is revoked. A running node uses the new certificate without a restart."
    )]
    Add(NodeCertificate),
    /// Revoke certificates, by adding them to the authority's list crl.pem
    #[command(
        after_help = "Example:\n  quorate tls revoke shop/tls.pem\n  cat crl.pem >> trust.pem\n\nThe list counts in \
                      each file of authorities to which you append it. It also has the earlier certificates for \
                      the same key, which `tls add` keeps in former.pem."
    )]
    Revoke(revocation::Revoke),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NodeCertificate {
    /// Host names and IP addresses at which clients reach the node, separated by commas. The
    /// certificate is also valid for localhost
    #[arg(long = "host", required = true, value_delimiter = ',', value_name = "HOST", value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// Directory for tls.pem and tls-key.pem
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// Directory of the authority's ca.pem and ca-key.pem
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub(crate) ca: PathBuf,
    /// How many days the certificate of the node is valid. It never outlasts the authority
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    pub(crate) days: u16,
}

/// Accepts an IP address or a host name, without a port.
pub(super) fn host(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        let allowed = |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
        (1..=63).contains(&label.len()) && label.chars().all(allowed)
    };
    // Reject a name that ends in a number, such as `10.0.0.300`: it is a mistyped IP address.
    let is_name = text.len() <= 253
        && text.split('.').all(is_label)
        && text.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_err());
    if is_name || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("neither a host name nor an IP address; leave out https:// and the port".to_owned())
    }
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How many days a CA certificate is valid. When it expires, users must replace every copy of
/// ca.pem.
const AUTHORITY_DAYS: u32 = 20 * 365;
/// The host names that local commands use to reach a node. Every node certificate includes them.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A certificate authority that can issue certificates.
struct Authority {
    /// The authority's own certificate, in PEM. Clients use it as their trusted root.
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

pub(crate) fn run(context: &Context, command: &Tls) -> Result {
    let (document, options) = match command {
        Tls::New(options) => (TLS_NEW, options),
        Tls::Add(options) => (TLS_ADD, options),
        Tls::Revoke(options) => return revocation::run(context, options),
    };
    // If this is a node's directory, a new key must go to the node's user.
    drop(load_config(&NodeFile { dir: options.out.clone(), config: None }));
    let (files, expires_ms) = issue(context, options, matches!(command, Tls::New(_)))?;
    let issued = Issued { files, hosts: options.hosts.clone(), expires: Time::of(expires_ms) };
    context.output.data(&document.of(&issued), || issued.files.join("\n"));
    context.output.note(format!(
        "{} is valid until {}. Clients and other nodes need {}; keep the keys secret",
        options.out.join("tls.pem").display(),
        crate::output::time(expires_ms),
        options.ca.join("ca.pem").display()
    ));
    Ok(())
}

/// Writes a node's certificate, and before it an authority if that `is_new`. Returns the files, and when the
/// certificate expires.
pub(super) fn issue(
    context: &Context,
    options: &NodeCertificate,
    is_new: bool,
) -> Result<(Vec<String>, u64)> {
    let (ca, ca_key) = (options.ca.join("ca.pem"), options.ca.join("ca-key.pem"));
    let (certificate, key) = (options.out.join("tls.pem"), options.out.join("tls-key.pem"));
    let now_ms = wall_ms() / 1_000 * 1_000;
    let mut files = Vec::new();
    let authority = if is_new {
        // Check all paths before writing any file. Otherwise an existing file could stop the
        // command halfway.
        if let Some(taken) = [&ca_key, &ca, &key, &certificate].into_iter().find(|path| path.exists()) {
            return Err(Failure::from(KeyError::Exists(taken.display().to_string())).fix(
                "to renew a certificate, or to create one with an existing authority, run: quorate tls \
                 add",
            ));
        }
        let (authority, key_pem) = Authority::new(&options.hosts[0], now_ms)?;
        create_dir(&options.ca)?;
        write_secret(&ca_key, &key_pem)?;
        replace(&ca, &authority.pem)?;
        files.extend([&ca, &ca_key]);
        authority
    } else {
        Authority::read(&ca, &ca_key).map_err(|failure| {
            failure.fix(
                "name the directory of ca.pem and ca-key.pem with --ca DIR, or create both: quorate tls new",
            )
        })?
    };
    if authority.expires_ms() <= now_ms {
        let why = format!("it expired at {}", crate::output::time(authority.expires_ms()));
        return Err(unusable(&ca, &why)
            .fix("renew the authority, or create another in an empty directory: quorate tls new"));
    }
    create_dir(&options.out)?;
    let is_revoked = |old_key: &KeyPair| -> Result<bool> {
        let mut record = revocation::Record::read(&options.ca, &authority)?;
        record.remember(&certificate)?;
        Ok(record.revokes_key(old_key.public_key_raw()))
    };
    let old_key =
        key.exists().then(|| KeyPair::from_pem(&read(&key)?).map_err(|error| unusable(&key, &error)));
    let own_key = match old_key.transpose()? {
        Some(old_key) if !is_revoked(&old_key)? => old_key,
        old_key => {
            let own_key = KeyPair::generate().map_err(|error| failed(&error))?;
            if old_key.is_some() {
                context.output.note(format!("{} was revoked, so it is a new key now", key.display()));
                safe_files::replace(&key, own_key.serialize_pem().as_bytes(), safe_files::SECRET)
                    .map_err(|error| Failure::io(&key, &error))?;
            } else {
                write_secret(&key, &own_key.serialize_pem())?;
            }
            own_key
        }
    };
    let (pem, expires_ms) = authority.issue(options, &own_key, now_ms)?;
    replace(&certificate, &pem)?;
    files.extend([&certificate, &key]);
    let expires = crate::output::time(expires_ms);
    if expires_ms == authority.expires_ms() {
        context.output.note(format!(
            "warning: the authority in {} expires at {expires}, so the certificate does too; renew the authority before then",
            ca.display()
        ));
    }
    Ok((files.iter().map(|file| file.display().to_string()).collect(), expires_ms))
}

impl Authority {
    /// Creates a certificate authority, and returns it with its private key in PEM. The authority's
    /// name includes `host`, to distinguish it from other organisations' authorities.
    fn new(host: &str, now_ms: u64) -> Result<(Self, String)> {
        let key = KeyPair::generate().map_err(|error| failed(&error))?;
        let key_pem = key.serialize_pem();
        let mut params = params(
            &format!("Quorate authority of {host}"),
            &[],
            now_ms,
            now_ms + millis(DAY * AUTHORITY_DAYS),
        )?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pem = params.self_signed(&key).map_err(|error| failed(&error))?.pem();
        Ok((Self { pem, issuer: Issuer::new(params, key) }, key_pem))
    }

    fn read(certificate: &Path, key: &Path) -> Result<Self> {
        let pem = read(certificate)?;
        let key_pair = KeyPair::from_pem(&read(key)?).map_err(|error| unusable(key, &error))?;
        let (_, parsed) = x509_parser::pem::parse_x509_pem(pem.as_bytes())
            .map_err(|error| unusable(certificate, &error))?;
        let parsed = parsed.parse_x509().map_err(|error| unusable(certificate, &error))?;
        if !parsed.is_ca() {
            return Err(unusable(certificate, &"it is not the certificate of an authority"));
        }
        if parsed.public_key().subject_public_key.data != key_pair.public_key_raw() {
            return Err(unusable(key, &format!("it is not the key of {}", certificate.display())));
        }
        let issuer =
            Issuer::from_ca_cert_pem(&pem, key_pair).map_err(|error| unusable(certificate, &error))?;
        Ok(Self { pem, issuer })
    }

    /// When the authority's certificate expires, or an issuer's that follows it in the file.
    fn expires_ms(&self) -> u64 {
        quorate_node::certificate_expiry_ms(self.pem.as_bytes()).unwrap_or(u64::MAX)
    }

    /// Issues a node certificate for `key`. Returns the certificate chain in PEM, and the expiry
    /// time in Unix milliseconds. In the chain, the node certificate precedes the CA certificate.
    fn issue(&self, options: &NodeCertificate, key: &KeyPair, now_ms: u64) -> Result<(String, u64)> {
        let mut hosts = options.hosts.clone();
        hosts.extend(LOCAL_HOSTS.map(str::to_owned));
        hosts.sort_unstable();
        hosts.dedup();
        let expires_ms = self.expires_ms().min(now_ms + millis(DAY * u32::from(options.days)));
        let mut params = params(&options.hosts[0], &hosts, now_ms, expires_ms)?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Allow `ClientAuth` too: a node uses the same certificate when it connects to other nodes
        // as a TLS client.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let issued = params.signed_by(key, &self.issuer).map_err(|error| failed(&error))?;
        Ok((format!("{}{}", issued.pem(), self.pem), expires_ms))
    }
}

/// The parameters of a certificate that expires at `expires_ms`. The certificate is backdated by one
/// day, since the clocks of clients may be slow.
fn params(name: &str, hosts: &[String], now_ms: u64, expires_ms: u64) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts).map_err(|error| failed(&error))?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let time = |ms| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(ms);
    params.not_before = time(now_ms) - DAY;
    params.not_after = time(expires_ms);
    // The library would derive the number from the key, which a renewal keeps. But an authority may
    // use each number only once (RFC 5280, 4.1.2.2).
    let mut serial = [0; 16];
    getrandom::fill(&mut serial).expect("the operating system must have random bytes");
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}

/// The label of a revocation list in PEM.
pub(super) const LIST: &str = "X509 CRL";

pub(super) fn pem(label: &str, der: &[u8]) -> String {
    let lines = der.chunks(48).map(|line| base64::engine::general_purpose::STANDARD.encode(line) + "\n");
    format!("-----BEGIN {label}-----\n{}-----END {label}-----\n", String::from_iter(lines))
}

fn failed(error: &rcgen::Error) -> Failure {
    Failure::input("the certificate cannot be created", error.to_string())
}

fn unusable(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::input(format!("{} is unusable", path.display()), why.to_string())
}

fn create_dir(path: &Path) -> Result {
    std::fs::create_dir_all(path).map_err(|error| Failure::io(path, &error))
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).map_err(|error| Failure::io(path, &error))
}

/// Writes a new file that only its owner may read.
fn write_secret(path: &Path, text: &str) -> Result {
    safe_files::create(path, text.as_bytes(), safe_files::SECRET).map_err(|error| Failure::io(path, &error))
}

/// Replaces a file atomically, so that a running node never reads a half-written file.
fn replace(path: &Path, text: &str) -> Result {
    safe_files::replace(path, text.as_bytes(), safe_files::PUBLIC).map_err(|error| Failure::io(path, &error))
}

#[derive(Serialize, ToSchema)]
struct Issued {
    files: Vec<String>,
    hosts: Vec<String>,
    expires: Time,
}

const TLS_NEW: Document<Issued> = Document::new("tls.new");
const TLS_ADD: Document<Issued> = Document::new("tls.add");

pub(super) const DOCUMENTS: &[Schema] =
    &[TLS_NEW.schema(), TLS_ADD.schema(), revocation::TLS_REVOKE.schema()];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_needs_its_own_key() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for name in ["a", "b"] {
            let (authority, key) = Authority::new(name, wall_ms()).unwrap();
            write_secret(&path(&format!("{name}-key")), &key).unwrap();
            replace(&path(name), &authority.pem).unwrap();
        }
        assert!(Authority::read(&path("a"), &path("a-key")).is_ok());
        let mixed = Authority::read(&path("a"), &path("b-key")).err().unwrap();
        assert!(mixed.sentence().contains("it is not the key of"), "{}", mixed.sentence());
    }

    #[test]
    fn a_node_gets_a_certificate_for_its_hosts() {
        let now_ms = 1_800_000_000_000;
        let (authority, _) = Authority::new("a", now_ms).unwrap();
        let options =
            NodeCertificate { hosts: vec!["10.0.0.1".to_owned()], out: ".".into(), ca: ".".into(), days: 30 };
        let (pem, expires_ms) = authority.issue(&options, &KeyPair::generate().unwrap(), now_ms).unwrap();
        assert_eq!(expires_ms, now_ms + 30 * 24 * 60 * 60 * 1_000);
        let (_, own) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap();
        let own = own.parse_x509().unwrap();
        assert!(!own.is_ca(), "the node cannot issue certificates");
        assert_eq!(own.validity().not_after.timestamp() * 1_000, i64::try_from(expires_ms).unwrap());
        let names = &own.subject_alternative_name().unwrap().unwrap().value.general_names;
        assert_eq!(names.len(), 1 + LOCAL_HOSTS.len());
    }

    #[test]
    fn a_renewal_has_its_own_serial_number_and_never_outlasts_the_authority() {
        let now_ms = 1_800_000_000_000;
        let (authority, _) = Authority::new("a", now_ms).unwrap();
        let options =
            NodeCertificate { hosts: vec!["a".to_owned()], out: ".".into(), ca: ".".into(), days: 30 };
        let (key, end_ms) = (KeyPair::generate().unwrap(), now_ms + millis(DAY * AUTHORITY_DAYS));
        let issue = || {
            let (pem, expires_ms) = authority.issue(&options, &key, end_ms - millis(DAY * 2)).unwrap();
            let (_, own) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap();
            let own = own.parse_x509().unwrap();
            assert_eq!(
                (expires_ms, own.validity().not_after.timestamp().unsigned_abs() * 1_000),
                (end_ms, end_ms)
            );
            own.raw_serial().to_vec()
        };
        assert_ne!(issue(), issue());
    }

    #[test]
    fn a_host_has_neither_scheme_nor_port() {
        for good in ["10.0.0.1", "::1", "localhost", "node-1.example.com"] {
            assert_eq!(host(good).as_deref(), Ok(good));
        }
        for bad in ["", "10.0.0.1:7238", "https://a.example", "10.0.0.300", "a..b", "two words"] {
            assert!(host(bad).is_err(), "{bad:?}");
        }
    }
}
