//! Behaviour 58: the primary proposes requests from unauthorized senders, such as removed clients.

use super::{Behaviour, Held, Liar, at_once};
use quorate_types::{Batch, Message, ReplicaId, Seq, Statement, View};

/// The number of requests that the primary adds to a batch.
const ADDED: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct DroppedRequests {
    /// The batch that was altered most recently, with its view and slot. It is cached so that all
    /// members get the same batch for a slot.
    last: Option<(View, Seq, Batch)>,
}

impl Behaviour for DroppedRequests {
    fn instead(&mut self, liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        let Some(proposal) = liar.own_proposal(&message) else { return at_once(message) };
        let Statement::PrePrepare { view, seq, .. } = proposal.pre_prepare.statement else {
            return at_once(message);
        };
        let known = self.last.take().filter(|(of, at, _)| (*of, *at) == (view, seq));
        let batch = known.map_or_else(|| with_dropped(liar, &proposal.batch), |(_, _, batch)| batch);
        self.last = Some((view, seq, batch.clone()));
        at_once(liar.propose_instead(proposal, batch))
    }
}

/// Copies the batch `honest`, and adds some requests that this replica's honest engine refused to
/// accept.
fn with_dropped(liar: &Liar, honest: &Batch) -> Batch {
    let mut batch = honest.clone();
    let most = liar.parameters.block_max_transactions as usize;
    for signed in liar.dropped.iter().rev().take(ADDED) {
        let nonce = signed.transaction.nonce();
        let is_new = batch.transactions.iter().all(|other| other.transaction.nonce() != nonce);
        if is_new && batch.transactions.len() < most {
            batch.transactions.push(signed.clone());
        }
    }
    batch
}
