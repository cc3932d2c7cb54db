use super::*;
use crate::blocks::StoredBlock;
use crate::simulated::SimulatedDisk;
use crate::state::tests::{copied_to, new_store};
use quorate_crypto::header_hash;
use quorate_ledger::{Assembly, StateProof, StoredState, tree::Tree};
use quorate_types::{Block, CertificateKind, Epoch, LedgerId};

const LEDGER: LedgerId = LedgerId([7; 32]);

/// A store with the blocks 1 to `tip`, and the state after each of them. The state after block `n`
/// has `n` keys. The blocks in `certified` have certificates.
fn chain(tip: u64, certified: &[u64]) -> (BlockStore<SimulatedDisk>, Vec<StoredState>) {
    chain_with(tip, certified, 1)
}

fn chain_with(
    tip: u64,
    certified: &[u64],
    value_bytes: usize,
) -> (BlockStore<SimulatedDisk>, Vec<StoredState>) {
    let mut blocks = BlockStore::open(SimulatedDisk::new(), LEDGER).unwrap();
    let mut states = Vec::new();
    for height in 1..=tip {
        let leaves: Vec<_> =
            (0..height).map(|key| (key.to_be_bytes().to_vec(), vec![7; value_bytes])).collect();
        let header = Header {
            state_root: Tree::from_leaves(leaves.clone()).root(),
            ..Header::for_tests(LEDGER, Seq::new(height))
        };
        let hash = header_hash(&header);
        blocks.append(StoredBlock { block: Block { header, batch: None }, results: Vec::new() }).unwrap();
        if certified.contains(&height) {
            let (epoch, kind) = (Epoch::ZERO, CertificateKind::Checkpoint);
            let certificate =
                BlockCertificate { epoch, height: Seq::new(height), header: hash, kind, signatures: vec![] };
            blocks.append_certificate(certificate).unwrap();
        }
        states.push(StoredState {
            height: Seq::new(height),
            header_hash: hash,
            tree: Tree::from_leaves(leaves),
        });
    }
    (blocks, states)
}

/// Stores `state`, always with the certificate of block 5. For a state at another height, this
/// mismatch tests that `StateSupply` looks up the right certificate in the block store.
fn put(store: &StateStore, state: &StoredState, blocks: &BlockStore<SimulatedDisk>) {
    let header = blocks.header(state.height).unwrap().unwrap();
    let certificate = blocks.certificate(Seq::new(5)).unwrap().unwrap();
    store.commit(copied_to(store, state), Some(StateProof { header, certificate }), Seq::ZERO).unwrap();
}

fn parts_above(
    supply: &mut StateSupply,
    above: u64,
    blocks: &BlockStore<SimulatedDisk>,
    store: &StateStore,
) -> Option<StateParts> {
    match supply.answer(&Fetch::StateParts { above: Seq::new(above) }, blocks, store).unwrap() {
        Some(Message::StateParts(parts)) => Some(*parts),
        Some(other) => panic!("{other:?}"),
        None => None,
    }
}

fn leaves_of(
    supply: &mut StateSupply,
    height: u64,
    index: u32,
    blocks: &BlockStore<SimulatedDisk>,
    store: &StateStore,
) -> Option<StateLeaves> {
    match supply.answer(&Fetch::StateLeaves { height: Seq::new(height), index }, blocks, store).unwrap() {
        Some(Message::StateLeaves(leaves)) => Some(*leaves),
        Some(other) => panic!("{other:?}"),
        None => None,
    }
}

#[test]
fn supplied_parts_make_the_whole_state() {
    let (blocks, states) = chain(5, &[5]);
    let store = new_store();
    put(&store, &states[4], &blocks);
    let mut supply = StateSupply::with_limit(1 << 20);
    let parts = parts_above(&mut supply, 4, &blocks, &store).expect("the state of block 5 is newer");
    let mut assembly = Assembly::new(&parts.header, parts.parts).unwrap();
    let given = leaves_of(&mut supply, 5, 0, &blocks, &store).unwrap();
    assembly.accept(0, &given.leaves).unwrap();
    assert!(assembly.is_complete());
}

#[test]
fn t2_a_part_above_the_limit_is_supplied_in_slices() {
    let (blocks, states) = chain(5, &[5]);
    let store = new_store();
    put(&store, &states[4], &blocks);
    let fitting = leaves_of(&mut StateSupply::with_limit(125), 5, 0, &blocks, &store).unwrap();
    assert_eq!(fitting.leaves.len(), 5);
    let mut supply = StateSupply::with_limit(124);
    assert_eq!(leaves_of(&mut supply, 5, 0, &blocks, &store).unwrap().too_large_part(), Some(0));
    let parts = parts_above(&mut supply, 4, &blocks, &store).unwrap();
    let mut assembly = Assembly::new(&parts.header, parts.parts).unwrap();
    let mut slice = |index, from| match supply.answer(
        &Fetch::StateSlice { height: Seq::new(5), index, from },
        &blocks,
        &store,
    ) {
        Ok(Some(Message::StateSlice(slice))) => slice,
        other => panic!("{other:?}"),
    };
    while let Some(from) = assembly.cursor(0) {
        assembly.accept_slice(&slice(0, from)).unwrap();
    }
    assert!(slice(1, Digest::ZERO).leaves.is_empty() && slice(0, Digest([1; 32])).leaves.is_empty());
}

#[test]
fn only_newer_certified_states_are_supplied() {
    let (blocks, states) = chain(5, &[5]);
    let store = new_store();
    let mut supply = StateSupply::with_limit(1 << 20);
    assert_eq!(parts_above(&mut supply, 0, &blocks, &store), None, "there is no state");
    put(&store, &states[3], &blocks);
    assert_eq!(parts_above(&mut supply, 0, &blocks, &store), None, "block 4 has no certificate");
    put(&store, &states[4], &blocks);
    assert_eq!(parts_above(&mut supply, 5, &blocks, &store), None, "the peer has this state");
    assert!(parts_above(&mut supply, 4, &blocks, &store).is_some());
    assert_eq!(leaves_of(&mut supply, 5, 1, &blocks, &store), None, "the state has only part 0");
    assert_eq!(leaves_of(&mut supply, 4, 0, &blocks, &store), None);
}

/// `StateSupply` keeps snapshots of two states, so that a peer can finish fetching the older state
/// after a newer one is stored. A third snapshot evicts the oldest.
#[test]
fn a_supplied_state_stays_after_the_next_checkpoint() {
    let (blocks, states) = chain(5, &[3, 4, 5]);
    let store = new_store();
    let mut supply = StateSupply::with_limit(1 << 20);
    for state in &states[2..] {
        put(&store, state, &blocks);
        assert!(parts_above(&mut supply, 0, &blocks, &store).is_some());
    }
    assert!(supply.heights().eq([Seq::new(4), Seq::new(5)]));
    assert!(leaves_of(&mut supply, 4, 0, &blocks, &store).is_some());
    assert_eq!(leaves_of(&mut supply, 3, 0, &blocks, &store), None);
    supply.forget();
    assert_eq!(leaves_of(&mut supply, 4, 0, &blocks, &store), None, "only the state of block 5 is stored");
}

/// A replica that fetches a state gets the list of the state's parts from one member, but may ask
/// others for the leaves of each part. So a member must serve the leaves of its stored state even
/// if it was never asked for the list.
#[test]
fn t2_any_member_with_the_state_supplies_leaves() {
    let (blocks, states) = chain(5, &[5]);
    let store = new_store();
    put(&store, &states[4], &blocks);
    let mut supply = StateSupply::with_limit(1 << 20);
    assert!(leaves_of(&mut supply, 4, 0, &blocks, &store).is_none());
    assert_eq!(supply.heights().count(), 0, "a request for another height loads no state");
    assert!(leaves_of(&mut supply, 5, 0, &blocks, &store).is_some());
}

#[test]
fn t2_no_request_takes_a_snapshot_away_before_a_slow_peer_has_it() {
    let (blocks, states) = chain_with(5, &[3, 4, 5], 1_000_000);
    let (store, mut supply) = (new_store(), StateSupply::with_limit(1 << 20));
    for (state, offered) in states[2..].iter().zip([3, 4, 4]) {
        put(&store, state, &blocks);
        assert_eq!(parts_above(&mut supply, 0, &blocks, &store).unwrap().header.height.get(), offered);
    }
    assert_eq!(parts_above(&mut supply, 4, &blocks, &store), None);
    supply.set_time(Hold::new(states[2].tree.bytes(), Duration::ZERO).until);
    assert!(parts_above(&mut supply, 4, &blocks, &store).is_some());
    assert!(supply.heights().eq([4, 5].map(Seq::new)));
}
