use super::*;
use crate::verifiers::KnownOrTrusted;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, RevokedCertParams, date_time_ymd,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;

struct Made {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A `name` that ends in `CA` makes an authority.
fn make(name: &str, serial: u64, by: Option<&Made>) -> Made {
    let (key, mut params) =
        (KeyPair::generate().unwrap(), CertificateParams::new(["host".to_owned()]).unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial.into());
    if name.ends_with("CA") {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let made = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer));
    Made { pem: made.unwrap().pem(), issuer: Issuer::new(params, key) }
}

/// A list that has expired long ago.
fn list(by: &Made, serial: u64) -> rcgen::CertificateRevocationList {
    let time = date_time_ymd(2000, 1, 1);
    let entry = RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: time,
        reason_code: None,
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: time,
        next_update: date_time_ymd(2000, 1, 2),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![entry],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&by.issuer).unwrap()
}

fn revoking(by: &Made, serial: u64) -> String {
    list(by, serial).pem().unwrap()
}

/// Whether `file` admits `chain`. Servers and clients must agree, and refuse only as revoked.
fn admits(file: &str, chain: &[&Made]) -> bool {
    let authorities = Authorities::parse(file.as_bytes()).unwrap();
    let chain =
        certificates(String::from_iter(chain.iter().map(|made| made.pem.as_str())).as_bytes()).unwrap();
    let (own, issuers, now) = (&chain[0], &chain[1..], UnixTime::now());
    let refusal = authorities.client_verifier().unwrap().verify_client_cert(own, issuers, now).err();
    for known in [None, Some(own.clone())] {
        let verifier = KnownOrTrusted::new(known, authorities.clone());
        assert_eq!(
            verifier.verify_server_cert(own, issuers, &"host".try_into().unwrap(), &[], now).err(),
            refusal
        );
    }
    refusal.inspect(|error| assert_eq!(*error, CertificateError::Revoked.into())).is_none()
}

#[test]
fn every_list_counts_for_its_issuer_alone() {
    let [own, namesake, other] = ["a-CA", "a-CA", "b-CA"].map(|name| make(name, 1, None));
    let file =
        format!("{}{}{}{}{}", revoking(&own, 200), namesake.pem, own.pem, other.pem, revoking(&own, 8));
    let admitted = |by| [200, 8, 9].map(|serial| admits(&file, &[&make("a", serial, Some(by))]));
    assert_eq!(admitted(&own), [false, false, true]);
    assert_eq!((admitted(&namesake), admitted(&other)), ([true; 3], [true; 3]));
}

#[test]
fn a_revoked_issuer_takes_its_certificates_with_it() {
    let root = make("root-CA", 1, None);
    let middle = make("middle-CA", 2, Some(&root));
    let low = make("low-CA", 3, Some(&middle));
    let own = make("a", 4, Some(&low));
    for (serial, stands) in [(2, false), (4, true)] {
        let file = format!("{}{}", root.pem, revoking(&root, serial));
        assert_eq!(admits(&file, &[&own, &low, &middle]), stands);
        assert_eq!(admits(&format!("{}{}{file}", low.pem, middle.pem), &[&own]), stands);
    }
}

#[test]
fn a_list_counts_however_the_files_were_joined() {
    let root = make("root-CA", 1, None);
    let (own, list) = (make("a", 2, Some(&root)), revoking(&root, 2));
    let key = KeyPair::generate().unwrap().serialize_pem();
    for rest in [format!("\n\u{feff}{list}"), list.replace('\n', "\r\n  "), format!("\n{key}a note\n{list}")]
    {
        assert!(!admits(&format!("{}{rest}", root.pem.trim_end()), &[&own]), "{rest}");
    }
}

#[test]
fn what_cannot_be_honoured_refuses_the_file() {
    let [root, namesake, other] = ["a-CA", "a-CA", "b-CA"].map(|name| make(name, 1, None));
    let block = |label: &str| format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n").into_bytes();
    let good = revoking(&root, 2);
    for (rest, words) in [
        (block(LIST), "damaged"),
        (good[..100].into(), "damaged"),
        (good[5..].into(), "damaged"),
        (format!("> {good}").into(), "damaged"),
        (revoking(&other, 2).into(), "no issuer in the file"),
        (revoking(&namesake, 2).into(), "not signed by"),
        (list(&root, 2).der().to_vec(), "-inform DER"),
        (block("TRUSTED CERTIFICATE"), "TRUSTED CERTIFICATE"),
        (block("PKCS7"), "PKCS7"),
    ] {
        let why = Authorities::parse(&[root.pem.as_bytes(), &rest].concat()).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
}
