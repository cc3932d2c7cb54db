use super::*;
use crate::testing::all_leaves;
use crate::tree::Tree;
use proptest::prelude::*;
use quorate_crypto::header_hash;
use quorate_types::LedgerId;

fn header(height: u64, root: Digest) -> Header {
    Header { state_root: root, ..Header::for_tests(LedgerId([1; 32]), Seq::new(height)) }
}

/// Builds a state at block `height`, and returns it with that block's header. `keys` is the number
/// of keys in the state. The first `changed` keys get a different value from the others.
fn state(height: u64, keys: u32, changed: u32) -> (StoredState, Header) {
    let value = |key: u32| if key < changed { vec![1; 40] } else { key.to_be_bytes().to_vec() };
    let leaves: PartLeaves = (0..keys).map(|key| (key.to_be_bytes().to_vec(), value(key))).collect();
    let tree = Tree::from_leaves(leaves);
    let header = header(height, tree.root());
    (StoredState { height: Seq::new(height), header_hash: header_hash(&header), tree }, header)
}

fn leaves_of(source: &PartedState, index: usize) -> PartLeaves {
    source.slice(&slices::start_of(source.depth(), index), usize::MAX).unwrap().unwrap().1
}

/// Adds all missing parts from `source`. Returns how many were missing.
fn fetch(assembly: &mut Assembly, source: &PartedState) -> usize {
    let missing: Vec<usize> = assembly.missing().map(|(index, _)| index).collect();
    for index in &missing {
        assembly.accept(*index, &leaves_of(source, *index)).unwrap();
    }
    missing.len()
}

proptest! {
    #[test]
    fn all_parts_complete_the_assembly(keys in 0u32..200, depth in 0usize..=7) {
        let (state, header) = state(9, keys, 0);
        let source = PartedState::cut(state, depth).unwrap();
        let mut assembly = Assembly::new(&header, source.parts().to_vec()).unwrap();
        fetch(&mut assembly, &source);
        let (held, all) = assembly.progress();
        prop_assert_eq!(held, all);
        prop_assert!(assembly.is_complete());
    }

    /// A state is transferred in parts. If a peer alters, drops or adds a leaf in a part, the
    /// receiving replica must refuse that part.
    #[test]
    fn changed_leaves_of_a_part_are_refused(keys in 2u32..100, depth in 0usize..=4, at in any::<prop::sample::Index>(), how in 0u8..5) {
        let (state, header) = state(9, keys, 0);
        let source = PartedState::cut(state, depth).unwrap();
        let mut assembly = Assembly::new(&header, source.parts().to_vec()).unwrap();
        let missing: Vec<usize> = assembly.missing().map(|(index, _)| index).collect();
        let index = *at.get(&missing);
        let mut leaves = leaves_of(&source, index);
        match how {
            0 => leaves[0].1.push(0),
            1 => leaves[0].0.push(0),
            2 => drop(leaves.pop()),
            3 => leaves.push((b"another".to_vec(), vec![])),
            _ => leaves.push(leaves[0].clone()),
        }
        prop_assert_eq!(assembly.accept(index, &leaves), Err(TransferError::OtherPart(index)));
        prop_assert_eq!(assembly.progress().0, 0);
    }
}

#[test]
fn parts_of_another_state_are_refused() {
    let (one, header) = state(9, 50, 0);
    let (other, _) = state(9, 51, 0);
    let parts = PartedState::cut(other, 3).unwrap().parts().to_vec();
    assert_eq!(Assembly::new(&header, parts).unwrap_err(), TransferError::OtherRoot);
    let source = PartedState::cut(one, 3).unwrap();
    let mut assembly = Assembly::new(&header, source.parts().to_vec()).unwrap();
    assert_eq!(assembly.accept(8, &Vec::new()), Err(TransferError::NoSuchPart(8)));
    assert!(!assembly.is_complete(), "all parts are missing");
}

/// If the peers move on to a later state during a state transfer, the replica refetches only the
/// parts that changed. But if the later state is split into a different number of parts, the
/// replica must fetch them all.
#[test]
fn of_a_later_state_only_changed_parts_are_fetched() {
    let (first, first_header) = state(9, 4_000, 0);
    let (later, later_header) = state(18, 4_000, 3);
    let source = PartedState::cut(first, 6).unwrap();
    let mut assembly = Assembly::new(&first_header, source.parts().to_vec()).unwrap();
    assert_eq!(fetch(&mut assembly, &source), 64);
    let mut other_cut = assembly.clone();
    let changed = PartedState::cut(later.clone(), 6).unwrap();
    assembly.retarget(&later_header, changed.parts().to_vec()).unwrap();
    assert!((1..=3).contains(&fetch(&mut assembly, &changed)));
    assert!(assembly.is_complete());

    let finer = PartedState::cut(later, 8).unwrap();
    other_cut.retarget(&later_header, finer.parts().to_vec()).unwrap();
    assert_eq!(fetch(&mut other_cut, &finer), 256);
}

#[test]
fn false_parts_of_a_later_state_change_nothing() {
    let (first, header) = state(9, 100, 0);
    let source = PartedState::cut(first, 2).unwrap();
    let mut assembly = Assembly::new(&header, source.parts().to_vec()).unwrap();
    fetch(&mut assembly, &source);
    let (_, later) = state(18, 100, 5);
    assert_eq!(assembly.retarget(&later, source.parts().to_vec()), Err(TransferError::OtherRoot));
    assert_eq!((assembly.height(), assembly.progress()), (Seq::new(9), (4, 4)));
}

#[test]
fn a_large_state_is_cut_into_parts_of_about_equal_size() {
    assert_eq!(
        (depth_for(0), depth_for(limits::STATE_PART_BYTES), depth_for(limits::STATE_PART_BYTES + 2)),
        (0, 0, 1)
    );
    assert_eq!(depth_for(100 * limits::STATE_PART_BYTES), 7);
    assert_eq!(depth_for(usize::MAX), MAX_DEPTH);
}

fn slice(source: &PartedState, (index, from): (usize, Digest), max_bytes: usize) -> Option<StateSlice> {
    let (siblings, leaves) = source.slice(&from, max_bytes).unwrap()?;
    Some(StateSlice { height: source.height(), index: u32::try_from(index).unwrap(), from, siblings, leaves })
}

#[test]
fn slices_of_changing_sizes_yield_each_leaf_once() {
    let mut empty = 0;
    for (keys, depth) in [(1, 0), (2, 0), (5, 4), (300, 0), (300, 3)] {
        let (state, header) = state(9, keys, 0);
        let source = PartedState::cut(state.clone(), depth).unwrap();
        let mut assembly = Assembly::new(&header, source.parts().to_vec()).unwrap();
        let mut leaves = Vec::new();
        for max_bytes in [0, 0, 100, 0, 400].into_iter().cycle() {
            let Some(next) = assembly.missing().next() else { break };
            let slice = slice(&source, next, max_bytes).unwrap();
            assert!(slice.leaves.len() <= (max_bytes / 24).max(1));
            assembly.accept_slice(&slice).unwrap();
            assert!(assembly.accept_slice(&slice).is_err(), "the cursor has moved");
            empty += usize::from(slice.leaves.is_empty());
            leaves.extend(slice.leaves);
        }
        leaves.sort();
        assert_eq!(leaves, all_leaves(&state.tree));
    }
    assert!(empty > 0, "no slice was an empty subtree");
}

#[test]
fn false_and_misplaced_slices_are_refused() {
    let (state, header) = state(9, 300, 0);
    let source = PartedState::cut(state, 1).unwrap();
    let mut assembly = Assembly::new(&header, source.parts().to_vec()).unwrap();
    let first = slice(&source, (0, Digest::ZERO), 500).unwrap();
    let lies: [fn(&mut StateSlice); 8] = [
        |slice| slice.leaves[0].1.push(0),
        |slice| slice.leaves.clear(),
        |slice| slice.leaves.push(slice.leaves[0].clone()),
        |slice| slice.leaves.push((b"another".to_vec(), vec![])),
        |slice| slice.siblings.reverse(),
        |slice| slice.siblings.truncate(1),
        |slice| slice.siblings.resize(256, Digest::ZERO),
        |slice| slice.index = 1,
    ];
    for lie in lies {
        let mut slice = first.clone();
        lie(&mut slice);
        assert!(assembly.accept_slice(&slice).is_err());
    }
    let from = slices::cursor_after(1, &first).unwrap();
    assert!(assembly.accept_slice(&slice(&source, (0, from), 500).unwrap()).is_err(), "it leaves a gap");
    assembly.accept_slice(&first).unwrap();
    let whole = slice(&source, (0, Digest::ZERO), usize::MAX).unwrap();
    assert!(assembly.accept_slice(&StateSlice { from, ..whole }).is_err(), "it begins before the cursor");
    assert_eq!(slice(&source, (0, Digest([1; 32])), 500), None);
}
