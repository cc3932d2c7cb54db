use super::*;
use crate::receipt::tests::{certificate_of, receipt_with, trust};
use quorate_crypto::sha256;
use quorate_crypto::sparse::{SparsePath, Terminal, key_hash, leaf_hash};
use quorate_types::TransactionResult;

const KEY: PublicKey = PublicKey([9; 32]);

/// Builds a proof of what the public key [`KEY`] may do. The proof is for a state with a single
/// entry, given by the arguments `key` and `value`.
fn proof(trust: &TrustRoot, key: &StateKey<'_>, value: &[u8]) -> KeyProof {
    let key = key.to_bytes();
    let (key_hash, value_hash) = (key_hash(&key), sha256(value));
    let mut header = receipt_with(trust, TransactionResult::Committed { output: Vec::new() }).header;
    header.state_root = leaf_hash(&key_hash, &value_hash);
    let path = SparsePath { siblings: Vec::new(), terminal: Terminal::Leaf { key_hash, value_hash } };
    let leaf = |leaf: StateKey<'_>| ProvenLeaf {
        value: (leaf.to_bytes() == key).then(|| value.to_vec()),
        path: path.clone(),
    };
    let leaves = KeyRights::leaves_of(KEY).into_iter().map(leaf).collect();
    let certificate = certificate_of(trust, &header);
    let state = ProvenState { header, links: Vec::new(), certificate, leaves };
    KeyProof { key: KEY, state, handovers: Vec::new() }
}

#[test]
fn a_file_proves_that_a_client_was_removed() {
    let trust = trust();
    let removed = KeyRecord {
        removed: true,
        changed: Seq::new(5),
        name: "shop".to_owned(),
        ..KeyRecord::of_first(KEY)
    };
    let proof = proof(&trust, &StateKey::KeyRecord(KEY), &removed.to_bytes());
    let read = KeyProof::from_json(&proof.to_json()).unwrap();
    assert_eq!(read, proof);
    let (rights, signers) = read.verify(&trust).unwrap();
    assert_eq!((rights.may_send(), rights.name(), signers.len()), (false, Some("shop"), 3));
    assert_eq!(rights.record, Some(removed));
}

#[test]
fn the_leaves_decide_what_a_key_may_do() {
    let trust = trust();
    let rights = |key: StateKey<'_>, value: &[u8]| proof(&trust, &key, value).verify(&trust).unwrap().0;
    let may = |rights: &KeyRights| (rights.may_send(), rights.may_read());
    let closed = RegistryMode::Closed;
    assert_eq!(trust.genesis().registry, closed);
    assert_eq!(may(&rights(StateKey::Client(KEY), b"shop")), (true, true));
    assert_eq!(may(&rights(StateKey::Operator(KEY), b"op")), (true, true));
    assert_eq!(may(&rights(StateKey::Kv(b"other"), b"")), (false, true));
    assert_eq!(may(&rights(StateKey::Registry, &[RegistryMode::Private.to_byte()])), (false, false));
    assert_eq!(may(&rights(StateKey::Registry, &[RegistryMode::Open.to_byte()])), (true, true));

    let time = rights(StateKey::Client(KEY), b"shop").time;
    for (ends, may_send) in [(time, false), (time.plus_millis(1), true)] {
        let record = KeyRecord { ends: Some(ends), ..KeyRecord::of_first(KEY) };
        let client = rights(StateKey::Client(KEY), b"shop");
        assert_eq!(KeyRights { record: Some(record), ..client }.may_send(), may_send);
    }
}

#[test]
fn a_changed_file_is_refused() {
    let trust = trust();
    let good = proof(&trust, &StateKey::Client(KEY), b"shop").to_json();
    let mut changed = 0;
    for at in good.char_indices().filter(|(_, digit)| digit.is_ascii_digit()).map(|(at, _)| at) {
        let mut text = good.clone();
        text.replace_range(at..=at, if &good[at..=at] == "7" { "8" } else { "7" });
        let refused = KeyProof::from_json(&text).map_or(true, |read| read.verify(&trust).is_err());
        assert!(refused, "digit {at}:\n{text}");
        changed += 1;
    }
    assert!(changed > 500, "{changed}");
}
