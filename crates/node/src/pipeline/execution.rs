//! The execution thread: executes committed batches, and writes blocks and their index entries
//! without waiting for the disk. The checkpoint thread makes these writes durable (K1).

use crate::diagnostics::fatal::{disk_failed, program_too_old};
use crate::diagnostics::faults::Corruption;
use crate::pipeline::channel::{Receiver, Sender, lock, post};
use crate::pipeline::checkpoints::Checkpoints;
use crate::pipeline::inputs::{CoreInput, ExecutionInput};
use crate::pipeline::rules;
use crate::pipeline::shared::Shared;
use crate::pipeline::upkeep::Upkeep;
use quorate_api::v1;
use quorate_codec::Caps;
use quorate_crypto::HashedBatch;
use quorate_engine::Event;
use quorate_ledger::{ApplicationPanic, ExecutedBlock, LedgerError, Machine, StateProof};
use quorate_storage::blocks::Retention;
use quorate_storage::steps::{self, BlockStoreRestart};
use quorate_storage::{BlockStore, Journal, RealDisk, StateStore, StoredBlock};
use quorate_types::{BlockCertificate, Seq, TransactionResult};
use std::io;
use std::sync::Arc;

/// The stores of the ledger, and the state machine that executes blocks.
pub(crate) struct Stores {
    pub(crate) blocks: BlockStore<RealDisk>,
    pub(crate) state: StateStore,
    pub(crate) journal: Journal,
    pub(crate) machine: Machine,
}

/// The loop of the execution thread. It runs until it receives [`ExecutionInput::Stop`], and then
/// returns the stores, with all blocks durable. The loop can rely on the stores being open, because
/// no other thread closes them.
pub(crate) fn run(
    mut machine: Machine,
    shared: &Arc<Shared>,
    input: &Receiver<ExecutionInput>,
    core: &Sender<CoreInput>,
    retention: Retention,
    mut corruption: Corruption,
) -> Option<Stores> {
    let state_store = shared.state_store.with(|store| store.clone()).ok()?;
    let checkpoints = Checkpoints::start(shared.clone(), core.clone(), retention);
    let upkeep = Upkeep::start(shared.clone(), state_store.clone());
    while let Some(next) = input.recv() {
        match next {
            ExecutionInput::Execute { seq, batch } => {
                let block = execute(&mut machine, shared, seq, batch);
                corruption.strike(&mut machine);
                shared.pages.kept.executed(&shared.state);
                shared.changes.executed(&block);
                store(shared, &block);
                shared.or_stop(state_store.index().add_block(&block));
                post(core, CoreInput::Event(Event::Executed(block)));
                if state_store.has_pages_to_sync() {
                    checkpoints.sync_pages();
                }
            }
            ExecutionInput::MakeDurable { seq } => checkpoints.make_blocks_durable(seq),
            ExecutionInput::StoreState { seq, .. } if is_left_to_next_epoch(&machine, shared, seq) => {}
            ExecutionInput::StoreState { seq, certificate } => {
                if let Some(state) = shared.or_stop(steps::state_to_store(&mut machine, &state_store, seq)) {
                    checkpoints.store_state(state, certificate);
                }
            }
            ExecutionInput::Certificate(certificate) => {
                let height = certificate.height;
                if let Ok(Err(error)) = shared.blocks.with(|blocks| blocks.append_certificate(certificate)) {
                    disk_failed("blocks", &error);
                }
                shared.set_proven(height);
            }
            ExecutionInput::Kept(blocks, done) => {
                execute_kept(&mut machine, shared, &state_store, blocks);
                post(&done, ());
            }
            // The blocks that were set aside have led to this state, and the run is ending.
            ExecutionInput::Install(fetched) if fetched.header.height <= machine.height() => {}
            ExecutionInput::Install(fetched) => {
                let installed = install(&mut machine, shared, (&state_store, &checkpoints), *fetched);
                shared.set_proven(machine.height());
                shared.history.installed(machine.height());
                post(core, CoreInput::Event(installed));
            }
            ExecutionInput::Stop => {
                drop((upkeep, checkpoints));
                if let Ok(Err(error)) = shared.blocks.with(BlockStore::sync) {
                    disk_failed("blocks", &error);
                }
                let journal = shared.changes.close();
                let (blocks, state) = shared.blocks.take().zip(shared.state_store.take())?;
                return Some(Stores { blocks, state, journal, machine });
            }
        }
    }
    None
}

/// Whether this replica can put off storing the state at height `seq` until the next epoch. It can
/// if `seq` is this epoch's last block. The replica starts the next epoch from that block's state,
/// and then stores the state in the background. Storing the state now would delay the next epoch
/// and pause commits. A removed member does not run the next epoch, so it must store the state now.
fn is_left_to_next_epoch(machine: &Machine, shared: &Shared, seq: Seq) -> bool {
    let next = machine.members(shared.trust.members().epoch().next());
    let me = shared.member_name(shared.me);
    // If a repair is waiting, store the state now, because the repair starts from the stored state.
    !shared.needs_repair()
        && next.is_some_and(|next| next.after() == seq && next.iter().any(|(_, member)| member.name == me))
}

fn execute(
    machine: &mut Machine,
    shared: &Shared,
    seq: Seq,
    batch: Option<Arc<HashedBatch>>,
) -> Arc<ExecutedBlock> {
    if let Err(unknown) = machine.check_rules() {
        program_too_old(&unknown);
    }
    shared.changes.journal.prepare(machine);
    let block = shared.or_stop(machine.try_execute(seq, batch));
    rules::mark_directory(shared, block.header.time, machine.versions());
    report_panics(shared, &block);
    report_oversized_leaf(shared, &block);
    block
}

/// D9: the core takes no blocks of earlier epochs, and learns nothing of these. So the run ends once they
/// have led to the first state of this epoch.
fn execute_kept(
    machine: &mut Machine,
    shared: &Shared,
    store: &StateStore,
    kept: Vec<(StoredBlock, Option<BlockCertificate>)>,
) {
    let every = shared.trust.genesis().parameters.checkpoint_every;
    let _committing = lock(&shared.history.committing);
    for block in kept {
        let height = block.0.block.header.height;
        // A fetched state may have been installed meanwhile.
        if height != machine.height().next() {
            return;
        }
        if let Err(unknown) = machine.check_rules() {
            program_too_old(&unknown);
        }
        let execute = |blocks: &mut _| {
            steps::execute_kept(
                (blocks, store, &shared.changes.journal, machine),
                block,
                height.is_checkpoint(every),
            )
        };
        if !shared.or_stop(shared.blocks.with(execute).unwrap_or(Ok(true))) {
            let why = format!("block {height} got a different header when this replica executed it again");
            shared.or_stop::<()>(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
        }
    }
    if machine.height() == shared.trust.members().after() {
        shared.end_run();
    }
}

/// Replaces this replica's state with a state fetched from peers (T3).
fn install(
    machine: &mut Machine,
    shared: &Shared,
    (store, checkpoints): (&StateStore, &Checkpoints),
    proof: StateProof,
) -> Event {
    let fetched = steps::read_fetched(proof, &lock(&shared.transfer), store)
        .unwrap_or_else(|error| disk_failed("transfer", &error));
    match machine.check_rules_of(&fetched.state) {
        Ok(versions) => rules::mark_directory(shared, fetched.header.time, versions),
        Err(LedgerError::Rules(unknown)) => program_too_old(&unknown),
        Err(error) => disk_failed("state", &error),
    }
    if let Ok(Err(error)) =
        shared.blocks.with(|blocks| steps::keep_blocks(blocks, store, fetched.header.height))
    {
        disk_failed("blocks", &error);
    }
    let replace_state = |state, proof| {
        checkpoints.replace(state, proof);
        Ok(())
    };
    // Only this thread closes the block store. So the store is open here, and `apply` always runs.
    let begin_blocks =
        |begin: BlockStoreRestart| shared.blocks.with(|blocks| begin.apply(blocks)).unwrap_or(Ok(()));
    match steps::install(fetched, machine, replace_state, begin_blocks) {
        Ok((installed, admission)) => Event::Installed { installed: Box::new(installed), admission },
        Err(error) => disk_failed("blocks", &error),
    }
}

/// Logs the transactions that failed because the application panicked. Also saves the last panic,
/// so that the node can show it in its status.
fn report_panics(shared: &Shared, block: &ExecutedBlock) {
    for ApplicationPanic { transaction, message } in &block.panics {
        let Some((_, signed, _)) = block.transactions().find(|(id, ..)| id == transaction) else { continue };
        let (height, application) = (block.header.height, &signed.transaction.app);
        tracing::error!(
            event = "application_panicked",
            application,
            %transaction,
            %height,
            "application {application} panicked, so transaction {transaction} of block {height} failed: {message}"
        );
        shared.set_application_panic(v1::ApplicationPanic {
            application: application.clone(),
            txid: transaction.0.to_vec(),
            height: height.get(),
            message: message.clone(),
        });
    }
}

/// Logs an error if `block` has stored a value that is too large for a state transfer (T2).
fn report_oversized_leaf(shared: &Shared, block: &ExecutedBlock) {
    /// A message has the lengths of a leaf's key and value too.
    const LENGTH_BYTES: usize = 16;
    let Some(leaf) = &block.oversized_leaf else { return };
    let (genesis, height) = (shared.trust.genesis(), block.header.height);
    let most = Caps::new(shared.trust.members(), &genesis.parameters).slice_bytes() - LENGTH_BYTES;
    if leaf.bytes > most {
        tracing::error!(
            event = "value_too_large",
            application = genesis.app,
            %height,
            bytes = leaf.bytes,
            "block {height} stored {} bytes under the key \"{}\", but at most {most} fit into a message. No \
             replica can fetch the state until the application shrinks or removes this value",
            leaf.bytes,
            leaf.key.escape_ascii(),
        );
    }
}

/// Updates the metrics for `block` and writes the block without syncing it.
fn store(shared: &Shared, block: &ExecutedBlock) {
    let bytes = block.batch.as_ref().map_or(0, |batch| batch.batch().size());
    shared.metrics.executed_block(block.results.len(), bytes);
    shared.metrics.contracts.record(block);
    let (mut committed, mut failed, mut void) = (0, 0, 0);
    for result in &block.results {
        *match result {
            TransactionResult::Committed { .. } => &mut committed,
            TransactionResult::Failed { .. } => &mut failed,
            TransactionResult::Void { .. } => &mut void,
        } += 1;
    }
    shared.metrics.outcomes([("committed", committed), ("failed", failed), ("void", void)]);
    if let Ok(Err(error)) = shared.blocks.with(|blocks| steps::append_executed(blocks, block)) {
        disk_failed("blocks", &error);
    }
}
