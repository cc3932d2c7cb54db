//! Behaviour 31: when a peer requests a batch, the replica sends a different one.

use super::{Behaviour, Held, Liar, at_once};
use quorate_types::{Batch, LedgerTime, Message, ReplicaId};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct WrongBatch;

impl Behaviour for WrongBatch {
    fn instead(&mut self, _liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        match message {
            Message::Batch(batch) => at_once(Message::Batch(Arc::new(Batch {
                time: LedgerTime(batch.time.0 ^ 1),
                ..(*batch).clone()
            }))),
            message => at_once(message),
        }
    }
}
