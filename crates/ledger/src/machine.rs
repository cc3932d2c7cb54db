//! The state machine of the ledger. It executes batches in order and produces one block per batch.

use crate::admission::own_changes;
use crate::application::Application;
use crate::block::{ExecutedBlock, SealedBlock, transaction_leaf};
use crate::config::LedgerConfig;
use crate::execution::{BlockEffects, BlockExecution};
use crate::governance::{self, Epochs};
use crate::namespace::{BlockState, Namespace};
use crate::panics;
use crate::program::{Chosen, Program, UnknownRules, Versions, version_leaves};
use crate::registry::{genesis_leaves, next_key_end};
use crate::state::{SharedState, State};
use crate::store::{Checkpointed, StateChanges, StateProof, StateStore, StoredState};
use crate::tree::{Changes, Tree};
use crate::uncommitted::Uncommitted;
use quorate_crypto::{HashedBatch, MerkleTree, header_hash, null_batch_digest};
use quorate_types::genesis::GenesisError;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{
    Digest, Epoch, Genesis, Header, LedgerTime, Members, PendingWork, QuorumError, Seq, StateKey,
};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

/// Why a ledger cannot be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    /// The genesis breaks a rule.
    #[error("the genesis cannot be used: {0}")]
    Genesis(#[from] GenesisError),
    /// The members of the genesis cannot form a cluster.
    #[error("the genesis cannot be used: {0}")]
    Members(#[from] QuorumError),
    /// The application name in the genesis matches none of the program's applications, or more than
    /// one.
    #[error("the genesis names application {0:?}, but this program has none or several with this name")]
    Application(String),
    /// The stored state does not match the header of its last block.
    #[error("the stored state at height {height} does not match the header of block {height}")]
    StateMismatch {
        /// The height of the stored state.
        height: Seq,
    },
    /// The program is too old: it does not know the rules that the ledger follows.
    #[error("{0}")]
    Rules(#[from] UnknownRules),
}

/// Executes batches in order and keeps the resulting state.
///
/// Execution is deterministic: the same genesis, application and batches give the same blocks, byte
/// for byte. The machine can execute every batch whose signatures and sizes are valid.
pub struct Machine {
    config: Arc<LedgerConfig>,
    program: Chosen,
    state: SharedState,
    /// The members who decide the next block and, if known, the height at which the current epoch
    /// ends.
    epochs: Epochs,
    pending_work: PendingWork,
    uncommitted: Uncommitted,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine").field("height", &self.height()).finish_non_exhaustive()
    }
}

/// The applications that come with the ledger.
pub fn built_in_applications() -> Vec<Arc<dyn Application>> {
    vec![Arc::new(crate::kv::Kv)]
}

/// The applications that the program has added.
static ADDED_APPLICATIONS: RwLock<Vec<Arc<dyn Application>>> = RwLock::new(Vec::new());

/// Registers `applications` so that a genesis can name them. Skips any application whose name is
/// already registered.
pub fn add_applications(applications: Vec<Arc<dyn Application>>) {
    let mut added = ADDED_APPLICATIONS.write().unwrap_or_else(PoisonError::into_inner);
    for application in applications {
        let taken = |other: &Arc<dyn Application>| other.name() == application.name();
        if !built_in_applications().iter().chain(added.iter()).any(taken) {
            added.push(application);
        }
    }
}

/// All applications of this program: the built-in ones and the added ones.
pub fn applications() -> Vec<Arc<dyn Application>> {
    let added = ADDED_APPLICATIONS.read().unwrap_or_else(PoisonError::into_inner);
    built_in_applications().into_iter().chain(added.iter().cloned()).collect()
}

impl Machine {
    /// Creates a machine in the genesis state, that is, after block 0.
    ///
    /// # Errors
    /// If the genesis is invalid, or `program` does not have the application that the genesis
    /// names.
    pub fn genesis(genesis: &Genesis, program: impl Into<Program>) -> Result<Self, LedgerError> {
        let config = Arc::new(LedgerConfig::new(genesis)?);
        let program = program.into().choose(genesis)?;
        let leaves = genesis_leaves(genesis);
        let mut tree = Tree::default();
        tree.apply(&leaves);
        let hash = header_hash(&config.genesis_header(genesis.created, tree.root()));
        let mut uncommitted = Uncommitted::default();
        uncommitted.add(Seq::ZERO, hash, leaves);
        let state = State::new(config.clone(), Seq::ZERO, genesis.created, hash, tree);
        Ok(Self::at(config, program, state, uncommitted))
    }

    /// Restores the machine from `stored`. `header` is the header of the last block applied to that
    /// state.
    ///
    /// # Errors
    /// As [`Machine::genesis`]. Also if `stored` does not belong to `header` or to this ledger, or
    /// if the program does not know the rules that the state follows.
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
        Ok(Self::at(config, program, state, Uncommitted::default()))
    }

    /// Replaces the state with `stored`, which another replica has computed (T3). `header` is the
    /// header of the last block applied to the new state. Every [`SharedState`] of this machine
    /// then shows the new state.
    ///
    /// # Errors
    /// As [`Machine::restore`]. The machine is then unchanged.
    pub fn install(&mut self, stored: StoredState, header: &Header) -> Result<(), LedgerError> {
        let state = stored_state(&self.config, stored, header)?;
        self.program.rules_in(state.leaves())?;
        self.epochs = Epochs::after(&self.config, state.leaves(), state.height());
        self.pending_work = pending_work(&self.program, &self.epochs, &state);
        self.uncommitted = Uncommitted::default();
        *self.state.write() = state;
        Ok(())
    }

    fn at(config: Arc<LedgerConfig>, program: Chosen, state: State, uncommitted: Uncommitted) -> Self {
        let epochs = Epochs::after(&config, state.leaves(), state.height());
        let pending_work = pending_work(&program, &epochs, &state);
        Self { config, program, state: SharedState::new(state), epochs, pending_work, uncommitted }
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

    /// The members of an epoch, if the epoch has begun or its first slot is known.
    pub fn members(&self, epoch: Epoch) -> Option<Members> {
        self.state.read().member_set(epoch)?.members(self.config.ledger, epoch).ok()
    }

    /// The epoch to which the next block belongs.
    pub fn epoch(&self) -> Epoch {
        self.epochs.members.epoch()
    }

    /// The versions of the rules that the next block follows.
    pub fn versions(&self) -> Versions {
        self.state.read().versions()
    }

    /// Checks that this program supports the rules for the next block. If the check fails, the
    /// process must exit without executing that block.
    ///
    /// # Errors
    /// If the program does not know these rules.
    pub fn check_rules(&self) -> Result<(), UnknownRules> {
        self.program.rules_in(self.state.read().leaves()).map(|_| ())
    }

    /// Checks that this program supports the rules in force in `stored`, and returns the versions
    /// of these rules. Call this function before you [install](Machine::install) the state.
    ///
    /// # Errors
    /// If the program does not know these rules.
    pub fn check_rules_of(&self, stored: &StoredState) -> Result<Versions, UnknownRules> {
        self.program.rules_in(&version_leaves(stored))?;
        Ok(Versions::in_stored(stored, &self.config.application))
    }

    /// Executes the next batch (N9); `None` is the null batch (M5).
    ///
    /// # Panics
    /// If `seq` is not the next height, or if the program does not know the rules: see
    /// [`Machine::check_rules`].
    pub fn execute(&mut self, seq: Seq, batch: Option<Arc<HashedBatch>>) -> Arc<ExecutedBlock> {
        let state = self.state.read();
        let active = self.program.rules_in(state.leaves()).expect("the caller must have checked the rules");
        assert_eq!(seq, state.height().next(), "blocks are executed in order, exactly once");
        // N11: ledger time never decreases. The null batch has no time of its own.
        let time = batch.as_ref().map_or(state.time(), |batch| state.time().max(batch.batch().time));
        let place = (&self.epochs, seq, time);
        let rules = (&*self.config, active);
        let mut execution = BlockExecution::new(rules, &self.program, state.leaves(), place);
        for (id, signed) in batch.iter().flat_map(|batch| batch.transactions()) {
            execution.transaction(id, signed);
        }
        let outcome = execution.finish();
        drop(state);
        self.seal(seq, time, batch, outcome)
    }

    fn seal(
        &mut self,
        seq: Seq,
        time: LedgerTime,
        batch: Option<Arc<HashedBatch>>,
        effects: BlockEffects,
    ) -> Arc<ExecutedBlock> {
        let BlockEffects { results, consumed, changes, panics } = effects;
        let transactions = || batch.iter().flat_map(|batch| batch.transactions());
        let transactions_tree =
            MerkleTree::new(transactions().map(|(id, signed)| transaction_leaf(&id, signed)));
        let result_leaves = transactions().zip(&results).map(|((id, _), result)| result.leaf_bytes(&id));
        let results_tree = MerkleTree::new(result_leaves);
        let mut state = self.state.write();
        let parent = state.header_hash();
        let epoch = self.epochs.members.epoch();
        let (header, header_hash) = state.advance(&changes, |state_root, leaves| {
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
                batch_digest: batch.as_ref().map_or_else(null_batch_digest, |batch| batch.digest()),
                transactions_root: transactions_tree.root(),
                results_root: results_tree.root(),
                state_root,
                members_hash: self.epochs.hash,
                transaction_count: u32::try_from(results.len())
                    .expect("a batch must have fewer than 2^32 transactions"),
            }
        });
        self.pending_work = pending_work(&self.program, &self.epochs, &state);
        drop(state);
        let own_changes = own_changes(&changes);
        self.uncommitted.add(seq, header_hash, changes);
        let trees = (transactions_tree, results_tree);
        let pending_work = self.pending_work;
        let sealed = SealedBlock { header, header_hash, batch, results, consumed, pending_work, trees };
        Arc::new(ExecutedBlock { sealed: Arc::new(sealed), own_changes, panics })
    }

    /// Flips a bit in the value of a key, in memory only, as faulty memory would do. Testnets and
    /// simulations use this function to test K4: the later headers of this replica then differ from
    /// those of the other replicas. Returns whether the key has a value.
    pub fn corrupt(&mut self, key: &[u8]) -> bool {
        self.state.write().corrupt(key)
    }

    /// Returns the header hash of block `upto`, and the changes up to and including that block that
    /// are not yet in the state store. Leaves out the changes of later blocks (K1). `None` if the
    /// state after block `upto` is stored already, or the block is not executed yet.
    pub fn changes_since_commit(&self, upto: Seq) -> Option<(Digest, StateChanges)> {
        self.uncommitted.merged(upto)
    }

    /// Forgets the changes up to and including block `upto`. The caller must have stored these
    /// changes.
    pub fn committed(&mut self, upto: Seq) {
        self.uncommitted.forget(upto);
    }

    /// Stores the state after block `upto` durably. Returns `false` if this state is stored already
    /// or the block is not executed yet.
    ///
    /// # Errors
    /// If `store` fails. The machine then keeps the changes, but the process must stop (D3).
    pub fn commit_to<S: StateStore>(
        &mut self,
        store: &mut S,
        upto: Seq,
        proof: Option<&StateProof>,
    ) -> Result<bool, S::Error> {
        let Some((header_hash, changes)) = self.changes_since_commit(upto) else { return Ok(false) };
        store.commit(Checkpointed { height: upto, header_hash, proof }, &changes)?;
        self.committed(upto);
        Ok(true)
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
    let tree = Tree::from_leaves(stored.leaves);
    // The state of every ledger has the members of epoch 0. If they are missing, an incompatible
    // program has written this state.
    if governance::member_set(tree.leaves(), Epoch::ZERO).is_none()
        || header.ledger != config.ledger
        || header.height != height
        || hash != stored.header_hash
        || header.state_root != tree.root()
    {
        return Err(LedgerError::StateMismatch { height });
    }
    Ok(State::new(config.clone(), height, header.time, hash, tree))
}

/// Why the ledger needs more blocks after `state` even if no client sends a transaction. The
/// possible reasons are that an epoch is about to end, a replaced key will expire, or the
/// application needs a block at some time (K6).
fn pending_work(program: &Chosen, epochs: &Epochs, state: &State) -> PendingWork {
    let unchanged = BlockState::new(state.leaves());
    let closing = epochs.closes.filter(|last| *last > state.height()).map(|_| state.time());
    // If the program does not know the rules, the process ends before the next block, so it does
    // not matter when the application needs a block.
    let obligation = program.rules_in(state.leaves()).ok().and_then(|rules| {
        let application = &*program.application;
        let namespace = Namespace::new(&unchanged, application.name(), rules);
        // If the application panics here, it panics on every replica. So all replicas agree that
        // the application needs no block.
        panics::catch(|| application.obligation(state.time(), &namespace)).unwrap_or(None)
    });
    let key_end = next_key_end(state.leaves()).filter(|_| !mutant(Mutant::EndKeysWithoutBlock));
    let obligation = obligation.into_iter().chain(closing).chain(key_end).min();
    PendingWork { obligation, closes: epochs.closes }
}

/// Whether a block has changed the members.
fn changes_members(changes: &Changes) -> bool {
    let first = changes.range(StateKey::MEMBER_SETS.to_vec()..).next();
    first.is_some_and(|(key, _)| key.starts_with(&StateKey::MEMBER_SETS))
}

#[cfg(test)]
mod tests;
