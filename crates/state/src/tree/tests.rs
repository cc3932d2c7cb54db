mod paged;

use super::*;
use crate::testing::{MemoryLog, all_leaves};
use proptest::prelude::*;
use quorate_crypto::sha256;
use quorate_crypto::sparse::Terminal;
use std::collections::BTreeMap;

/// Computes the tree's root hash directly from its definition in `docs/reference/formats.md`. `leaves` holds
/// the pairs (key hash, value hash), sorted.
fn naive_root(depth: usize, leaves: &[(Digest, Digest)]) -> Digest {
    match leaves {
        [] => Digest([0; 32]),
        [(key, value)] => sha256(&[b"quorate/state-leaf/v1\0", &key.0[..], &value.0[..]].concat()),
        _ => {
            let is_left = |leaf: &&(Digest, Digest)| leaf.0.0[depth / 8] & (0x80 >> (depth % 8)) == 0;
            let (left, right): (Vec<_>, Vec<_>) = leaves.iter().partition(is_left);
            let (left, right) = (naive_root(depth + 1, &left), naive_root(depth + 1, &right));
            sha256(&[b"quorate/state-node/v1\0", &left.0[..], &right.0[..]].concat())
        }
    }
}

fn naive_root_of(model: &BTreeMap<Vec<u8>, Vec<u8>>) -> Digest {
    let hashes = |(key, value): (&Vec<u8>, &Vec<u8>)| {
        (sha256(&[b"quorate/state-key/v1\0", key.as_slice()].concat()), sha256(value))
    };
    let mut leaves: Vec<_> = model.iter().map(hashes).collect();
    leaves.sort();
    naive_root(0, &leaves)
}

fn changes(of: &[(Vec<u8>, Option<Vec<u8>>)]) -> Changes {
    of.iter().map(|(key, value)| (key.clone(), value.clone().map(Arc::from))).collect()
}

fn tree(keys: u32) -> Tree {
    Tree::from_leaves(
        (0..keys).map(|key| (key.to_be_bytes().to_vec(), vec![u8::try_from(key % 251).unwrap()])),
    )
}

fn changes_to(model: &BTreeMap<Vec<u8>, Vec<u8>>) -> Changes {
    model.iter().map(|(key, value)| (key.clone(), Some(Arc::from(value.as_slice())))).collect()
}

fn tree_of(block: &Changes) -> Tree {
    Tree::default().changed(block).unwrap()
}

/// Generates a short key. There are only a few possible keys, so that different blocks often change
/// the same one.
fn any_key() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(0u8..3, 0..4)
}

fn any_block() -> impl Strategy<Value = Vec<(Vec<u8>, Option<Vec<u8>>)>> {
    let change = (any_key(), prop::option::weighted(0.6, prop::collection::vec(any::<u8>(), 0..3)));
    prop::collection::vec(change, 0..24)
}

proptest! {
    #[test]
    fn every_state_equals_a_naive_model(blocks in prop::collection::vec(any_block(), 1..8)) {
        let mut model = BTreeMap::new();
        let mut tree = Tree::default();
        for block in &blocks {
            let block = changes(block);
            tree = tree.changed(&block).unwrap();
            for (key, value) in block {
                match value {
                    Some(value) => model.insert(key, value.to_vec()),
                    None => model.remove(&key),
                };
            }
            let held: BTreeMap<_, _> = all_leaves(&tree).into_iter().collect();
            prop_assert_eq!(&held, &model);
            prop_assert_eq!(tree.root(), naive_root_of(&model));
            // Check that replaced and removed nodes are freed: the tree must use as much memory as
            // a new tree with the same contents.
            prop_assert_eq!(tree.key_count(), model.len() as u64);
            prop_assert_eq!(tree.merkle.link.memory(), tree_of(&changes_to(&model)).merkle.link.memory());
        }
    }

    #[test]
    fn listings_equal_a_sorted_map(block in any_block(), from in any_key(), prefix in any_key()) {
        let block = changes(&block);
        let tree = tree_of(&block);
        let model: BTreeMap<_, _> = block.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        prop_assert_eq!(tree.get(&from).unwrap(), model.get(&from).cloned());
        let found: Vec<_> = tree.keys(&prefix, &from).map(Result::unwrap).collect();
        let expected = model.keys().filter(|key| key.starts_with(&prefix) && **key >= from);
        prop_assert_eq!(found, expected.cloned().collect::<Vec<_>>());
    }

    #[test]
    fn x5_presence_and_absence_are_proven(block in any_block(), key in any_key()) {
        let tree = tree_of(&changes(&block));
        let path = tree.prove(&key).unwrap();
        let value = tree.get(&key).unwrap();
        let value = value.as_deref();
        prop_assert!(path.verify(&tree.root(), &key, value));
        let other: &[u8] = b"another value";
        prop_assert!(!path.verify(&tree.root(), &key, Some(other)));
        prop_assert!(value.is_none() || !path.verify(&tree.root(), &key, None));
    }
}

#[test]
fn an_empty_state_has_the_empty_root_and_one_leaf_is_its_own_root() {
    assert_eq!(Tree::default().root(), Digest([0; 32]));
    assert!(Tree::default().prove(b"k").unwrap().verify(&Digest([0; 32]), b"k", None));
    let mut one = Tree::from_leaves([(b"k".to_vec(), b"v".to_vec())]);
    assert_eq!(one.root(), naive_root_of(&[(b"k".to_vec(), b"v".to_vec())].into()));
    one = one.changed(&changes(&[(b"k".to_vec(), None)])).unwrap();
    assert_eq!(one.root(), Digest([0; 32]));
}

#[test]
fn x5_a_tampered_proof_does_not_verify() {
    let tree = tree(200);
    let root = tree.root();
    let (present, absent) = (7u32.to_be_bytes(), 1_000u32.to_be_bytes());
    for (key, value) in [(&present, Some(&[7u8][..])), (&absent, None)] {
        let path = tree.prove(key).unwrap();
        assert!(path.verify(&root, key, value));
        assert!(!path.verify(&root, &8u32.to_be_bytes(), value), "the proof is for another key");
        assert!(!path.verify(&Digest([1; 32]), key, value), "the proof is for another root");
        for at in 0..path.siblings.len() {
            let mut flipped = path.clone();
            flipped.siblings[at].0[at % 32] ^= 1;
            assert!(!flipped.verify(&root, key, value));
            let mut cut = path.clone();
            cut.siblings.remove(at);
            assert!(!cut.verify(&root, key, value));
        }
        let mut emptied = path.clone();
        emptied.terminal = Terminal::Empty;
        assert!(
            !emptied.verify(&root, &present, None),
            "an empty end of the path does not prove that a present key is absent"
        );
    }
}

#[test]
fn x5_another_leaf_proves_absence_only_where_the_key_would_stand() {
    let tree = tree(200);
    let wanted = 1_000u32.to_be_bytes();
    let stranger = (0..200u32).map(|key| tree.prove(&key.to_be_bytes()).unwrap()).find(|path| {
        let Terminal::Leaf { key_hash: other, .. } = &path.terminal else { return false };
        other.0[0] >> 7 != key_hash(&wanted).0[0] >> 7
    });
    assert!(!stranger.expect("half of the leaves qualify").verify(&tree.root(), &wanted, None));
}

#[test]
fn a_proof_of_any_length_is_checked_without_panic() {
    let mut path = tree(3).prove(b"k").unwrap();
    for len in [255, 256, 257, 100_000] {
        path.siblings = vec![Digest([9; 32]); len];
        assert!(!path.verify(&Digest([0; 32]), b"k", None));
    }
}

#[test]
fn hashes_that_differ_only_in_the_last_bit_are_at_depth_256() {
    let (low, mut high) = (Digest([0; 32]), Digest([0; 32]));
    high.0[31] = 1;
    let expected = naive_root(0, &[(low, sha256(&[0])), (high, sha256(&[1]))]);
    // It is infeasible to find keys with the hashes `low` and `high`. So the test does not insert
    // keys, but builds the subtree directly from the two hashes.
    for row_leaves in [1, 2] {
        let sizes = TreeSizes { row_leaves, ..TreeSizes::TINY };
        let subtree = Subtree::built(&sizes, 0, &[(low, (b"low", &[0])), (high, (b"high", &[1]))]);
        assert_eq!(subtree.hash, expected);
        if row_leaves == 1 {
            let pages = Pages::default();
            assert_eq!(subtree.prove(&pages, &low).unwrap().siblings.len(), 256);
        }
    }
}
