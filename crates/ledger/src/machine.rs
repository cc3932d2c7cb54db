//! The state machine of the ledger. It executes batches in order and produces one block per batch.

pub use crate::apps::{add_applications, applications, built_in_applications};
pub use crate::error::LedgerError;

use crate::admission::own_changes;
use crate::block::{ExecutedBlock, OversizedLeaf, SealedBlock};
use crate::config::LedgerConfig;
use crate::error::UnknownRules;
use crate::execution::{BlockEffects, BlockExecution};
use crate::genesis::genesis_leaves;
use crate::governance::members::{self, Epochs};
use crate::namespace::{BlockState, Namespace};
use crate::panics;
use crate::program::{Chosen, Program};
use crate::registry::next_key_end;
use crate::state::{SharedState, State};
use crate::trace::Trace;
use crate::versions::Versions;
use quorate_crypto::sparse::key_hash;
use quorate_crypto::{HashedBatch, MerkleTree, header_hash, null_batch_digest, transaction_leaf};
use quorate_state::store::StoredState;
use quorate_state::tree::{Changes, Tree};
use quorate_types::{
    Batch, Digest, Epoch, Genesis, Header, LedgerTime, Members, PendingWork, Seq, SignedTransaction,
    StateKey, TransactionResult,
};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, RwLockReadGuard};

/// Executes batches in order and keeps the resulting state.
///
/// Execution is deterministic: the same genesis, application and batches give the same blocks, byte
/// for byte. The machine can execute every batch whose signatures and sizes are valid.
pub struct Machine {
    config: Arc<LedgerConfig>,
    program: Chosen,
    state: SharedState,
    /// The members that vote on the next block. Also holds the current epoch's final height, once
    /// known.
    epochs: Epochs,
    pending_work: PendingWork,
    /// The states at recent checkpoints, oldest first. Each waits here until the state store
    /// collects it with `take_checkpoint`. Several may be waiting, because execution can run ahead
    /// of the store (K1).
    checkpoints: VecDeque<StoredState>,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine").field("height", &self.height()).finish_non_exhaustive()
    }
}

impl Machine {
    /// Creates a machine in the genesis state, that is, after block 0. The state stays in memory.
    ///
    /// # Errors
    /// If the genesis is invalid, or `program` does not have the application or the rules that the
    /// genesis names.
    pub fn genesis(genesis: &Genesis, program: impl Into<Program>) -> Result<Self, LedgerError> {
        Self::genesis_in(genesis, program, &Tree::default())
    }

    /// Like [`Machine::genesis`], but keeps the state on disk. The caller passes an empty state
    /// tree as `empty`, and the machine writes the state to that tree's on-disk log of pages.
    ///
    /// # Errors
    /// Fails like [`Machine::genesis`], and also on a disk error.
    pub fn genesis_in(
        genesis: &Genesis,
        program: impl Into<Program>,
        empty: &Tree,
    ) -> Result<Self, LedgerError> {
        let config = Arc::new(LedgerConfig::new(genesis)?);
        let program = program.into().choose(genesis)?;
        let tree = empty.changed(&genesis_leaves(genesis, &config)?)?;
        let state = State::new(config.clone(), &config.genesis_header(genesis.created, tree.root()), tree)?;
        program.rules_in(state.leaves())?;
        Self::at(config, program, state)
    }

    /// Restores a machine from the state `stored`. `header` must belong to the last block applied
    /// to that state.
    ///
    /// # Errors
    /// Fails like [`Machine::genesis`]. Also fails if `stored` does not match `header`, belongs to
    /// another ledger, or follows rules that the program does not know.
    pub fn restore(
        genesis: &Genesis,
        program: impl Into<Program>,
        stored: StoredState,
        header: &Header,
    ) -> Result<Self, LedgerError> {
        let config = Arc::new(LedgerConfig::new(genesis)?);
        let program = program.into().choose(genesis)?;
        let state = stored_state(&config, stored, header)?;
        program.rules_in(state.leaves())?;
        Self::at(config, program, state)
    }

    /// Replaces the state with `stored`, which another replica has computed (T3). `header` must
    /// belong to the last block applied to `stored`. Every [`SharedState`] of this machine then
    /// shows the new state.
    ///
    /// # Errors
    /// Fails like [`Machine::restore`]. A failure leaves the machine unchanged.
    pub fn install(&mut self, stored: StoredState, header: &Header) -> Result<(), LedgerError> {
        let state = stored_state(&self.config, stored, header)?;
        self.program.rules_in(state.leaves())?;
        let epochs = Epochs::after(&self.config, state.leaves(), state.height());
        self.pending_work = pending_work(&self.program, &epochs, &state)?;
        self.epochs = epochs;
        self.checkpoints.clear();
        *self.state.write() = state;
        Ok(())
    }

    fn at(config: Arc<LedgerConfig>, program: Chosen, state: State) -> Result<Self, LedgerError> {
        let epochs = Epochs::after(&config, state.leaves(), state.height());
        let pending_work = pending_work(&program, &epochs, &state)?;
        let (state, checkpoints) = (SharedState::new(state), VecDeque::new());
        Ok(Self { config, program, state, epochs, pending_work, checkpoints })
    }

    /// The height of the last executed block.
    pub fn height(&self) -> Seq {
        self.state.read().height()
    }

    /// The state after the last executed block.
    pub fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    /// A handle through which other threads can read the state.
    pub fn shared_state(&self) -> SharedState {
        self.state.clone()
    }

    /// Whether and why the ledger needs more blocks even if no client sends a transaction.
    pub fn pending_work(&self) -> PendingWork {
        self.pending_work
    }

    /// The members of `epoch`, or `None` if that epoch has neither begun nor been scheduled.
    pub fn members(&self, epoch: Epoch) -> Option<Members> {
        let members = self.state.read().member_set(epoch)?.members(self.config.ledger, epoch).ok()?;
        Some(members.with_standby(self.config.standby))
    }

    /// The epoch to which the next block belongs.
    pub fn epoch(&self) -> Epoch {
        self.epochs.members.epoch()
    }

    /// The versions of the rules by which the next block is executed.
    pub fn versions(&self) -> Versions {
        self.state.read().versions()
    }

    /// Checks that this program supports the rules for the next block. If the check fails, the
    /// process must exit without executing that block.
    ///
    /// # Errors
    /// If the program does not know the rules for the next block.
    pub fn check_rules(&self) -> Result<(), UnknownRules> {
        self.program.rules_in(self.state.read().leaves()).map(|_| ())
    }

    /// Checks that this program supports the rules that are in force in the state `stored`. Returns
    /// the version numbers of those rules. Call this function before you
    /// [install](Machine::install) the state.
    ///
    /// # Errors
    /// If `stored` cannot be read, or follows rules that the program does not know.
    pub fn check_rules_of(&self, stored: &StoredState) -> Result<Versions, LedgerError> {
        let leaves = stored.tree.leaves(&StateKey::RULES_VERSIONS, &[]);
        let leaves =
            leaves.map(|leaf| leaf.map(|(key, value)| (key, value.into()))).collect::<Result<_, _>>()?;
        self.program.rules_in(&leaves)?;
        Ok(Versions::in_state(&leaves, &self.config.application))
    }

    /// Like [`Machine::try_execute`], but panics on an I/O error. Meant for machines that keep
    /// their state in memory.
    ///
    /// # Panics
    /// If [`Machine::try_execute`] panics or fails.
    pub fn execute(&mut self, seq: Seq, batch: Option<Arc<HashedBatch>>) -> Arc<ExecutedBlock> {
        self.try_execute(seq, batch).expect("a state in memory reads no pages")
    }

    /// Executes the next batch (N9). Pass `None` as `batch` to execute the null batch (M5).
    ///
    /// # Errors
    /// If a page of the state cannot be read or written, or the engine for contracts fails. The
    /// process must then stop (D3, W6).
    ///
    /// # Panics
    /// If `seq` is not the next height, or if the program does not know the rules: see
    /// [`Machine::check_rules`].
    pub fn try_execute(
        &mut self,
        seq: Seq,
        batch: Option<Arc<HashedBatch>>,
    ) -> io::Result<Arc<ExecutedBlock>> {
        let digest = batch.as_ref().map_or_else(null_batch_digest, |batch| batch.digest());
        self.run(seq, (batch, digest), None)
    }

    /// Executes the `transactions` of the certified `header` again, and tells what they have changed.
    /// Returns `None` if they give another header. The machine is then of no further use.
    ///
    /// # Errors
    /// Fails like [`Machine::try_execute`].
    ///
    /// # Panics
    /// Panics like [`Machine::try_execute`].
    pub fn follow(
        &mut self,
        header: &Header,
        transactions: Vec<SignedTransaction>,
    ) -> io::Result<Option<Trace>> {
        // A block lacks the time of its batch, which is earlier than the header's if clocks have stepped
        // back (N11). Only the batch's digest depends on that.
        let batch = (header.batch_digest != null_batch_digest())
            .then(|| Arc::new(HashedBatch::new(Arc::new(Batch { time: header.time, transactions }))));
        let mut trace = Trace::default();
        let block = self.run(header.height, (batch, header.batch_digest), Some(&mut trace))?;
        Ok((block.header == *header).then_some(trace))
    }

    fn run(
        &mut self,
        seq: Seq,
        (batch, digest): (Option<Arc<HashedBatch>>, Digest),
        mut trace: Option<&mut Trace>,
    ) -> io::Result<Arc<ExecutedBlock>> {
        let state = self.state.read();
        let active = self.program.rules_in(state.leaves()).expect("the caller must have checked the rules");
        assert_eq!(seq, state.height().next(), "blocks are executed in order, exactly once");
        // N11: ledger time never decreases. The null batch has no time of its own.
        let time = batch.as_ref().map_or(state.time(), |batch| state.time().max(batch.batch().time));
        let place = (&self.epochs, seq, time);
        let rules = (&*self.config, active);
        let mut execution = BlockExecution::new(rules, &self.program, &state, place);
        execution.trace = trace.as_deref_mut();
        for (id, signed) in batch.iter().flat_map(|batch| batch.transactions()) {
            execution.transaction(id, signed);
        }
        let outcome = execution.finish()?;
        drop(state);
        let block = self.seal(seq, time, (batch, digest), outcome, trace)?;
        self.release_garbage()?;
        if seq.is_checkpoint(self.config.parameters.checkpoint_every) {
            self.save()?;
        }
        Ok(block)
    }

    fn seal(
        &mut self,
        seq: Seq,
        time: LedgerTime,
        (batch, batch_digest): (Option<Arc<HashedBatch>>, Digest),
        effects: BlockEffects,
        mut trace: Option<&mut Trace>,
    ) -> io::Result<Arc<ExecutedBlock>> {
        let BlockEffects {
            mut results,
            consumed,
            changes,
            tails,
            sweeps,
            blind_puts,
            writes,
            panics,
            contract_calls,
            costs,
        } = effects;
        let transactions = || batch.iter().flat_map(|batch| batch.transactions());
        let transactions_tree =
            MerkleTree::new(transactions().map(|(id, signed)| transaction_leaf(&id, &signed.signature)));
        let hash_results = |results: &[TransactionResult]| {
            MerkleTree::new(transactions().zip(results).map(|((id, _), result)| result.leaf_bytes(&id)))
        };
        // Hash the results before taking the write lock, so that readers are blocked for less time.
        // If the block has blind puts, hashing must wait. A blind put skips reading the old value,
        // so its output is corrected below, when the writes are applied (see
        // `apps/kv/blind_puts.rs`).
        let results_tree = blind_puts.is_empty().then(|| hash_results(&results));
        let (own_changes, oversized_leaf) = (own_changes(&changes), OversizedLeaf::among(&changes));
        // The sweeps work on a copy, so readers need not wait for them.
        let swept = sweeps.carry_out(&self.state.read().tree, time, |key| {
            if let Some(trace) = &mut trace {
                trace.swept.push(key_hash(key));
            }
        })?;
        let mut state = self.state.write();
        if let Some(swept) = swept {
            state.tree = swept;
        }
        state
            .tree
            .replace((&changes, &tails), |key, old| blind_puts.correct(&mut results, time, key, old))?;
        let results_tree = results_tree.unwrap_or_else(|| hash_results(&results));
        let parent = state.header_hash();
        let epoch = self.epochs.members.epoch();
        let (header, header_hash) = state.advance(&own_changes, |state_root, leaves| {
            let closed = self.epochs.closes.is_some_and(|last| seq >= last);
            if closed || changes_members(&changes) {
                self.epochs = Epochs::after(&self.config, leaves, seq);
            }
            Header {
                ledger: self.config.ledger,
                epoch,
                height: seq,
                parent,
                time,
                batch_digest,
                transactions_root: transactions_tree.root(),
                results_root: results_tree.root(),
                state_root,
                members_hash: self.epochs.hash,
                transaction_count: u32::try_from(results.len())
                    .expect("a batch must have fewer than 2^32 transactions"),
            }
        });
        if let Some(trace) = trace {
            trace.leaves = changes;
            for key in tails.into_keys() {
                let value = state.tree.get(&key)?;
                trace.leaves.insert(key, value);
            }
        }
        drop(state);
        self.pending_work = pending_work(&self.program, &self.epochs, &self.state.read())?;
        let trees = (transactions_tree, results_tree);
        let pending_work = self.pending_work;
        let sealed = SealedBlock { header, header_hash, batch, results, consumed, pending_work, trees };
        Ok(Arc::new(ExecutedBlock {
            sealed: Arc::new(sealed),
            own_changes,
            roles: self.state.read().roles.clone(),
            writes,
            panics,
            oversized_leaf,
            contract_calls,
            costs,
        }))
    }

    /// Simulates a memory fault by flipping a bit in the in-memory value of `key`. This replica's
    /// later headers then differ from those of its peers. Testnets and simulations use the fault to
    /// test divergence detection (K4). Returns `false` if `key` has no value to corrupt.
    pub fn corrupt(&mut self, key: &[u8]) -> bool {
        self.state.write().corrupt(key)
    }

    /// Simulates a failure of the engine for contracts: the next block with a call fails (W6).
    pub fn break_engine(&self) {
        self.state.read().modules.is_broken.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Keeps the pages that blocks replace between two checkpoints from filling the disk. Readers
    /// need not wait meanwhile.
    fn release_garbage(&mut self) -> io::Result<()> {
        let state = self.state.read();
        if state.tree.has_much_garbage() {
            let tree = state.tree.release_garbage()?;
            drop(state);
            self.state.write().tree = tree;
        }
        Ok(())
    }

    /// Writes the current state to the page log, and queues the state for `take_checkpoint`.
    fn save(&mut self) -> io::Result<()> {
        let mut state = self.state.write();
        let height = state.height();
        if state.tree.has_log() && self.checkpoints.back().is_none_or(|last| last.height < height) {
            state.tree.save()?;
            let tree = state.tree.clone();
            self.checkpoints.push_back(StoredState { height, header_hash: state.header_hash(), tree });
        }
        Ok(())
    }

    /// The machine queues its state at each checkpoint. This function removes all queued states at
    /// or below height `upto`, and returns the newest of them. If `upto` is the current height, it
    /// first adds the current state to the queue. Always returns `None` if the machine keeps its
    /// state only in memory.
    ///
    /// # Errors
    /// Returns the same errors as [`Machine::try_execute`].
    pub fn take_checkpoint(&mut self, upto: Seq) -> io::Result<Option<StoredState>> {
        if upto == self.height() {
            self.save()?;
        }
        let count = self.checkpoints.partition_point(|state| state.height <= upto);
        Ok(self.checkpoints.drain(..count).next_back())
    }
}

/// Checks a stored state against the header of its last block.
fn stored_state(
    config: &Arc<LedgerConfig>,
    stored: StoredState,
    header: &Header,
) -> Result<State, LedgerError> {
    let height = stored.height;
    let hash = header_hash(header);
    let state = State::new(config.clone(), header, stored.tree)?;
    // Every valid state contains the member set of epoch 0. A state without that set was written by
    // an incompatible program.
    if members::member_set(state.leaves(), Epoch::ZERO).is_none()
        || header.ledger != config.ledger
        || header.height != height
        || hash != stored.header_hash
        || header.state_root != state.root()
    {
        return Err(LedgerError::StateMismatch { height });
    }
    Ok(state)
}

/// Determines whether `state` needs more blocks even if no client sends a transaction (K6). Blocks
/// are needed if block 1 is due (M9), if an epoch is about to end, if a replaced key has to expire, or
/// if the application asks for a block.
fn pending_work(program: &Chosen, epochs: &Epochs, state: &State) -> io::Result<PendingWork> {
    let unchanged = BlockState::new(state.leaves(), &state.tree);
    let closing = epochs.closes.filter(|last| *last > state.height()).map(|_| state.time());
    // Ask each application whether it needs a block. Skip the question if this program does not
    // support the ledger's current rules, because the process then exits before the next block.
    let running = program.rules_in(state.leaves()).map(|rules| program.running(state.leaves(), rules));
    let obligations = running.into_iter().flatten().filter_map(|(application, rules)| {
        let namespace = Namespace::new(&unchanged, application.name(), rules);
        // Treat a panic in `obligation` as "the application needs no block". All replicas still
        // agree, because the same panic occurs on each of them.
        panics::catch(|| application.obligation(state.time(), &namespace)).unwrap_or(None)
    });
    let key_end = next_key_end(state.leaves());
    // Block 1 is due even if the clock that wrote the genesis was ahead.
    let first = (state.config.makes_block_1 && state.height() == Seq::ZERO).then_some(LedgerTime(0));
    let obligation = obligations.chain(closing).chain(key_end).chain(first).min();
    unchanged.into_changes().map(|_| PendingWork { obligation, closes: epochs.closes })
}

/// Whether `changes` touches any member set.
fn changes_members(changes: &Changes) -> bool {
    let first = changes.range(StateKey::MEMBER_SETS.to_vec()..).next();
    first.is_some_and(|(key, _)| key.starts_with(&StateKey::MEMBER_SETS))
}

#[cfg(test)]
mod tests;
