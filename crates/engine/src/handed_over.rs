//! Decides which of the requests that members hand over a primary takes (C2).
//!
//! The primary owes a request to a member whose state or clock may be ahead. So it refuses only what that member
//! drops too, once it has executed the same blocks. But a number above its session's window stays unused, and
//! a faulty member could fill blocks with it again and again. No correct member's request ends that way, since
//! a window only moves up.

use quorate_crypto::HashedTransaction;
use quorate_ledger::{Admission, AdmissionControl, SealedBlock};
use quorate_types::{ReplicaId, TransactionId, TransactionResult, VoidReason, Wall};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(crate) struct HandedOver {
    /// The waiting requests of each member that a client could not have submitted here.
    doubtful: BTreeMap<ReplicaId, BTreeSet<TransactionId>>,
    /// The members whose requests must pass a client's checks.
    distrusted: BTreeSet<ReplicaId>,
}

impl HandedOver {
    /// If the primary takes `request`, returns what a client's checks say of it.
    pub(crate) fn takes(
        &self,
        member: ReplicaId,
        request: &HashedTransaction,
        admission: &AdmissionControl,
        now: Wall,
    ) -> Option<Admission> {
        let asked = &request.signed().transaction;
        let verdict = admission.check(asked, now);
        let is_owed = || !self.distrusted.contains(&member) && admission.may_still_execute(asked, now);
        (verdict == Admission::Ok || is_owed()).then_some(verdict)
    }

    pub(crate) fn doubt(&mut self, member: ReplicaId, requests: impl Iterator<Item = TransactionId>) {
        self.doubtful.entry(member).or_default().extend(requests);
    }

    /// Returns the members that `block` shows to be faulty, and forgets the requests that no longer wait.
    pub(crate) fn judge(
        &mut self,
        block: &SealedBlock,
        waits: impl Fn(&TransactionId) -> bool,
    ) -> Vec<ReplicaId> {
        let mut faulty = Vec::new();
        self.doubtful.retain(|member, requests| {
            let is_void = |result: &TransactionResult| {
                matches!(result, TransactionResult::Void { reason: VoidReason::NumberAboveWindow })
            };
            if block.transactions().any(|(id, _, result)| is_void(result) && requests.contains(&id))
                && self.distrusted.insert(*member)
            {
                faulty.push(*member);
            }
            requests.retain(&waits);
            !requests.is_empty()
        });
        faulty
    }
}
