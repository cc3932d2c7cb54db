//! Reports what a replica is waiting for, so that operators can find out why a ledger has stalled.

use crate::diagnostics::two_results::TwoResults;
use crate::normal::slot::Vote;
use crate::replica::Replica;
use crate::timers::Timer;
use quorate_crypto::Signer;
use quorate_types::{Monotonic, ReplicaId, Seq, Suspicion, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// A replica's own report of what it is waiting for. Several fields list members. These are the
/// members whose message has already arrived, so the replica is waiting for members that are not
/// listed. Being listed does not mean that a member is correct.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// How many votes are needed to commit a slot.
    pub quorum: usize,
    /// The number of requests in the pool. The next field, `oldest`, is the longest time that any
    /// of them has been waiting to be proposed.
    pub requests: usize,
    pub oldest: Option<Duration>,
    /// The progress of the next slot to execute. `None` if the replica is idle, with no requests or
    /// proposals pending.
    pub slot: Option<SlotWait>,
    pub view_change: Option<ViewChangeWait>,
    /// The members that have answered the HELLO message that this replica sent at startup. Becomes
    /// `None` once enough members have answered (D6).
    pub hello: Option<Vec<ReplicaId>>,
    /// The checkpoint that must become stable before the window can move, and the members that have
    /// signed that checkpoint. Set only while the window is full (K2).
    pub checkpoint: Option<(Seq, Vec<ReplicaId>)>,
    /// The lowest executed block without a certificate, and the members that have attested it.
    pub certificate: Option<(Seq, Vec<ReplicaId>)>,
    /// Set if replicas executed the same block and got different results (K4). Describes the lowest
    /// such block that has no certificate.
    pub two_results: Option<TwoResults>,
    /// The first block that this replica has not executed. `None` unless it is catching up (T1).
    pub fetching: Option<Seq>,
    /// The members that suspect the current view, each with its reason. The list may include this
    /// replica itself.
    pub suspicions: Vec<(ReplicaId, Suspicion)>,
    /// The running timers, each with its remaining time. When one expires, the replica stops
    /// waiting and takes the action that [`WaitTimer`] describes.
    pub timers: Vec<(WaitTimer, Duration)>,
}

/// A slot's progress towards execution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotWait {
    pub seq: Seq,
    pub step: SlotStep,
    /// The members from which the replica has received a vote for `step`.
    pub by: Vec<ReplicaId>,
}

/// The step that a slot is waiting for. The variants are listed in protocol order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SlotStep {
    /// The PRE-PREPARE of the primary.
    Proposal,
    /// The batch itself. So far the replica knows only the batch's digest.
    Batch,
    /// PREPAREs of q−1 backups (N5).
    Prepares,
    /// COMMITs of q members (N7).
    Commits,
    /// Execution at this replica.
    Execution,
}

/// The progress of a view change, while the replica waits for the NEW-VIEW.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewChangeWait {
    pub view: View,
    /// The member that must send the NEW-VIEW.
    pub primary: ReplicaId,
    /// The members that have sent a VIEW-CHANGE for this view or a later one.
    pub by: Vec<ReplicaId>,
    /// Whether the replica has the NEW-VIEW but still lacks some of the VIEW-CHANGEs named in it.
    pub opened: bool,
}

/// A timer that limits how long the replica waits. Each variant says what the replica does when the
/// timer expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum WaitTimer {
    /// The replica suspects the primary (V10).
    Request,
    /// The replica suspects the primary of being slow (V12).
    Order,
    /// The replica suspects the view that it waits for (V6).
    NewView,
    /// The replica asks for blocks again (T1).
    Fetch,
}

impl<S: Signer> Replica<S> {
    /// What this replica waits for at the time `now`.
    pub fn waits(&self, now: Monotonic) -> Waits {
        let since = self.flow.pool.oldest_ready().map(|since| now.since(since));
        Waits {
            quorum: self.quorums().strong(),
            requests: self.flow.pool.len(),
            oldest: since,
            slot: self.slot_wait(),
            view_change: self.view_change_wait(),
            hello: self.hello_wait(),
            checkpoint: self.checkpoint_wait(),
            certificate: self.certificate_wait(),
            two_results: self.two_results(),
            fetching: self.catching_up.then(|| self.progress.executed().next()),
            suspicions: self.known_suspicions(),
            timers: self.waiting_timers(now),
        }
    }

    fn slot_wait(&self) -> Option<SlotWait> {
        let seq = self.progress.executed().next();
        let wait = |step, by| Some(SlotWait { seq, step, by });
        if self.progress.executed() < self.progress.committed() {
            return wait(SlotStep::Execution, Vec::new());
        }
        // A block can be due even without requests, for example because a key expires (K6).
        // `obligation` holds the time at which such a block is due, which may still lie in the
        // future. The request timer starts at that time, so a running timer shows that the replica
        // already expects a proposal.
        let obliged = self.obligation.is_some() && self.timers.is_set(Timer::Request);
        let expected = self.flow.pool.len() > 0 || self.facts().highest_proposed() >= seq || obliged;
        let Some(slot) = self.slots.get(&seq) else {
            return if expected { wait(SlotStep::Proposal, Vec::new()) } else { None };
        };
        if slot.missing_batch(self.view.number(), self.quorums().strong()).is_some() {
            return wait(SlotStep::Batch, Vec::new());
        }
        let Some(proposed) = slot.pre_prepares.iter().find(|proposed| proposed.view == self.view.number())
        else {
            return if expected { wait(SlotStep::Proposal, Vec::new()) } else { None };
        };
        let of = |votes: &BTreeMap<ReplicaId, Vote>| -> Vec<ReplicaId> {
            let same = votes
                .iter()
                .filter(|(_, vote)| vote.view == self.view.number() && vote.digest == proposed.digest);
            same.map(|(member, _)| *member).collect()
        };
        let prepared =
            slot.prepared.as_ref().is_some_and(|certificate| certificate.view == self.view.number());
        if prepared {
            wait(SlotStep::Commits, of(&slot.commits))
        } else {
            wait(SlotStep::Prepares, of(&slot.prepares))
        }
    }

    fn view_change_wait(&self) -> Option<ViewChangeWait> {
        if self.view.is_active() {
            return None;
        }
        let held = self
            .view
            .view_changes()
            .iter()
            .filter(|(_, view_change)| view_change.view() >= self.view.number());
        Some(ViewChangeWait {
            view: self.view.number(),
            primary: self.primary(),
            by: held.map(|(member, _)| *member).collect(),
            opened: self
                .view
                .pending_new_view()
                .is_some_and(|new_view| new_view.view() == self.view.number()),
        })
    }

    fn hello_wait(&self) -> Option<Vec<ReplicaId>> {
        (!self.handshake.complete && !self.learner).then(|| self.handshake.answered().collect())
    }

    fn checkpoint_wait(&self) -> Option<(Seq, Vec<ReplicaId>)> {
        if self.progress.committed() < self.facts().window_end() {
            return None;
        }
        // Report the highest checkpoint that any member has signed. The window moves furthest if
        // that checkpoint becomes stable.
        let signed = self.checkpoints.tallies.last_key_value();
        let none = || (self.progress.committed(), Vec::new());
        Some(signed.map_or_else(none, |(seq, tally)| (*seq, tally.keys().copied().collect())))
    }

    fn certificate_wait(&self) -> Option<(Seq, Vec<ReplicaId>)> {
        let seq = self.attestations.proven().next();
        let by = || self.attestations.tallies.get(&seq).into_iter().flat_map(|tally| tally.keys().copied());
        (seq <= self.progress.executed()).then(|| (seq, by().collect()))
    }

    fn known_suspicions(&self) -> Vec<(ReplicaId, Suspicion)> {
        let own = self.suspicion().map(|suspicion| (self.me(), suspicion));
        self.peers.suspicions(self.view.number()).chain(own).collect()
    }

    fn waiting_timers(&self, now: Monotonic) -> Vec<(WaitTimer, Duration)> {
        let left = |(name, timer)| Some((name, self.timers.at(timer)?.since(now)));
        [
            (WaitTimer::Request, Timer::Request),
            (WaitTimer::Order, Timer::Order),
            (WaitTimer::NewView, Timer::NewView),
            (WaitTimer::Fetch, Timer::Fetch),
        ]
        .into_iter()
        .filter_map(left)
        .collect()
    }
}

#[cfg(test)]
mod tests;
