//! The state changes that executed blocks have made and that are not in the state store yet.

use crate::store::StateChanges;
use crate::tree::Changes;
use quorate_types::{Digest, Seq};
use std::collections::VecDeque;

/// The changes of the blocks above the stored state, in order, with one entry for each block.
#[derive(Debug, Default)]
pub(crate) struct Uncommitted {
    blocks: VecDeque<BlockChanges>,
}

#[derive(Debug)]
struct BlockChanges {
    height: Seq,
    header_hash: Digest,
    changes: Changes,
}

impl Uncommitted {
    pub(crate) fn add(&mut self, height: Seq, header_hash: Digest, changes: Changes) {
        self.blocks.push_back(BlockChanges { height, header_hash, changes });
    }

    /// Merges the changes of all blocks up to and including `upto`, keeping the last change to each
    /// key.
    pub(crate) fn merged(&self, upto: Seq) -> Option<(Digest, StateChanges)> {
        let header_hash = self.blocks.iter().find(|block| block.height == upto)?.header_hash;
        let blocks = self.blocks.iter().take_while(|block| block.height <= upto);
        let mut changes: Vec<_> = blocks.flat_map(|block| &block.changes).collect();
        // Put the latest changes first, because `dedup_by_key` keeps only the first entry for each
        // key.
        changes.reverse();
        changes.sort_by_key(|(key, _)| *key);
        changes.dedup_by_key(|(key, _)| *key);
        Some((header_hash, changes.into_iter().map(|(key, value)| (key.clone(), value.clone())).collect()))
    }

    pub(crate) fn forget(&mut self, upto: Seq) {
        while self.blocks.front().is_some_and(|block| block.height <= upto) {
            self.blocks.pop_front();
        }
    }
}
