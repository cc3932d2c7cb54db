//! Sends and counts the ATTESTs for executed blocks. When a quorum of members has attested the same
//! header, their ATTESTs form the block's certificate (M8, K4).

use crate::normal::checkpoint::agreeing;
use crate::outbox::{Effect, Outbox, Report};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Digest, Message, Monotonic, ReplicaId, Seq,
    Signature, SignedStatement, Statement, StatementKind, limits,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The votes for one block or checkpoint. Maps each member to the header hash that it signed, and
/// to its signature.
pub(crate) type Tally = BTreeMap<ReplicaId, (Digest, Signature)>;

/// Holds recent certificates, and the ATTESTs for blocks that are not certified yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Attestations {
    /// The first ATTEST of each member for each block.
    pub(crate) tallies: BTreeMap<Seq, Tally>,
    /// The certificates of recent blocks. The replica keeps them to send to peers that lack them.
    pub(crate) certificates: BTreeMap<Seq, BlockCertificate>,
    /// Every block up to this height counts as certified. For each such block, this replica has
    /// either the block's own certificate or the certificate of a later block. A certificate also
    /// proves all earlier blocks.
    certified: Seq,
    /// While a block lacks its own certificate below a certified one: that one, and since when.
    gap: Option<(Seq, Monotonic)>,
    /// The highest block that a quorum has attested. This replica may not have executed it.
    pub(crate) agreed: Seq,
    /// When members compute different results for a block, this replica reports the disagreement.
    /// This field is the height of the lowest reported block. That block may have been certified
    /// since the report: see [`Replica::two_results_at`].
    pub(crate) two_results: Option<Seq>,
}

impl Attestations {
    pub(crate) fn certified(&self) -> Seq {
        self.certified
    }

    /// The highest block for which this replica holds a certificate. That certificate also proves
    /// all earlier blocks.
    pub(crate) fn proven(&self) -> Seq {
        let highest = self.certificates.last_key_value().map_or(Seq::ZERO, |(height, _)| *height);
        highest.max(self.certified)
    }

    /// Records that the block store has the certificates of all blocks up to `certified`.
    pub(crate) fn start_at(&mut self, certified: Seq) {
        self.certified = certified;
    }

    fn holds(&self, seq: Seq) -> bool {
        seq <= self.certified || self.certificates.contains_key(&seq)
    }

    /// Keeps a certificate. Returns whether it was new.
    fn insert(&mut self, certificate: BlockCertificate) -> bool {
        let seq = certificate.height;
        if self.holds(seq) {
            return false;
        }
        self.tallies.remove(&seq);
        self.certificates.insert(seq, certificate);
        self.advance();
        self.forget_old();
        true
    }

    /// M8: treats a block as certified if it is [`limits::RECENT_BLOCKS`] or more blocks below
    /// `checkpoint`. The block needs no certificate of its own: the checkpoint has one, and the
    /// chain of headers links the checkpoint back to the block. Without this rule, one missing
    /// certificate would stop `self.certified` from advancing, and the replica would keep all later
    /// certificates in memory.
    pub(crate) fn prove_by_links(&mut self, checkpoint: Seq) {
        let far_below = checkpoint.minus(limits::RECENT_BLOCKS as u64);
        // Always drop the certificates up to height `far_below`.
        // Only a peer that is far behind could still need them. That peer has to fetch the
        // blocks anyway, and receives the certificates with the blocks.
        self.certificates.retain(|height, _| *height > far_below);
        self.count_as_certified(far_below);
    }

    /// M8: gives up on the certificates that are missing below one that this replica has held for `patience`. They
    /// may not exist anywhere, and the replica would ask for them until it has executed hundreds of blocks.
    pub(crate) fn close_gaps(&mut self, now: Monotonic, patience: Duration) {
        if let Some((proven, _)) = self.gap.take_if(|(_, since)| now.since(*since) >= patience) {
            self.count_as_certified(proven);
        }
        let has_gap = self.certified < self.proven();
        self.gap = self.gap.or(Some((self.proven(), now))).filter(|_| has_gap);
    }

    fn count_as_certified(&mut self, last: Seq) {
        if last > self.certified {
            self.certified = last;
            self.tallies.retain(|height, _| *height > last);
            self.advance();
            self.forget_old();
        }
    }

    fn advance(&mut self) {
        while self.certificates.contains_key(&self.certified.next()) {
            self.certified = self.certified.next();
        }
    }

    /// Drops the certificates that are older than the last [`limits::RECENT_BLOCKS`] certified
    /// blocks.
    fn forget_old(&mut self) {
        let oldest = self.certified.minus(limits::RECENT_BLOCKS as u64);
        while self.certificates.first_key_value().is_some_and(|(height, _)| *height <= oldest) {
            self.certificates.pop_first();
        }
    }
}

impl<S: Signer> Replica<S> {
    /// Signs and broadcasts an ATTEST for an executed block, unless this replica already has the
    /// block's certificate, or waits for a standby (P4).
    pub(crate) fn attest(&mut self, seq: Seq, header: Digest, out: &mut Outbox) {
        if self.check_certified(seq, header, out)
            && self.can_vote()
            && !self.is_disputed(seq)
            && !self.holds_header(seq)
        {
            let signed = self.safety.sign(Statement::Attest { seq, header }, out);
            let me = self.me();
            self.attestations.tallies.entry(seq).or_default().insert(me, (header, signed.signature));
            out.broadcast(Message::Vote(signed));
        }
        self.certify(seq, out);
        self.compare_results(seq, out);
    }

    /// K4: whether this replica may have attested a different result for block `seq` before it
    /// restarted. If so, it must not attest the block again.
    pub(crate) fn is_disputed(&self, seq: Seq) -> bool {
        seq <= self.disputed
    }

    /// K4: checks this replica's header hash for block `seq` (`own`) against the block's
    /// certificate, if the certificate arrived before the replica executed the block. Halts the
    /// replica if the hashes differ. Returns true if the block still needs a certificate.
    fn check_certified(&mut self, seq: Seq, own: Digest, out: &mut Outbox) -> bool {
        let block = self.slots.get(&seq).and_then(|slot| slot.block.clone());
        if let Some(block) = block.as_ref().filter(|block| block.header_hash != own) {
            self.halt(Report::Diverged { seq, own, certified: block.header_hash }, out);
            return false;
        }
        let known = self.attestations.certificates.get(&seq);
        let certificate = known.or(block.as_ref().and_then(|block| block.own_certificate())).cloned();
        let Some(certificate) = certificate else { return true };
        if certificate.header != own {
            self.halt(Report::Diverged { seq, own, certified: certificate.header }, out);
            return false;
        }
        self.keep_certificate(certificate, out);
        false
    }

    /// M8: re-attests the uncertified blocks that were executed before a restart.
    pub(crate) fn attest_recovered(&mut self, out: &mut Outbox) {
        if let CheckpointProof::Checkpoint(certificate) = self.progress.local_proof() {
            // The certificate of the local checkpoint is in the log, but the replica may have
            // crashed before the certificate reached the block store. So ask the host to store the
            // certificate again.
            out.push(Effect::StoreCertificate(certificate.clone()));
        }
        let uncertified: Vec<(Seq, Digest)> = self
            .headers
            .range(self.attestations.certified().next()..)
            .map(|(seq, header)| (*seq, *header))
            .filter(|(seq, _)| self.safety.vote(*seq, StatementKind::Attest).is_none())
            .collect();
        for (seq, header) in uncertified {
            if seq <= self.progress.executed() {
                self.attest(seq, header, out);
            }
        }
    }

    /// Counts the ATTEST of a member. The ATTEST may come before this replica has executed the
    /// block.
    pub(crate) fn on_attest(&mut self, signed: &SignedStatement, out: &mut Outbox) -> Verdict {
        let Statement::Attest { seq, header } = signed.statement else {
            return Verdict::Ignored(Ignored::Invalid);
        };
        if self.attestations.holds(seq) {
            return Verdict::Ignored(Ignored::Duplicate);
        }
        if seq > self.facts().window_end() || self.overtaken().contains(&seq) {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        let tally = self.attestations.tallies.entry(seq).or_default();
        match tally.get(&signed.signer) {
            Some((known, signature)) if *known != header => {
                let statement = Statement::Attest { seq, header: *known };
                let first = SignedStatement { statement, signature: *signature, ..signed.clone() };
                self.report_equivocation((first, signed.clone()), out)
            }
            Some(_) => Verdict::Ignored(Ignored::Duplicate),
            None => {
                tally.insert(signed.signer, (header, signed.signature));
                self.certify(seq, out);
                self.compare_results(seq, out);
                Verdict::Accepted
            }
        }
    }

    /// M8: builds the certificate of the executed block `seq`, once a quorum has attested the same
    /// header. If this replica computed a different header, it halts instead (K4).
    fn certify(&mut self, seq: Seq, out: &mut Outbox) {
        let strong = self.quorums().strong();
        let Some(tally) = self.attestations.tallies.get(&seq) else { return };
        let Some((header, signatures)) = agreeing(tally, strong) else { return };
        self.attestations.agreed = self.attestations.agreed.max(seq);
        let Some(own) = self.headers.get(&seq).copied() else { return };
        if own != header {
            self.halt(Report::Diverged { seq, own, certified: header }, out);
            return;
        }
        let certificate = BlockCertificate {
            epoch: self.epoch(),
            height: seq,
            header,
            kind: CertificateKind::Attest,
            signatures,
        };
        self.keep_certificate(certificate, out);
    }

    /// Keeps the certificate of an executed block. If the certificate is new, the host stores it
    /// and answers the clients that wait for the block.
    pub(crate) fn keep_certificate(&mut self, certificate: BlockCertificate, out: &mut Outbox) {
        if self.attestations.insert(certificate.clone()) {
            out.push(Effect::StoreCertificate(certificate));
            self.compare_later_results(out);
        }
    }

    /// Handles a block or checkpoint certificate from any peer.
    pub(crate) fn on_block_certificate(
        &mut self,
        certificate: BlockCertificate,
        out: &mut Outbox,
    ) -> Verdict {
        // M8: a checkpoint certificate proves its block just as well as a quorum of ATTESTs does.
        // So accept either kind of certificate as proof of the block. The checkpoint certificate
        // may be the only one that the sender has.
        let as_block = self.certify_by(&certificate, out);
        if certificate.kind == CertificateKind::Attest {
            return as_block;
        }
        let as_checkpoint = self.on_checkpoint_certificate(certificate, out);
        if as_block == Verdict::Accepted { as_block } else { as_checkpoint }
    }

    /// Accepts `certificate` as proof of the block that it names, if this replica has executed that
    /// block.
    fn certify_by(&mut self, certificate: &BlockCertificate, out: &mut Outbox) -> Verdict {
        let seq = certificate.height;
        if self.attestations.holds(seq) {
            return Verdict::Ignored(Ignored::Duplicate);
        }
        let Some(own) = self.headers.get(&seq).copied() else {
            return Verdict::Ignored(Ignored::TooFarAhead);
        };
        if own != certificate.header {
            self.halt(Report::Diverged { seq, own, certified: certificate.header }, out);
            return Verdict::Accepted;
        }
        self.keep_certificate(certificate.clone(), out);
        Verdict::Accepted
    }
}
