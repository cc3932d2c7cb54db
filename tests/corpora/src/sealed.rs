//! The fuzz targets for sealed values, reader keys and disclosures.

use crate::memory::bounded;
use quorate_crypto::{Ed25519Signer, Signer, sha256};
use quorate_proof::sealed::{Context, Disclosure, Name, Stored, stored_in};
use quorate_proof::{Receipt, TrustRoot, genesis_file};
use quorate_sealed::{Opener, Reader, ReaderKey};
use quorate_types::{LedgerId, Operation, OperationOutput, Operations, TransactionResult};
use std::sync::LazyLock;

/// A value for the reader [`SECRET`], by the author [`SECRET`], under the key `k` of [`LEDGER`].
const VALID: &[u8] = include_bytes!("../../fuzz/corpus/sealed/valid");
const SECRET: [u8; 32] = [1; 32];
const LEDGER: LedgerId = LedgerId([2; 32]);

static OPENER: LazyLock<Opener> = LazyLock::new(|| Opener::new(LEDGER, &[ReaderKey::from_secret(&SECRET)]));

/// A stored value has one encoding. Whatever box its author signs, it opens to the committed value or not at all.
pub fn sealed(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(reader) = Reader::from_pem(&text, "") {
        assert_eq!(Reader::from_pem(&reader.to_pem(), "").ok(), Some(reader));
    }
    if let Ok(key) = ReaderKey::from_pem(&text, "") {
        assert!(ReaderKey::from_pem(&key.to_pem(), "").is_ok_and(|again| again.public() == key.public()));
    }
    let (Ok(stored), name) =
        (bounded(bytes, |bytes| Stored::parse(bytes).map(|stored| stored.to_bytes())), Name::key("k"))
    else {
        return;
    };
    assert_eq!(stored, bytes);
    assert_eq!(OPENER.open(bytes, &name).is_ok(), bytes == VALID);

    // No fuzzer finds a signature, so sign for it.
    let (author, mut stored) =
        (Ed25519Signer::from_seed(&SECRET), Stored::parse(bytes).expect("it has parsed"));
    let context = Context::new(LEDGER, &name, &author.public_key()).expect("the name is short");
    (stored.author, stored.box_hash) = (author.public_key(), sha256(stored.boxed));
    stored.signature =
        author.sign(&context.signed_bytes(&stored.commitment, &stored.box_hash, stored.is_detached()));
    if let Ok(opened) = OPENER.open(&stored.to_bytes(), &name) {
        assert_eq!(opened.value, b"price 40");
    }
}

/// A disclosure has one text, and none verifies that shows another value than that of the corpus.
pub fn disclosure(bytes: &[u8]) {
    static KNOWN: LazyLock<(Disclosure, TrustRoot)> = LazyLock::new(|| {
        let genesis = genesis_file::parse(include_str!("../../fuzz/corpus/disclosure/genesis.toml"));
        let known = Disclosure::from_json(include_str!("../../fuzz/corpus/disclosure/valid.json"));
        let (known, trust) =
            (known.expect("a disclosure"), TrustRoot::from_genesis(genesis.expect("a genesis")));
        let trust = trust.expect("a valid genesis");
        known.verify(&trust, &[]).expect("the sample is valid");
        (known, trust)
    });
    let (known, trust) = &*KNOWN;
    if let Ok(found) = Disclosure::from_json(&String::from_utf8_lossy(bytes)) {
        assert_eq!(Disclosure::from_json(&found.to_json()).as_ref(), Ok(&found));
        if found.verify(trust, &[]).is_ok() {
            assert!((found.operation, &found.value) == (known.operation, &known.value));
        }
    }
    operations(known.receipt.clone(), bytes);
}

/// Looks for a sealed value in a transaction whose payload is `bytes`, and in which each get has found one.
fn operations(mut receipt: Receipt, bytes: &[u8]) {
    let Ok(Operations(operations)) = Operations::from_payload(bytes) else { return };
    let found =
        quorate_types::operation::StoredValue { value: VALID.to_vec(), height: 1, index: 0, expires: None };
    let output = |operation: &Operation| match operation {
        Operation::Get { .. } => OperationOutput::Value(Some(found.clone())),
        _ => OperationOutput::Done { existed: false },
    };
    let output = OperationOutput::list_to_bytes(&Vec::from_iter(operations.iter().map(output)));
    receipt.transaction.transaction.payload = bytes.to_vec();
    receipt.result = TransactionResult::Committed { output };
    if let Ok(only) = stored_in(&receipt, None) {
        assert!(Stored::parse(&only.2).is_ok());
        assert_eq!(stored_in(&receipt, Some(only.0)), Ok(only));
    }
}

/// Sealing draws random bytes, so the valid value and the valid disclosure are only in the corpus.
pub(crate) fn samples() -> [(&'static str, &'static str, Vec<u8>); 3] {
    let (reader, key) = (ReaderKey::from_secret(&SECRET), b"k".to_vec());
    let operations =
        vec![Operation::Get { key: key.clone() }, Operation::Put { key, value: VALID[..200].to_vec() }];
    [
        ("sealed", "secret", reader.to_pem().as_bytes().to_vec()),
        ("sealed", "public", reader.public().to_pem().into_bytes()),
        ("disclosure", "operations", Operations(operations).to_payload()),
    ]
}
