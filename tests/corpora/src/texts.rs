//! Fuzz targets for text formats: public keys, private keys, ranges of keys and the genesis.

use bech32::primitives::iter::Fe32IterExt;
use bech32::{Bech32m, Fe32, Hrp};
use quorate_codec::Caps;
use quorate_crypto::{Ed25519Signer, Signer, check_public_key, public_key_from_text, public_key_to_text};
use quorate_ledger::{Machine, built_in_applications};
use quorate_proof::{TrustRoot, genesis_file};
use quorate_types::roles::KeyRange;

/// Fuzzes the key parsers. The first byte selects how to read the remaining bytes: as the text form
/// of a public key, as bech32m symbols to which this function adds a valid checksum, as a PEM
/// file, or as a range of keys.
pub fn texts(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 4 {
        0 => {
            if let Ok(text) = std::str::from_utf8(bytes) {
                public_key_text(text);
            }
        }
        1 => {
            let symbols = bytes
                .iter()
                .map(|byte| Fe32::try_from(byte % 32).expect("a number below 32 must be a symbol"));
            let prefix = Hrp::parse("qpk").expect("the prefix must be valid");
            let text: String = symbols.with_checksum::<Bech32m>(&prefix).chars().collect();
            public_key_text(&text);
        }
        2 => {
            if let Ok(text) = std::str::from_utf8(bytes) {
                private_key_text(text);
            }
        }
        _ => range_text(bytes),
    }
}

/// Checks that a range reads back from the text that people see, whether `bytes` is the text of the
/// range or a key in it.
fn range_text(bytes: &[u8]) {
    let parsed = KeyRange::parse(&String::from_utf8_lossy(bytes)).ok();
    for range in parsed.into_iter().chain([KeyRange::key(bytes), KeyRange::prefix(bytes)]) {
        let text = range.to_string();
        assert!(!text.contains(|letter: char| letter.is_control() || letter.is_whitespace()), "{text:?}");
        assert_eq!(KeyRange::parse(&text), Ok(range), "{text}");
    }
}

/// Checks that a public key has only one encoding as text. The check ignores case, because bech32m
/// also allows the same text in upper case.
fn public_key_text(text: &str) {
    let Ok(key) = public_key_from_text(text) else { return };
    assert_eq!(public_key_to_text(&key), text.to_ascii_lowercase(), "a key has one text");
    let _ = check_public_key(&key);
}

/// Parses `text` as a private key file, unless the file is encrypted. An encrypted file sets the
/// cost of its own decryption, and a high cost would stall the fuzzer.
fn private_key_text(text: &str) {
    if text.contains("ENCRYPTED") {
        return;
    }
    let Ok(signer) = Ed25519Signer::from_pem(text, "key", None) else { return };
    let again = Ed25519Signer::from_pem(&signer.to_pem(), "key", None)
        .expect("a key that was just written can be read");
    assert_eq!(again.public_key(), signer.public_key());
}

/// Parses `bytes` as a genesis file. Any genesis that parses must round-trip through printing and
/// parsing. If the genesis is also valid, a ledger must be able to start from it.
pub fn genesis(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(genesis) = genesis_file::parse(text) else { return };
    let printed = genesis_file::print(&genesis);
    let again = genesis_file::parse(&printed);
    assert_eq!(again.ok().as_ref(), Some(&genesis), "{printed}");
    let Ok(trust) = TrustRoot::from_genesis(genesis) else { return };
    let caps = Caps::new(trust.members(), &trust.genesis().parameters);
    assert!(caps.frame >= caps.small_frame);
    let _ = Machine::genesis(trust.genesis(), built_in_applications());
}
