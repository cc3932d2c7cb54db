//! Decides which messages the network delivers during a Twins test. Such a test imitates a
//! Byzantine member by running two replicas with the same key. A script says how the network is
//! partitioned in each view.

use crate::partitions::Partition;
use quorate_types::{Message, ReplicaId, Seq, SignedStatement, Statement, StatementKind, View};
use std::collections::{BTreeMap, BTreeSet};

/// The number of phases in a view. The first phase covers proposals and NEW-VIEWs, the second
/// PREPAREs, and the third COMMITs. A script can partition the network differently in each phase.
pub(crate) const PHASES: usize = 3;
const PROPOSAL: usize = 0;
const PREPARE: usize = 1;
const COMMIT: usize = 2;

/// A running script. It lists how the network is partitioned in each phase of each view, and tracks
/// which view the run has reached.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    views: Vec<Vec<Partition>>,
    twinned: Vec<ReplicaId>,
    members: u16,
    /// Once a view has lasted this many microseconds, the network lets VIEW-CHANGEs cross
    /// partitions, so that the view can end. See [`Script::delivers`].
    view_limit: u64,
    /// The highest view that became active at any process. `since` is the time at which that view
    /// became active.
    pub(crate) view: View,
    since: u64,
    /// Whether all partitions have been lifted. The run may lift them before it has passed through
    /// all views of the script.
    over: bool,
    /// Statements that correct members received from twinned members (members that run as two
    /// replicas with the same key). For each combination of signer, kind, view and slot, the map
    /// keeps the first statement that arrived.
    heard: BTreeMap<(ReplicaId, StatementKind, View, Seq), Statement>,
    /// The keys in `heard` for which correct members have received two conflicting votes.
    conflicts: BTreeSet<(ReplicaId, StatementKind, View, Seq)>,
}

impl Script {
    pub(crate) fn new(
        views: &[Vec<Partition>],
        (members, twinned): (u16, &[ReplicaId]),
        (now, view_limit): (u64, u64),
    ) -> Self {
        Self {
            views: views.to_vec(),
            twinned: twinned.to_vec(),
            members,
            view_limit,
            view: View::ZERO,
            since: now,
            over: false,
            heard: BTreeMap::new(),
            conflicts: BTreeSet::new(),
        }
    }

    /// Records that a view became active at some process.
    pub(crate) fn entered(&mut self, now: u64, view: View) {
        if view > self.view {
            (self.view, self.since) = (view, now);
        }
    }

    /// Heals the network.
    pub(crate) fn heal(&mut self) {
        self.over = true;
    }

    /// Whether the script has ended, so that all messages are delivered.
    pub(crate) fn is_over(&self) -> bool {
        self.over || self.partition(self.view, PROPOSAL).is_none()
    }

    fn partition(&self, view: View, phase: usize) -> Option<&Partition> {
        self.views.get(usize::try_from(view.get()).ok()?)?.get(phase)
    }

    /// Whether the network delivers `message` if it is sent at `now`.
    ///
    /// The script partitions the network separately for each phase of a view, but two kinds of
    /// message belong to no phase. A VIEW-CHANGE is treated like a proposal of the view that it
    /// asks for. A message that names no view is treated like a proposal of the current view. Once
    /// the current view has lasted for `view_limit`, the network always delivers these two kinds.
    /// Without this exception, most scripts would never leave their first view.
    pub(crate) fn delivers(&self, now: u64, (from, to): (ReplicaId, ReplicaId), message: &Message) -> bool {
        if self.is_over() {
            return true;
        }
        let late = now > self.since + self.view_limit;
        let (view, phase) = match place(message) {
            Some(place) => place,
            None if late => return true,
            None => match message {
                Message::ViewChange(view_change) => (view_change.view(), PROPOSAL),
                _ => (self.view, PROPOSAL),
            },
        };
        self.partition(view, phase).is_none_or(|partition| partition.joins(from, to))
    }

    /// Records a delivered message, in order to detect conflicting statements from a twinned
    /// member.
    pub(crate) fn arrives(&mut self, to: ReplicaId, message: &Message) {
        let Some(signed) = own(message) else { return };
        let (Some(view), Some(seq)) = (signed.statement.view(), signed.statement.seq()) else { return };
        let correct = to.get() < self.members && !self.twinned.contains(&to);
        if !correct || !self.twinned.contains(&signed.signer) {
            return;
        }
        let place = (signed.signer, signed.statement.kind(), view, seq);
        let first = self.heard.entry(place).or_insert_with(|| signed.statement.clone());
        if *first != signed.statement {
            self.conflicts.insert(place);
        }
    }

    /// How often correct members received conflicting votes from a twinned member for the same view
    /// and slot. The two votes may have reached different members.
    pub(crate) fn conflicts(&self) -> usize {
        self.conflicts.len()
    }
}

fn own(message: &Message) -> Option<&SignedStatement> {
    match message {
        Message::Vote(signed) => Some(signed),
        Message::Proposal(proposal) => Some(&proposal.pre_prepare),
        _ => None,
    }
}

/// The view and the phase that a message belongs to, if any.
fn place(message: &Message) -> Option<(View, usize)> {
    match message {
        Message::Proposal(proposal) => Some((proposal.pre_prepare.statement.view()?, PROPOSAL)),
        Message::NewView(new_view) => Some((new_view.view(), PROPOSAL)),
        Message::CommitCertificate(certificate) => Some((certificate.view, COMMIT)),
        Message::Vote(signed) => match signed.statement {
            Statement::Prepare { view, .. } => Some((view, PREPARE)),
            Statement::Commit { view, .. } => Some((view, COMMIT)),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests;
