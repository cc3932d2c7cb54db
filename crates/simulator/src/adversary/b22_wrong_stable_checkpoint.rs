//! Behaviour 22: the replica's VIEW-CHANGE names a wrong stable checkpoint. Either the checkpoint
//! is old, or the attached proof is for a different checkpoint.

use super::{Behaviour, Held, Liar, at_once};
use quorate_crypto::checkpoint_proof_digest;
use quorate_types::{CheckpointProof, Message, ReplicaId, Seq, Statement, ViewChange};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct WrongStableCheckpoint {
    first: Option<CheckpointProof>,
}

impl Behaviour for WrongStableCheckpoint {
    fn instead(&mut self, liar: &mut Liar, to: ReplicaId, message: Message) -> Vec<Held> {
        let Message::ViewChange(own) = &message else { return at_once(message) };
        let Statement::ViewChange { view, stable_checkpoint, prepared, .. } = own.statement.statement else {
            return at_once(message);
        };
        if own.statement.signer != liar.me {
            return at_once(message);
        }
        let old = self.first.get_or_insert_with(|| own.checkpoint_proof.clone()).clone();
        let (claimed, proof) = match to.get() % 3 {
            0 => (old.height(), old),
            1 => (stable_checkpoint.plus(liar.parameters.checkpoint_every), own.checkpoint_proof.clone()),
            _ => (Seq::ZERO, CheckpointProof::Genesis),
        };
        let checkpoint_proof = checkpoint_proof_digest(&proof);
        let statement =
            liar.sign(Statement::ViewChange { view, stable_checkpoint: claimed, checkpoint_proof, prepared });
        let lie = ViewChange { statement, checkpoint_proof: proof, prepared: own.prepared.clone() };
        at_once(Message::ViewChange(Arc::new(lie)))
    }
}
