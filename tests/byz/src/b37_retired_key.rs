//! Behaviour 37: a member keeps using its old key after a key rotation. Before each vote, the
//! member sends a contradicting vote signed with the old key (G4). A peer that still accepted the
//! old key would treat the two votes as evidence of equivocation.

use crate::outgoing::FrameLie;
use quorate_codec::encode_message;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_simulator::Random;
use quorate_types::{Digest, Epoch, LedgerId, Message, SignedStatement, Statement};

pub(crate) struct RetiredKey {
    pub(crate) ledger: LedgerId,
    /// The vote key that the member uses in the first epoch and later replaces.
    pub(crate) key: Ed25519Signer,
}

fn contrary(statement: &Statement) -> Option<Statement> {
    let other = |digest: Digest| Digest(digest.0.map(|byte| !byte));
    match statement.clone() {
        Statement::Prepare { view, seq, digest } => {
            Some(Statement::Prepare { view, seq, digest: other(digest) })
        }
        Statement::Commit { view, seq, digest } => {
            Some(Statement::Commit { view, seq, digest: other(digest) })
        }
        Statement::Attest { seq, header } => Some(Statement::Attest { seq, header: other(header) }),
        Statement::Checkpoint { seq, header } => Some(Statement::Checkpoint { seq, header: other(header) }),
        _ => None,
    }
}

impl FrameLie for RetiredKey {
    fn way(&self) -> u16 {
        37
    }

    fn beside(&mut self, _random: &mut Random, message: &Message, _honest: &[u8]) -> Vec<Vec<u8>> {
        let Message::Vote(vote) = message else { return Vec::new() };
        let Some(statement) = contrary(&vote.statement).filter(|_| vote.epoch > Epoch::ZERO) else {
            return Vec::new();
        };
        let signature = self.key.sign(&statement.signed_bytes(&self.ledger, vote.epoch));
        let (epoch, signer) = (vote.epoch, vote.signer);
        vec![encode_message(&Message::Vote(SignedStatement { epoch, signer, statement, signature }))]
    }
}
