//! Checkpoints: how members sign them, and what a replica forgets after them (K1 – K5). A
//! checkpoint is stable once q members have signed it. A stable checkpoint becomes the local
//! checkpoint once this replica can restore the checkpoint's state from disk.

use crate::normal::attestation::Tally;
use crate::normal::slot::Slot;
use crate::outbox::{Effect, Outbox, Report};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Digest, Message, Proposal, Record, ReplicaId, Seq,
    Signature, SignedStatement, Statement,
};
use std::collections::BTreeMap;

/// The CHECKPOINT votes above the stable checkpoint. For checkpoints beyond the window, the replica
/// keeps no votes. It remembers only the highest height that each member has signed (K5).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Checkpoints {
    pub(crate) tallies: BTreeMap<Seq, Tally>,
    pub(crate) beyond: BTreeMap<ReplicaId, Seq>,
}

/// The header hash that at least `strong` members have signed, if there is one. Also returns the
/// signatures of exactly `strong` of those members, sorted by member id.
pub(crate) fn agreeing(tally: &Tally, strong: usize) -> Option<(Digest, Vec<(ReplicaId, Signature)>)> {
    let mut candidates: Vec<Digest> = tally.values().map(|(digest, _)| *digest).collect();
    candidates.sort_unstable();
    candidates.dedup();
    candidates.into_iter().find_map(|candidate| {
        let signatures: Vec<(ReplicaId, Signature)> = tally
            .iter()
            .filter(|(_, (digest, _))| *digest == candidate)
            .map(|(signer, (_, signature))| (*signer, *signature))
            .take(strong)
            .collect();
        (signatures.len() == strong).then_some((candidate, signatures))
    })
}

impl<S: Signer> Replica<S> {
    /// K1: handles the host's report that the blocks up to `seq` are durable. This replica may now
    /// sign CHECKPOINTs up to that height.
    pub(crate) fn on_checkpoint_durable(&mut self, seq: Seq, out: &mut Outbox) -> Verdict {
        self.progress.make_durable(seq);
        self.send_stored(out);
        self.send_due_checkpoints(out);
        Verdict::Accepted
    }

    /// K1: signs one CHECKPOINT for each durable checkpoint above the stable checkpoint.
    pub(crate) fn send_due_checkpoints(&mut self, out: &mut Outbox) {
        let first = self.progress.stable_checkpoint().next();
        let due: Vec<Seq> = self.headers.range(first..).map(|(seq, _)| *seq).collect();
        for seq in due {
            self.send_checkpoint(seq, out);
        }
    }

    /// K1: signs and broadcasts a CHECKPOINT for `seq`. Does nothing unless `seq` is a checkpoint
    /// height above the stable checkpoint, and its block is durable and undisputed. A pair's
    /// primary may also have to wait for its standby (P4, P7).
    fn send_checkpoint(&mut self, seq: Seq, out: &mut Outbox) {
        let every = self.config.parameters.checkpoint_every;
        let due = seq > self.progress.stable_checkpoint()
            && seq <= self.progress.durable()
            && !self.is_disputed(seq);
        if !self.can_vote() || !due || !seq.is_checkpoint(every) {
            return;
        }
        if self.holds_header(seq) || self.holds_handover(seq) {
            return;
        }
        let Some(header) = self.headers.get(&seq).copied() else { return };
        let statement = Statement::Checkpoint { seq, header };
        if self.safety.holds(&statement) {
            return;
        }
        let signed = self.safety.sign(statement, out);
        let me = self.me();
        self.checkpoints.tallies.entry(seq).or_default().insert(me, (header, signed.signature));
        out.broadcast(Message::Vote(signed));
        self.prove_checkpoint(seq, out);
    }

    /// K2, K5: handles a member's CHECKPOINT, and counts it towards a quorum.
    pub(crate) fn on_checkpoint(&mut self, signed: &SignedStatement, out: &mut Outbox) -> Verdict {
        let Statement::Checkpoint { seq, header } = signed.statement else {
            return Verdict::Ignored(Ignored::Invalid);
        };
        if seq <= self.progress.stable_checkpoint() {
            return Verdict::Ignored(Ignored::Stale);
        }
        if !seq.is_checkpoint(self.config.parameters.checkpoint_every) {
            return Verdict::Ignored(Ignored::Invalid);
        }
        if seq > self.facts().window_end() {
            let highest = self.checkpoints.beyond.entry(signed.signer).or_insert(seq);
            *highest = (*highest).max(seq);
            self.notice_being_behind(out);
            return Verdict::Accepted;
        }
        let tally = self.checkpoints.tallies.entry(seq).or_default();
        match tally.get(&signed.signer) {
            Some((known, signature)) if *known != header => {
                let statement = Statement::Checkpoint { seq, header: *known };
                let first = SignedStatement { statement, signature: *signature, ..signed.clone() };
                self.report_equivocation((first, signed.clone()), out)
            }
            Some(_) => Verdict::Ignored(Ignored::Duplicate),
            None => {
                tally.insert(signed.signer, (header, signed.signature));
                self.prove_checkpoint(seq, out);
                Verdict::Accepted
            }
        }
    }

    /// K5: starts to catch up once f + 1 members have signed checkpoints beyond this replica's
    /// window. At least one of these members is correct, so this replica really is behind.
    fn notice_being_behind(&mut self, out: &mut Outbox) {
        let end = self.facts().window_end();
        let beyond = self.checkpoints.beyond.values().filter(|seq| **seq > end).count();
        if beyond >= self.quorums().weak() && !self.catching_up {
            let to = self.checkpoints.beyond.values().copied().max().unwrap_or(end);
            self.start_catching_up(to, out);
        }
    }

    /// K2: q matching CHECKPOINTs make a checkpoint stable.
    fn prove_checkpoint(&mut self, seq: Seq, out: &mut Outbox) {
        let Some(tally) = self.checkpoints.tallies.get(&seq) else { return };
        let Some((header, signatures)) = agreeing(tally, self.quorums().strong()) else { return };
        let certificate = BlockCertificate {
            epoch: self.epoch(),
            height: seq,
            header,
            kind: CertificateKind::Checkpoint,
            signatures,
        };
        self.adopt_checkpoint(certificate, out);
    }

    /// Handles a checkpoint certificate from a peer.
    pub(crate) fn on_checkpoint_certificate(
        &mut self,
        certificate: BlockCertificate,
        out: &mut Outbox,
    ) -> Verdict {
        if certificate.height <= self.progress.stable_checkpoint() {
            return Verdict::Ignored(Ignored::Stale);
        }
        if !certificate.height.is_checkpoint(self.config.parameters.checkpoint_every) {
            return Verdict::Ignored(Ignored::Invalid);
        }
        self.adopt_checkpoint(certificate, out);
        Verdict::Accepted
    }

    /// K2: records the certificate, then moves the stable checkpoint and the window. The local
    /// checkpoint advances later, once this replica has executed the certified block and stored it
    /// durably.
    pub(crate) fn adopt_checkpoint(&mut self, certificate: BlockCertificate, out: &mut Outbox) {
        let seq = certificate.height;
        // A halted replica adopts no new checkpoint. It thus keeps its old data for the operator to
        // examine.
        if seq <= self.progress.stable_checkpoint() || self.halted {
            return;
        }
        if let Some(own) = self.headers.get(&seq).copied()
            && own != certificate.header
        {
            self.halt(Report::Diverged { seq, own, certified: certificate.header }, out);
            return;
        }
        out.record(Record::StableCheckpoint(certificate.clone()));
        self.progress.prove_checkpoint(certificate);
        self.checkpoints.tallies.retain(|other, _| *other > seq);
        let end = self.facts().window_end();
        self.checkpoints.beyond.retain(|_, other| *other > end);
        if self.progress.executed() < seq {
            hit("a checkpoint is adopted without execution");
            self.start_catching_up(seq, out);
            self.drop_overtaken_slots();
        }
        self.next_proposal = self.next_proposal.max(seq.next());
        self.window_moved = true;
    }

    /// Forgets the votes in [settled](Self::settled) slots after the stable checkpoint has moved. A
    /// replica normally forgets votes when its local checkpoint moves, but that checkpoint stands
    /// still while the replica waits for a state transfer. Without this cleanup, votes would pile
    /// up in memory and in the log during a long wait.
    pub(crate) fn forget_settled(&mut self, out: &mut Outbox) {
        if self.settled() > self.progress.local_checkpoint() {
            hit("votes are forgotten before a state is there");
            self.safety.forget_settled(self.settled());
            out.compact(self.essential_records());
        }
    }

    /// The last settled slot. A slot is settled when voting in it is over and no member needs the
    /// votes any more. The result is the higher of two slots: the local checkpoint, and the slot
    /// one window below the stable checkpoint.
    pub(crate) fn settled(&self) -> Seq {
        self.progress
            .local_checkpoint()
            .max(self.progress.stable_checkpoint().minus(self.config.parameters.window))
    }

    /// K2, K3: moves the local checkpoint once all blocks up to the new checkpoint are executed and
    /// durable. Writes the checkpoint's certificate to the log first, and only then discards the
    /// slots up to the checkpoint.
    pub(crate) fn update_local_checkpoint(&mut self, out: &mut Outbox) {
        let Some(proof) = self.next_local_checkpoint() else { return };
        let seq = proof.height();
        if seq < self.progress.stable_checkpoint() {
            hit("a checkpoint on the way of a transfer is stable");
        }
        // An epoch's opening checkpoint is the last block of the previous epoch. That checkpoint
        // needs no log record of its own, because the log's first record (the anchor) already
        // describes it.
        let certificate = match &proof {
            CheckpointProof::Checkpoint(certificate) => {
                out.record(Record::LocalCheckpoint(certificate.clone()));
                self.keep_certificate(certificate.clone(), out);
                Some(certificate)
            }
            CheckpointProof::Genesis | CheckpointProof::Opening(_) => self.config.members.closing(),
        };
        out.push(Effect::StoreState { seq, certificate: certificate.cloned() });
        self.attestations.prove_by_links(seq);
        self.progress.reach_checkpoint(proof);
        out.report(Report::LocalCheckpoint { seq });
        self.truncate(seq, out);
        self.close_epoch(out);
    }

    /// The proof of the next local checkpoint, if this replica has reached one. Normally the next
    /// local checkpoint is the stable checkpoint. During a catch-up, it may instead be a lower
    /// block, provided that the block is certified and belongs to this epoch. Forgetting the slots
    /// up to such a block is safe, because no member votes below the stable checkpoint. If the
    /// local checkpoint could move only to the stable checkpoint, a long catch-up would keep all
    /// fetched blocks in memory and in the log (T1).
    fn next_local_checkpoint(&self) -> Option<CheckpointProof> {
        if self.halted {
            return None;
        }
        let reached = self.progress.durable().min(self.progress.executed());
        let proof = match self.progress.stable_proof() {
            stable if stable.height() <= self.progress.executed() => stable.clone(),
            _ => {
                // The certificate must belong to this epoch, because a restart verifies the log
                // with this epoch's keys.
                let mut known = self.attestations.certificates.range(..=reached).rev();
                let (_, certificate) = known.find(|(_, known)| known.epoch == self.epoch())?;
                CheckpointProof::Checkpoint(certificate.clone())
            }
        };
        let seq = proof.height();
        let held = self.headers.get(&seq).copied() == self.header_of(&proof);
        (held
            && seq > self.progress.local_checkpoint()
            && seq <= reached
            && seq <= self.progress.stable_checkpoint())
        .then_some(proof)
    }

    /// The header hash of the block that `proof` proves, if this replica knows the hash. The
    /// genesis has no header hash, because it is not the result of any block.
    pub(crate) fn header_of(&self, proof: &CheckpointProof) -> Option<Digest> {
        match proof {
            CheckpointProof::Checkpoint(certificate) => Some(certificate.header),
            CheckpointProof::Genesis | CheckpointProof::Opening(_) => self.config.members.after_header(),
        }
    }

    /// K3: discards everything up to `local_checkpoint` from memory and from the log.
    fn truncate(&mut self, local_checkpoint: Seq, out: &mut Outbox) {
        self.slots.retain(|seq, _| *seq > local_checkpoint);
        let attests_from = self.attestations.certified().next().min(local_checkpoint);
        self.safety.truncate(local_checkpoint, attests_from);
        self.headers.retain(|seq, _| *seq >= attests_from);
        self.attestations.tallies.retain(|seq, _| *seq >= attests_from);
        self.peers.requested_batches.retain(|seq, _| *seq > local_checkpoint);
        self.view.truncate(local_checkpoint);
        out.compact(self.essential_records());
    }

    /// K3: all records that a restart needs. Replaying them in the returned order restores the
    /// current state of the protocol.
    fn essential_records(&self) -> Vec<Record> {
        let mut records = vec![self.anchor()];
        if let Some(new_view) = self.view.new_view() {
            records.push(Record::NewView(new_view.clone()));
        }
        if let Some(own) = self
            .view
            .own_view_change()
            .cloned()
            .filter(|own| own.view() == self.view.number() && !self.view.is_active())
        {
            records.push(Record::ViewChange(own));
        }
        if let Some(reservation) = self.safety.reservation().filter(|held| held.view == self.view.number()) {
            records.push(Record::Reserved(reservation));
        }
        for (seq, slot) in &self.slots {
            self.push_slot_records(*seq, slot, &mut records);
        }
        records.extend(self.safety.votes_above(self.settled()).cloned().map(Record::Vote));
        records
    }

    fn push_slot_records(&self, seq: Seq, slot: &Slot, records: &mut Vec<Record>) {
        let mut with_proposal = None;
        if let Some(proposed) = slot.pre_prepares.first()
            && let Some(batch) = slot.batches.get(&proposed.digest)
            && slot.recorded_batches.contains(&proposed.digest)
        {
            let statement = Statement::PrePrepare { view: proposed.view, seq, digest: proposed.digest };
            let signer = self.config.members.primary(proposed.view);
            let pre_prepare =
                SignedStatement { epoch: self.epoch(), signer, statement, signature: proposed.signature };
            records.push(Record::Proposal(Proposal { pre_prepare, batch: batch.batch().clone() }));
            with_proposal = Some(proposed.digest);
        }
        for digest in slot.recorded_batches.iter().filter(|digest| Some(**digest) != with_proposal) {
            if let Some(batch) = slot.batches.get(digest) {
                records.push(Record::Batch(batch.batch().clone()));
            }
        }
        if let Some(certificate) = &slot.prepared {
            records.push(Record::Prepared(certificate.clone()));
        }
        if let Some(certificate) = slot.commit_certificate.as_ref().filter(|_| slot.committed.is_some()) {
            records.push(Record::Committed(certificate.clone()));
        }
        if let Some(block) = &slot.block {
            records.push(Record::Block(std::sync::Arc::new(block.to_certified_block())));
        }
    }

    /// Asks the host again to make the last executed checkpoint durable. The earlier request may
    /// have been lost in a restart.
    pub(crate) fn ask_durable(&mut self, out: &mut Outbox) {
        let every = self.config.parameters.checkpoint_every;
        let latest = Seq::new(self.progress.executed().get() - self.progress.executed().get() % every);
        if latest > self.progress.local_checkpoint() && latest > self.progress.durable() {
            out.push(Effect::MakeDurable { seq: latest });
        }
    }
}
