//! How a replica enters a view: the new primary sends NEW-VIEW, the backups check it, and all
//! members vote on the slots that the NEW-VIEW re-proposes. As in the PBFT paper, the set of these
//! proposals is called O (V7 – V9).

use crate::facts::facts;
use crate::normal::slot::PrePrepare;
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use crate::view::reproposals::{self, Reproposals};
use quorate_crypto::{Signer, null_batch_digest, view_change_digest};
use quorate_types::probes::hit;
use quorate_types::{
    CheckpointProof, Digest, Fetch, Message, NewView, Notice, Now, Record, ReplicaId, Seq, Statement,
    StatementKind, ViewChange,
};
use std::sync::Arc;

impl<S: Signer> Replica<S> {
    /// V7: sends NEW-VIEW if this replica is the new primary and is ready. It needs q VIEW-CHANGEs
    /// for exactly the new view, and every batch that it must re-propose.
    pub(crate) fn try_new_view(&mut self, now: Now, out: &mut Outbox) {
        if self.view.is_active() || !self.is_primary() || !self.can_vote() || self.declines() {
            return;
        }
        let latest = self.view.view_changes().values();
        let candidates: Vec<_> = latest.filter(|held| held.view() == self.view.number()).cloned().collect();
        let strong = self.quorums().strong();
        if candidates.len() < strong {
            return;
        }
        // The new primary does not need the batches of slots at or below its stable checkpoint. No
        // member votes in those slots, and a peer that lacks the batches fetches certified blocks
        // instead.
        let proven = self.progress.stable_checkpoint();
        let holds = |seq: Seq, digest: &Digest| {
            *digest == null_batch_digest()
                || seq <= proven
                || self.is_beyond_end(seq)
                || self.slots.get(&seq).is_some_and(|slot| slot.batches.contains_key(digest))
        };
        match reproposals::select_view_changes(self.me(), &candidates, strong, holds) {
            Ok(chosen) => self.send_new_view(now, chosen, out),
            Err(missing) => self.fetch_for_new_view(missing, out),
        }
    }

    fn fetch_for_new_view(&mut self, missing: Vec<(Seq, Digest)>, out: &mut Outbox) {
        for (seq, digest) in missing {
            if self.view.miss_batch(seq, digest) {
                hit("a new primary fetches a body");
                out.broadcast(Message::Notice(Notice::Fetch(Fetch::Batch { seq, digest })));
            }
        }
    }

    /// V7: builds a NEW-VIEW from the VIEW-CHANGEs in `chosen` and signs it. Then enters the view
    /// and broadcasts the NEW-VIEW.
    fn send_new_view(&mut self, now: Now, chosen: Vec<Arc<ViewChange>>, out: &mut Outbox) {
        let reproposals = reproposals::compute_reproposals(&chosen);
        let view = self.view.number();
        if self.reproposes_another(view, &reproposals, out) {
            return;
        }
        let ledger = *self.config.members.ledger();
        let named = chosen
            .iter()
            .map(|view_change| (view_change.statement.signer, view_change_digest(view_change, &ledger)))
            .collect();
        let proposals = reproposals.proposals.clone();
        let min = reproposals.min.height();
        let statement = self.safety.sign(Statement::NewView { view, chosen: named, min, proposals }, out);
        self.safety.open(view);
        let signatures = reproposals
            .slots()
            .map(|(seq, digest)| self.safety.sign(Statement::PrePrepare { view, seq, digest }, out).signature)
            .collect();
        let new_view = NewView { statement, proposals: signatures, view_changes: chosen };
        // The NEW-VIEW that is broadcast contains only the digests of the VIEW-CHANGEs, because
        // each member has already broadcast its own VIEW-CHANGE in full. A replica that lacks a
        // VIEW-CHANGE sends FETCH (V8).
        let brief = NewView { view_changes: Vec::new(), ..new_view.clone() };
        self.enter_view(now, Arc::new(new_view), &reproposals, out);
        let message = Message::NewView(Arc::new(brief));
        self.flow.copies().note_broadcast(self.config.members.count(), &message, now.monotonic);
        out.broadcast(message);
    }

    /// V8: accepts `new_view` on two conditions. The sender must be the primary of the new view,
    /// and the proposals must follow from the VIEW-CHANGEs that `new_view` names.
    pub(crate) fn on_new_view(&mut self, now: Now, new_view: Arc<NewView>, out: &mut Outbox) -> Verdict {
        let signed = &new_view.statement;
        let Statement::NewView { view, chosen, .. } = &signed.statement else {
            return Verdict::Ignored(Ignored::Invalid);
        };
        self.note_view_statement(signed);
        if signed.signer != self.config.members.primary(*view) {
            return Verdict::Ignored(Ignored::WrongSender);
        }
        if *view < self.view.number() || (*view == self.view.number() && self.view.is_active()) {
            return Verdict::Ignored(Ignored::Stale);
        }
        let named: Vec<Arc<ViewChange>> = chosen
            .iter()
            .filter_map(|(sender, digest)| self.named_view_change(*sender, digest, &new_view))
            .collect();
        if named.len() < chosen.len() {
            return self.await_view_changes(NewView { view_changes: named, ..(*new_view).clone() }, out);
        }
        let (members, parameters) = (&self.config.members, &self.config.parameters);
        let follows =
            reproposals::verify_new_view(&signed.statement, signed.signer, members, parameters, &named);
        let Some(reproposals) = follows else {
            return self.report_invalid_view_statement(signed.clone(), out);
        };
        if self.reproposes_another(*view, &reproposals, out) {
            return Verdict::Ignored(Ignored::Stale);
        }
        let whole = NewView { view_changes: named, ..(*new_view).clone() };
        self.safety.open(*view);
        self.enter_view(now, Arc::new(whole), &reproposals, out);
        Verdict::Accepted
    }

    /// Finds the VIEW-CHANGE from `sender` that matches `digest`, either in `new_view` or among the
    /// VIEW-CHANGEs that this replica holds.
    fn named_view_change(
        &self,
        sender: ReplicaId,
        digest: &Digest,
        new_view: &NewView,
    ) -> Option<Arc<ViewChange>> {
        let ledger = self.config.members.ledger();
        let pending = self.view.pending_new_view().into_iter().flat_map(|pending| &pending.view_changes);
        let held = pending.chain(self.view.view_changes().get(&sender));
        new_view
            .view_changes
            .iter()
            .chain(held)
            .find(|view_change| {
                view_change.statement.signer == sender && view_change_digest(view_change, ledger) == *digest
            })
            .cloned()
    }

    /// V8: keeps `new_view` for later, because this replica lacks some of the VIEW-CHANGEs that
    /// `new_view` names, and asks the primary for those. `new_view` carries the others, since a faulty
    /// member could replace its own by a higher one meanwhile (V4).
    fn await_view_changes(&mut self, new_view: NewView, out: &mut Outbox) -> Verdict {
        let Statement::NewView { chosen, .. } = &new_view.statement.statement else {
            return Verdict::Ignored(Ignored::Invalid);
        };
        // Only one NEW-VIEW can be pending, so keep the one with the lower view. Otherwise a faulty
        // member could send a NEW-VIEW for a much higher view, and displace the NEW-VIEW that this
        // replica needs next.
        let pending = self.view.pending_new_view();
        if pending.is_some_and(|pending| pending.view() < new_view.view()) {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        let known = pending.is_some_and(|pending| pending.view() == new_view.view());
        let (primary, last) = (new_view.statement.signer, chosen.last().copied());
        hit("a NEW-VIEW waits for its VIEW-CHANGEs");
        self.view.keep_pending(Arc::new(new_view));
        // The STATUS says which are missing.
        // Until 0.6: name the last one, since release 0.4 answers a FETCH for the first one with all.
        if !known && let Some((sender, digest)) = last {
            out.send(primary, self.status_message());
            out.send(primary, Message::Notice(Notice::Fetch(Fetch::ViewChange { sender, digest })));
        }
        Verdict::Accepted
    }

    /// V8: enters the view. Writes `new_view` to the log, and adopts its checkpoint and proposals.
    /// Then sends PREPARE for each re-proposed batch that this replica holds.
    fn enter_view(&mut self, now: Now, new_view: Arc<NewView>, reproposals: &Reproposals, out: &mut Outbox) {
        self.note_adoption(reproposals);
        let has_suspected = self.suspicion().is_some();
        self.view.enter(new_view.clone());
        self.monitor.begin_view();
        self.timers.cancel(Timer::NewView);
        // V7: write the re-proposed batches to the log first, and the NEW-VIEW after them. A crash
        // may cut off the last records, and the log must never contain a NEW-VIEW without its
        // batches.
        for (seq, digest) in reproposals.slots() {
            self.record_batch(seq, digest, out);
        }
        out.record(Record::NewView(new_view.clone()));
        if let CheckpointProof::Checkpoint(certificate) = &reproposals.min {
            self.adopt_checkpoint(certificate.clone(), out);
        }
        self.adopt_proposals(&new_view, reproposals);
        self.continue_after(reproposals.last());
        let left = self.flow.begin_view(&facts!(self));
        self.assign_requests();
        // The gateway of these requests may have been the old primary, so the new one takes them over.
        let (me, leads) = (self.me(), self.is_primary());
        for request in left.iter().filter(|_| leads).flat_map(|batch| batch.hashed_transactions()) {
            let _ = self.flow.pool.insert_forwarded(request, me, now.monotonic);
        }
        out.report(Report::ViewActive { view: self.view.number(), primary: self.primary() });
        for (seq, _) in reproposals.slots() {
            self.prepare_reproposed(seq, out);
            self.advance(seq, out);
        }
        self.replay_buffered(now, out);
        // V6: the peers still count this replica's suspicion of the view that it has just entered.
        if has_suspected {
            out.broadcast(self.status_message());
        }
    }

    /// Records which rare cases this NEW-VIEW triggers, so that the simulator can count how often
    /// its runs reach them.
    fn note_adoption(&self, reproposals: &Reproposals) {
        if reproposals.proposals.contains(&null_batch_digest()) {
            hit("a NEW-VIEW has a null slot");
        }
        if reproposals.min.height() > self.progress.executed() {
            hit("a NEW-VIEW is adopted while behind");
        }
        if reproposals.min.height() < self.progress.executed() {
            hit("a NEW-VIEW is adopted while ahead");
        }
        if self.catching_up {
            hit("a NEW-VIEW is adopted during a transfer");
        }
    }

    /// Replaces all earlier PRE-PREPAREs with the proposals of `new_view`.
    pub(crate) fn adopt_proposals(&mut self, new_view: &NewView, reproposals: &Reproposals) {
        for slot in self.slots.values_mut() {
            slot.pre_prepares.clear();
        }
        let view = new_view.view();
        for ((seq, digest), signature) in reproposals.slots().zip(&new_view.proposals) {
            if let Some(slot) = self.slot_mut(seq) {
                slot.pre_prepares = vec![PrePrepare { view, digest, signature: *signature }];
            }
        }
    }

    /// Tells the pool which batch each slot holds that is committed or has a proposal.
    pub(crate) fn assign_requests(&mut self) {
        let open = self.slots.range(self.progress.committed().next()..);
        for (seq, slot) in open.take_while(|(seq, _)| self.closes.is_none_or(|last| **seq <= last)) {
            let digest = slot.committed.or(slot.pre_prepares.first().map(|proposed| proposed.digest));
            if let Some(batch) = digest.and_then(|digest| slot.batches.get(&digest)) {
                self.flow.pool.assign(*seq, batch);
            }
        }
    }

    /// V8, V9: sends PREPARE for the re-proposed slot `seq` once this replica has the batch. If the
    /// slot holds the null batch, there is no batch to wait for.
    pub(crate) fn prepare_reproposed(&mut self, seq: Seq, out: &mut Outbox) {
        if !self.view.is_active()
            || !self.can_vote()
            || self.is_primary()
            || seq <= self.progress.stable_checkpoint()
        {
            return;
        }
        if self.is_beyond_end(seq) {
            return;
        }
        let view = self.view.number();
        let Some(slot) = self.slots.get(&seq).filter(|_| self.facts().is_reproposed(seq)) else { return };
        let Some(digest) = slot
            .pre_prepares
            .first()
            .filter(|proposed| proposed.view == view)
            .map(|proposed| proposed.digest)
        else {
            return;
        };
        let own_vote = self.safety.vote(seq, StatementKind::Prepare);
        if !slot.holds_batch(&digest)
            || own_vote.is_some_and(|vote| vote.statement.view() == Some(view))
            || self.committed_another(seq, &digest)
            || self.safety.abstains(view, seq)
        {
            return;
        }
        let batch = slot.batches.get(&digest).cloned();
        self.record_batch(seq, digest, out);
        if let Some(batch) = batch.filter(|_| seq > self.progress.committed()) {
            self.flow.pool.assign(seq, &batch);
        }
        self.send_vote(Statement::Prepare { view, seq, digest }, out);
    }
}
