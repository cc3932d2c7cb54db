//! Behaviour 37: the replica keeps using its old key after a key rotation. For each of its votes,
//! the replica also sends a contradicting vote, signed with the old key (G4).
//!
//! A member that still accepted the old key would count both votes, or would treat the pair as
//! evidence of equivocation.

use super::{Behaviour, Held, Liar, at_once, with_flipped_digest};
use quorate_types::{Message, ReplicaId};

#[derive(Debug)]
pub(crate) struct RetiredKey;

impl Behaviour for RetiredKey {
    fn instead(&mut self, liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        let Message::Vote(vote) = &message else { return at_once(message) };
        match liar.sign_as_before(with_flipped_digest(&vote.statement)) {
            Some(contrary) => vec![(0, Message::Vote(contrary)), (0, message)],
            None => at_once(message),
        }
    }
}
