//! Adds the stored blocks that the index lacks after a repair, newest first (D4).

use super::HistoryKeeper;
use crate::pipeline::history::BYTES_PER_SECOND;
use quorate_storage::blocks::Keeper;
use quorate_storage::index::stored_entries;
use quorate_storage::state::is_damage;
use std::io;

/// No link is involved, so this work may be quicker than a repair from peers.
const INDEXED_BYTES_PER_SECOND: u32 = 2 * BYTES_PER_SECOND;
/// A restart repeats at most this much.
const STEP_BYTES: usize = 32 << 20;

impl HistoryKeeper {
    /// Takes one step, if one is needed. Returns whether it has.
    pub(super) fn index_lacking_blocks(&mut self) -> bool {
        self.gap.unindexed >= self.gap.first
            && self.work(INDEXED_BYTES_PER_SECOND, |_, keeper| keeper.index_step()) == Some(true)
    }

    fn index_step(&mut self) -> io::Result<bool> {
        let Ok(store) = self.shared.state_store.with(|store| store.clone()) else { return Ok(false) };
        let (index, mut bytes) = (store.index(), 0);
        while bytes < STEP_BYTES {
            let height = index.lacking();
            let read = self.with_store(|blocks| match blocks.block(height) {
                // The block is indexed when its file is mended, which a restart must not forget.
                Err(error) if is_damage(&error) => blocks.store_damaged_files().map(|()| Some(None)),
                read => Ok(read?.map(Some)),
            })?;
            let Some(stored) = read else { break };
            let entries = stored.as_ref().map(stored_entries).unwrap_or_default();
            self.unless_state_damaged(|| index.add_lacking(height, &entries))?;
            let size = stored.as_ref().map_or(1, quorate_codec::encoded_len);
            (bytes, self.has_unstored_index) = (bytes + size, true);
            self.pace(size)?;
        }
        self.store_index()?;
        self.look()?;
        if bytes > 0 && self.gap.unindexed < self.gap.first {
            let first = self.gap.first;
            tracing::info!(event = "index_rebuilt", %first, "the index has all blocks from {first} on");
        }
        Ok(bytes > 0)
    }
}
