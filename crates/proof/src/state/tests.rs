use super::*;
use crate::receipt::tests::{certificate_of, receipt_with, trust};
use quorate_crypto::sha256;
use quorate_crypto::sparse::{Terminal, key_hash, leaf_hash, node_hash};
use quorate_types::{Digest, StateKey, TransactionResult};

/// Builds a state whose Merkle tree has two keys, one on each side of the root, and returns the
/// proof for the key `a`.
pub(crate) fn answer(trust: &TrustRoot) -> (ProvenState, Vec<Vec<u8>>) {
    let key = StateKey::Kv(b"a").to_bytes();
    let right = quorate_crypto::sparse::bit(&key_hash(&key), 0);
    let mut others = (0_u8..).map(|byte| StateKey::Kv(&[b'x', byte]).to_bytes());
    let other = others.find(|other| quorate_crypto::sparse::bit(&key_hash(other), 0) != right).unwrap();
    let (own, sibling) = (leaf(&key, b"one"), leaf(&other, b"two"));
    let state_root = if right { node_hash(&sibling, &own) } else { node_hash(&own, &sibling) };
    let mut header = receipt_with(trust, TransactionResult::Committed { output: Vec::new() }).header;
    header.state_root = state_root;
    let terminal = Terminal::Leaf { key_hash: key_hash(&key), value_hash: sha256(b"one") };
    let path = SparsePath { siblings: vec![sibling], terminal };
    let leaves = vec![ProvenLeaf { value: Some(b"one".to_vec()), path }];
    let certificate = certificate_of(trust, &header);
    (ProvenState { header, links: Vec::new(), certificate, leaves }, vec![key])
}

fn leaf(key: &[u8], value: &[u8]) -> Digest {
    leaf_hash(&key_hash(key), &sha256(value))
}

#[test]
fn x5_a_value_under_a_signed_root_is_proven() {
    let trust = trust();
    let (state, keys) = answer(&trust);
    assert_eq!(state.verify(&trust, &keys), Ok(()));
}

#[test]
fn x5_a_changed_proof_is_refused() {
    let trust = trust();
    let (good, keys) = answer(&trust);
    let refused = |change: &dyn Fn(&mut ProvenState), what: &str| {
        let mut state = good.clone();
        change(&mut state);
        assert!(state.verify(&trust, &keys).is_err(), "{what}");
    };
    refused(&|state| state.leaves[0].value = Some(b"two".to_vec()), "another value");
    refused(&|state| state.leaves[0].value = None, "an existing key shown as absent");
    refused(&|state| state.leaves[0].path.siblings.clear(), "a shorter path");
    refused(&|state| state.leaves[0].path.terminal = Terminal::Empty, "an empty end");
    refused(&|state| state.leaves.clear(), "no answer");
    refused(&|state| state.header.state_root = Digest([9; 32]), "another root");
    refused(&|state| state.header.time.0 += 1, "a header without signatures");
    refused(&|state| state.certificate.signatures.truncate(2), "fewer than a quorum");
    refused(&|state| state.certificate.signatures[0].1.0[5] ^= 1, "a flipped bit in a signature");
    let other = vec![StateKey::Kv(b"b").to_bytes()];
    assert_eq!(good.verify(&trust, &other), Err(StateError::OtherValue(0)), "the value of another key");
}
