//! Behaviour 1: the primary sends half of the members a different proposal for the same slot.

use super::{Behaviour, Held, Liar, at_once};
use quorate_types::{Batch, LedgerTime, Message, ReplicaId};

#[derive(Debug)]
pub(crate) struct EquivocalProposal;

impl Behaviour for EquivocalProposal {
    fn instead(&mut self, liar: &mut Liar, to: ReplicaId, message: Message) -> Vec<Held> {
        let own = liar.own_proposal(&message).filter(|_| liar.deceives(to));
        let Some(proposal) = own else { return at_once(message) };
        let other = Batch { time: LedgerTime(proposal.batch.time.0 + 1), ..(*proposal.batch).clone() };
        at_once(liar.propose_instead(proposal, other))
    }
}
