//! How a primary proposes batches (N1, K6).

use crate::facts::facts;
use crate::flow::copies::LARGE_BYTES;
use crate::flow::signal::Signal;
use crate::normal::slot::PrePrepare;
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::timers::Timer;
use quorate_crypto::{HashedBatch, HashedTransaction, Signer};
use quorate_types::probes::hit;
use quorate_types::{LedgerTime, Message, Now, Proposal, Seq, Statement};
use std::sync::Arc;

impl<S: Signer> Replica<S> {
    /// N1: proposes the batches that flow control advises. The ledger parameter `depth` limits the number of
    /// uncommitted proposals.
    pub(crate) fn propose(&mut self, now: Now, out: &mut Outbox) {
        self.flow.note_commits(&facts!(self), now.monotonic);
        // Skip the slots that are already committed. Such slots exist if the other members have
        // moved to a later view without this replica noticing, and it has received certified blocks
        // from that view.
        self.next_proposal = self.next_proposal.max(self.progress.committed().next());
        if self.is_primary()
            && self.view.is_active()
            && self.next_proposal > self.facts().window_end()
            && self.flow.pool.has_ready()
        {
            hit("the window is full");
        }
        self.fill_closing_epoch(now, out);
        // M9: clients wait for block 1, so it does not wait for a tick.
        if self.facts().is_before_block_1() {
            self.on_tick(now, out);
        }
        while self.may_propose()
            && let Some(transactions) = self.flow.next_batch(&facts!(self), now.monotonic)
        {
            if transactions.is_empty() {
                return;
            }
            self.propose_batch(now, transactions, out);
            self.timers.cancel(Timer::Gather);
        }
        if self.may_propose()
            && !self.timers.is_set(Timer::Gather)
            && let Some(at) = self.flow.begin_gathering(&facts!(self), now.monotonic)
        {
            self.timers.set(Timer::Gather, at);
        }
    }

    /// P7: a pair's primary proposes all remaining slots of a closing epoch at once, with the
    /// requests that wait. A promotion cannot be undone, so the standby should have little time to
    /// fail before it takes over.
    fn fill_closing_epoch(&mut self, now: Now, out: &mut Outbox) {
        while self.role.is_pair() && self.closes.is_some() && self.may_propose() {
            let transactions = self.flow.cut_batch(&facts!(self));
            self.propose_batch(now, transactions, out);
        }
    }

    fn may_propose(&self) -> bool {
        self.is_primary()
            && self.view.is_active()
            && self.can_vote()
            && (!self.catching_up || self.facts().only_execution_lags())
            && self.next_proposal <= self.facts().window_end()
            && self.facts().uncommitted_proposals() < self.config.parameters.depth
            && !self.safety.abstains(self.view.number(), self.next_proposal)
    }

    /// N1: proposes a batch. The PRE-PREPARE is the primary's vote, so the primary sends no
    /// PREPARE.
    fn propose_batch(&mut self, now: Now, transactions: Vec<HashedTransaction>, out: &mut Outbox) {
        let batch = HashedBatch::of(LedgerTime(now.wall.0), transactions);
        let (seq, view, digest) = (self.next_proposal, self.view.number(), batch.digest());
        let batch = Arc::new(batch);
        self.next_proposal = seq.next();
        let pre_prepare = self.safety.sign(Statement::PrePrepare { view, seq, digest }, out);
        let signature = pre_prepare.signature;
        let Some(slot) = self.slot_mut(seq) else { return };
        slot.pre_prepares = vec![PrePrepare { view, digest, signature }];
        slot.batches.insert(digest, batch.clone());
        self.record_proposal(seq, digest, &batch, out);
        self.flow.pool.assign(seq, &batch);
        if let bytes @ LARGE_BYTES.. = batch.batch().size() {
            out.broadcast(Signal::Coming { view: Signal::lowest_byte(view), seq, bytes }.message());
        }
        let proposal = Message::Proposal(Proposal { pre_prepare, batch: batch.batch().clone() });
        self.flow.copies().note_broadcast(self.config.members.count(), &proposal, now.monotonic);
        out.broadcast_early(proposal);
        self.advance(seq, out);
    }

    /// K6: some changes to the state, such as the expiry of a key, are due at a set time but can
    /// only happen in a block. When such a change is due, an idle primary proposes an empty batch.
    pub(crate) fn on_tick(&mut self, now: Now, out: &mut Outbox) {
        let due = self.obligation.is_some_and(|time| self.facts().is_due(time, now));
        let idle = self.next_proposal == self.progress.executed().next();
        if due && idle && self.may_propose() && !self.flow.pool.has_ready() {
            self.propose_batch(now, Vec::new(), out);
        }
    }

    /// V7: sets where new proposals begin after a NEW-VIEW. `last` is the last slot that the
    /// NEW-VIEW re-proposes.
    pub(crate) fn continue_after(&mut self, last: Seq) {
        self.next_proposal = last.max(self.progress.stable_checkpoint()).next();
    }
}
