//! The checkpoint thread. It syncs blocks to disk and stores the state of each local checkpoint, so
//! that execution can continue meanwhile (K1).

use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::channel::{Receiver, Sender, bounded, lock, post};
use crate::pipeline::inputs::CoreInput;
use crate::pipeline::shared::Shared;
use quorate_engine::Event;
use quorate_ledger::{StateProof, StoredState};
use quorate_storage::blocks::Retention;
use quorate_storage::state::is_damage;
use quorate_storage::{BlockStore, steps};
use quorate_types::{BlockCertificate, Seq};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

enum Work {
    /// Sync the pages that execution has written so far.
    SyncPages,
    /// Make the blocks up to `seq` durable, and tell the core.
    Sync { seq: Seq },
    /// Store `state` with a proof of it. `certificate` certifies the local checkpoint and may serve
    /// as part of that proof. It is used only if that checkpoint has the same height as `state`.
    Store { state: StoredState, certificate: Option<BlockCertificate> },
    /// Replace the stored state with a fetched one, and answer as soon as the fetched state is
    /// durable.
    Replace(Box<(StoredState, StateProof)>, Sender<()>),
}

/// A handle to the checkpoint thread. Dropping the handle blocks until the thread has finished its
/// work.
pub(crate) struct Checkpoints {
    work: Option<Sender<Work>>,
    thread: Option<JoinHandle<()>>,
}

impl Checkpoints {
    /// # Panics
    /// If the operating system fails to spawn a thread.
    pub(crate) fn start(shared: Arc<Shared>, core: Sender<CoreInput>, retention: Retention) -> Self {
        // The queue has room for only one piece of work. If the disk is slow, the queue fills and
        // blocks the execution thread. This keeps unsynced pages from piling up.
        let (sender, work) = bounded(1);
        let thread = std::thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || run(&shared, &core, &work, retention))
            .expect("the operating system must allow another thread");
        Self { work: Some(sender), thread: Some(thread) }
    }

    /// Makes the blocks up to `seq` durable in the background, and then tells the core.
    pub(crate) fn make_blocks_durable(&self, seq: Seq) {
        self.give(Work::Sync { seq });
    }

    /// Stores `state` in the background.
    pub(crate) fn store_state(&self, state: StoredState, certificate: Option<BlockCertificate>) {
        self.give(Work::Store { state, certificate });
    }

    /// Syncs pages in the background, unless other work is waiting.
    pub(crate) fn sync_pages(&self) {
        if let Some(sender) = &self.work {
            let _ = sender.try_send(Work::SyncPages);
        }
    }

    fn give(&self, work: Work) {
        if let Some(sender) = &self.work {
            post(sender, work);
        }
    }

    /// Replaces the stored state with the fetched `state` once all earlier work is done. Blocks
    /// until the new state is durable.
    pub(crate) fn replace(&self, state: StoredState, proof: StateProof) {
        let (done, durable) = bounded(1);
        self.give(Work::Replace(Box::new((state, proof)), done));
        let _ = durable.recv();
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.work = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Removes old block files, or *seals* them so that a restart need not read them (see
/// `BlockStore::seal`). Call this after the state at height `durable` has been stored.
fn retire_blocks(shared: &Shared, durable: Seq, retention: Retention) {
    let (status, held) = (shared.status(), lock(&shared.block_holds).lowest(Instant::now()));
    let held = if retention.days.is_some() { held.min(shared.history.last_old()) } else { held };
    let pruned = shared.with_blocks(|blocks| {
        steps::retire_blocks(blocks, &status, durable, (retention.least_blocks(), held))
            .map(|removed| (removed, blocks.first()))
    });
    match pruned {
        Ok(Ok((true, first))) => {
            tracing::info!(event = "pruned", %first, "the blocks below {first} were removed")
        }
        Ok(Ok((false, _))) | Err(_) => {}
        // Damage needs no handling here, because `with_blocks` has already reported it.
        Ok(Err(error)) if is_damage(&error) => {}
        Ok(Err(error)) => disk_failed("blocks", &error),
    }
}

fn proof_of_state(shared: &Shared, seq: Seq, certificate: Option<BlockCertificate>) -> Option<StateProof> {
    match shared.with_blocks(|blocks| steps::proof_of_state(blocks, seq, certificate)) {
        Ok(Ok(proof)) => proof,
        Ok(Err(error)) if is_damage(&error) => None,
        Ok(Err(error)) => disk_failed("blocks", &error),
        Err(_) => None,
    }
}

fn run(shared: &Shared, core: &Sender<CoreInput>, work: &Receiver<Work>, retention: Retention) {
    let Ok(store) = shared.state_store.with(|store| store.clone()) else { return };
    while let Some(next) = work.recv() {
        let index_floor = lock(&shared.history.committing);
        let start = Instant::now();
        match next {
            Work::SyncPages => shared.or_stop(store.sync_pages()),
            Work::Sync { seq } => {
                if let Ok(Err(error)) = shared.blocks.with(BlockStore::sync) {
                    disk_failed("blocks", &error);
                }
                shared.metrics.synced("blocks", start.elapsed());
                post(core, CoreInput::Event(Event::CheckpointDurable { seq }));
            }
            Work::Store { state, certificate } => {
                let seq = state.height;
                let proof = proof_of_state(shared, seq, certificate);
                let first = shared.blocks.with(|blocks| blocks.first()).unwrap_or(Seq::ZERO);
                shared.changes.journal.sync();
                if shared.or_stop(store.commit(state, proof, first.min(*index_floor))) {
                    shared.metrics.state_written(store.take_written_bytes());
                    shared.metrics.synced("state", start.elapsed());
                    retire_blocks(shared, seq, retention);
                    shared.changes.journal.prune(first.min(*index_floor));
                }
            }
            Work::Replace(fetched, done) => {
                let (state, proof) = *fetched;
                shared.or_stop(store.commit(state, Some(proof), Seq::ZERO));
                post(&done, ());
            }
        }
    }
}
