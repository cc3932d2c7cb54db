//! Answers the FETCHes of peers, within a budget of bytes for each peer (V8, V9, T1, R1).

use crate::flow::copies::STATEMENT_BYTES;
use crate::outbox::{Effect, Outbox};
use crate::recovery::repair::{held_for, without};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{Digest, Fetch, Message, NewView, Now, ReplicaId, Statement, limits};
use std::sync::Arc;
use std::time::Duration;

const BUDGET_INTERVAL: Duration = Duration::from_millis(100);

/// The approximate size of a NEW-VIEW with its VIEW-CHANGEs, in bytes.
fn size_of(new_view: &NewView) -> usize {
    let certificates = new_view.view_changes.iter().flat_map(|view_change| &view_change.prepared);
    let signatures: usize = certificates.map(|certificate| 1 + certificate.prepares.len()).sum();
    STATEMENT_BYTES * (1 + new_view.proposals.len() + new_view.view_changes.len() + signatures)
}

impl<S: Signer> Replica<S> {
    /// V8, V9, T1: answers a peer's FETCH, unless that peer has used up its budget of response
    /// bytes (R1).
    pub(crate) fn on_fetch(&mut self, now: Now, from: ReplicaId, fetch: &Fetch, out: &mut Outbox) -> Verdict {
        let found = match fetch {
            Fetch::Batch { seq, digest } => {
                let batch = self.slots.get(seq).and_then(|slot| slot.batches.get(digest));
                batch.map(|batch| (batch.batch().size(), Message::Batch(batch.batch().clone())))
            }
            Fetch::ViewChange { sender, digest } => {
                let answer = self.fetched_new_view(from, (*sender, *digest));
                answer.map(|answer| (size_of(&answer), Message::NewView(answer)))
            }
            Fetch::Blocks { from: first } => {
                // The size of the answer is not known here, because the block store builds the
                // answer. Most answers are far smaller than `limits::FETCH_BYTES`, so charge the
                // peer's budget only a quarter of that limit.
                if !self.may_give(now, from, limits::FETCH_BYTES / 4) {
                    return Verdict::Ignored(Ignored::OverBudget);
                }
                out.push(Effect::SupplyBlocks { to: from, from: *first });
                return Verdict::Accepted;
            }
            Fetch::StateParts { .. } | Fetch::StateLeaves { .. } | Fetch::StateSlice { .. } => {
                return self.supply_state(now, from, fetch.clone(), out);
            }
        };
        let Some((bytes, message)) = found else { return Verdict::Ignored(Ignored::Unasked) };
        if !self.may_give(now, from, bytes) {
            return Verdict::Ignored(Ignored::OverBudget);
        }
        if self.flow.copies().admits(from, &message, now.monotonic, out) {
            out.send(from, message);
        } else if let Some((_, given)) = self.peers.fetched.get_mut(&from) {
            *given -= bytes;
        }
        Verdict::Accepted
    }

    /// T2: sends peer `to` the requested part of the state. If the peer's byte budget is used up,
    /// defers the request until the budget is refilled. Dropping the request would make the peer
    /// wait for a timeout whenever its budget ran out.
    fn supply_state(&mut self, now: Now, to: ReplicaId, fetch: Fetch, out: &mut Outbox) -> Verdict {
        if self.may_give(now, to, limits::STATE_PART_BYTES) {
            out.push(Effect::SupplyState { to, fetch });
            return Verdict::Accepted;
        }
        let deferred = self.peers.deferred.entry(to).or_default();
        if deferred.len() > limits::MAX_PARALLEL_PARTS {
            return Verdict::Ignored(Ignored::OverBudget);
        }
        deferred.push(fetch);
        let began = self.peers.fetched.get(&to).map_or(now.monotonic, |(began, _)| *began);
        self.timers.set_no_later(Timer::Supply, began.plus(BUDGET_INTERVAL));
        Verdict::Accepted
    }

    pub(crate) fn on_supply_timer(&mut self, now: Now, out: &mut Outbox) {
        for (to, deferred) in std::mem::take(&mut self.peers.deferred) {
            for fetch in deferred {
                let _ = self.supply_state(now, to, fetch, out);
            }
        }
    }

    /// R1: whether the peer `to` may get another answer. A small FETCH can trigger a large answer,
    /// so each peer gets a limited number of bytes per `BUDGET_INTERVAL`. At least one answer is
    /// allowed in every interval.
    fn may_give(&mut self, now: Now, to: ReplicaId, bytes: usize) -> bool {
        let given = self.peers.fetched.entry(to).or_insert((now.monotonic, 0));
        if now.monotonic.since(given.0) >= BUDGET_INTERVAL {
            *given = (now.monotonic, 0);
        }
        if given.1 >= self.config.tuning.repair_bytes {
            hit("a FETCH is over budget");
            return false;
        }
        given.1 = given.1.saturating_add(bytes);
        true
    }

    /// V8: the NEW-VIEW that names `named`, with the VIEW-CHANGEs that the STATUS of peer `to` lacks.
    fn fetched_new_view(&self, to: ReplicaId, named: (ReplicaId, Digest)) -> Option<Arc<NewView>> {
        let accepted = self.view.new_view()?;
        let Statement::NewView { chosen, .. } = &accepted.statement.statement else { return None };
        let held = self.peers.status.get(&to).map_or(0, |status| held_for(accepted, status));
        chosen.contains(&named).then(|| without(accepted, held))
    }
}
