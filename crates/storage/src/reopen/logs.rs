//! What the sources' logs say about the slots above the last certified block (O2).

use super::epochs::Epochs;
use super::error::ReopenError;
use super::source::{Flaws, Source};
use crate::log::Fault;
use quorate_crypto::{CheckedRecord, HashedBatch, null_batch_digest};
use quorate_types::{
    BlockCertificate, CertifiedBlock, CheckpointProof, Digest, Epoch, Record, ReplicaId, Seq, Statement, View,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many records are passed to the verifier in one call.
const RECORDS_PER_CALL: usize = 64;

/// What one log says about its own store. None of it is verified.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outline {
    pub(super) is_empty: bool,
    /// The epoch in which the member last ran.
    pub(super) epoch: Epoch,
    pub(super) local_checkpoint: Seq,
    pub(super) stable_checkpoint: Seq,
    /// The highest slot or checkpoint that the log knows.
    pub(super) top: Seq,
    /// Whether the log holds a vote of its own member.
    pub(super) has_voted: bool,
}

/// The batches that the logs name for one slot.
#[derive(Default)]
struct Slot {
    /// Each batch with the index of a source that proves it committed.
    committed: BTreeMap<Digest, usize>,
    prepared: BTreeSet<(View, Digest)>,
}

/// The batch for a slot.
pub(super) struct Choice {
    /// `None` is the null batch.
    pub(super) batch: Option<Arc<HashedBatch>>,
    pub(super) is_committed: bool,
}

/// The records of all logs. Each log holds at most a window of batches, and each batch is kept once.
#[derive(Default)]
pub(super) struct Logs {
    /// One for each source.
    pub(super) outlines: Vec<Outline>,
    /// Certificates with the index of their source. They are not verified yet.
    pub(super) certificates: Vec<(usize, BlockCertificate)>,
    /// Fetched blocks with the index of their source. They are not verified yet.
    pub(super) blocks: Vec<(usize, Arc<CertifiedBlock>)>,
    /// See [`End::cautions`](super::End::cautions).
    pub(super) cautions: Vec<String>,
    /// For each member of each epoch, the highest slot for which a log proves its COMMIT.
    pub(super) commits: BTreeMap<(Epoch, ReplicaId), Seq>,
    /// The records of epochs whose members are not known yet.
    waiting: Vec<(usize, Epoch, Vec<Record>)>,
    slots: BTreeMap<(Epoch, Seq), Slot>,
    batches: BTreeMap<Digest, Arc<HashedBatch>>,
}

impl Logs {
    pub(super) fn read(
        sources: &[Source],
        flaws: &Flaws<'_>,
        epochs: &Epochs<'_>,
    ) -> Result<Self, ReopenError> {
        let mut logs = Self::default();
        for (at, source) in sources.iter().enumerate() {
            let read = source
                .log
                .as_ref()
                .map(|folder| crate::log::read(&**folder, source.ledger, source.segment_bytes));
            let read = flaws.unless_damaged(at, "the log", read.transpose())?.flatten();
            if read.is_none() && source.store().is_some() {
                flaws.note(at, "the folder wal is missing");
            }
            let (records, fault) = read.unwrap_or_default();
            match fault {
                Some(Fault::Damage(why)) => flaws.note(at, format!("the log: {why}")),
                Some(Fault::Interruption(what)) => logs.cautions.push(format!(
                    "in the log of {}, {what}: unless a crash interrupted a write, its last votes are missing",
                    source.path().display()
                )),
                None => {}
            }
            logs.add(at, records);
            logs.verify(epochs, flaws);
        }
        Ok(logs)
    }

    fn add(&mut self, at: usize, records: Vec<Record>) {
        let mut outline = Outline { is_empty: records.is_empty(), ..Outline::default() };
        let mut by_epoch: BTreeMap<Epoch, Vec<Record>> = BTreeMap::new();
        for record in records {
            let (mut local, mut stable) = (Seq::ZERO, Seq::ZERO);
            let epoch = match &record {
                Record::Anchor { epoch, stable_checkpoint, local_checkpoint, .. } => {
                    outline.epoch = outline.epoch.max(*epoch);
                    (local, stable) = (local_checkpoint.height(), stable_checkpoint.height());
                    [stable_checkpoint, local_checkpoint]
                        .into_iter()
                        .for_each(|proof| self.add_proof(at, proof));
                    None
                }
                Record::StableCheckpoint(certificate) | Record::LocalCheckpoint(certificate) => {
                    stable = certificate.height;
                    local = if matches!(record, Record::LocalCheckpoint(_)) { stable } else { local };
                    self.certificates.push((at, certificate.clone()));
                    None
                }
                Record::NewView(new_view) => {
                    new_view
                        .view_changes
                        .iter()
                        .for_each(|named| self.add_proof(at, &named.checkpoint_proof));
                    None
                }
                Record::Block(block) => {
                    self.certificates.push((at, block.certificate.clone()));
                    self.blocks.push((at, block.clone()));
                    None
                }
                Record::Vote(_) | Record::ViewChange(_) => {
                    outline.has_voted = true;
                    None
                }
                Record::Reserved(_) => None,
                // Only clients sign a batch, so the members of any epoch can verify it.
                Record::Batch(_) => Some(Epoch::ZERO),
                Record::Proposal(proposal) => Some(proposal.pre_prepare.epoch),
                Record::Prepared(certificate) => Some(certificate.epoch),
                Record::Committed(certificate) => Some(certificate.epoch),
            };
            let slot = match &record {
                Record::Proposal(proposal) => proposal.pre_prepare.statement.seq(),
                Record::Vote(vote) => vote.statement.seq(),
                Record::Prepared(certificate) => Some(certificate.seq),
                Record::Committed(certificate) => Some(certificate.seq),
                Record::Block(block) => Some(block.block.header.height),
                _ => None,
            };
            outline.top = outline.top.max(local).max(stable).max(slot.unwrap_or(Seq::ZERO));
            outline.local_checkpoint = outline.local_checkpoint.max(local);
            outline.stable_checkpoint = outline.stable_checkpoint.max(stable);
            if let Some(epoch) = epoch {
                by_epoch.entry(epoch).or_default().push(record);
            }
        }
        self.outlines.push(outline);
        self.waiting.extend(by_epoch.into_iter().map(|(epoch, records)| (at, epoch, records)));
    }

    fn add_proof(&mut self, at: usize, proof: &CheckpointProof) {
        if let CheckpointProof::Checkpoint(certificate) = proof {
            self.certificates.push((at, certificate.clone()));
        }
    }

    /// Verifies the waiting records of all known epochs, and notes what they prove.
    pub(super) fn verify(&mut self, epochs: &Epochs<'_>, flaws: &Flaws<'_>) {
        for (at, epoch, records) in std::mem::take(&mut self.waiting) {
            let Some(members) = epochs.get(epoch) else {
                self.waiting.push((at, epoch, records));
                continue;
            };
            for record in
                records.chunks(RECORDS_PER_CALL).flat_map(|some| epochs.verify(epoch, some.to_vec()))
            {
                match record {
                    Some(CheckedRecord::Proposal { pre_prepare, batch }) => {
                        // N5: where the primary alone is a quorum, its proposal prepares the slot.
                        if let Statement::PrePrepare { view, seq, digest } = pre_prepare.statement
                            && members.quorums().strong() == 1
                            && pre_prepare.signer == members.primary(view)
                        {
                            self.slots.entry((epoch, seq)).or_default().prepared.insert((view, digest));
                        }
                        self.batches.entry(batch.digest()).or_insert(batch);
                    }
                    Some(CheckedRecord::Batch(batch)) => {
                        self.batches.entry(batch.digest()).or_insert(batch);
                    }
                    Some(CheckedRecord::Prepared(certificate)) => {
                        let slot = self.slots.entry((epoch, certificate.seq)).or_default();
                        slot.prepared.insert((certificate.view, certificate.digest));
                    }
                    Some(CheckedRecord::Committed(certificate)) => {
                        let slot = self.slots.entry((epoch, certificate.seq)).or_default();
                        slot.committed.insert(certificate.digest, at);
                        for (signer, _) in &certificate.commits {
                            let highest = self.commits.entry((epoch, *signer)).or_default();
                            *highest = certificate.seq.max(*highest);
                        }
                    }
                    _ => flaws.note(at, "a record of the log does not verify"),
                }
            }
        }
    }

    /// The batch for slot `seq` of `epoch`: the committed one, or else the one that was prepared in
    /// the highest view (V7). Slots that an earlier epoch decided beyond its end are void (G2).
    pub(super) fn choose(&self, epoch: Epoch, seq: Seq) -> Result<Option<Choice>, ReopenError> {
        let Some(slot) = self.slots.get(&(epoch, seq)) else { return Ok(None) };
        if slot.committed.len() > 1 {
            return Err(ReopenError::TwoChains { height: seq });
        }
        let prepared = slot.prepared.last().map(|(_, digest)| digest);
        let Some(digest) = slot.committed.keys().next().or(prepared) else { return Ok(None) };
        let batch = self.batches.get(digest).cloned();
        let is_held = batch.is_some() || *digest == null_batch_digest();
        Ok(is_held.then_some(Choice { batch, is_committed: !slot.committed.is_empty() }))
    }

    /// The index of a source whose log proves that slot `seq` of `epoch` is committed.
    pub(super) fn proves_committed(&self, epoch: Epoch, seq: Seq) -> Option<usize> {
        self.slots.get(&(epoch, seq))?.committed.values().next().copied()
    }
}
