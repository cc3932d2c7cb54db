//! Behaviour 10: the primary sends its proposal to only f + 1 members. It never sends the batch to
//! the others.

use super::{Behaviour, Held, Liar, at_once};
use quorate_types::{Message, ReplicaId};

#[derive(Debug)]
pub(crate) struct BatchToFew;

impl Behaviour for BatchToFew {
    fn instead(&mut self, liar: &mut Liar, to: ReplicaId, message: Message) -> Vec<Held> {
        let few = liar.members.quorums().weak();
        let place = liar.others().into_iter().position(|other| other == to).unwrap_or(0);
        match message {
            Message::Proposal(_) if place >= few => Vec::new(),
            Message::Batch(_) => Vec::new(),
            message => at_once(message),
        }
    }
}
