//! Behaviour 40: a member sends frames that are almost valid. Each frame has one defect, such as
//! truncation, trailing bytes, an invalid tag, an unsorted list, or a signature that was altered
//! without the private key.

use crate::outgoing::FrameLie;
use quorate_codec::encode_message;
use quorate_simulator::Random;
use quorate_types::{Message, Notice, Signature, SignedStatement};

/// The order of the Ed25519 group, little-endian.
const ORDER: [u8; 32] = [
    0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14, 0, 0, 0,
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
];

/// The probability, in permille, that the member sends a malformed copy before a message.
const CHANCE_PERMILLE: u64 = 200;

pub(crate) struct MalformedFrames;

/// Adds the group order to the scalar of a signature. The result still satisfies the verification
/// equation, but its encoding is not canonical, so replicas must refuse it.
pub(crate) fn malleated(signature: &Signature) -> Signature {
    let mut bytes = signature.0;
    let mut carry = 0;
    for (byte, added) in bytes[32..].iter_mut().zip(ORDER) {
        let sum = u16::from(*byte) + u16::from(added) + carry;
        [*byte, _] = sum.to_le_bytes();
        carry = sum >> 8;
    }
    Signature(bytes)
}

/// An Ed25519 signature that anyone can forge: R is the curve's neutral element, and S is zero. A
/// lax verifier may accept this signature if the public key is a point of small order.
pub(crate) const NEUTRAL: Signature = {
    let mut bytes = [0; 64];
    bytes[0] = 1;
    Signature(bytes)
};

/// All malformed variants of `message`. Replicas must refuse every variant.
pub(crate) fn malformed(message: &Message, honest: &[u8]) -> Vec<Vec<u8>> {
    let mut frames = vec![Vec::new(), [honest, &[0]].concat(), honest[..honest.len() - 1].to_vec()];
    let mut no_kind = honest.to_vec();
    no_kind[0] = 0xff;
    frames.push(no_kind);
    match message {
        Message::Vote(vote) => {
            for signature in [malleated(&vote.signature), NEUTRAL] {
                let vote = SignedStatement { signature, ..vote.clone() };
                frames.push(encode_message(&Message::Vote(vote)));
            }
        }
        Message::CommitCertificate(certificate) => {
            let mut certificate = certificate.clone();
            certificate.commits.reverse();
            frames.push(encode_message(&Message::CommitCertificate(certificate)));
        }
        Message::BlockCertificate(certificate) => {
            let mut certificate = certificate.clone();
            certificate.signatures.reverse();
            frames.push(encode_message(&Message::BlockCertificate(certificate)));
        }
        // Bytes 24 and 25 of a STATUS say whether its view is active and whether the sender
        // suspects the primary. These bytes follow the message kind, the notice kind, the epoch and
        // the view. Write an invalid value into each: 2 into byte 24, and 7 into byte 25.
        Message::Notice(Notice::Status(_)) => {
            for (place, byte) in [(24, 2), (25, 7)] {
                let mut neither = honest.to_vec();
                neither[place] = byte;
                frames.push(neither);
            }
        }
        _ => {}
    }
    frames
}

impl FrameLie for MalformedFrames {
    fn way(&self) -> u16 {
        40
    }

    fn beside(&mut self, random: &mut Random, message: &Message, honest: &[u8]) -> Vec<Vec<u8>> {
        if !random.permille(CHANCE_PERMILLE) {
            return Vec::new();
        }
        let mut all = malformed(message, honest);
        vec![all.swap_remove(random.index(all.len()))]
    }
}

#[cfg(test)]
mod tests;
