use super::*;

use support::needs;
#[test]
fn a_key_file_round_trips_and_is_never_overwritten() {
    let directory = tempfile::tempdir().expect("tempdir");
    let path = directory.path().join("key.pem");
    let key = Ed25519Signer::generate();
    key.write_file(&path, None).expect("written");
    assert_eq!(Ed25519Signer::read_file(&path, None).expect("read").public_key(), key.public_key());
    assert!(matches!(key.write_file(&path, None), Err(KeyError::Exists(_))));
}

#[test]
fn a_key_file_that_others_can_read_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().expect("tempdir");
    let path = directory.path().join("key.pem");
    Ed25519Signer::generate().write_file(&path, None).expect("written");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).expect("chmod");
    assert!(matches!(Ed25519Signer::read_file(&path, None), Err(KeyError::Permissions(_, 0o640))));
}

#[test]
fn a_secret_that_an_orchestrator_mounts_is_private() {
    const OWNER: u32 = 1_000;
    for (mode, owner, private) in [
        (0o600, OWNER, true),
        (0o400, OWNER, true),
        (0o440, 0, true),
        (0o440, OWNER, false),
        (0o640, 0, false),
        (0o460, 0, false),
        (0o444, 0, false),
    ] {
        assert_eq!(is_private(mode, owner), private, "{mode:o} {owner}");
    }
}

/// If a user passes a public file such as member.toml as a key file, the error must not suggest
/// changing the file's permissions.
#[test]
fn a_public_file_is_not_a_key_file() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().expect("tempdir");
    let path = directory.path().join("member.toml");
    std::fs::write(&path, "name = \"alice\"\n").expect("written");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("chmod");
    assert!(matches!(Ed25519Signer::read_file(&path, None), Err(KeyError::NotAKeyFile(_))));
}

#[test]
fn an_encrypted_key_file_needs_its_passphrase() {
    let directory = tempfile::tempdir().expect("tempdir");
    let path = directory.path().join("key.pem");
    let key = Ed25519Signer::generate();
    key.write_file(&path, Some("correct horse")).expect("written");
    let text = std::fs::read_to_string(&path).expect("read");
    assert!(text.starts_with("-----BEGIN ENCRYPTED PRIVATE KEY-----"), "{text}");
    let words = directory.path().join("passphrase");
    std::fs::write(&words, "correct horse\n").expect("written");
    assert!(matches!(read_passphrase(&words), Err(KeyError::Permissions(..))), "others can read it");
    std::fs::set_permissions(&words, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("chmod");
    assert_eq!(*read_passphrase(&words).expect("private now"), "correct horse");
    let read = |passphrase| Ed25519Signer::read_file(&path, passphrase);
    assert_eq!(read(Some("correct horse")).expect("opened").public_key(), key.public_key());
    assert!(matches!(read(Some("battery staple")), Err(KeyError::WrongPassphrase(_))));
    assert!(matches!(read(None), Err(KeyError::Encrypted(_))));
}

/// A key file must stay readable after Notepad, a mail program or the clipboard has changed its
/// encoding, line endings or whitespace.
#[test]
fn a_key_file_reads_however_it_was_saved() {
    let directory = tempfile::tempdir().expect("tempdir");
    let key = Ed25519Signer::generate();
    for (pem, passphrase) in [(key.to_pem(), None), (key.to_encrypted_pem("secret"), Some("secret"))] {
        let windows = pem.replace('\n', "\r\n");
        let utf16: Vec<u8> = format!("\u{feff}{windows}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (how, saved) in [
            ("an empty line at the end", format!("{}\n", *pem).into_bytes()),
            ("no line end", pem.trim_end().as_bytes().to_vec()),
            ("spaces at line ends", pem.replace('\n', "  \n").into_bytes()),
            ("Windows", format!("\u{feff}{windows}").into_bytes()),
            ("UTF-16", utf16),
            ("indented, after other text", format!("The key:\n  {}", pem.replace('\n', "\n  ")).into_bytes()),
            ("long lines", pem.replacen('\n', "#", 1).replace('\n', "").replace('#', "\n").into_bytes()),
        ] {
            let path = directory.path().join("key.pem");
            std::fs::write(&path, saved).expect("written");
            std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))
                .expect("chmod");
            let read =
                Ed25519Signer::read_file(&path, passphrase).unwrap_or_else(|error| panic!("{how}: {error}"));
            assert_eq!(read.public_key(), key.public_key(), "{how}");
        }
    }
}

/// The keys in this test were generated with OpenSSL.
#[test]
fn a_file_that_has_no_usable_key_is_refused_for_its_cause() {
    let read =
        |pem: &str, passphrase| Ed25519Signer::from_pem(pem, "key.pem", passphrase).expect_err("refused");
    let hmac_sha1 = "-----BEGIN ENCRYPTED PRIVATE KEY-----\n\
     MIGNMEkGCSqGSIb3DQEFDTA8MBsGCSqGSIb3DQEFDDAOBAgfT97KrfzgxwICCAAw\n\
     HQYJYIZIAWUDBAEqBBDEo4/1qGIuFn4egdeYYthhBEBjzdhsLEIXN+3mjY9wrPI+\n\
     xvrxLjqz+rrOIGa5YT2IDwQSx4qHw+/qqelWM83gWrp16vdTPSBgpwXMXDitDFvV\n\
     -----END ENCRYPTED PRIVATE KEY-----";
    let triple_des = "-----BEGIN ENCRYPTED PRIVATE KEY-----\n\
     MIGKME4GCSqGSIb3DQEFDTBBMCkGCSqGSIb3DQEFDDAcBAiKj97S37+mLQICCAAw\n\
     DAYIKoZIhvcNAgkFADAUBggqhkiG9w0DBwQIR1pKRseOIc8EOD08JNW2lZ3OwhXX\n\
     FQyiFbP1ndx+ENoXt4Qp5ZSvooVBPnyconM3oQ29siBWlAelP0y3la0PiubL\n\
     -----END ENCRYPTED PRIVATE KEY-----";
    let pkcs12 = "-----BEGIN ENCRYPTED PRIVATE KEY-----\n\
     MFgwHAYKKoZIhvcNAQwBAzAOBAgpZ3V2Idu7CAICCAAEONs7xWGsUSsO4Q7bG5+7\n\
     X28zW5eTxaOQf22A0TIM1XjuUOwv1KZYc1fMhcmNRVJWh/m5JjRL0Mnb\n\
     -----END ENCRYPTED PRIVATE KEY-----";
    for pem in [hmac_sha1, triple_des, pkcs12] {
        let error = read(pem, Some("secret"));
        assert!(matches!(error, KeyError::OtherEncryption(_)), "{error}: {pem}");
    }
    let p256 = "-----BEGIN PRIVATE KEY-----\n\
     MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg8F0iFZg5RUgn5+pe\n\
     3l9yvHqsJkzxFOf0f3YEI9UIwEOhRANCAARZQoVbOtqlgUEBZsWq1mj8NdX7vi/x\n\
     7lgpNKSKaZSXfm2xzzYtKGuAKWURaiwPPM2M7JFGNjF+xJr/W5wCnTHr\n\
     -----END PRIVATE KEY-----";
    assert!(matches!(read(p256, None), KeyError::OtherAlgorithm(_)));
    let sec1 = "-----BEGIN EC PRIVATE KEY-----\n\
     MHcCAQEEIPBdIhWYOUVIJ+fqXt5fcrx6rCZM8RTn9H92BCPVCMBDoAoGCCqGSM49\n\
     AwEHoUQDQgAEWUKFWzrapYFBAWbFqtZo/DXV+74v8e5YKTSkimmUl35tsc82LShr\n\
     gCllEWosDzzNjOyRRjYxfsSa/1ucAp0x6w==\n\
     -----END EC PRIVATE KEY-----";
    assert!(matches!(read(sec1, None), KeyError::OtherFormat(_, label) if label == "EC PRIVATE KEY"));
    let key = Ed25519Signer::from_seed(&[7; 32]);
    let (plain, encrypted) = (key.to_pem(), key.to_encrypted_pem("secret"));
    for (pem, passphrase) in [(&plain, None), (&encrypted, Some("secret"))] {
        let lines: Vec<&str> = pem.lines().collect();
        let shortened = pem.replacen(&lines[1][..8], "", 1);
        for broken in [&shortened, &lines[..2].join("\n")] {
            assert!(matches!(read(broken, passphrase), KeyError::Damaged(_)), "{broken}");
        }
    }
    assert!(matches!(read(&encrypted, Some("")), KeyError::EmptyPassphrase(_)));
    assert!(matches!(read("name = \"alice\"", None), KeyError::NotAKeyFile(_)));
}

/// If a passphrase file begins with a byte-order mark, OpenSSL treats the mark as a part of the
/// passphrase. A key that was encrypted that way must still decrypt.
#[test]
fn a_passphrase_may_begin_with_a_byte_order_mark() {
    let key = Ed25519Signer::from_seed(&[7; 32]);
    let pem = key.to_encrypted_pem("\u{feff}secret");
    let read = Ed25519Signer::from_pem(&pem, "key.pem", Some("secret")).expect("opened");
    assert_eq!(read.public_key(), key.public_key());
}

/// OpenSSL reads plain and encrypted key files.
#[test]
fn openssl_reads_the_key_files() {
    if needs::lacks(&["openssl"]) {
        return;
    }
    let directory = tempfile::tempdir().expect("tempdir");
    for (name, passphrase) in [("plain.pem", None), ("encrypted.pem", Some("secret"))] {
        let path = directory.path().join(name);
        Ed25519Signer::generate().write_file(&path, passphrase).expect("written");
        let mut openssl = std::process::Command::new("openssl");
        openssl.args(["pkey", "-noout", "-passin", "pass:secret", "-in"]).arg(&path);
        assert!(openssl.status().expect("runs").success(), "openssl refuses {name}");
    }
}

#[test]
fn public_keys_round_trip_as_text_and_typos_are_caught() {
    let key = Ed25519Signer::from_seed(&[7; 32]).public_key();
    let text = public_key_to_text(&key);
    assert!(text.starts_with("qpk1"), "{text}");
    assert_eq!(public_key_from_text(&text).expect("read"), key);
    let flipped = text.replace(&text[10..11], if &text[10..11] == "q" { "p" } else { "q" });
    assert!(public_key_from_text(&flipped).is_err());
}

#[test]
fn g5_weak_and_non_canonical_keys_are_refused() {
    assert!(check_public_key(&Ed25519Signer::from_seed(&[7; 32]).public_key()).is_ok());
    let mut identity = [0; 32];
    identity[0] = 1;
    assert!(check_public_key(&PublicKey(identity)).is_err(), "the identity has small order");
    // These bytes encode y = 1 + p, which is a non-canonical encoding of the identity point.
    let mut non_canonical = [0xff; 32];
    non_canonical[0] = 0xee;
    non_canonical[31] = 0x7f;
    assert!(check_public_key(&PublicKey(non_canonical)).is_err());
    for (first, sign) in (0xed..=0xff).flat_map(|first| [(first, 0x7f), (first, 0xff)]) {
        (non_canonical[0], non_canonical[31]) = (first, sign);
        assert!(check_public_key(&PublicKey(non_canonical)).is_err(), "{first:x}");
    }
}

/// The text form of a key has 52 five-bit symbols, which leaves four padding bits. The padding bits
/// must be zero, so that each key has only one text form.
#[test]
fn a_public_key_has_one_text() {
    use bech32::primitives::iter::Fe32IterExt;
    let text = |last: u8| -> String {
        let symbols =
            [7; 51].into_iter().chain([last]).map(|symbol| bech32::Fe32::try_from(symbol).expect("5 bits"));
        symbols.with_checksum::<Bech32m>(&HRP).chars().collect()
    };
    assert!(public_key_from_text(&text(16)).is_ok());
    assert!(public_key_from_text(&text(16).to_ascii_uppercase()).is_ok(), "capitals are the same text");
    for last in [17, 24, 31] {
        assert!(matches!(public_key_from_text(&text(last)), Err(KeyError::NotAPublicKey(_))), "{last}");
    }
}
