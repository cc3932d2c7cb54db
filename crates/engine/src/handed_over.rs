//! Decides which of the requests that members hand over a primary takes (C2).
//!
//! The primary owes a request to a member whose state or clock may be ahead. So it refuses only what that member
//! drops too, once it has executed the same blocks. But a number above its session's window stays unused, and
//! a faulty member could fill blocks with it again and again. No correct member's request ends that way, since
//! a window only moves up until an eviction, and admission foresees that.

use quorate_crypto::{CheckedMessage, HashedTransaction, Verified};
use quorate_ledger::{Admission, AdmissionControl, ExecutedBlock, SealedBlock};
use quorate_types::{ReplicaId, TransactionId, TransactionResult, VoidReason, Wall};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How much of one member's handovers may wait for their senders' registration. The oldest go first.
const EARLY_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct HandedOver {
    /// The waiting requests of each member that a client could not have submitted here.
    doubtful: BTreeMap<ReplicaId, BTreeSet<TransactionId>>,
    /// The members whose requests must pass a client's checks.
    distrusted: BTreeSet<ReplicaId>,
    /// Each member's requests from unknown senders, with their size. That member may have executed their registration.
    early: BTreeMap<ReplicaId, (usize, VecDeque<Verified<CheckedMessage>>)>,
}

fn size(forward: &CheckedMessage) -> usize {
    let CheckedMessage::Forward(requests) = forward else { return 0 };
    requests.iter().map(|one| one.signed().size()).sum()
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

    /// Keeps the requests in `forward` whose senders are unknown here.
    pub(crate) fn keep_early(
        &mut self,
        member: ReplicaId,
        forward: &Verified<CheckedMessage>,
        admission: &AdmissionControl,
    ) {
        let is_early = |one: &HashedTransaction| !admission.may_send(&one.signed().transaction.sender);
        if !matches!(&**forward, CheckedMessage::Forward(requests) if requests.iter().any(is_early)) {
            return;
        }
        let early = forward.clone().retain_transactions(is_early);
        let (bytes, kept) = self.early.entry(member).or_default();
        *bytes += size(&early);
        kept.push_back(early);
        while *bytes > EARLY_BYTES {
            *bytes -= kept.pop_front().map_or(*bytes, |oldest| size(&oldest));
        }
    }

    /// Returns all that [`Self::keep_early`] has kept, if `block` may have registered a sender.
    pub(crate) fn take_early(&mut self, block: &ExecutedBlock) -> Vec<(ReplicaId, Verified<CheckedMessage>)> {
        if self.early.is_empty() || !AdmissionControl::changes_senders(block) {
            return Vec::new();
        }
        let all = std::mem::take(&mut self.early).into_iter();
        all.flat_map(|(member, (_, kept))| kept.into_iter().map(move |forward| (member, forward))).collect()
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
