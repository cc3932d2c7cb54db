//! Stores the parts of modules (W1), and checks the module of an approved proposal (W3).

use super::{GovernanceCall, failed};
use crate::application::Execution;
use crate::contracts::checked;
use crate::namespace::BlockState;
use quorate_crypto::sha256;
use quorate_types::FailReason;
use quorate_types::contracts::{ContractChange, ContractKey, ContractRefusal, PART_BYTES};
use quorate_types::roles::LedgerChange;

impl GovernanceCall<'_> {
    /// Stores `part` under its hash. Also returns what that costs the operator's budget.
    pub(crate) fn upload(&self, part: &[u8], state: &mut BlockState<'_>) -> (Execution, usize) {
        let Some(roles) = self.active.contracts.and(self.active.roles).filter(|_| !part.is_empty()) else {
            return (failed(FailReason::Malformed), 0);
        };
        if part.len() > PART_BYTES {
            return (failed(FailReason::LimitExceeded), 0);
        }
        if let Err(refusal) = self.need_operator(state) {
            return (Execution::failed([refusal.code()]), 0);
        }
        let hash = sha256(part);
        state.set(ContractKey::Part(hash).to_bytes(), Some(part.to_vec()));
        (Execution::committed([]), hash.0.len() + part.len() + roles.leaf_cost)
    }

    /// Checks the module that `changes` deploy, if any. This is by far the costliest step of a proposal,
    /// so it comes last, and only with all approvals.
    pub(super) fn check_module(
        &self,
        changes: &[LedgerChange],
        state: &BlockState<'_>,
    ) -> Result<(), ContractRefusal> {
        let module = changes.iter().find_map(|change| match change {
            LedgerChange::Contract(ContractChange::Deploy { module, .. }) => Some(module),
            _ => None,
        });
        let Some((module, rules)) = module.zip(self.active.contracts) else { return Ok(()) };
        if state.checked_modules.get() >= rules.checks_per_block {
            return Err(ContractRefusal::TooManyChecks);
        }
        state.checked_modules.update(|count| count + 1);
        checked(module, state).map(drop)
    }
}
