//! The normal case: PRE-PREPARE, PREPARE and COMMIT (N2 – N6).

use crate::facts::facts;
use crate::normal::slot::{PrePrepare, Tallied, Vote, tally};
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{HashedBatch, Signer};
use quorate_types::probes::hit;
use quorate_types::{
    Digest, Message, Now, Proposal, Record, ReplicaId, Seq, SignedStatement, Statement, StatementKind,
    Suspicion, View,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// From this size on, a backup takes no proposal more than `depth` slots ahead. A correct primary's proposal
/// window (N1) keeps far less under way.
const UNCOMMITTED_BYTES: usize = 16 << 20;

impl<S: Signer> Replica<S> {
    /// N2: handles a PRE-PREPARE with its batch. The primary signed the PRE-PREPARE, but any peer
    /// can relay it.
    pub(crate) fn on_proposal(
        &mut self,
        now: Now,
        from: ReplicaId,
        pre_prepare: SignedStatement,
        batch: Arc<HashedBatch>,
        out: &mut Outbox,
    ) -> Verdict {
        let Statement::PrePrepare { view, seq, digest } = pre_prepare.statement else {
            return Verdict::Ignored(Ignored::Invalid);
        };
        self.note_vote(&pre_prepare);
        if pre_prepare.signer != self.config.members.primary(view) {
            return Verdict::Ignored(Ignored::WrongSender);
        }
        if view < self.view.number() {
            return Verdict::Ignored(Ignored::Stale);
        }
        if view > self.view.number() || !self.view.is_active() {
            let message = quorate_crypto::CheckedMessage::Proposal { pre_prepare, batch };
            return self.buffer_future(from, view, message);
        }
        if seq <= self.progress.stable_checkpoint() || seq <= self.progress.local_checkpoint() {
            return Verdict::Ignored(Ignored::Stale);
        }
        if seq > self.facts().window_end() {
            let message = quorate_crypto::CheckedMessage::Proposal { pre_prepare, batch };
            return self.buffer_beyond_window(from, seq, message);
        }
        if seq > self.progress.committed().plus(self.config.parameters.depth) && self.holds_too_much() {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        let proposed = PrePrepare { view, digest, signature: pre_prepare.signature };
        if let Some(verdict) = self.note_pre_prepare(seq, proposed, out) {
            return verdict;
        }
        self.check_primary_clock(now, seq, batch.batch().time, out);
        if from == self.primary() {
            self.flow.note_delivery(seq, now.monotonic);
        }
        let verdict = self.check_batch(now, &batch);
        self.hold_batch(seq, batch);
        if verdict == Verdict::Accepted {
            self.accept(now, seq, digest, out);
        }
        self.advance(seq, out);
        verdict
    }

    /// N2: whether the batches of this view's uncommitted proposals have reached their limit.
    fn holds_too_much(&self) -> bool {
        let open = self.slots.range(self.progress.committed().next()..).map(|(_, slot)| slot);
        let batches =
            open.flat_map(|slot| slot.pre_prepares.iter().filter_map(|one| slot.batches.get(&one.digest)));
        batches.map(|batch| batch.batch().size()).sum::<usize>() >= UNCOMMITTED_BYTES
    }

    /// Keeps the primary's PRE-PREPARE. Two PRE-PREPAREs with different digests for one slot prove
    /// equivocation.
    fn note_pre_prepare(&mut self, seq: Seq, proposed: PrePrepare, out: &mut Outbox) -> Option<Verdict> {
        let (epoch, primary) = (self.epoch(), self.primary());
        let slot = self.slots.entry(seq).or_default();
        slot.pre_prepares.retain(|known| known.view >= proposed.view);
        if slot.pre_prepare(proposed.view, &proposed.digest).is_some() {
            return None;
        }
        let signed = |proposed: &PrePrepare| SignedStatement {
            epoch,
            signer: primary,
            statement: Statement::PrePrepare { view: proposed.view, seq, digest: proposed.digest },
            signature: proposed.signature,
        };
        let pair = slot.pre_prepares.first().map(|first| (signed(first), signed(&proposed)));
        match pair {
            None => {
                slot.pre_prepares.push(proposed);
                None
            }
            Some(pair) => {
                if slot.pre_prepares.len() < 2 {
                    slot.pre_prepares.push(proposed);
                }
                Some(self.report_equivocation(pair, out))
            }
        }
    }

    /// N2: performs the batch checks that do not depend on the ledger's state. The remaining checks
    /// happen during execution.
    fn check_batch(&self, now: Now, hashed: &HashedBatch) -> Verdict {
        let parameters = &self.config.parameters;
        let batch = hashed.batch();
        let mut ids = BTreeSet::new();
        let mut numbers = BTreeSet::new();
        let distinct = hashed
            .transactions()
            .all(|(id, signed)| ids.insert(id) && numbers.insert(signed.transaction.nonce()));
        let fits = batch.transactions.len() <= parameters.block_max_transactions as usize
            && batch.size() <= parameters.block_max_bytes as usize
            && batch
                .transactions
                .iter()
                .all(|signed| signed.transaction.within_limits(parameters.max_transaction_bytes));
        if !distinct || !fits {
            return Verdict::Ignored(Ignored::Invalid);
        }
        let skew = parameters.max_clock_skew_ms;
        if batch.time.0 > now.wall.0.saturating_add(skew) {
            return Verdict::Ignored(Ignored::Clock);
        }
        Verdict::Accepted
    }

    /// N3: records the proposal, then sends PREPARE.
    fn accept(&mut self, now: Now, seq: Seq, digest: Digest, out: &mut Outbox) {
        if !self.can_vote() || self.is_primary() {
            return;
        }
        if self.safety.executed_digest(seq).is_some_and(|executed| executed != digest) {
            return;
        }
        let already = self.safety.vote(seq, StatementKind::Prepare);
        if already.is_some_and(|vote| vote.statement.view() == Some(self.view.number())) {
            return;
        }
        let Some(batch) = self.slots.get(&seq).and_then(|slot| slot.batches.get(&digest)).cloned() else {
            return;
        };
        if seq > self.progress.committed() {
            self.flow.pool.assign(seq, &batch);
        }
        let facts = &facts!(self);
        self.monitor.time_commit(facts, seq, now);
        if self.safety.abstains(self.view.number(), seq) {
            hit("a restarted replica abstains");
            return;
        }
        self.record_proposal(seq, digest, &batch, out);
        self.send_vote(Statement::Prepare { view: self.view.number(), seq, digest }, out);
    }

    /// Writes the accepted proposal and its batch to the log. Section D of `docs/internals/protocol.md`
    /// requires these records for a PRE-PREPARE and for a PREPARE.
    pub(crate) fn record_proposal(
        &mut self,
        seq: Seq,
        digest: Digest,
        batch: &HashedBatch,
        out: &mut Outbox,
    ) {
        let (epoch, primary, view) = (self.epoch(), self.primary(), self.view.number());
        let Some(slot) = self.slots.get_mut(&seq) else { return };
        let Some(proposed) = slot.pre_prepare(view, &digest) else { return };
        let statement = Statement::PrePrepare { view, seq, digest };
        let pre_prepare =
            SignedStatement { epoch, signer: primary, statement, signature: proposed.signature };
        slot.recorded_batches.insert(digest);
        out.record_in_time(Record::Proposal(Proposal { pre_prepare, batch: batch.batch().clone() }));
    }

    /// Signs a PREPARE or COMMIT, counts it as this replica's vote, and broadcasts it. A COMMIT
    /// waits until it is synced to the log. A PREPARE need not wait, if the log already holds a
    /// synced reservation for its slot (D7).
    pub(crate) fn send_vote(&mut self, statement: Statement, out: &mut Outbox) {
        let signed = self.safety.sign(statement, out);
        self.count_vote(&signed);
        if signed.statement.kind() == StatementKind::Prepare {
            out.broadcast_early(Message::Vote(signed));
        } else {
            out.broadcast(Message::Vote(signed));
        }
    }

    /// N4: handles a member's PREPARE or COMMIT. The vote may arrive before the proposal that it
    /// refers to.
    pub(crate) fn on_vote(&mut self, signed: SignedStatement, out: &mut Outbox) -> Verdict {
        let (Some(view), Some(seq)) = (signed.statement.view(), signed.statement.seq()) else {
            return Verdict::Ignored(Ignored::Invalid);
        };
        self.note_vote(&signed);
        if seq <= self.progress.local_checkpoint() {
            return Verdict::Ignored(Ignored::Stale);
        }
        if view > self.view.number() || (view == self.view.number() && !self.view.is_active()) {
            let from = signed.signer;
            return self.buffer_future(from, view, quorate_crypto::CheckedMessage::Vote(signed));
        }
        if seq > self.facts().window_end() {
            let from = signed.signer;
            return self.buffer_beyond_window(from, seq, quorate_crypto::CheckedMessage::Vote(signed));
        }
        if view < self.view.number() && signed.statement.kind() == StatementKind::Prepare {
            return Verdict::Ignored(Ignored::Stale);
        }
        if signed.statement.kind() == StatementKind::Prepare
            && signed.signer == self.config.members.primary(view)
        {
            // N1, N5: the PRE-PREPARE is the primary's vote. A PREPARE from the primary does not
            // count.
            return Verdict::Ignored(Ignored::WrongSender);
        }
        match self.count_vote(&signed) {
            Tallied::Counted => {
                if self.slots.get(&seq).is_some_and(|slot| slot.pre_prepares.is_empty()) {
                    hit("a PREPARE comes before its proposal");
                }
                self.advance(seq, out);
                Verdict::Accepted
            }
            Tallied::Known => Verdict::Ignored(Ignored::Duplicate),
            Tallied::Lower => Verdict::Ignored(Ignored::Stale),
            Tallied::Contradicts(digest, signature) => {
                let statement = match signed.statement {
                    Statement::Prepare { view, seq, .. } => Statement::Prepare { view, seq, digest },
                    _ => Statement::Commit { view, seq, digest },
                };
                let first = SignedStatement { statement, signature, ..signed.clone() };
                self.report_equivocation((first, signed), out)
            }
        }
    }

    pub(crate) fn count_vote(&mut self, signed: &SignedStatement) -> Tallied {
        let (Statement::Prepare { view, seq, digest } | Statement::Commit { view, seq, digest }) =
            signed.statement
        else {
            return Tallied::Known;
        };
        let is_prepare = signed.statement.kind() == StatementKind::Prepare;
        let Some(slot) = self.slot_mut(seq) else { return Tallied::Lower };
        let votes = if is_prepare { &mut slot.prepares } else { &mut slot.commits };
        tally(votes, signed.signer, Vote { view, digest, signature: signed.signature })
    }

    /// Advances slot `seq` as far as its votes allow: sends COMMIT after q−1 PREPAREs (N5, N6), and
    /// commits the slot after q COMMITs (N7, N8). This method is idempotent.
    pub(crate) fn advance(&mut self, seq: Seq, out: &mut Outbox) {
        self.advance_prepared(seq, out);
        self.advance_committed(seq, out);
        // A pair's COMMIT leaves together with its proposal, and overtakes a large one. Asking at
        // once would move each such batch twice, so a standby asks with its next STATUS (R1).
        if !self.role.is_standby() {
            self.fetch_missing_batch(seq, out);
        }
    }

    /// N5, N6: records a new prepared certificate with its batch, then sends COMMIT.
    fn advance_prepared(&mut self, seq: Seq, out: &mut Outbox) {
        if seq <= self.progress.stable_checkpoint() || self.is_beyond_end(seq) {
            return;
        }
        let view = self.view.number();
        let (key, primary) = ((self.epoch(), view, seq), self.config.members.primary(view));
        let strong = self.quorums().strong();
        let Some(slot) = self.slots.get(&seq) else { return };
        let known = slot.prepared.as_ref().is_some_and(|certificate| certificate.view == view);
        if !known {
            let Some(certificate) = slot.build_prepared_certificate(key, primary, strong) else { return };
            if self.committed_another(seq, &certificate.digest) {
                // N9: a quorum has prepared one batch, but a different batch is committed in this
                // slot. If the commit dates from this view or an earlier one, the conflict proves
                // that more than f members are faulty, so the replica halts.
                if self.view_of_commit(seq).is_some_and(|committed| committed <= view) {
                    self.halt(crate::Report::Contradiction { seq }, out);
                }
                return;
            }
            self.record_batch(seq, certificate.digest, out);
            out.record(Record::Prepared(certificate.clone()));
            let slot = self.slots.get_mut(&seq).expect("the slot exists: it was read above");
            slot.prepared = Some(certificate);
        }
        self.send_commit(seq, out);
    }

    /// N6: sends COMMIT for slot `seq` if the slot is prepared and no view change is in progress.
    /// Sends at most one COMMIT for the slot in each view.
    fn send_commit(&mut self, seq: Seq, out: &mut Outbox) {
        if !self.view.is_active() || !self.can_vote() {
            return;
        }
        let Some(certificate) = self.slots.get(&seq).and_then(|slot| slot.prepared.as_ref()) else { return };
        let own_vote = self.safety.vote(seq, StatementKind::Commit);
        if certificate.view != self.view.number()
            || own_vote.is_some_and(|vote| vote.statement.view() == Some(certificate.view))
        {
            return;
        }
        let (view, digest) = (certificate.view, certificate.digest);
        // N9: a later view may have committed a different batch in this slot. In that case, send no
        // COMMIT for the prepared batch.
        if self.committed_another(seq, &digest) {
            return;
        }
        self.send_vote(Statement::Commit { view, seq, digest }, out);
    }

    /// Sends the outstanding votes in all slots. Called when the startup handshake ends, because
    /// the replica could not vote until then.
    pub(crate) fn advance_all(&mut self, now: Now, out: &mut Outbox) {
        let seqs: Vec<Seq> = self.slots.keys().copied().collect();
        for seq in seqs {
            self.accept_held_proposal(now, seq, out);
            self.advance(seq, out);
        }
    }

    /// N2: rechecks the proposals that this replica refused because their timestamps were ahead of
    /// its clock.
    pub(crate) fn reconsider_proposals(&mut self, now: Now, out: &mut Outbox) {
        let first = self.progress.executed().next();
        let end = first.plus(quorate_types::limits::STATUS_SLOTS as u64);
        let seqs: Vec<Seq> = self.slots.range(first..end).map(|(seq, _)| *seq).collect();
        for seq in seqs {
            self.accept_held_proposal(now, seq, out);
            self.fetch_missing_batch(seq, out);
        }
    }

    /// Accepts the current view's proposal for slot `seq`, if this replica holds the proposal and
    /// has not voted on it.
    fn accept_held_proposal(&mut self, now: Now, seq: Seq, out: &mut Outbox) {
        if !self.view.is_active() || seq <= self.progress.stable_checkpoint() || self.is_beyond_end(seq) {
            return;
        }
        let view: View = self.view.number();
        let Some(slot) = self.slots.get(&seq) else { return };
        let [proposed] = slot.pre_prepares.as_slice() else { return };
        if proposed.view != view {
            return;
        }
        let digest = proposed.digest;
        if self.facts().is_reproposed(seq) {
            self.prepare_reproposed(seq, out);
            return;
        }
        let Some(batch) = slot.batches.get(&digest).cloned() else { return };
        if self.check_batch(now, &batch) == Verdict::Accepted {
            self.accept(now, seq, digest, out);
        }
    }

    /// D7: whether this replica must abstain in the next slot, because it reserved that slot before
    /// a restart. An abstaining replica sends no PRE-PREPARE or PREPARE for the slot.
    pub(crate) fn is_abstaining(&self) -> bool {
        self.safety.abstains(
            self.view.number(),
            self.progress.committed().max(self.progress.stable_checkpoint()).next(),
        )
    }

    /// D7: reserves the next slots. In a reserved slot, the replica may send a PRE-PREPARE or
    /// PREPARE before the vote is durable. The replica extends the reservation well before the
    /// reserved slots are used up.
    ///
    /// After a restart, the replica may have forgotten votes that it sent in the reserved slots, so
    /// it must abstain in all of them. To keep that abstention short, it reserves only a few slots
    /// at a time, rather than the whole window. In a one-member cluster it reserves none, since no
    /// peer is waiting for its votes. Nor in a pair, where no view change could end the abstention
    /// (P5).
    pub(crate) fn reserve(&mut self, out: &mut Outbox) {
        const RESERVED_SLOTS: u64 = 32;
        if !self.view.is_active() || !self.can_vote() || self.role.is_pair() {
            return;
        }
        let (next, end) =
            (self.progress.committed().max(self.progress.stable_checkpoint()), self.facts().window_end());
        if self.n() > 1 && self.safety.reserved_to() < end.min(next.plus(RESERVED_SLOTS / 2)) {
            self.safety.reserve(end.min(next.plus(RESERVED_SLOTS)), out);
        }
        match self.view.suspicion() {
            // After a restart, this replica must abstain in the slots that it had reserved. If
            // another member abstains too, those slots may never get enough PREPAREs in this view.
            // So the replica suspects the view at once, instead of waiting for a timeout.
            None if self.is_abstaining() => self.suspect(Suspicion::Abstention, out),
            Some(Suspicion::Abstention) if !self.is_abstaining() => self.withdraw_suspicion(out),
            _ => {}
        }
    }
}
