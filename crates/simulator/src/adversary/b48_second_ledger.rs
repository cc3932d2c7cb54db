//! Behaviour 48: colluding replicas present a second ledger to half of the members. In every slot,
//! the two halves receive different proposals. The ledger can fork only if more than f replicas
//! collude. After a fork, the colluders' own signed statements prove that they are faulty.

use super::{Behaviour, Held, Liar, at_once};
use quorate_crypto::HashedBatch;
use quorate_types::{Batch, LedgerTime, Message, ReplicaId, Statement};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct SecondLedger;

impl Behaviour for SecondLedger {
    fn instead(&mut self, liar: &mut Liar, to: ReplicaId, message: Message) -> Vec<Held> {
        match &message {
            Message::Proposal(proposal) if proposal.pre_prepare.signer == liar.me => {
                let batch =
                    Batch { time: LedgerTime(proposal.batch.time.0 + 1), ..(*proposal.batch).clone() };
                let digest = HashedBatch::new(proposal.batch.clone()).digest();
                let other = HashedBatch::new(Arc::new(batch.clone())).digest();
                liar.agreed.lock().insert(digest, other);
                if liar.deceives(to) {
                    at_once(liar.propose_instead(proposal, batch))
                } else {
                    at_once(message)
                }
            }
            Message::Vote(vote) if vote.signer == liar.me && liar.deceives(to) => {
                let other = |digest| liar.agreed.lock().get(&digest).copied();
                let statement = match vote.statement {
                    Statement::Prepare { view, seq, digest } => {
                        other(digest).map(|digest| Statement::Prepare { view, seq, digest })
                    }
                    Statement::Commit { view, seq, digest } => {
                        other(digest).map(|digest| Statement::Commit { view, seq, digest })
                    }
                    _ => None,
                };
                at_once(statement.map_or(message, |statement| Message::Vote(liar.sign(statement))))
            }
            _ => at_once(message),
        }
    }
}
