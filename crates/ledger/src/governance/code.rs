//! Stores and prunes the parts of modules (W1), and checks the module of an approved proposal (W3).

use super::{GovernanceCall, failed};
use crate::application::Execution;
use crate::contracts::checked;
use crate::leaves::prefixed;
use crate::namespace::{BlockState, Namespace};
use crate::versions::ActiveRules;
use quorate_crypto::sha256;
use quorate_types::contracts::{
    ContractChange, ContractKey, ContractRecord, ContractRefusal, Module, PART_BYTES, Pruned, Pruning,
};
use quorate_types::roles::{LedgerChange, PendingChanges, RoleKey};
use quorate_types::{Digest, FailReason, StateKey, governance, rules};
use std::collections::BTreeSet;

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

    /// Removes unused parts. That needs no approval: at worst, an operator must upload a part again, and its
    /// waiting proposal then keeps the part.
    pub(crate) fn prune(&self, Pruning { from }: Pruning, state: &mut BlockState<'_>) -> Execution {
        let Some(most) = self.active.contracts.and_then(|rules| rules.parts_per_pruning) else {
            return failed(FailReason::Malformed);
        };
        if let Err(refusal) = self.need_operator(state) {
            return Execution::failed([refusal.code()]);
        }
        // Finding the used parts reads all contracts and proposals.
        if !state.prunings.insert(self.sender) {
            return Execution::failed([ContractRefusal::TooManyChecks.code()]);
        }
        let used = self.used_parts(state);
        let rules = ActiveRules { ledger: self.active, application: rules::FIRST };
        let mut parts = Namespace::new(state, governance::APP, rules);
        let after = |hash: &Vec<u8>| parts.next_key(&[&hash[..], &[0]].concat());
        // If a read unwinds, the block reports the failure.
        let found = crate::panics::catch(|| {
            let hashes = std::iter::successors(parts.next_key(&from.0), after).take(most + 1);
            Vec::from_iter(hashes.filter_map(|hash| hash.try_into().ok().map(Digest)))
        });
        let found = found.unwrap_or_default();
        let mut pruned = Pruned { parts: 0, next: found.get(most).map(|from| Pruning { from: *from }) };
        for hash in found.iter().take(most).filter(|hash| !used.contains(hash)) {
            parts.delete(&hash.0);
            pruned.parts += 1;
        }
        let changes = parts.into_changes();
        state.merge(changes);
        Execution::committed(pruned.to_bytes())
    }

    /// The parts that a contract or a waiting proposal names. A module that this block has replaced counts,
    /// because it runs until the block ends.
    fn used_parts(&self, state: &BlockState<'_>) -> BTreeSet<Digest> {
        let before = prefixed(state.leaves(), &RoleKey::APPLICATIONS, &[]).map(|(_, leaf)| leaf.clone());
        let records = before.chain(state.prefixed(&RoleKey::APPLICATIONS).into_values().flatten());
        let mut used: BTreeSet<_> = records
            .filter_map(|leaf| ContractRecord::from_bytes(&leaf).ok())
            .flat_map(|one| one.module.parts)
            .collect();
        for leaf in state.prefixed(&StateKey::ACCESS_PROPOSALS).into_values().flatten() {
            let pending = PendingChanges::from_bytes(&leaf).ok().filter(|pending| self.time <= pending.until);
            used.extend(
                pending.iter().filter_map(|one| module_in(&one.changes)).flat_map(|module| &module.parts),
            );
        }
        used
    }

    /// Checks the module that `changes` deploy, if any. This is by far the costliest step of a proposal,
    /// so it comes last, and only with all approvals.
    pub(super) fn check_module(
        &self,
        changes: &[LedgerChange],
        state: &BlockState<'_>,
    ) -> Result<(), ContractRefusal> {
        let Some((module, rules)) = module_in(changes).zip(self.active.contracts) else { return Ok(()) };
        if state.checked_modules.get() >= rules.checks_per_block {
            return Err(ContractRefusal::TooManyChecks);
        }
        state.checked_modules.update(|count| count + 1);
        state.meter.check(module.bytes.into());
        let is_too_new = checked(module, state)?.has_later_imports() && !rules.has_messages;
        if is_too_new { Err(ContractRefusal::BadModule) } else { Ok(()) }
    }
}

fn module_in(changes: &[LedgerChange]) -> Option<&Module> {
    changes.iter().find_map(|change| match change {
        LedgerChange::Contract(ContractChange::Deploy { module, .. }) => Some(module),
        _ => None,
    })
}
