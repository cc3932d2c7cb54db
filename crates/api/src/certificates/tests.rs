use super::*;
use std::time::Duration;

/// A CA certificate for 127.0.0.1, like those that `openssl req -x509` creates.
const AUTHORITY: &str = "-----BEGIN CERTIFICATE-----\n\
MIIBgTCCASigAwIBAgIUNIepWH/KgZdIOclPGptN3XzeK1MwCgYIKoZIzj0EAwIw\n\
DTELMAkGA1UEAwwCY2EwIBcNMjYxMjIwMjIyNDA1WhgPMjEyNjExMjYyMjI0MDVa\n\
MA0xCzAJBgNVBAMMAmNhMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEPe4bR0Fk\n\
Q/Ji39rJB/v7XH6YpSeHxYOqt4fRyrtEtF0fNsRADaR5pbhVLjxaBHt3iGla9gZ6\n\
Pxq8/VDdwKn4UqNkMGIwHQYDVR0OBBYEFIISlSRNr8CW6iZFh2Cg7KXwbvDsMB8G\n\
A1UdIwQYMBaAFIISlSRNr8CW6iZFh2Cg7KXwbvDsMA8GA1UdEwEB/wQFMAMBAf8w\n\
DwYDVR0RBAgwBocEfwAAATAKBggqhkjOPQQDAgNHADBEAiAt+UZGzFcelHrtkgiB\n\
CGdYWNVXRJNZvkHliQX++Hts0wIgQ+TdzVq8kua1pf0Yj0awb7kCj+TiYaDz5OlU\n\
k3JbhtA=\n\
-----END CERTIFICATE-----\n";
/// A certificate without extensions, like those that `openssl x509 -req` creates.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----\n\
MIIBGTCBvwIUYwawogCKjcwteKrJk85CKj9DOYQwCgYIKoZIzj0EAwIwDjEMMAoG\n\
A1UEAwwDb2xkMCAXDTI2MTIyMDIyMjQwNVoYDzIxMjYxMTI2MjIyNDA1WjAOMQww\n\
CgYDVQQDDANvbGQwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQJqU0kO3y1hb3B\n\
31vjfPqnp5h0iiYjRhF9Z4BeeTHM3ljG3wwQjWbb4ILMvlVFvmJ2arKOgZdgFFIy\n\
URtBLK0JMAoGCCqGSM49BAMCA0kAMEYCIQCgcm5onfRz2DHcAktDxI83saYJVXD9\n\
HZFxAX3uDMCU3gIhANnsoCjwAoaUPBa5bKc+LOeLzuirfi2uL1o9tB55vnjg\n\
-----END CERTIFICATE-----\n";

#[test]
fn certificates_are_read_as_people_save_them() {
    let plain = certificates(AUTHORITY.as_bytes()).unwrap();
    let utf16: Vec<u8> = format!("\u{feff}{AUTHORITY}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let saved = [
        format!("\u{feff}{AUTHORITY}").into_bytes(),
        AUTHORITY.replace('\n', "\r\n").into_bytes(),
        format!("Subject: CN = ca\n{AUTHORITY}\n\n").into_bytes(),
        AUTHORITY.lines().flat_map(|line| [" \t", line, " \n"]).collect::<String>().into_bytes(),
        utf16,
        plain[0].to_vec(),
    ];
    for file in saved {
        assert_eq!(certificates(&file).unwrap(), plain, "{file:?}");
    }
}

#[test]
fn a_file_without_a_certificate_is_refused_with_what_it_has() {
    let why = |file: &[u8]| certificates(file).unwrap_err();
    let key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
    assert_eq!(why(key.as_bytes()), "it has no certificate, only PRIVATE KEY");
    assert_eq!(why(b""), "it has no certificate, only other text");
    assert!(why(&[0x30, 0x82, 1, 0, 2]).contains("binary file"));
    assert!(private_key(AUTHORITY.as_bytes()).unwrap_err().contains("no unencrypted private key"));
}

#[test]
fn a_certificate_that_clients_refuse_is_named() {
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_900_000_000));
    let why = |pem: &str| refusal(&certificates(pem.as_bytes()).unwrap(), Some("127.0.0.1"), now);
    assert!(why(AUTHORITY).unwrap().contains("certificate of an authority"));
    assert!(why(VERSION_1).unwrap().contains("version 1"));
    assert!(identity(VERSION_1.as_bytes()).unwrap_err().contains("version 1"));
}

#[test]
fn the_dates_of_every_certificate_in_a_chain_count() {
    let until = |year| {
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().clone()
    };
    let why = |chain: &[CertificateDer<'_>]| refusal(chain, None, UnixTime::now());
    assert_eq!(why(&[until(3000)]), None);
    assert_eq!(why(&[until(2000)]).unwrap(), "the certificate has expired");
    assert_eq!(why(&[until(3000), until(2000)]).unwrap(), "the certificate of an issuer has expired");
}
