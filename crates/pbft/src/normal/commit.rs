//! Commits a slot once this replica has q COMMITs or a commit certificate (N7, N8). Passes
//! committed slots to execution in order (N9). `send_commit`, which sends this replica's own
//! COMMIT, is in `agreement.rs`.

use crate::outbox::{Effect, Outbox};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{Signer, null_batch_digest};
use quorate_types::probes::hit;
use quorate_types::{CommitCertificate, Digest, Record, Seq, Suspicion, View};

impl<S: Signer> Replica<S> {
    /// N7, N8: commits the slot if this replica has the batch, and either q COMMITs or a commit
    /// certificate.
    pub(crate) fn advance_committed(&mut self, seq: Seq, out: &mut Outbox) {
        let (epoch, strong) = (self.epoch(), self.quorums().strong());
        let Some(slot) = self.slots.get(&seq).filter(|_| !self.is_beyond_end(seq)) else { return };
        if slot.committed.is_some() {
            return;
        }
        let learned = slot.commit_certificate.clone();
        let Some(certificate) = learned.or_else(|| slot.build_commit_certificate(epoch, seq, strong)) else {
            return;
        };
        if !slot.holds_batch(&certificate.digest) {
            return;
        }
        self.commit_slot(certificate, out);
    }

    /// N7, N8: commits the slot. Before this replica may send an ATTEST, its log must hold a
    /// certificate for the batch (table D). So this function logs the commit certificate, unless
    /// the log already has a prepared certificate for the same batch.
    fn commit_slot(&mut self, certificate: CommitCertificate, out: &mut Outbox) {
        let (seq, digest) = (certificate.seq, certificate.digest);
        if self.contradicts_committed(seq, digest, out) {
            return;
        }
        self.record_batch(seq, digest, out);
        let Some(slot) = self.slot_mut(seq) else { return };
        if slot.prepared_digest() != Some(digest) {
            out.record(Record::Committed(certificate.clone()));
        }
        slot.commit_certificate = Some(certificate);
        slot.committed = Some(digest);
    }

    /// N9: whether this replica has committed or executed a batch other than `digest` in slot
    /// `seq`.
    pub(crate) fn committed_another(&self, seq: Seq, digest: &Digest) -> bool {
        let committed = self.slots.get(&seq).and_then(|slot| slot.committed);
        self.safety.executed_digest(seq).or(committed).is_some_and(|known| known != *digest)
    }

    /// The view in which slot `seq` was committed. Returns `None` if this replica has no commit
    /// certificate for the slot. The result is also `None` if this replica knows of the commit only
    /// from a block certificate, which names no view.
    ///
    /// Callers need the view when they see a different batch prepared for the slot. The two batches
    /// do not contradict each other if the prepared one is from an earlier view than the commit
    /// (N9).
    pub(crate) fn view_of_commit(&self, seq: Seq) -> Option<View> {
        let certificate = self.slots.get(&seq).and_then(|slot| slot.commit_certificate.as_ref());
        certificate.map(|certificate| certificate.view)
    }

    /// N9: whether the NEW-VIEW for `view` proposes a different batch for a slot that this replica
    /// has executed. If so, this replica does not enter the view.
    ///
    /// This replica also halts if it knows that the slot was committed in a view before `view`,
    /// because the mismatch then proves that more than f members are faulty. Otherwise it keeps
    /// running, because the mismatch can arise with at most f faulty members. The slot may have
    /// been committed in a view after `view`. It may also have been committed in `view` itself, if
    /// that view's primary is faulty and sent two different NEW-VIEWs.
    pub(crate) fn reproposes_another(
        &mut self,
        view: View,
        reproposals: &crate::view::reproposals::Reproposals,
        out: &mut Outbox,
    ) -> bool {
        let another = |(seq, digest): &(Seq, Digest)| {
            self.safety.executed_digest(*seq).is_some_and(|executed| executed != *digest)
        };
        let slots: Vec<Seq> = reproposals.slots().filter(another).map(|(seq, _)| seq).collect();
        let before = |seq: &Seq| self.view_of_commit(*seq).is_some_and(|committed| committed < view);
        if let Some(seq) = slots.iter().copied().find(before) {
            self.halt(crate::Report::Contradiction { seq }, out);
        }
        !slots.is_empty()
    }

    /// N9: whether the certified `digest` differs from the batch committed in slot `seq`. If so,
    /// more than f members are faulty, and this replica halts.
    pub(crate) fn contradicts_committed(&mut self, seq: Seq, digest: Digest, out: &mut Outbox) -> bool {
        let contradicts = self.committed_another(seq, &digest);
        if contradicts {
            self.halt(crate::Report::Contradiction { seq }, out);
        }
        contradicts
    }

    /// N8: handles a commit certificate for any view, from any peer. The certificate never makes
    /// this replica send PREPARE or COMMIT.
    pub(crate) fn on_commit_certificate(
        &mut self,
        certificate: CommitCertificate,
        out: &mut Outbox,
    ) -> Verdict {
        let (seq, digest) = (certificate.seq, certificate.digest);
        let Some(slot) = self.slot_mut(seq) else { return Verdict::Ignored(Ignored::Stale) };
        if slot.committed.is_some() {
            let _ = self.contradicts_committed(seq, digest, out);
            return Verdict::Ignored(Ignored::Duplicate);
        }
        if slot.commit_certificate.is_none() {
            slot.commit_certificate = Some(certificate);
        }
        // If this replica lacks the batch, the slot is committed once the batch arrives (V9).
        self.advance(seq, out);
        if self.slots.get(&seq).is_some_and(|slot| slot.committed.is_some()) {
            hit("a commit certificate decides");
        }
        Verdict::Accepted
    }

    /// N9: hands each committed slot to execution exactly once, in order.
    pub(crate) fn execute_committed(&mut self, out: &mut Outbox) {
        while !self.facts().execution_is_full() && self.installing.is_none() && !self.halted {
            let seq = self.progress.committed().next();
            if !self.is_of_this_epoch(seq) {
                return;
            }
            let Some(slot) = self.slots.get(&seq) else { return };
            let Some(digest) = slot.committed else { return };
            let batch = match slot.batches.get(&digest) {
                Some(batch) => Some(batch.clone()),
                None if digest == null_batch_digest() => None,
                None => return,
            };
            let in_this_view = self.view_of_commit(seq) == Some(self.view.number());
            let displaced = match &batch {
                Some(batch) => self.flow.pool.assign(seq, batch),
                None => self.flow.pool.unassign(seq),
            };
            // The primary has equivocated, and so stopped the timers of this replica's requests.
            if displaced && in_this_view && !self.is_primary() {
                self.suspect(Suspicion::Misbehaviour, out);
            }
            self.progress.commit(seq);
            self.safety.bind_executed(seq, digest);
            out.push(Effect::Execute { seq, batch });
        }
    }
}
