//! Decides which forwarded requests a primary takes (C2).
//!
//! The primary owes a request to a member whose state or clock may be ahead. So it refuses only what that member
//! drops too, once it has executed the same blocks.

use quorate_crypto::{CheckedMessage, HashedTransaction, Verified};
use quorate_ledger::{Admission, AdmissionControl, ExecutedBlock};
use quorate_types::{ReplicaId, Wall};
use std::collections::{BTreeMap, VecDeque};

/// How many bytes of one member's forwarded requests may wait for their senders' registration. The oldest go
/// first.
const EARLY_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct EarlyRequests {
    /// Each member's requests from unknown senders, with their size. That member may have executed their registration.
    early: BTreeMap<ReplicaId, (usize, VecDeque<Verified<CheckedMessage>>)>,
}

fn size(forward: &CheckedMessage) -> usize {
    let CheckedMessage::Forward(requests) = forward else { return 0 };
    requests.iter().map(|one| one.signed().size()).sum()
}

/// Whether a replica takes a forwarded `request`. Unless it `leads`, it will time the request like a client's.
pub(crate) fn takes(
    leads: bool,
    request: &HashedTransaction,
    admission: &AdmissionControl,
    now: Wall,
) -> bool {
    let asked = &request.signed().transaction;
    admission.check(asked, now) == Admission::Ok || (leads && admission.may_still_execute(asked, now))
}

impl EarlyRequests {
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
}
