use crate::{Draft, MAX_VALUE_BYTES, Name, Opener, Publication, Reader, ReaderKey, SealError};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{LedgerId, PublicKey};
use serde_json::Value;

fn vectors() -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/sealed.json");
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

fn bytes(digits: &Value) -> Vec<u8> {
    hex::decode(digits.as_str().unwrap()).unwrap()
}

fn array(digits: &Value) -> [u8; 32] {
    bytes(digits).try_into().unwrap()
}

fn reading(vectors: &Value, case: &Value) -> (Opener, Name) {
    let key = |at: &Value| &vectors["reader_keys"][usize::try_from(at.as_u64().unwrap()).unwrap()]["secret"];
    let keys = case["keys"].as_array().unwrap().iter().map(|at| ReaderKey::from_secret(&array(key(at))));
    let opener = Opener::new(LedgerId(array(&case["ledger"])), &Vec::from_iter(keys));
    let opener = if case["box"].is_null() { opener } else { opener.with_box(bytes(&case["box"])) };
    let name = bytes(&case["name"]);
    (opener, if case["kind"] == "key" { Name::Key(name) } else { Name::Topic(name) })
}

#[test]
fn each_vector_opens_or_is_refused_as_its_file_says() {
    let vectors = vectors();
    let cases = vectors["cases"].as_array().unwrap();
    assert!(cases.len() > 20);
    for case in cases {
        let (opener, name) = reading(&vectors, case);
        let found = opener.open(&bytes(&case["stored"]), &name).ok().map(|opened| {
            serde_json::json!({
                "value": hex::encode(opened.value), "author": hex::encode(opened.author.0),
                "commitment": hex::encode(opened.commitment.0),
            })
        });
        assert_eq!(found.unwrap_or_default(), case["opens"], "{}", case["why"]);
    }
}

#[test]
fn no_flipped_byte_and_no_cut_opens() {
    let vectors = vectors();
    let ((opener, name), stored) =
        (reading(&vectors, &vectors["cases"][0]), bytes(&vectors["cases"][0]["stored"]));
    assert!(opener.open(&stored, &name).is_ok());
    for at in 0..stored.len() {
        let mut flipped = stored.clone();
        flipped[at] ^= 1;
        assert!(opener.open(&flipped, &name).is_err() && opener.open(&stored[..at], &name).is_err(), "{at}");
    }
}

#[test]
fn keys_have_the_files_of_the_vectors_and_weak_ones_are_refused() {
    let vectors = vectors();
    for one in vectors["reader_keys"].as_array().unwrap() {
        let (secret, public) = (one["secret_pem"].as_str().unwrap(), one["public_pem"].as_str().unwrap());
        let key = ReaderKey::from_pem(&secret.replace('\n', " \r\n"), "").unwrap();
        assert_eq!((&key.to_pem()[..], &key.public().to_pem()[..]), (secret, public));
        assert_eq!(Reader::from_pem(public, "").unwrap().to_bytes(), bytes(&one["public"]));
        assert!(ReaderKey::from_pem(public, "").is_err() && Reader::from_pem(secret, "").is_err());
    }
    assert!(ReaderKey::from_pem(&Ed25519Signer::generate().to_pem(), "").is_err());
    for weak in vectors["weak_readers"].as_array().unwrap() {
        assert_eq!(
            Reader::from_bytes(&bytes(&weak["public"])),
            Err(SealError::WeakReader),
            "{}",
            weak["why"]
        );
    }
    let signed = &vectors["reader_signature"];
    let place =
        Publication { ledger: LedgerId(array(&signed["ledger"])), first: PublicKey(array(&signed["first"])) };
    let found = place.signed_bytes(signed["height"].as_u64().unwrap(), &bytes(&signed["public"]));
    assert_eq!(found, bytes(&signed["signed_bytes"]));
}

#[test]
fn a_value_has_1_to_32_readers_and_its_size_shows_only_roughly() {
    let (author, ledger, name) = (Ed25519Signer::generate(), LedgerId([1; 32]), Name::key("k"));
    let keys = Vec::from_iter((0..33).map(|_| ReaderKey::generate()));
    let readers = Vec::from_iter(keys.iter().map(ReaderKey::public));
    let seal = |value: &[u8], readers: &[Reader]| {
        Draft::new(ledger, &name, author.public_key(), value, readers)
            .map(|one| one.sign(&author, false).stored)
    };
    let sizes = [0, 220, 221].map(|size| seal(&vec![7; size], &readers[..1]).unwrap().len());
    assert_eq!(sizes, [1622, 1622, 1878]);
    assert_eq!(seal(b"", &vec![readers[0].clone(); 40]).unwrap().len(), 1622);
    assert_eq!(seal(b"", &[]), Err(SealError::Readers(0)));
    assert_eq!(seal(b"", &readers), Err(SealError::Readers(33)));
    assert_eq!(seal(&vec![0; MAX_VALUE_BYTES + 1], &readers[..1]), Err(SealError::LongValue));

    let stored = seal(b"marker", &readers[..32]).unwrap();
    assert_eq!(Opener::new(ledger, &keys[32..]).open(&stored, &name), Err(SealError::NotAReader));
    let opened = Opener::new(ledger, &keys[31..]).open(&stored, &name).unwrap();
    assert_eq!((&opened.value[..], opened.author), (&b"marker"[..], author.public_key()));
    assert!(!format!("{opened:?}").contains(&format!("{:?}", b"marker")));
}

#[test]
fn a_stored_encrypted_key_opens_only_with_its_passphrase() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/ledgers/reader-key/encrypted.pem");
    let (text, public) =
        (std::fs::read_to_string(path).unwrap(), Reader::read_file(format!("{path}.pub")).unwrap());
    let read = |text: &str, passphrase| ReaderKey::from_encrypted_pem(text, "", passphrase);
    let key = read(&text, Some("a long passphrase")).unwrap();
    assert_eq!(key.public(), public);
    assert!(read(&text, None).is_err() && read(&text, Some("another")).is_err());
    assert_eq!(read(&key.to_encrypted_pem("another"), Some("another")).unwrap().public(), public);
}
