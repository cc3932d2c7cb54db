//! Finds the answer that f + 1 members have signed (X8). One of them is correct, so the answer is true.

use crate::trust::TrustRoot;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::{Digest, Epoch, LedgerId, ReplicaId, Seq, Signature, layout::Writer};
use std::collections::{BTreeMap, BTreeSet};

/// A member's signed statement that its state after one block gives an answer to a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedAnswer {
    /// The member's epoch.
    pub epoch: Epoch,
    /// The member.
    pub member: ReplicaId,
    /// The height of the block.
    pub height: Seq,
    /// The SHA-256 of the answer.
    pub answer: Digest,
    /// The signature that the member's transport key made over [`SignedAnswer::signed_bytes`].
    pub signature: Signature,
}

impl SignedAnswer {
    /// The domain separation tag.
    pub const TAG: &'static str = "quorate/answer/v1";

    /// The bytes that the member signs: tag ‖ ledger ‖ epoch ‖ height ‖ H(question) ‖ H(answer).
    pub fn signed_bytes(
        ledger: &LedgerId,
        epoch: Epoch,
        height: Seq,
        question: &Digest,
        answer: &Digest,
    ) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        writer
            .fixed(&ledger.0)
            .u64(epoch.get())
            .u64(height.get())
            .fixed(&question.0)
            .fixed(&answer.0)
            .finish()
    }
}

/// Collects the members' answers to one question. A member may give several, as its state moves on.
#[derive(Clone, Debug)]
pub struct Agreement {
    question: Digest,
    least: Seq,
    /// The members that have signed each answer, and whether they did so at the height `least`. Members of
    /// different epochs do not add up, since each epoch can have f faulty ones.
    signers: BTreeMap<(Epoch, Digest), BTreeMap<ReplicaId, bool>>,
}

impl Agreement {
    /// An empty collection for answers from block `least` or a later one. `question` is the SHA-256 of the
    /// question, which must contain a new nonce.
    pub fn new(question: Digest, least: Seq) -> Self {
        Self { question, least, signers: BTreeMap::new() }
    }

    /// Adds `signed` if it is valid, and returns whether it was. The signer must be a member of the latest
    /// epoch that `trust` knows, and not its standby (P2).
    pub fn add(&mut self, trust: &TrustRoot, signed: &SignedAnswer) -> bool {
        let (members, SignedAnswer { epoch, member, height, answer, signature }) = (trust.members(), *signed);
        let counts = epoch == members.epoch() && members.counts(member) && height >= self.least;
        let Some(signer) = members.get(member).filter(|_| counts) else { return false };
        let message = SignedAnswer::signed_bytes(&trust.ledger(), epoch, height, &self.question, &answer);
        let is_valid =
            Ed25519Verifier.verify(&[Claim::new(signer.transport, message, signature, Rule::Strict)])
                == [true];
        if is_valid {
            *self.signers.entry((epoch, answer)).or_default().entry(member).or_default() |=
                height == self.least;
        }
        is_valid
    }

    /// Whether f + 1 members have signed the answer with this hash.
    pub fn is_agreed(&self, trust: &TrustRoot, answer: &Digest) -> bool {
        self.signers_of(trust, answer).count() >= trust.members().quorums().weak()
    }

    /// Whether f + 1 members have signed this answer for exactly the block `least`.
    pub fn is_exact(&self, trust: &TrustRoot, answer: &Digest) -> bool {
        self.signers_of(trust, answer).filter(|is_exact| *is_exact).count()
            >= trust.members().quorums().weak()
    }

    fn signers_of(&self, trust: &TrustRoot, answer: &Digest) -> impl Iterator<Item = bool> {
        self.signers.get(&(trust.members().epoch(), *answer)).into_iter().flat_map(BTreeMap::values).copied()
    }

    /// How many members have signed any answer.
    pub fn members(&self) -> usize {
        self.signers.values().flat_map(BTreeMap::keys).collect::<BTreeSet<_>>().len()
    }
}

#[cfg(test)]
pub(crate) mod tests;
