//! What a running node does when it finds damage on its disk (D4). A start reads only a small part
//! of the stores, so the node leaves a mark that tells the next start what to repair.

use crate::diagnostics::fatal::{disk_failed, state_is_damaged};
use crate::pipeline::shared::{Closed, Shared};
use quorate_storage::state::{is_damage, mark_damaged};
use quorate_storage::{BlockStore, RealDisk};
use std::io;

impl Shared {
    /// Returns the result of an operation on the state or the index. Ends the process if the
    /// operation has failed.
    pub(crate) fn or_stop<T>(&self, result: io::Result<T>) -> T {
        let error = match result {
            Ok(found) => return found,
            Err(error) if is_damage(&error) => error,
            Err(error) => disk_failed("state", &error),
        };
        // If the epoch has just ended, there is no mark, and a later read finds the damage again.
        let marked = self
            .directory
            .with(|directory| mark_damaged(&RealDisk::open(&directory.state()?)?, &error.to_string()));
        match marked {
            Ok(Err(failure)) => disk_failed("state", &failure),
            _ => state_is_damaged(&error),
        }
    }

    /// K4: checks the stored state in the background, after this replica has diverged. Faulty memory
    /// may have changed a page before its checksum was computed. No restart would cure that.
    pub(crate) fn check_stored_state(&self) {
        let stored = self.state_store.with(|store| store.stored());
        let disk = self.directory.with(|directory| RealDisk::open(&directory.state()?));
        let (Ok(Some((state, _))), Ok(Ok(disk))) = (stored, disk) else { return };
        std::thread::spawn(move || {
            if let Some(error) = state.tree.verify().err().filter(is_damage) {
                mark_damaged(&disk, &error.to_string())
                    .unwrap_or_else(|failure| disk_failed("state", &failure));
                tracing::error!(event = "state_read_failed", %error, "the stored state is damaged: restart this node to repair it");
            }
        });
    }

    /// Runs `work` on the block store. After damage, the next start checks all block files.
    pub(crate) fn with_blocks<T>(
        &self,
        work: impl FnOnce(&mut BlockStore<RealDisk>) -> io::Result<T>,
    ) -> Result<io::Result<T>, Closed> {
        self.blocks.with(|blocks| {
            let result = work(blocks);
            if let Some(error) = result.as_ref().err().filter(|error| is_damage(error))
                && blocks.mark_damaged().unwrap_or_else(|failure| disk_failed("blocks", &failure))
            {
                tracing::error!(event = "block_read_failed", %error, "{error}: restart this node to repair its blocks");
            }
            result
        })
    }
}
