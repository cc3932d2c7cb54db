//! Behaviour 24: the replica floods its peers with VIEW-CHANGEs for arbitrary views.

use super::{Behaviour, Held, Liar, at_once};
use quorate_crypto::{checkpoint_proof_digest, prepared_set_digest};
use quorate_types::{CheckpointProof, Message, ReplicaId, Seq, Statement, View, ViewChange};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct ViewChangeStorm;

impl Behaviour for ViewChangeStorm {
    fn instead(&mut self, _liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        at_once(message)
    }

    fn unsolicited(&mut self, liar: &mut Liar) -> Vec<(ReplicaId, Message)> {
        if !liar.random.permille(100) {
            return Vec::new();
        }
        let any = liar.random.any();
        let view = liar.random.pick(&[1, 2, 3, 7, 1 << 20, 1 << 63, u64::MAX, any]);
        let statement = Statement::ViewChange {
            view: View::new(view),
            stable_checkpoint: Seq::ZERO,
            checkpoint_proof: checkpoint_proof_digest(&CheckpointProof::Genesis),
            prepared: prepared_set_digest(&[]),
        };
        let statement = liar.sign(statement);
        let lie = Arc::new(ViewChange {
            statement,
            checkpoint_proof: CheckpointProof::Genesis,
            prepared: Vec::new(),
        });
        liar.others().into_iter().map(|to| (to, Message::ViewChange(lie.clone()))).collect()
    }
}
