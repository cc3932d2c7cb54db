//! Computes the read index (X1): a block height at which the state contains every write that was
//! acknowledged before a client's read began.

use crate::trust::TrustRoot;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::{Epoch, LedgerId, ReplicaId, Seq, Signature, layout::Writer};
use std::collections::BTreeMap;

/// Random bytes that the client generates for each read. A [`ReadMark`]'s signature covers the
/// nonce, so the member must have signed after the read began.
pub type Nonce = [u8; 32];

/// A member's signed statement that it has executed every block up to a height. If a correct member
/// has attested a block, every mark that it signs afterwards has at least that block's height.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadMark {
    /// The member's epoch.
    pub epoch: Epoch,
    /// The member.
    pub member: ReplicaId,
    /// The height of the last block that the member has executed.
    pub executed: Seq,
    /// The signature that the member's vote key made over [`ReadMark::signed_bytes`].
    pub signature: Signature,
}

impl ReadMark {
    /// The domain separation tag.
    pub const TAG: &'static str = "quorate/read-mark/v1";

    /// The bytes that the member signs: tag ‖ ledger ‖ epoch ‖ nonce ‖ executed.
    pub fn signed_bytes(ledger: &LedgerId, epoch: Epoch, nonce: &Nonce, executed: Seq) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        writer.fixed(&ledger.0).u64(epoch.get()).fixed(nonce).u64(executed.get()).finish()
    }

    /// Whether this mark has a valid signature that covers `nonce`. The signer must be a member of
    /// the latest epoch that `trust` knows, and not its standby (P2).
    pub fn verify(&self, trust: &TrustRoot, nonce: &Nonce) -> bool {
        let members = trust.members();
        let Some(member) = members.get(self.member).filter(|_| self.epoch == members.epoch()) else {
            return false;
        };
        if !members.counts(self.member) {
            return false;
        }
        let message = Self::signed_bytes(&trust.ledger(), self.epoch, nonce, self.executed);
        let claim = Claim::new(member.vote, message, self.signature, Rule::Strict);
        Ed25519Verifier.verify(&[claim]) == [true]
    }
}

/// Collects the read marks for one nonce until a quorum has answered. All marks must come from the
/// same epoch.
#[derive(Clone, Debug)]
pub struct ReadIndex {
    nonce: Nonce,
    epoch: Epoch,
    marks: BTreeMap<ReplicaId, Seq>,
}

impl ReadIndex {
    /// An empty collection. The nonce must be new random bytes that no replica has seen yet.
    pub fn new(nonce: Nonce) -> Self {
        Self { nonce, epoch: Epoch::ZERO, marks: BTreeMap::new() }
    }

    /// Adds `mark` if it is valid, and returns whether it was valid.
    pub fn add(&mut self, trust: &TrustRoot, mark: &ReadMark) -> bool {
        let valid = mark.verify(trust, &self.nonce);
        if valid {
            if mark.epoch != self.epoch {
                // This mark is from a different epoch than the marks collected so far, so discard
                // those. A quorum that mixed two epochs might contain no member that has executed
                // the latest blocks.
                (self.epoch, self.marks) = (mark.epoch, BTreeMap::new());
            }
            self.marks.insert(mark.member, mark.executed);
        }
        valid
    }

    /// The number of members whose valid mark has been added.
    pub fn count(&self) -> usize {
        self.marks.len()
    }

    /// The read index; `None` until a quorum has answered. The state at this height, or at a later
    /// one, contains every write that was acknowledged before the nonce was generated.
    ///
    /// The highest height that the members of any one quorum report is a safe read index. This
    /// function takes the q lowest reported heights, and returns the highest of them. So once q
    /// correct members have answered, a faulty member cannot raise the index by reporting a huge
    /// height.
    pub fn height(&self, trust: &TrustRoot) -> Option<Seq> {
        let members = trust.members();
        let mut marks: Vec<Seq> = self.marks.values().copied().collect();
        marks.sort_unstable();
        let last = members.quorums().strong().checked_sub(1)?;
        marks.get(last).copied().filter(|_| self.epoch == members.epoch())
    }
}

#[cfg(test)]
mod tests;
