//! The transactions with which operators and members change the ledger itself.
//!
//! [`GovernanceCall::execute`] decodes a payload and passes it on, trying these kinds in order:
//!
//! 1. [`raise`] moves the ledger or its application to the next version of its rules.
//! 2. [`access`] changes clients, operators, settings, applications, contracts and roles.
//! 3. [`members`] changes the members, which ends the epoch.
//!
//! A proposal of the last two kinds waits in the state until enough operators have approved it.
//! [`crate::registry`] reads the result: who may send transactions, and which settings apply.
//! [`decisions`] refuses a proposal that a later decision has overtaken.
//! [`code`] stores and prunes the parts of modules, and checks a module for the last approval.
//! [`founding`] makes the changes that a genesis has.

mod access;
mod code;
mod decisions;
pub(crate) mod founding;
pub(crate) mod members;
pub(crate) mod raise;

use crate::application::Execution;
use crate::config::LedgerConfig;
use crate::error::Refused;
use crate::namespace::BlockState;
use members::Epochs;
use quorate_crypto::Verifier;
use quorate_state::tree::Changes;
use quorate_types::roles::LedgerChange;
use quorate_types::{
    AccessRequest, Epoch, FailReason, Governance, LedgerTime, PublicKey, Raise, Refusal, RuleSet, Seq,
    StateKey, TransactionId,
};

/// A failure without output.
fn failed(reason: FailReason) -> Execution {
    Execution::failure(reason, [])
}

/// The context in which a governance transaction executes.
pub(crate) struct GovernanceCall<'a> {
    pub(crate) config: &'a LedgerConfig,
    /// The version of the rules that this block follows.
    pub(crate) active: &'static RuleSet,
    /// The application's name, as given in the genesis. A rules upgrade applies either to this
    /// application or to the ledger itself.
    pub(crate) application: &'a str,
    pub(crate) verifier: &'a dyn Verifier,
    /// The epoch data as of the previous block.
    pub(crate) epochs: &'a Epochs,
    pub(crate) epoch: Epoch,
    pub(crate) height: Seq,
    pub(crate) time: LedgerTime,
    pub(crate) sender: PublicKey,
    pub(crate) id: TransactionId,
}

impl GovernanceCall<'_> {
    pub(crate) fn execute(&self, payload: &[u8], state: &mut BlockState<'_>) -> Execution {
        if let Ok(asked) = Raise::from_payload(payload)
            && let Some(changes) = self.raise(&asked, state)
        {
            return self.conclude(Ok(changes), state);
        }
        if let Ok(changes) = LedgerChange::from_payload(payload) {
            return self.change_access(changes, state);
        }
        if let Ok(AccessRequest::Rotate { new, proof, at_once }) = AccessRequest::from_payload(payload) {
            return self.change_key(new, (&proof, at_once), state);
        }
        // If the payload is a raise (a rules upgrade) whose preconditions failed, it also arrives
        // here. It does not decode as `Governance`, so its result is `Malformed`. That is
        // deliberate: older versions of the program do not know raises and record `Malformed` too,
        // so old and new replicas agree on the result.
        let Ok(asked) = Governance::from_payload(payload) else {
            return failed(FailReason::Malformed);
        };
        let approved = if let Governance::Approve { proposal, .. } = asked { Some(proposal) } else { None };
        match (self.decide(asked, state), approved) {
            // W3: a failed approval could be repeated, and each time all replicas would check the module.
            (Err(refused), Some(proposal)) if refused.concerns_module() => {
                self.apply([(StateKey::AccessProposal(proposal).to_bytes(), None)].into(), state);
                Execution::committed([refused.0])
            }
            (decided, _) => self.conclude(decided, state),
        }
    }

    /// Makes the `decided` changes, or fails the transaction with the refusal's code.
    fn conclude(&self, decided: Result<Changes, Refused>, state: &mut BlockState<'_>) -> Execution {
        match decided {
            Ok(changes) => {
                self.apply(changes, state);
                Execution::Committed { output: Vec::new() }
            }
            Err(Refused(code)) => Execution::failed([code]),
        }
    }

    fn decide(&self, asked: Governance, state: &BlockState<'_>) -> Result<Changes, Refused> {
        match asked {
            Governance::Recover { ready } => Ok(self.recover(&ready, state)?),
            Governance::Propose { change, ready } => {
                self.need_operator(state)?;
                Ok(self.propose(change, ready, state)?)
            }
            Governance::Approve { proposal, ready } => {
                self.need_operator(state)?;
                if let Some(pending) = self.pending_access(&proposal, state) {
                    return self.approve_access(proposal, pending.approvals, state);
                }
                let mut pending = self.pending(&proposal, state)?;
                self.need_new_approval(&pending.approvals, state)?;
                pending.approvals.push(self.sender);
                pending.approvals.sort_unstable();
                Ok(self.advance(proposal, &pending, ready.as_ref(), state)?)
            }
            Governance::Withdraw { proposal } => {
                let (proposer, key) = match self.pending_access(&proposal, state) {
                    Some(pending) => (pending.proposer, StateKey::AccessProposal(proposal)),
                    None => (self.pending(&proposal, state)?.proposer, StateKey::Proposal(proposal)),
                };
                if proposer != self.sender {
                    return Err(Refusal::NotTheProposer.into());
                }
                Ok([(key.to_bytes(), None)].into())
            }
        }
    }

    pub(crate) fn need_operator(&self, state: &BlockState<'_>) -> Result<(), Refusal> {
        let key = StateKey::Operator(self.sender).to_bytes();
        state.get(&key).map(|_| ()).ok_or(Refusal::NotAnOperator)
    }
}
