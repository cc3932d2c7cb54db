//! Handles damage that a running node finds on its disk (D4). At startup, a node reads only a small
//! part of its stores and could miss the damage. So the running node marks the damaged store for
//! repair at the next startup.

use crate::diagnostics::fatal::{disk_failed, engine_failed, state_is_damaged};
use crate::pipeline::shared::{Closed, Shared};
use quorate_ledger::contracts::is_engine_failure;
use quorate_pbft::{Phase, ReplicaStatus};
use quorate_storage::state::{is_damage, mark_damaged};
use quorate_storage::{BlockStore, RealDisk};
use quorate_types::Seq;
use std::io;
use std::time::{Duration, Instant};

/// How often a node with a damaged state checks whether it can begin the repair.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Shared {
    /// Unwraps `result`, which comes from an operation on the state or the index. Ends the process
    /// if `result` is an error.
    pub(crate) fn or_stop<T>(&self, result: io::Result<T>) -> T {
        let error = match result {
            Ok(found) => return found,
            Err(error) if is_damage(&error) => error,
            Err(error) if is_engine_failure(&error) => engine_failed(&error),
            Err(error) => disk_failed("state", &error),
        };
        self.mark_state_damaged(&error);
        state_is_damaged(&error)
    }

    /// Marks the state store as damaged, so that the next startup repairs it. Does nothing if the
    /// epoch has just ended, because the data directory is then closed. That is harmless: a later
    /// read will find the damage again.
    fn mark_state_damaged(&self, error: &io::Error) {
        let marked = self
            .directory
            .with(|directory| mark_damaged(&RealDisk::open(&directory.state()?)?, &error.to_string()));
        if let Ok(Err(failure)) = marked {
            disk_failed("state", &failure);
        }
    }

    /// Handles damage in the state store that no transaction or client has met yet. The process
    /// need not end: the node restarts its replica, which rebuilds the store.
    pub(super) fn repair_state(&self, error: &io::Error) {
        self.mark_state_damaged(error);
        tracing::error!(event = "state_read_failed", %error, "{error}: this node will repair its state");
        self.request_repair();
    }

    /// K4: checks the stored state in the background, after this replica has computed a header that
    /// differs from the certified one. If the check finds damage, it marks the store for repair.
    /// The check recomputes the hashes of the state tree, because page checksums can miss damage:
    /// if faulty memory changed a page before its checksum was computed, the checksum is valid, and
    /// even a restart notices nothing.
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

    /// Runs `work` on the block store. If `work` finds damage, has the damaged file mended (D8).
    pub(crate) fn with_blocks<T>(
        &self,
        work: impl FnOnce(&mut BlockStore<RealDisk>) -> io::Result<T>,
    ) -> Result<io::Result<T>, Closed> {
        let result = self.blocks.with(work)?;
        if result.as_ref().is_err_and(is_damage) {
            self.history.wake();
        }
        Ok(result)
    }

    /// Whether the index may lack the records of a block that the replica should have. An index
    /// that was rebuilt while a block was damaged lacks that block until its file is mended.
    pub(crate) fn index_may_have_gap(&self) -> bool {
        self.needs_repair()
            || self.is_indexing()
            || self.blocks.with(|blocks| !blocks.damaged_files().is_empty()).unwrap_or(true)
    }

    /// The highest block that the index may lack after a repair.
    pub(crate) fn unindexed(&self) -> Seq {
        self.state_store.with(|store| store.index().lacking()).unwrap_or_default()
    }

    /// Whether stored blocks have yet to be added to the index.
    pub(crate) fn is_indexing(&self) -> bool {
        self.blocks.with(|blocks| blocks.first()).is_ok_and(|first| self.unindexed() >= first)
    }

    /// Whether the node must repair its state store.
    pub(crate) fn needs_repair(&self) -> bool {
        *self.needs_repair.borrow()
    }

    pub(crate) fn request_repair(&self) {
        self.needs_repair.send_replace(true);
    }

    /// Waits until a repair of the state has been requested and `can_repair` allows it. Does not
    /// return before the time `earliest`.
    pub(crate) async fn repair_is_due(&self, earliest: Instant) {
        let _ = self.needs_repair.subscribe().wait_for(|needs| *needs).await;
        tokio::time::sleep_until(earliest.into()).await;
        loop {
            let proof = self.state_store.with(|store| store.proof()).ok().flatten();
            if can_repair(&self.status(), proof.map_or(Seq::ZERO, |proof| proof.header.height)) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether a replica can repair its state store now. If only the index is damaged, the replica
/// continues from its stored state. So the stored state must have a proof and be at least as new as
/// the local checkpoint. `proven` is the height of the stored state, or zero if it has no proof.
/// Returns `false` while the replica is catching up, because its stored state may then be too old.
/// Also returns `false` for a halted replica, which must wait for its operator.
fn can_repair(status: &ReplicaStatus, proven: Seq) -> bool {
    let is_behind = status.phase == Phase::CatchingUp || status.executed < status.stable_checkpoint;
    status.phase != Phase::Halted && !is_behind && proven >= status.local_checkpoint
}

#[cfg(test)]
pub(super) mod tests;
