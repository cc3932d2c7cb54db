//! Lets an adversary stand between some members and their links.

use super::Cluster;
use quorate_types::{Message, ReplicaId};
use std::collections::{BTreeSet, VecDeque};

/// A message between a tapped `member` and its `peer`. It goes on only if it is released.
#[derive(Debug)]
pub(crate) struct Tapped {
    pub(crate) member: ReplicaId,
    pub(crate) peer: ReplicaId,
    pub(crate) is_incoming: bool,
    pub(crate) message: Message,
}

#[derive(Debug, Default)]
pub(super) struct Tap {
    pub(super) members: BTreeSet<ReplicaId>,
    pub(super) waiting: VecDeque<Tapped>,
}

impl Cluster {
    /// Makes `members` faulty, and holds back all that they send and receive.
    pub(crate) fn tap(&mut self, members: impl Iterator<Item = ReplicaId>) {
        self.tap.members.extend(members);
        self.checkers.faulty.extend(&self.tap.members);
    }

    pub(crate) fn take_tapped(&mut self) -> Option<Tapped> {
        self.tap.waiting.pop_front()
    }

    pub(crate) fn release(&mut self, Tapped { member, peer, is_incoming, message }: Tapped) {
        if is_incoming { self.forge(peer, member, message) } else { self.send_as(member, peer, &message) }
    }

    pub(crate) fn send_as(&mut self, from: ReplicaId, to: ReplicaId, message: &Message) {
        self.send_lie(from, to, 0, message);
    }
}
