//! Behaviour 7: the Byzantine replica resends messages from earlier views and slots.

use super::{Behaviour, Held, Liar};
use quorate_types::{Message, ReplicaId};

#[derive(Debug)]
pub(crate) struct Replay;

impl Behaviour for Replay {
    fn instead(&mut self, liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        let mut messages = vec![(0, message)];
        if liar.random.permille(200) && !liar.recent.is_empty() {
            let old = liar.random.index(liar.recent.len());
            messages.push((0, liar.recent[old].clone()));
        }
        messages
    }
}
