//! How a replica restores its protocol state from its log after a start (D2).

use crate::input::Recovered;
use crate::normal::slot::PrePrepare;
use crate::outbox::Outbox;
use crate::progress::Progress;
use crate::replica::Replica;
use crate::view::reproposals;
use quorate_crypto::{CheckedRecord, HashedBatch, Signer};
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Digest, NewView, Now, Record, Seq, SignedStatement,
    Statement,
};
use std::collections::BTreeMap;
use std::sync::Arc;

impl<S: Signer> Replica<S> {
    /// Restores the protocol state from the log, then asks peers which votes they have received
    /// from this replica.
    pub(crate) fn recover(&mut self, recovered: Recovered, now: Now, out: &mut Outbox) {
        let Recovered { records, executed, batches, certified, headers, pending_work, disputed } = recovered;
        // Every log begins with a `Record::Anchor`. If the log has no other record and this replica
        // has executed no block of this epoch, then the replica has signed no statement in this
        // epoch.
        self.handshake.first_start =
            records.len() <= 1 && executed.0 == self.config.members.after() && disputed <= executed.0;
        let (seq, header, time) = executed;
        self.progress = Progress::new(self.config.members.opening(), seq, time);
        if records.is_empty() {
            out.record(self.anchor());
        }
        let mut recorded = BTreeMap::new();
        for record in records {
            self.replay(record.into_inner(), &mut recorded);
        }
        self.attach_batches(&recorded);
        // Replaying the log also counted this replica's own CHECKPOINT votes. Drop the votes for
        // checkpoints that are already stable.
        let stable_checkpoint = self.progress.stable_checkpoint();
        self.checkpoints.tallies.retain(|seq, _| *seq > stable_checkpoint);
        self.safety.forget_settled(self.settled());
        (self.obligation, self.closes) = (pending_work.obligation, pending_work.closes);
        self.headers = headers.into_iter().collect();
        self.headers.insert(seq, header);
        self.attestations.start_at(certified);
        self.attestations.prove_by_links(self.progress.local_checkpoint());
        self.disputed = disputed;
        self.adopt_executed(batches);
        self.commit_logged_proposals();
        self.void_slots_beyond_end();
        self.assign_requests();
        // A member answers reads only after it has executed all blocks of earlier epochs. Otherwise
        // a linearizable read could miss a write of an earlier epoch: the client may ask any quorum
        // of this epoch, including new members that have not caught up yet.
        self.read_index_floor =
            self.highest_certificate().max(self.config.members.after()).max(self.given_up());
        self.next_proposal = self.facts().highest_proposed().max(self.progress.stable_checkpoint()).next();
        self.catching_up = self.progress.stable_checkpoint() > self.progress.executed();
        self.drop_overtaken_slots();
        self.start_pair(now);
        self.start_handshake(now, out);
        self.store_opening(out);
        self.close_epoch(out);
    }

    /// D4: a replica discards blocks that it has already executed if their results are disputed or
    /// its state is damaged. Returns the height of the highest block that this replica may have
    /// discarded in this way. The returned height never exceeds the stable checkpoint.
    pub(crate) fn given_up(&self) -> Seq {
        self.disputed.min(self.progress.stable_checkpoint())
    }

    /// Builds the record with which a log begins. The record holds the current view and
    /// checkpoints.
    pub(crate) fn anchor(&self) -> Record {
        Record::Anchor {
            epoch: self.epoch(),
            view: self.view.number(),
            active: self.view.is_active(),
            stable_checkpoint: self.progress.stable_proof().clone(),
            local_checkpoint: self.progress.local_proof().clone(),
        }
    }

    /// Applies `record` to the protocol state. The caller must pass the records in log order.
    fn replay(&mut self, record: CheckedRecord, recorded: &mut BTreeMap<Digest, Arc<HashedBatch>>) {
        match record {
            CheckedRecord::Anchor { epoch: _, view, active, stable_checkpoint, local_checkpoint } => {
                self.view.restore(view, active);
                self.progress.restore(stable_checkpoint, local_checkpoint);
                self.safety.restore_position(view, active);
            }
            CheckedRecord::Proposal { pre_prepare, batch } => self.replay_proposal(&pre_prepare, batch),
            CheckedRecord::Batch(batch) => {
                recorded.insert(batch.digest(), batch);
            }
            CheckedRecord::Vote(signed) => {
                self.safety.restore(&signed);
                if signed.signer == self.me() {
                    self.replay_vote(&signed);
                }
            }
            CheckedRecord::Prepared(certificate) => {
                if let Some(slot) = self.slot_mut(certificate.seq) {
                    slot.prepared = Some(certificate);
                }
            }
            CheckedRecord::Committed(certificate) => {
                if let Some(slot) = self.slot_mut(certificate.seq) {
                    slot.committed = Some(certificate.digest);
                    slot.commit_certificate = Some(certificate);
                }
            }
            CheckedRecord::Block(block) => {
                if let Some(slot) = self.slot_mut(block.header.height) {
                    let digest = block.header.batch_digest;
                    slot.committed = Some(digest);
                    if let Some(batch) = &block.batch {
                        slot.batches.insert(digest, batch.clone());
                        slot.recorded_batches.insert(digest);
                    }
                    slot.block = Some(block);
                }
            }
            CheckedRecord::ViewChange(view_change) => {
                self.safety.restore(&view_change.statement);
                self.safety.restore_position(view_change.view(), false);
                self.view.restore_view_change(view_change);
            }
            CheckedRecord::NewView(new_view) => self.replay_new_view(&new_view),
            CheckedRecord::StableCheckpoint(certificate) => self.progress.restore_stable(certificate),
            CheckedRecord::LocalCheckpoint(certificate) => self.replay_local_checkpoint(certificate),
            CheckedRecord::Reserved(reservation) => self.safety.restore_reservation(reservation),
        }
    }

    fn replay_proposal(&mut self, pre_prepare: &SignedStatement, batch: Arc<HashedBatch>) {
        let Statement::PrePrepare { view, seq, digest } = pre_prepare.statement else { return };
        self.safety.restore(pre_prepare);
        if let Some(slot) = self.slot_mut(seq) {
            slot.batches.insert(digest, batch);
            slot.recorded_batches.insert(digest);
            slot.pre_prepares = vec![PrePrepare { view, digest, signature: pre_prepare.signature }];
        }
    }

    fn replay_vote(&mut self, signed: &SignedStatement) {
        match signed.statement {
            Statement::Prepare { .. } | Statement::Commit { .. } => {
                let _ = self.count_vote(signed);
            }
            Statement::Checkpoint { seq, header } if seq > self.progress.stable_checkpoint() => {
                let tally = self.checkpoints.tallies.entry(seq).or_default();
                tally.insert(signed.signer, (header, signed.signature));
            }
            _ => {}
        }
    }

    fn replay_new_view(&mut self, new_view: &Arc<NewView>) {
        let signed = &new_view.statement;
        let reproposals = reproposals::compute_reproposals(&new_view.view_changes);
        self.safety.restore(signed);
        self.safety.restore_position(new_view.view(), true);
        self.view.restore_new_view(new_view.clone());
        self.adopt_proposals(new_view, &reproposals);
        for ((seq, digest), signature) in reproposals.slots().zip(&new_view.proposals) {
            let statement = Statement::PrePrepare { view: self.view.number(), seq, digest };
            let own = SignedStatement {
                epoch: signed.epoch,
                signer: signed.signer,
                statement,
                signature: *signature,
            };
            if seq > self.progress.local_checkpoint() {
                self.safety.restore(&own);
            }
        }
    }

    fn replay_local_checkpoint(&mut self, certificate: BlockCertificate) {
        let seq = certificate.height;
        if certificate.kind == CertificateKind::Checkpoint && seq > self.progress.stable_checkpoint() {
            self.progress.restore_stable(certificate.clone());
        }
        self.progress.restore_local(CheckpointProof::Checkpoint(certificate));
        self.slots.retain(|other, _| *other > seq);
        self.safety.truncate(seq, seq);
    }

    /// Attaches each batch in `recorded` to the slots that refer to its digest.
    fn attach_batches(&mut self, recorded: &BTreeMap<Digest, Arc<HashedBatch>>) {
        for slot in self.slots.values_mut() {
            let named: Vec<Digest> = slot
                .prepared
                .iter()
                .map(|certificate| certificate.digest)
                .chain(slot.committed)
                .chain(slot.pre_prepares.iter().map(|proposed| proposed.digest))
                .collect();
            for digest in named {
                if let Some(batch) = recorded.get(&digest) {
                    slot.batches.insert(digest, batch.clone());
                    slot.recorded_batches.insert(digest);
                }
            }
        }
    }

    /// N9: marks as committed the slots that this replica executed before the restart. If it votes
    /// in such a slot again, it may vote only for the batch that it executed.
    fn adopt_executed(&mut self, batches: Vec<(Seq, Digest)>) {
        let local_checkpoint = self.progress.local_checkpoint();
        for (seq, digest) in batches.into_iter().filter(|(seq, _)| *seq > local_checkpoint) {
            self.safety.bind_executed(seq, digest);
            if let Some(slot) = self.slot_mut(seq) {
                slot.committed = Some(digest);
            }
        }
    }

    /// N9, F2: the highest slot for which the log holds a certificate of any kind (prepared, commit
    /// or block).
    fn highest_certificate(&self) -> Seq {
        let held = self.slots.iter().rev().find(|(seq, slot)| {
            let certified =
                slot.prepared.is_some() || slot.commit_certificate.is_some() || slot.block.is_some();
            certified && !self.is_beyond_end(**seq)
        });
        held.map_or(Seq::ZERO, |(seq, _)| *seq)
    }
}
