//! Behaviour 20: the replica's VIEW-CHANGE names no prepared slots.

use super::{Behaviour, Held, Liar, at_once};
use quorate_crypto::prepared_set_digest;
use quorate_types::{Message, PreparedCertificate, ReplicaId, Statement, ViewChange};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct EmptyPrepared;

/// Copies `view_change`, replaces its prepared certificates with the list `prepared`, and signs the
/// copy.
pub(crate) fn with_prepared(
    liar: &Liar,
    view_change: &ViewChange,
    prepared: Vec<PreparedCertificate>,
) -> Message {
    let Statement::ViewChange { view, stable_checkpoint, checkpoint_proof, .. } =
        view_change.statement.statement
    else {
        return Message::ViewChange(Arc::new(view_change.clone()));
    };
    let digest = prepared_set_digest(&prepared);
    let statement =
        liar.sign(Statement::ViewChange { view, stable_checkpoint, checkpoint_proof, prepared: digest });
    let checkpoint_proof = view_change.checkpoint_proof.clone();
    Message::ViewChange(Arc::new(ViewChange { statement, checkpoint_proof, prepared }))
}

impl Behaviour for EmptyPrepared {
    fn instead(&mut self, liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        match &message {
            Message::ViewChange(own) if own.statement.signer == liar.me => {
                at_once(with_prepared(liar, own, Vec::new()))
            }
            _ => at_once(message),
        }
    }
}
