//! Finds the transactions whose bytes their sender may not put into a block (A20).

use super::AdmissionControl;
use crate::apps::kv::{first_forbidden, operations_in};
use crate::coord;
use crate::governance::raise::declares_everyone;
use crate::leaves::Lookup;
use crate::roles::ClientRights;
use quorate_types::contracts::{Pruning, part_in};
use quorate_types::coord::{Code, Head, Outcome, Output, decode_bundle};
use quorate_types::roles::{BUILT_IN, KeyRange, LedgerChange, NO_CALL_OUTPUT, Rights, RoleKey};
use quorate_types::{
    AccessRequest, Epoch, FailReason, Governance, OperationOutput, Operations, Raise, Refusal, StateKey,
    Transaction, TransactionResult, governance, operation, raise,
};
use std::collections::BTreeSet;

impl AdmissionControl {
    /// The failure with which a gateway refuses `transaction` if its sender lacks a right that it needs. That
    /// is the result which the next block would record, except for a bundle of `coord`.
    ///
    /// A payload that does not decode needs the right to write everything in its application, and nobody may
    /// write to an application that does not exist. Do not apply this check to forwarded transactions: the
    /// member that waits for one would suspect the primary.
    pub fn forbids(&self, transaction: &Transaction) -> Option<TransactionResult> {
        let Transaction { sender, app, payload, .. } = transaction;
        if app == governance::APP {
            let is_operator = self.leaves.leaf(&StateKey::Operator(*sender)).is_some();
            return if is_operator { None } else { self.forbidden_change(payload) };
        }
        let mut is_coord = false;
        if *app != self.config.application {
            let Some(added) = self.leaves.at(&RoleKey::Application(app).to_bytes()) else {
                // Clients use up a number in this way on every ledger (C3).
                let cancels = app == operation::APP && *payload == Operations::default().to_payload();
                return (!cancels).then(|| failed(FailReason::Malformed, 0, Vec::new()));
            };
            is_coord = app == quorate_types::coord::APP && *added == *BUILT_IN;
        }
        let rights = self.roles.limited_rights(&self.leaves, sender, app)?;
        if rights.may(Rights::ReadWrite, &KeyRange::ALL) {
            None
        } else if app == operation::APP {
            self.forbidden_operations(payload, &rights)
        } else if is_coord {
            forbidden_bundle(payload, rights)
        } else {
            (!rights.may_call()).then(|| failed(FailReason::Application, 0, NO_CALL_OUTPUT.to_vec()))
        }
    }

    /// Judges a payload for `members` from a key that is no operator's. Such a key may replace itself, withdraw a
    /// proposal from its time as an operator, and deliver what operators or members have signed.
    fn forbidden_change(&self, payload: &[u8]) -> Option<TransactionResult> {
        let needs_operator = part_in(payload).is_some()
            || Pruning::from_payload(payload).is_some()
            || LedgerChange::from_payload(payload).is_ok()
            || matches!(
                Governance::from_payload(payload),
                Ok(Governance::Propose { .. } | Governance::Approve { .. })
            );
        if needs_operator {
            return Some(failed(FailReason::Application, 0, vec![Refusal::NotAnOperator.code()]));
        }
        let is_allowed = Raise::from_payload(payload).is_ok_and(|asked| self.names_only_signers(&asked))
            || AccessRequest::from_payload(payload).is_ok()
            || Governance::from_payload(payload).is_ok();
        (!is_allowed).then(|| failed(FailReason::Malformed, 0, Vec::new()))
    }

    /// Whether `asked` names an application of this ledger, operators and the newest members, each once. Its lists
    /// would otherwise have room for anything.
    fn names_only_signers(&self, asked: &Raise) -> bool {
        let epochs = std::iter::successors(Some(Epoch::ZERO), |epoch| Some(epoch.next()));
        let newest =
            epochs.take_while(|epoch| self.leaves.leaf(&StateKey::MemberSet(*epoch)).is_some()).last();
        let members = newest.and_then(|epoch| self.member_set(epoch));
        let approvers = BTreeSet::from_iter(asked.approvals.iter().map(|approval| approval.key));
        [raise::LEDGER, &self.config.application].contains(&asked.target.application.as_str())
            && approvers.len() == asked.approvals.len()
            && approvers.iter().all(|key| self.leaves.leaf(&StateKey::Operator(*key)).is_some())
            && members.is_some_and(|members| declares_everyone(&members, &asked.declarations))
    }

    fn forbidden_operations(&self, payload: &[u8], rights: &ClientRights<'_>) -> Option<TransactionResult> {
        let (reason, index) = match operations_in(payload, self.active()) {
            Some(Operations(operations)) => (FailReason::Application, first_forbidden(&operations, rights)?),
            None => (FailReason::Malformed, 0),
        };
        Some(failed(reason, index, OperationOutput::list_to_bytes(&[])))
    }
}

/// A block would skip only the forbidden requests, but store them. So the whole bundle fails, and its output says
/// which requests may be sent again.
fn forbidden_bundle(payload: &[u8], rights: ClientRights<'_>) -> Option<TransactionResult> {
    let Ok(requests) = decode_bundle(payload) else {
        return Some(failed(FailReason::Malformed, 0, Vec::new()));
    };
    let forbidden = coord::forbidden(&requests, rights);
    let first = forbidden.iter().position(|is_forbidden| *is_forbidden)?;
    let outcome =
        |is_forbidden| Outcome { code: if is_forbidden { Code::Denied } else { Code::Short }, revision: 0 };
    let output = Output { head: Head::EMPTY, outcomes: forbidden.into_iter().map(outcome).collect() };
    Some(failed(FailReason::Application, first, output.to_bytes()))
}

fn failed(reason: FailReason, operation: usize, output: Vec<u8>) -> TransactionResult {
    TransactionResult::Failed { reason, operation: u32::try_from(operation).unwrap_or(u32::MAX), output }
}
