//! Behaviour 30: the replica sends wrong hashes, keys and values to peers during a state transfer.
//! The data may be altered, incomplete, invented or repeated. It may also belong to a different
//! height or a different part of the state.

use super::{Held, Liar, at_once, flipped};
use quorate_types::{Message, Seq, StateLeaves, StatePart, StateParts, StateSlice};

pub(super) fn instead(liar: &mut Liar, message: Message) -> Vec<Held> {
    let way = liar.random.below(8);
    match message {
        Message::StateParts(state) => wrong_parts(*state, way).map(Box::new).map(Message::StateParts),
        Message::StateLeaves(state) => wrong_leaves(*state, way).map(Box::new).map(Message::StateLeaves),
        Message::StateSlice(slice) => {
            wrong_slice(*slice, way, liar.random.below(8)).map(Box::new).map(Message::StateSlice)
        }
        other => Some(other),
    }
    .map_or_else(Vec::new, at_once)
}

fn wrong_parts(mut state: StateParts, way: u64) -> Option<StateParts> {
    let changed = |part: &StatePart| match part {
        StatePart::Empty => StatePart::Many(state.header.state_root),
        StatePart::One { key_hash, value_hash } => {
            StatePart::One { key_hash: *key_hash, value_hash: flipped(*value_hash) }
        }
        StatePart::Many(hash) => StatePart::Many(flipped(*hash)),
    };
    match way {
        0 => return None,
        1 => {
            let part = state.parts.first().map(changed);
            state.parts.splice(..1.min(state.parts.len()), part);
        }
        // Corrupt the state root, so that the header no longer matches its certificate.
        2 => state.header.state_root = flipped(state.header.state_root),
        3 => state.header.height = state.header.height.next(),
        4 => state.certificate.height = Seq::new(u64::MAX),
        5 => state.parts = vec![StatePart::Empty; 4_096],
        6 => state.parts.clear(),
        _ => {}
    }
    Some(state)
}

fn wrong_leaves(mut state: StateLeaves, way: u64) -> Option<StateLeaves> {
    match way {
        0 => return None,
        1 => state.leaves.iter_mut().take(1).for_each(|(_, value)| value.push(0)),
        2 => drop(state.leaves.pop()),
        3 => state.leaves.push((b"made up".to_vec(), b"value".to_vec())),
        4 => state.index = state.index.wrapping_add(1),
        5 => state.height = state.height.next(),
        // Repeat the first leaf 1,000 times, which is more leaves than a part can hold.
        6 => {
            let again = state.leaves.first().cloned();
            state.leaves.extend(std::iter::repeat_n(again, 1_000).flatten());
        }
        _ => {}
    }
    Some(state)
}

/// Corrupts `slice`. The values 0 to 3 of `proof_way` each select one way to corrupt the slice's
/// proof. With any other value, the function corrupts the leaves instead, and `way` selects how.
fn wrong_slice(mut slice: StateSlice, way: u64, proof_way: u64) -> Option<StateSlice> {
    match proof_way {
        0 => slice.from = flipped(slice.from),
        1 => slice.siblings.iter_mut().take(1).for_each(|sibling| *sibling = flipped(*sibling)),
        2 => drop(slice.siblings.pop()),
        3 => slice.siblings.resize(StateSlice::MAX_DEPTH, slice.from),
        _ => {
            let StateSlice { height, index, from, siblings, leaves } = slice;
            let StateLeaves { height, index, leaves } =
                wrong_leaves(StateLeaves { height, index, leaves }, way)?;
            return Some(StateSlice { height, index, from, siblings, leaves });
        }
    }
    Some(slice)
}
