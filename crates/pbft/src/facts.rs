//! What [`crate::flow`] and [`crate::monitor`] may read of a replica. It has no signer and no log, and nothing in it
//! can be changed.

use crate::config::Config;
use crate::normal::attestation::Attestations;
use crate::normal::slot::Slot;
use crate::peers::Peers;
use crate::progress::Progress;
use crate::view::view_state::ViewState;
use quorate_types::{LedgerTime, Now, ReplicaId, Seq, Statement, limits};
use std::collections::BTreeMap;

/// The fields have the meanings of those in [`crate::Replica`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts<'r> {
    pub(crate) config: &'r Config,
    pub(crate) view: &'r ViewState,
    pub(crate) progress: &'r Progress,
    pub(crate) slots: &'r BTreeMap<Seq, Slot>,
    pub(crate) attestations: &'r Attestations,
    pub(crate) peers: &'r Peers,
    pub(crate) obligation: Option<LedgerTime>,
    pub(crate) closes: Option<Seq>,
    pub(crate) next_proposal: Seq,
    pub(crate) can_vote: bool,
    pub(crate) catching_up: bool,
    pub(crate) halted: bool,
    pub(crate) is_pair: bool,
}

/// The [`Facts`] of a replica. Unlike a method, this leaves the other fields free to change.
macro_rules! facts {
    ($replica:expr) => {
        crate::facts::Facts {
            config: &$replica.config,
            view: &$replica.view,
            progress: &$replica.progress,
            slots: &$replica.slots,
            attestations: &$replica.attestations,
            peers: &$replica.peers,
            obligation: $replica.obligation,
            closes: $replica.closes,
            next_proposal: $replica.next_proposal,
            can_vote: $replica.can_vote(),
            catching_up: $replica.catching_up,
            halted: $replica.halted,
            is_pair: $replica.role.is_pair(),
        }
    };
}

pub(crate) use facts;

impl Facts<'_> {
    pub(crate) fn n(&self) -> u16 {
        self.config.members.count()
    }

    pub(crate) fn primary(&self) -> ReplicaId {
        self.config.members.primary(self.view.number())
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.primary() == self.config.me
    }

    /// The highest slot in which this replica votes.
    pub(crate) fn window_end(&self) -> Seq {
        let end = self.progress.stable_checkpoint().plus(self.config.parameters.window);
        self.closes.map_or(end, |last| last.min(end))
    }

    /// The highest slot that has a proposal or has been executed.
    pub(crate) fn highest_proposed(&self) -> Seq {
        let proposed = self.slots.iter().rev().find(|(_, slot)| !slot.pre_prepares.is_empty());
        proposed.map_or(self.progress.executed(), |(seq, _)| (*seq).max(self.progress.executed()))
    }

    /// C6: the last block that a quorum is known to have executed.
    pub(crate) fn done(&self) -> Seq {
        self.attestations.agreed.max(self.attestations.proven()).max(self.progress.stable_checkpoint())
    }

    /// The number of proposals that are not committed yet.
    pub(crate) fn uncommitted_proposals(&self) -> u64 {
        let first = self.progress.committed().next();
        let uncommitted = self
            .slots
            .range(first..self.next_proposal.max(first))
            .filter(|(_, slot)| slot.committed.is_none());
        uncommitted.count() as u64
    }

    /// Whether this replica's clock or the last block's timestamp has reached `time`. The timestamp
    /// can be ahead of the clock (N11).
    pub(crate) fn is_due(&self, time: LedgerTime, now: Now) -> bool {
        time <= self.progress.ledger_time().max(LedgerTime(now.wall.0))
    }

    pub(crate) fn surely_past(&self, now: Now) -> LedgerTime {
        let by_clock = LedgerTime(now.wall.0).minus_millis(2 * self.config.parameters.max_clock_skew_ms);
        self.progress.ledger_time().max(by_clock)
    }

    /// V8: whether the current view's NEW-VIEW re-proposed slot `seq`. Such a batch comes from an
    /// earlier view, so the replica skips the usual check of the batch's timestamp against its own
    /// clock.
    pub(crate) fn is_reproposed(&self, seq: Seq) -> bool {
        let Some(new_view) = self.view.new_view() else { return false };
        let Statement::NewView { view, min, proposals, .. } = &new_view.statement.statement else {
            return false;
        };
        *view == self.view.number() && seq > *min && seq <= min.plus(proposals.len() as u64)
    }

    /// Whether the window is full, so that no primary could propose before the next checkpoint
    /// (V10, F15).
    pub(crate) fn window_waits(&self) -> bool {
        self.progress.committed() >= self.window_end()
    }

    pub(crate) fn is_before_block_1(&self) -> bool {
        self.progress.executed() == Seq::ZERO
    }

    /// Whether the queue of committed slots that await execution is full. The queue is limited
    /// because slots would otherwise pile up in a replica with a slow disk. While the queue is
    /// full, newly committed slots wait outside it. The stable checkpoint may meanwhile move past a
    /// waiting slot. The replica then fetches that slot's certified block later (N9).
    pub(crate) fn execution_is_full(&self) -> bool {
        let most = self.config.parameters.window.max(2 * limits::FETCH_BLOCKS as u64);
        self.progress.committed().above(self.progress.executed()) >= most
    }

    /// N1: whether this replica has every slot up to the stable checkpoint, but is still executing them.
    /// Under heavy load, that holds for the slowest replica at every checkpoint.
    pub(crate) fn only_execution_lags(&self) -> bool {
        let stable = self.progress.stable_checkpoint();
        self.progress.executed() < stable && stable <= self.progress.committed()
    }

    /// Whether f + 1 peers, or all that have sent a STATUS, say that they have the certified block `seq`.
    pub(crate) fn peers_have_certified(&self, seq: Seq) -> bool {
        let ahead = self.peers.status.values().filter(|status| status.certified >= seq).count();
        ahead >= self.peers.status.len().clamp(1, self.config.members.quorums().weak())
    }
}
