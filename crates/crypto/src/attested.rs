//! The first step in verifying a message or a log record. This step recomputes every digest (M3)
//! and collects the signatures, without verifying them. The caller then verifies all collected
//! signatures in one call.

use crate::checked::{CheckedBlock, CheckedMessage, CheckedRecord};
use crate::claim::{Claim, Rule};
use crate::digest::{
    checkpoint_proof_digest, header_hash, last_linked, null_batch_digest, prepared_set_digest, sha256,
};
use crate::hashed::{HashedBatch, HashedTransaction};
use crate::sparse::parts::root_of;
use crate::verify::{Attested, Malformed};
use quorate_types::{
    Batch, BlockCertificate, CertificateKind, CertifiedBlock, CheckpointProof, CommitCertificate, Digest,
    Epoch, Governance, HelloReply, Members, Message, NewView, Notice, PreparedCertificate, Proposal, Record,
    ReplicaId, Signature, SignedStatement, SignedTransaction, StateParts, Statement, StatementKind,
    TransactionId, ViewChange, governance, limits,
};
use std::sync::Arc;

/// Appends the signatures of a transaction to `claims`, the list of signatures to verify. Every
/// transaction has its sender's signature. A membership change has further signatures in its
/// payload (G5). If that payload is malformed, only the sender's signature is added, and the
/// transaction later fails in execution.
///
/// Returns the transaction's id, which is the hash of the bytes that the sender signed (M6). A
/// caller that already knows the id can pass it as `id` to avoid hashing the transaction again.
pub fn add_claims_of(
    signed: &SignedTransaction,
    id: Option<TransactionId>,
    claims: &mut Vec<Claim>,
) -> TransactionId {
    let transaction = &signed.transaction;
    let message = transaction.signed_bytes();
    let digest = id.map_or_else(|| sha256(&message), |id| Digest(id.0));
    let of_sender = Claim::new(transaction.sender, message, signed.signature, Rule::Zip215);
    claims.push(Claim { digest: Some(digest), ..of_sender });
    if transaction.app == governance::APP {
        let asked = Governance::from_payload(&transaction.payload);
        let proofs = asked.iter().flat_map(|asked| asked.proofs(&transaction.ledger));
        // These signatures must prove that someone holds a private key. Anyone can forge a
        // signature for a public key of small order, so use strict verification, which refuses such
        // keys.
        let strict = |(key, message, signature)| Claim::new(key, message, signature, Rule::Strict);
        claims.extend(proofs.map(strict));
    }
    TransactionId(digest.0)
}

/// Checks one message or log record, and collects its signatures in `out`. The signer of each
/// statement must be one of `members`.
struct Claims<'a> {
    members: &'a Members,
    out: &'a mut Vec<Claim>,
}

impl Claims<'_> {
    fn member(
        &mut self,
        epoch: Epoch,
        signer: ReplicaId,
        statement: &Statement,
        signature: Signature,
    ) -> Result<(), Malformed> {
        if epoch != self.members.epoch() {
            return Err(Malformed::OtherEpoch);
        }
        let member = self.members.get(signer).ok_or(Malformed::NotAMember)?;
        // P2, P3: a pair has no view change, and its standby signs nothing.
        let kind = statement.kind();
        if self.members.is_pair() && matches!(kind, StatementKind::ViewChange | StatementKind::NewView) {
            return Err(Malformed::WrongKind);
        }
        if !self.members.counts(signer) {
            return Err(Malformed::NotAMember);
        }
        let rule = match kind {
            // Clients also verify ATTESTs and CHECKPOINTs, and they may use any Ed25519 library.
            // Libraries disagree about edge cases, so require strict RFC 8032 signatures, which
            // every library accepts (M8).
            StatementKind::Attest | StatementKind::Checkpoint => Rule::Strict,
            _ => Rule::Zip215,
        };
        let message = statement.signed_bytes(self.members.ledger(), epoch);
        self.out.push(Claim::new(member.vote, message, signature, rule));
        Ok(())
    }

    fn statement(&mut self, signed: &SignedStatement) -> Result<(), Malformed> {
        self.member(signed.epoch, signed.signer, &signed.statement, signed.signature)
    }

    fn statement_of(&mut self, signed: &SignedStatement, kinds: &[StatementKind]) -> Result<(), Malformed> {
        if !kinds.contains(&signed.statement.kind()) {
            return Err(Malformed::WrongKind);
        }
        self.statement(signed)
    }

    fn signed_transaction(
        &mut self,
        signed: &SignedTransaction,
        id: Option<TransactionId>,
    ) -> Result<TransactionId, Malformed> {
        let transaction = &signed.transaction;
        if transaction.ledger != *self.members.ledger() {
            return Err(Malformed::OtherLedger);
        }
        if !transaction.within_limits(limits::MAX_TRANSACTION_BYTES) {
            return Err(Malformed::TooLarge);
        }
        Ok(add_claims_of(signed, id, self.out))
    }

    fn hashed_transaction(&mut self, signed: SignedTransaction) -> Result<HashedTransaction, Malformed> {
        let id = self.signed_transaction(&signed, None)?;
        Ok(HashedTransaction::with_id(id, signed))
    }

    fn batch(&mut self, batch: Arc<Batch>) -> Result<Arc<HashedBatch>, Malformed> {
        if batch.transactions.len() > limits::MAX_BATCH_TRANSACTIONS as usize
            || batch.size() > limits::MAX_BATCH_BYTES as usize
        {
            return Err(Malformed::TooLarge);
        }
        let ids = batch.transactions.iter().map(|signed| self.signed_transaction(signed, None));
        let ids = ids.collect::<Result<_, _>>()?;
        Ok(Arc::new(HashedBatch::with_ids(batch, ids)))
    }

    fn proposal(&mut self, proposal: Proposal) -> Result<(SignedStatement, Arc<HashedBatch>), Malformed> {
        self.statement_of(&proposal.pre_prepare, &[StatementKind::PrePrepare])?;
        let batch = self.batch(proposal.batch)?;
        match &proposal.pre_prepare.statement {
            Statement::PrePrepare { digest, .. } if *digest == batch.digest() => {}
            _ => return Err(Malformed::DigestMismatch),
        }
        Ok((proposal.pre_prepare, batch))
    }

    /// Checks that there are exactly `count` signatures by distinct members, sorted by signer.
    fn list(
        &mut self,
        epoch: Epoch,
        statement: &Statement,
        signatures: &[(ReplicaId, Signature)],
        count: usize,
    ) -> Result<(), Malformed> {
        let in_order = |pair: &[(ReplicaId, Signature)]| pair[0].0 < pair[1].0;
        if !signatures.windows(2).all(in_order) || signatures.len() != count {
            return Err(Malformed::BadList);
        }
        for (signer, signature) in signatures {
            self.member(epoch, *signer, statement, *signature)?;
        }
        Ok(())
    }

    fn block_certificate(&mut self, certificate: &BlockCertificate) -> Result<(), Malformed> {
        let strong = self.members.quorums().strong();
        self.list(certificate.epoch, &certificate.statement(), &certificate.signatures, strong)
    }

    fn checkpoint(&mut self, certificate: &BlockCertificate) -> Result<(), Malformed> {
        if certificate.kind != CertificateKind::Checkpoint {
            return Err(Malformed::WrongKind);
        }
        self.block_certificate(certificate)
    }

    fn commit_certificate(&mut self, certificate: &CommitCertificate) -> Result<(), Malformed> {
        let strong = self.members.quorums().strong();
        self.list(certificate.epoch, &certificate.commit(), &certificate.commits, strong)
    }

    /// Checks that a prepared certificate has the PRE-PREPARE of the view's primary, and q−1
    /// PREPAREs by distinct backups (N5, V3).
    fn prepared(&mut self, certificate: &PreparedCertificate) -> Result<(), Malformed> {
        let primary = self.members.primary(certificate.view);
        if certificate.prepares.iter().any(|(signer, _)| *signer == primary) {
            return Err(Malformed::BadList);
        }
        self.member(certificate.epoch, primary, &certificate.pre_prepare(), certificate.proposal)?;
        let count = self.members.quorums().strong() - 1;
        self.list(certificate.epoch, &certificate.prepare(), &certificate.prepares, count)
    }

    fn checkpoint_proof(&mut self, proof: &CheckpointProof) -> Result<(), Malformed> {
        match proof {
            CheckpointProof::Checkpoint(certificate) => self.checkpoint(certificate),
            opening if *opening == self.members.opening() => Ok(()),
            CheckpointProof::Genesis | CheckpointProof::Opening(_) => Err(Malformed::OtherEpoch),
        }
    }

    /// Checks the digests of a VIEW-CHANGE and collects its signatures. The protocol core later
    /// checks the other conditions of V3.
    fn view_change(&mut self, view_change: &ViewChange) -> Result<(), Malformed> {
        self.statement_of(&view_change.statement, &[StatementKind::ViewChange])?;
        let Statement::ViewChange { stable_checkpoint, checkpoint_proof, prepared, .. } =
            &view_change.statement.statement
        else {
            return Err(Malformed::WrongKind);
        };
        if *checkpoint_proof != checkpoint_proof_digest(&view_change.checkpoint_proof)
            || *stable_checkpoint != view_change.checkpoint_proof.height()
            || *prepared != prepared_set_digest(&view_change.prepared)
        {
            return Err(Malformed::DigestMismatch);
        }
        self.checkpoint_proof(&view_change.checkpoint_proof)?;
        view_change.prepared.iter().try_for_each(|certificate| self.prepared(certificate))
    }

    /// Collects all signatures in `new_view`: its own, those of its PRE-PREPAREs, and those in the
    /// accompanying VIEW-CHANGEs (V7).
    fn new_view(&mut self, new_view: &NewView) -> Result<(), Malformed> {
        self.statement_of(&new_view.statement, &[StatementKind::NewView])?;
        let signed = &new_view.statement;
        let Statement::NewView { view, min, proposals, .. } = &signed.statement else {
            return Err(Malformed::WrongKind);
        };
        if proposals.len() != new_view.proposals.len()
            || proposals.len() as u64 > limits::MAX_WINDOW
            || new_view.view_changes.len() > usize::from(self.members.count())
        {
            return Err(Malformed::BadList);
        }
        let mut seq = *min;
        for (digest, signature) in proposals.iter().zip(&new_view.proposals) {
            seq = seq.next();
            let statement = Statement::PrePrepare { view: *view, seq, digest: *digest };
            self.member(signed.epoch, signed.signer, &statement, *signature)?;
        }
        new_view.view_changes.iter().try_for_each(|view_change| self.view_change(view_change))
    }

    fn block(&mut self, certified: &CertifiedBlock) -> Result<Arc<CheckedBlock>, Malformed> {
        let CertifiedBlock { block, links, certificate } = certified;
        if block.header.ledger != *self.members.ledger() {
            return Err(Malformed::OtherLedger);
        }
        let header_hash = header_hash(&block.header);
        let batch = block.batch.clone().map(|batch| self.batch(batch)).transpose()?;
        let digest = batch.as_ref().map_or_else(null_batch_digest, |batch| batch.digest());
        if links.len() as u64 > limits::MAX_LINKS {
            return Err(Malformed::BadList);
        }
        let (height, tip) = last_linked(&block.header, links).ok_or(Malformed::DigestMismatch)?;
        if certificate.header != tip || certificate.height != height || block.header.batch_digest != digest {
            return Err(Malformed::DigestMismatch);
        }
        self.block_certificate(certificate)?;
        Ok(Arc::new(CheckedBlock {
            header: block.header.clone(),
            header_hash,
            batch,
            links: links.clone(),
            certificate: certificate.clone(),
        }))
    }

    fn state_parts(&mut self, state: &StateParts) -> Result<(), Malformed> {
        let StateParts { header, certificate, parts } = state;
        if header.ledger != *self.members.ledger() {
            return Err(Malformed::OtherLedger);
        }
        if certificate.header != header_hash(header) || certificate.height != header.height {
            return Err(Malformed::DigestMismatch);
        }
        // Computing the root can cost thousands of hashes. The certificate's signatures are not
        // verified yet at this point, because the caller verifies all collected signatures together
        // later. So a faulty peer can cause this work even with a forged certificate.
        if root_of(parts) != Some(header.state_root) {
            return Err(Malformed::DigestMismatch);
        }
        // Skip the certificate's signatures if `header` belongs to the last block of the previous
        // epoch. The handover has already proven that block (G2).
        if self.members.after_header() == Some(certificate.header) && header.height == self.members.after() {
            return Ok(());
        }
        self.block_certificate(certificate)
    }

    fn hello_reply(&mut self, reply: &HelloReply) -> Result<(), Malformed> {
        if let Some(signed) = &reply.view {
            self.statement_of(signed, &[StatementKind::ViewChange, StatementKind::NewView])?;
        }
        if let Some(signed) = &reply.vote {
            let votes = [StatementKind::PrePrepare, StatementKind::Prepare, StatementKind::Commit];
            self.statement_of(signed, &votes)?;
        }
        if reply.commits.len() as u64 > limits::MAX_WINDOW {
            return Err(Malformed::BadList);
        }
        reply.commits.iter().try_for_each(|signed| self.statement_of(signed, &[StatementKind::Commit]))
    }
}

const VOTES: [StatementKind; 4] =
    [StatementKind::Prepare, StatementKind::Commit, StatementKind::Attest, StatementKind::Checkpoint];

impl Attested for Message {
    type Checked = CheckedMessage;

    fn check(self, members: &Members, out: &mut Vec<Claim>) -> Result<CheckedMessage, Malformed> {
        let mut claims = Claims { members, out };
        Ok(match self {
            Message::Proposal(proposal) => {
                let (pre_prepare, batch) = claims.proposal(proposal)?;
                CheckedMessage::Proposal { pre_prepare, batch }
            }
            Message::Vote(signed) => {
                claims.statement_of(&signed, &VOTES)?;
                CheckedMessage::Vote(signed)
            }
            Message::ViewChange(view_change) => {
                claims.view_change(&view_change)?;
                CheckedMessage::ViewChange(view_change)
            }
            Message::NewView(new_view) => {
                claims.new_view(&new_view)?;
                CheckedMessage::NewView(new_view)
            }
            Message::CommitCertificate(certificate) => {
                claims.commit_certificate(&certificate)?;
                CheckedMessage::CommitCertificate(certificate)
            }
            Message::BlockCertificate(certificate) => {
                claims.block_certificate(&certificate)?;
                CheckedMessage::BlockCertificate(certificate)
            }
            Message::Batch(batch) => CheckedMessage::Batch(claims.batch(batch)?),
            Message::Block(block) => CheckedMessage::Block(claims.block(&block)?),
            Message::Forward(transactions) => {
                if transactions.len() > limits::MAX_BATCH_TRANSACTIONS as usize {
                    return Err(Malformed::TooLarge);
                }
                let hashed = |signed| claims.hashed_transaction(signed);
                CheckedMessage::Forward(transactions.into_iter().map(hashed).collect::<Result<_, _>>()?)
            }
            Message::Evidence(pair) => {
                if pair.0.signer != pair.1.signer {
                    return Err(Malformed::BadList);
                }
                claims.statement(&pair.0)?;
                claims.statement(&pair.1)?;
                CheckedMessage::Evidence(pair)
            }
            Message::Notice(notice) => {
                if let Notice::HelloReply(reply) = &notice {
                    claims.hello_reply(reply)?;
                }
                CheckedMessage::Notice(notice)
            }
            Message::StateParts(mut state) => {
                claims.state_parts(&state)?;
                // The peer's certificate will be stored with the state, so it must be a verified
                // one. But `state_parts` skips its signatures if the state is that of the previous
                // epoch's last block. In that case, replace it with the verified certificate from
                // the handover.
                if let Some(closing) =
                    members.closing().filter(|known| known.header == state.certificate.header)
                {
                    state.certificate = closing.clone();
                }
                CheckedMessage::StateParts(state)
            }
            Message::StateLeaves(leaves) => CheckedMessage::StateLeaves(leaves),
            Message::StateSlice(slice) => CheckedMessage::StateSlice(slice),
        })
    }
}

impl Attested for Record {
    type Checked = CheckedRecord;

    fn check(self, members: &Members, out: &mut Vec<Claim>) -> Result<CheckedRecord, Malformed> {
        let mut claims = Claims { members, out };
        Ok(match self {
            Record::Anchor { epoch, view, active, stable_checkpoint, local_checkpoint } => {
                claims.checkpoint_proof(&stable_checkpoint)?;
                if let CheckpointProof::Checkpoint(certificate) = &local_checkpoint {
                    // Accept any kind of block certificate, not only one made of CHECKPOINTs. While
                    // a replica catches up, it may use any certified block as its local checkpoint
                    // (K2). That block's height need not be a multiple of `checkpoint-every`.
                    claims.block_certificate(certificate)?;
                }
                CheckedRecord::Anchor { epoch, view, active, stable_checkpoint, local_checkpoint }
            }
            Record::Proposal(proposal) => {
                let (pre_prepare, batch) = claims.proposal(proposal)?;
                CheckedRecord::Proposal { pre_prepare, batch }
            }
            Record::Batch(batch) => CheckedRecord::Batch(claims.batch(batch)?),
            Record::Vote(signed) => {
                claims.statement_of(&signed, &VOTES)?;
                CheckedRecord::Vote(signed)
            }
            Record::Prepared(certificate) => {
                claims.prepared(&certificate)?;
                CheckedRecord::Prepared(certificate)
            }
            Record::Committed(certificate) => {
                claims.commit_certificate(&certificate)?;
                CheckedRecord::Committed(certificate)
            }
            Record::Block(block) => CheckedRecord::Block(claims.block(&block)?),
            Record::ViewChange(view_change) => {
                claims.view_change(&view_change)?;
                CheckedRecord::ViewChange(view_change)
            }
            Record::NewView(new_view) => {
                claims.new_view(&new_view)?;
                CheckedRecord::NewView(new_view)
            }
            Record::StableCheckpoint(certificate) => {
                claims.checkpoint(&certificate)?;
                CheckedRecord::StableCheckpoint(certificate)
            }
            Record::LocalCheckpoint(certificate) => {
                claims.block_certificate(&certificate)?;
                CheckedRecord::LocalCheckpoint(certificate)
            }
            Record::Reserved(reservation) if reservation.epoch == members.epoch() => {
                CheckedRecord::Reserved(reservation)
            }
            Record::Reserved(_) => return Err(Malformed::OtherEpoch),
        })
    }
}

impl Attested for SignedTransaction {
    type Checked = HashedTransaction;

    fn check(self, members: &Members, out: &mut Vec<Claim>) -> Result<HashedTransaction, Malformed> {
        Claims { members, out }.hashed_transaction(self)
    }
}

impl Attested for HashedTransaction {
    type Checked = Self;

    fn check(self, members: &Members, out: &mut Vec<Claim>) -> Result<Self, Malformed> {
        Claims { members, out }.signed_transaction(self.signed(), Some(self.id()))?;
        Ok(self)
    }
}

impl Attested for BlockCertificate {
    type Checked = BlockCertificate;

    fn check(self, members: &Members, out: &mut Vec<Claim>) -> Result<BlockCertificate, Malformed> {
        Claims { members, out }.block_certificate(&self)?;
        Ok(self)
    }
}

#[cfg(test)]
mod tests;
