//! Fetches one piece of a state from one gateway, and verifies it. A piece is a whole part, or a
//! slice of a part that is too large for one message.

use super::sources::{Miss, ask};
use crate::gateways::{Api, Gateway, Pool};
use futures_util::future::BoxFuture;
use quorate_api::v1::{self, get_state_request::What};
use quorate_crypto::sha256;
use quorate_crypto::sparse::parts::{hash_of, subtree_hash};
use quorate_crypto::sparse::{bit, key_hash, node_hash};
use quorate_types::{Digest, Message, StatePart, StateParts, StateSlice};

pub(super) type KeysAndValues = Vec<(Vec<u8>, Vec<u8>)>;

/// Where a piece begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    /// The index of the part, which is always in the list.
    pub(super) index: u32,
    /// The lowest key hash that the piece covers.
    from: Digest,
}

/// The verified leaves of a subtree.
pub(super) struct Piece {
    pub(super) leaves: KeysAndValues,
    /// Where the next piece begins, unless this one is the last of the state.
    pub(super) next: Option<Place>,
}

/// How many levels the parts lie below the root.
fn depth_of(list: &StateParts) -> usize {
    list.parts.len().trailing_zeros() as usize
}

/// The lowest key hash that begins with `bits`.
fn lowest_with(bits: impl Iterator<Item = bool>) -> Digest {
    let mut hash = Digest::ZERO;
    for (at, is_set) in bits.enumerate() {
        hash.0[at / 8] |= u8::from(is_set) << (7 - at % 8);
    }
    hash
}

impl Place {
    /// The beginning of the first part that has leaves and whose index is at least `least`.
    pub(super) fn first_from(list: &StateParts, least: u32) -> Option<Self> {
        let empty = hash_of(&StatePart::Empty);
        let mut later = (least..).zip(list.parts.iter().skip(least as usize));
        let (index, _) = later.find(|(_, part)| hash_of(part) != empty)?;
        let from = lowest_with((0..depth_of(list)).rev().map(|shift| index >> shift & 1 == 1));
        Some(Self { index, from })
    }

    /// Whether a subtree at `depth` begins here.
    fn begins_subtree(self, depth: usize) -> bool {
        depth <= StateSlice::MAX_DEPTH && (depth..StateSlice::MAX_DEPTH).all(|at| !bit(&self.from, at))
    }

    pub(super) fn fetch<'a>(
        self,
        pool: &'a Pool,
        gateway: &'a Gateway,
        list: &'a StateParts,
    ) -> BoxFuture<'a, Result<Piece, Miss>> {
        Box::pin(async move {
            let part = v1::StatePartAt { height: list.header.height.get(), index: self.index };
            // Nearly every part fits into one message.
            if self.begins_subtree(depth_of(list)) {
                let asked = v1::GetStateRequest { what: Some(What::Leaves(part)) };
                match ask(pool, gateway, |mut api: Api| async move { api.get_state(asked).await }).await {
                    Ok(Message::StateLeaves(whole)) => return self.verify(list, &[], whole.leaves),
                    Ok(_) => return Err(Miss::invalid()),
                    Err(Miss::TooLarge(_)) => {}
                    Err(miss) => return Err(miss),
                }
            }
            let request = |mut api: Api| async move {
                api.get_state_slice(v1::GetStateSliceRequest { part: Some(part), from: self.from.0.to_vec() })
                    .await
            };
            let Message::StateSlice(slice) = ask(pool, gateway, request).await? else {
                return Err(Miss::invalid());
            };
            self.verify(list, &slice.siblings, slice.leaves)
        })
    }

    /// Checks that `leaves` are all leaves of a subtree that begins here. `siblings` are the hashes
    /// beside the path from the root of the part down to that subtree.
    fn verify(self, list: &StateParts, siblings: &[Digest], leaves: KeysAndValues) -> Result<Piece, Miss> {
        let path = depth_of(list)..depth_of(list) + siblings.len();
        let is_right = |at| bit(&self.from, at);
        let mut hashes: Vec<_> = leaves.iter().map(|(key, value)| (key_hash(key), sha256(value))).collect();
        hashes.sort_unstable();
        let is_subtree = self.begins_subtree(path.end)
            && hashes.windows(2).all(|pair| pair[0].0 != pair[1].0)
            && hashes.iter().all(|(key, _)| (0..path.end).all(|at| bit(key, at) == is_right(at)));
        if !is_subtree {
            return Err(Miss::invalid());
        }
        let parent = |hash, (at, sibling)| match is_right(at) {
            true => node_hash(sibling, &hash),
            false => node_hash(&hash, sibling),
        };
        let hash = path.clone().zip(siblings).rfold(subtree_hash(path.end, &hashes), parent);
        if list.parts.get(self.index as usize).map(hash_of) != Some(hash) {
            return Err(Miss::invalid());
        }
        // The next subtree is the right sibling at the path's last turn to the left.
        let next = match path.rev().find(|at| !is_right(*at)) {
            Some(turn) => Some(Self { from: lowest_with((0..turn).map(is_right).chain([true])), ..self }),
            None => Self::first_from(list, self.index + 1),
        };
        Ok(Piece { leaves, next })
    }
}
