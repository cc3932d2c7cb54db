//! Execution of one block. Each transaction first uses up its number in the sender's session (C1),
//! and then the application executes the payload.

use crate::application::{Application, Execution, TransactionContext};
use crate::apps::kv::{self, BlindPuts, Sweeps};
use crate::block::{ApplicationPanic, ContractCall, PANIC_OUTPUT};
use crate::budgets::Budgets;
use crate::config::LedgerConfig;
use crate::contracts::{Caller, Registry, Reserves};
use crate::coord;
use crate::governance::GovernanceCall;
use crate::governance::members::Epochs;
use crate::namespace::{BlockState, Layer, Namespace};
use crate::panics;
use crate::program::Chosen;
use crate::registry::{is_registered, remove_ended_keys};
use crate::sessions::{Sessions, check_validity};
use crate::state::State;
use crate::trace::{Trace, Writes};
use crate::versions::ActiveRules;
use quorate_state::Tails;
use quorate_state::tree::Changes;
use quorate_types::contracts::{Pruning, part_in};
use quorate_types::roles;
use quorate_types::state::keeps_writes;
use quorate_types::{
    FailReason, LedgerTime, OperationOutput, Seq, SignedTransaction, Transaction, TransactionId,
    TransactionNonce, TransactionResult, VoidReason, governance, operation,
};
use std::sync::Arc;

/// The effects of executing a block: the result of each transaction, and the changes to the state.
pub(crate) struct BlockEffects {
    /// The result of each transaction, in order.
    pub(crate) results: Vec<TransactionResult>,
    /// The nonces (sender, session and number) that this block's transactions have used up, in
    /// order.
    pub(crate) consumed: Vec<TransactionNonce>,
    pub(crate) changes: Changes,
    /// New ends for stored values that `changes` leaves alone.
    pub(crate) tails: Tails,
    /// Removals that come before `changes`.
    pub(crate) sweeps: Sweeps,
    /// The puts that did not read the old value (see `apps/kv/blind_puts.rs`). A put's output says
    /// whether its key existed, but these puts do not know that yet. Their outputs in `results`
    /// provisionally say that it did not. `Machine` corrects the outputs when it applies the block.
    pub(crate) blind_puts: BlindPuts,
    pub(crate) writes: Vec<(u32, Writes)>,
    pub(crate) panics: Vec<ApplicationPanic>,
    pub(crate) contract_calls: Vec<ContractCall>,
    /// What each transaction in `consumed` cost.
    pub(crate) costs: Vec<u32>,
}

pub(crate) struct BlockExecution<'a> {
    config: &'a LedgerConfig,
    /// The versions of the rules that this block follows.
    active: ActiveRules,
    program: &'a Chosen,
    /// The applications that run in this block, each with its rules.
    running: Vec<(Arc<dyn Application>, ActiveRules)>,
    before: &'a State,
    /// The epoch data as of the previous block.
    epochs: &'a Epochs,
    height: Seq,
    time: LedgerTime,
    state: BlockState<'a>,
    sessions: Sessions,
    results: Vec<TransactionResult>,
    consumed: Vec<TransactionNonce>,
    /// How many more bytes of output the transactions of this block may produce.
    output_left: usize,
    /// How many more bytes of values they may rewrite (A17).
    rewrites_left: usize,
    budgets: Budgets<'a>,
    allows_blind_puts: bool,
    blind_puts: BlindPuts,
    /// See [`crate::ExecutedBlock::writes`].
    writes: Vec<(u32, Writes)>,
    panics: Vec<ApplicationPanic>,
    /// `None` if the rules have no contracts.
    reserves: Option<Reserves<'a>>,
    contract_calls: Vec<ContractCall>,
    costs: Vec<u32>,
    /// Gets the writes of each transaction, if it is set.
    pub(crate) trace: Option<&'a mut Trace>,
}

impl<'a> BlockExecution<'a> {
    /// Begins to execute a block. First removes the client sessions that have been idle for too
    /// long, measured at `time`, the block's time.
    pub(crate) fn new(
        (config, active): (&'a LedgerConfig, ActiveRules),
        program: &'a Chosen,
        before: &'a State,
        (epochs, height, time): (&'a Epochs, Seq, LedgerTime),
    ) -> Self {
        let mut sessions = Sessions::new(active.ledger);
        sessions.evict_idle(before.leaves(), time, &config.parameters);
        let mut state = BlockState::new(before.leaves(), &before.tree);
        if let Some(rules) = active.ledger.access {
            remove_ended_keys(&mut state, time, rules.max_key_ends);
        }
        Self {
            config,
            active,
            program,
            running: program.running(before.leaves(), active),
            before,
            epochs,
            height,
            time,
            state,
            sessions,
            results: Vec::new(),
            consumed: Vec::new(),
            output_left: active.ledger.max_block_output_bytes,
            rewrites_left: active.ledger.rewrites.map_or(usize::MAX, |limit| limit.block_bytes),
            budgets: Budgets::new(before.leaves(), config, active.ledger, time),
            // A blind put is a put that skips reading the old value (see `apps/kv/blind_puts.rs`).
            // The pages that hold its key are then first read when the block's changes are applied
            // to the state tree. That step locks out all readers of the state, and a disk read
            // would keep them waiting. So allow blind puts only if the pages are probably cached.
            allows_blind_puts: before.tree.is_probably_cached(),
            blind_puts: BlindPuts::default(),
            writes: Vec::new(),
            panics: Vec::new(),
            reserves: active.ledger.contracts.map(|rules| Reserves::new(before.leaves(), rules, time)),
            contract_calls: Vec::new(),
            costs: Vec::new(),
            trace: None,
        }
    }

    /// Executes the next transaction. Always records a result, even if the transaction's payload is
    /// malformed.
    pub(crate) fn transaction(&mut self, id: TransactionId, signed: &SignedTransaction) {
        let result = match self.consume(signed) {
            Err(reason) => {
                if matches!(reason, VoidReason::NumberUsed | VoidReason::NumberBelowWindow) {
                    quorate_types::probes::hit("a transaction is included twice");
                }
                TransactionResult::Void { reason }
            }
            Ok(()) => self.run_and_charge(id, signed),
        };
        self.results.push(result);
    }

    /// C1: marks the transaction's number as used in its session, so that no other transaction with
    /// this number can be executed.
    ///
    /// # Errors
    /// If the transaction is void in this block. A void transaction stays in the block, but is not
    /// executed.
    fn consume(&mut self, signed: &SignedTransaction) -> Result<(), VoidReason> {
        let transaction = &signed.transaction;
        let leaves = self.state.leaves();
        if !is_registered(leaves, self.config, &transaction.sender, self.time) {
            return Err(VoidReason::Unregistered);
        }
        check_validity(transaction, self.time, &self.config.parameters)?;
        self.sessions.consume(leaves, transaction, self.time, &self.config.parameters)?;
        self.consumed.push(transaction.nonce());
        Ok(())
    }

    /// A15: runs a transaction that has used up its number, unless its sender has exhausted its
    /// budget. Charges the sender in either case.
    fn run_and_charge(&mut self, id: TransactionId, signed: &SignedTransaction) -> TransactionResult {
        // The block's own work so far is nobody's cost.
        self.state.meter.take();
        let transaction = &signed.transaction;
        let allowance = self.budgets.allowance(transaction);
        let (execution, put_cost) = if allowance.is_some_and(|allowance| allowance.is_exhausted()) {
            (refusal(&transaction.app, FailReason::LimitExceeded, roles::OVER_BUDGET_OUTPUT), 0)
        } else if transaction.app == governance::APP {
            self.governance_call(id, transaction)
        } else {
            self.run(id, signed)
        };
        let (Execution::Committed { output } | Execution::Failed { output, .. }) = &execution;
        self.state.meter.store(output.len());
        self.costs.push(self.state.meter.take());
        if let Some(allowance) = allowance {
            self.budgets.charge(
                transaction,
                allowance,
                put_cost.saturating_add(signed.size() + output.len()),
            );
        }
        match execution {
            Execution::Committed { output } => TransactionResult::Committed { output },
            Execution::Failed { reason, operation, output } => {
                TransactionResult::Failed { reason, operation, output }
            }
        }
    }

    /// Passes the payload to its application. Also returns what the stored keys cost.
    fn run(&mut self, id: TransactionId, signed: &SignedTransaction) -> (Execution, usize) {
        let (transaction, rules) = (&signed.transaction, self.active.ledger);
        let context = TransactionContext {
            height: self.height,
            index: u32::try_from(self.results.len()).unwrap_or(u32::MAX),
            time: self.time,
            sender: transaction.sender,
            id,
            output_limit: self.output_left.clamp(rules.min_output_bytes, rules.max_output_bytes),
        };
        let named = self.running.iter().find(|(application, _)| application.name() == transaction.app);
        let Some((application, active)) = named else { return self.call_contract(&context, transaction) };
        let mut namespace = Namespace::new(&self.state, application.name(), *active);
        namespace.sender = Some(transaction.sender);
        namespace.max_tx_bytes = self.config.parameters.max_transaction_bytes;
        // A13: `kv` and `coord` check each operation. Other applications need the right to call.
        if transaction.app == operation::APP || Arc::ptr_eq(application, &coord::BUILT_IN) {
            namespace.rights = self.before.limited_rights(&transaction.sender, application.name());
        } else if !self.before.may_call(&transaction.sender, application.name()) {
            return (Execution::failed(roles::NO_CALL_OUTPUT), 0);
        }
        namespace.defers_sweeps = is_built_in_kv(application);
        namespace.blind_puts = (namespace.defers_sweeps && self.allows_blind_puts).then(Vec::new);
        let guaranteed = rules.rewrites.map_or(usize::MAX, |limit| signed.size() + limit.guaranteed_bytes);
        let rewrite_limit = self.rewrites_left.max(guaranteed);
        namespace.rewrites_left = rewrite_limit;
        let execution = panics::catch(|| application.execute(&context, &transaction.payload, &mut namespace));
        let execution = execution.unwrap_or_else(|message| {
            self.panics.push(ApplicationPanic { transaction: id, message });
            let (reason, output) = (FailReason::Application, PANIC_OUTPUT.to_vec());
            Execution::Failed { reason, operation: 0, output }
        });
        self.rewrites_left = self.rewrites_left.saturating_sub(rewrite_limit - namespace.rewrites_left);
        let execution = execution.within(context.output_limit);
        if matches!(execution, Execution::Committed { .. }) {
            self.blind_puts.add(self.results.len(), namespace.blind_puts.take().unwrap_or_default());
        }
        let written = (namespace.put_cost, namespace.into_changes());
        self.conclude(&transaction.app, execution, written)
    }

    /// W4: like [`Self::run`], for a name that no application of this program has.
    fn call_contract(
        &mut self,
        context: &TransactionContext,
        transaction: &Transaction,
    ) -> (Execution, usize) {
        let name = &transaction.app;
        let Some(reserves) = self.before.contract(name).and(self.reserves.as_mut()) else {
            return (Execution::failure(FailReason::Malformed, []), 0);
        };
        let (before, roles) = (self.before, &self.before.held_roles(&transaction.sender));
        if !roles.may_call(name) {
            return (Execution::failed(roles::NO_CALL_OUTPUT), 0);
        }
        let mut namespace = Namespace::new(&self.state, name, self.active);
        let leaf = &|key: &[u8]| before.leaves().get(key).cloned();
        let registry = Registry { leaf, config: self.config, time: self.time };
        let caller = Caller { registry, may_call: &|name| roles.may_call(name), modules: &before.modules };
        let (execution, fuel) = reserves.lend(before.client(&transaction.sender), |fuel| {
            caller.call((name, context), (&transaction.payload, fuel), &mut namespace)
        });
        self.state.meter.burn(fuel);
        self.contract_calls.push(ContractCall { index: context.index, fuel });
        let written = (namespace.put_cost, namespace.into_changes());
        self.conclude(name, execution, written)
    }

    /// Counts the output of an application, and keeps its changes if it has committed.
    fn conclude(
        &mut self,
        app: &str,
        execution: Execution,
        (put_cost, changes): (usize, Layer),
    ) -> (Execution, usize) {
        let (Execution::Committed { output } | Execution::Failed { output, .. }) = &execution;
        self.output_left = self.output_left.saturating_sub(output.len());
        if matches!(execution, Execution::Failed { .. }) {
            return (execution, 0);
        }
        changes.sizes().for_each(|bytes| self.state.meter.change(bytes));
        let index = u32::try_from(self.results.len()).unwrap_or(u32::MAX);
        match &mut self.trace {
            Some(trace) => trace.writes.push((index, self.state.merge_traced(changes))),
            None if keeps_writes(app) => self.writes.push((index, self.state.merge_traced(changes))),
            None => self.state.merge(changes),
        }
        (execution, put_cost)
    }

    /// Executes a governance transaction, such as a membership change or a rules upgrade (section G
    /// of `docs/internals/protocol.md`). Also returns what a stored part of a module costs.
    fn governance_call(&mut self, id: TransactionId, transaction: &Transaction) -> (Execution, usize) {
        let call = GovernanceCall {
            config: self.config,
            active: self.active.ledger,
            application: self.program.application.name(),
            verifier: &*self.program.verifier,
            epochs: self.epochs,
            epoch: self.epochs.members.epoch(),
            height: self.height,
            time: self.time,
            sender: transaction.sender,
            id,
        };
        match (part_in(&transaction.payload), Pruning::from_payload(&transaction.payload)) {
            (Some(part), _) => call.upload(part, &mut self.state),
            (_, Some(pruning)) => (call.prune(pruning, &mut self.state), 0),
            _ => (call.execute(&transaction.payload, &mut self.state), 0),
        }
    }

    /// Ends the block, and returns the results and changes. Fails if any read of the state failed
    /// during the block.
    pub(crate) fn finish(mut self) -> std::io::Result<BlockEffects> {
        let defers_sweeps = self.running.iter().any(|(application, _)| is_built_in_kv(application));
        let sweeps = if defers_sweeps { Sweeps::of(&mut self.state) } else { Sweeps::default() };
        self.sessions.write_to(&mut self.state);
        self.budgets.write_to(&mut self.state);
        if let Some(reserves) = &self.reserves {
            reserves.write_to(&mut self.state);
        }
        let (changes, tails) = self.state.into_changes()?;
        let Self { results, consumed, blind_puts, writes, panics, contract_calls, costs, .. } = self;
        Ok(BlockEffects {
            results,
            consumed,
            changes,
            tails,
            sweeps,
            blind_puts,
            writes,
            panics,
            contract_calls,
            costs,
        })
    }
}

fn is_built_in_kv(application: &Arc<dyn Application>) -> bool {
    Arc::ptr_eq(application, &kv::BUILT_IN)
}

/// Fails a transaction for `app` without running it. Released clients decode every output of `kv`
/// as a list, so `kv` gets the empty list in place of the text `why`.
fn refusal(app: &str, reason: FailReason, why: &[u8]) -> Execution {
    let output = if app == operation::APP { OperationOutput::list_to_bytes(&[]) } else { why.to_vec() };
    Execution::Failed { reason, operation: 0, output }
}
