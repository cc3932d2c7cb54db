//! The checkpoint thread: makes blocks durable and stores the states of local checkpoints while
//! execution continues (K1). Storing a state takes as long as executing many blocks.

use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::channel::{Receiver, Sender, bounded, lock, post};
use crate::pipeline::inputs::CoreInput;
use crate::pipeline::shared::Shared;
use quorate_engine::Event;
use quorate_ledger::{Checkpointed, Machine, StateChanges, StateProof, StateStore, StoredState};
use quorate_storage::{BlockStore, steps};
use quorate_types::{BlockCertificate, Digest, Seq};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

enum Work {
    /// Make the blocks up to `seq` durable, and tell the core.
    Sync { seq: Seq },
    /// Store the state after block `seq`: apply `changes` to the state that is stored now.
    Store { seq: Seq, header_hash: Digest, certificate: Option<BlockCertificate>, changes: StateChanges },
    /// Replace the stored state with a fetched one, and answer as soon as the fetched state is
    /// durable.
    Replace(Box<(StoredState, StateProof)>, Sender<()>),
}

/// A handle to the checkpoint thread. Dropping the handle blocks until the thread has finished its
/// work.
pub(crate) struct Checkpoints {
    work: Option<Sender<Work>>,
    thread: Option<JoinHandle<()>>,
    /// The height of the last state that became durable. [`Checkpoints::became_durable`] reads and
    /// clears this value.
    durable: Arc<Mutex<Option<Seq>>>,
}

impl Checkpoints {
    /// # Panics
    /// If the operating system fails to spawn a thread.
    pub(crate) fn start(shared: Arc<Shared>, core: Sender<CoreInput>, retain_blocks: Option<u64>) -> Self {
        // The queue has room for only one piece of work. So if the disk is slow, the execution
        // thread must wait too, and unstored changes do not pile up in memory.
        let (sender, work) = bounded(1);
        let durable = Arc::new(Mutex::new(None));
        let became_durable = durable.clone();
        let thread = std::thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || run(&shared, &core, &work, &became_durable, retain_blocks))
            .expect("the operating system must allow another thread");
        Self { work: Some(sender), thread: Some(thread), durable }
    }

    /// Makes the blocks up to `seq` durable in the background, and then tells the core.
    pub(crate) fn make_blocks_durable(&self, seq: Seq) {
        self.give(Work::Sync { seq });
    }

    /// Stores the state after block `seq` in the background, unless it is stored already.
    pub(crate) fn store_state(&self, machine: &Machine, seq: Seq, certificate: Option<BlockCertificate>) {
        if let Some((header_hash, changes)) = machine.changes_since_commit(seq) {
            self.give(Work::Store { seq, header_hash, certificate, changes });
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

    /// Returns the height of the latest durable state, or `None` if no state has become durable
    /// since the last call. The `Machine` can discard its changes up to the returned height.
    pub(crate) fn became_durable(&self) -> Option<Seq> {
        lock(&self.durable).take()
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.work = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Removes old blocks. Keeps the last `retain` blocks below the checkpoint `durable`, and all
/// blocks that the node needs for a restart.
fn prune(shared: &Shared, durable: Seq, retain: u64) {
    let status = shared.status();
    let pruned = shared.blocks.with(|blocks| {
        steps::prune(blocks, &status, durable, retain).map(|removed| (removed, blocks.first()))
    });
    match pruned {
        Ok(Ok((true, first))) => {
            tracing::info!(event = "pruned", %first, "the blocks below {first} were removed")
        }
        Ok(Ok((false, _))) | Err(_) => {}
        Ok(Err(error)) => disk_failed("blocks", &error),
    }
}

fn proof_of_state(shared: &Shared, seq: Seq, certificate: Option<BlockCertificate>) -> Option<StateProof> {
    match shared.blocks.with(|blocks| steps::proof_of_state(blocks, seq, certificate)) {
        Ok(Ok(proof)) => proof,
        Ok(Err(error)) => disk_failed("blocks", &error),
        Err(_) => None,
    }
}

fn run(
    shared: &Shared,
    core: &Sender<CoreInput>,
    work: &Receiver<Work>,
    durable: &Mutex<Option<Seq>>,
    retain_blocks: Option<u64>,
) {
    let Ok(mut store) = shared.state_store.with(|store| store.clone()) else { return };
    let mut last = None;
    while let Some(next) = work.recv() {
        let start = Instant::now();
        match next {
            Work::Sync { seq } => {
                if let Ok(Err(error)) = shared.blocks.with(BlockStore::sync) {
                    disk_failed("blocks", &error);
                }
                shared.metrics.synced("blocks", start.elapsed());
                post(core, CoreInput::Event(Event::CheckpointDurable { seq }));
            }
            // An older state never replaces a newer one.
            Work::Store { seq, header_hash, certificate, changes } if Some(seq) > last => {
                let proof = proof_of_state(shared, seq, certificate);
                let after = Checkpointed { height: seq, header_hash, proof: proof.as_ref() };
                if let Err(error) = store.commit(after, &changes) {
                    disk_failed("state", &error);
                }
                shared.metrics.synced("state", start.elapsed());
                last = Some(seq);
                *lock(durable) = last;
                if let Some(retain) = retain_blocks {
                    prune(shared, seq, retain);
                }
            }
            Work::Store { .. } => {}
            Work::Replace(fetched, done) => {
                let (state, proof) = *fetched;
                last = Some(state.height);
                if let Err(error) = store.replace(state, &proof) {
                    disk_failed("state", &error);
                }
                post(&done, ());
            }
        }
    }
}
