//! V16: recognises a member that will not begin its view, so that the others need not wait for it in each round.

use quorate_types::{Monotonic, ReplicaId, Seq, Statement};
use std::time::Duration;

/// The shortest time without a sign of life after which a member counts as absent. A running member sends a
/// STATUS every second, and votes on every block.
const LEAST_ABSENCE: Duration = Duration::from_secs(3);
/// The time that a member needs beside a round trip to join a view change: a sync of its log.
const SYNC_TIME: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
struct Signs {
    /// The member's last message.
    heard: Monotonic,
    /// The highest slot in which it has voted.
    voted: Seq,
    /// When this replica executed the first block above that slot, if the member has signed nothing since. Without
    /// blocks, a member has nothing to sign.
    missed: Option<Monotonic>,
}

/// The signs of life of each member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Presence {
    members: Vec<Signs>,
    /// Since when this replica has held a quorum's VIEW-CHANGEs.
    awaited: Monotonic,
}

impl Presence {
    pub(crate) fn new(members: u16, now: Monotonic) -> Self {
        Self {
            members: vec![Signs { heard: now, voted: Seq::ZERO, missed: None }; usize::from(members)],
            awaited: now,
        }
    }

    /// Notes a message from `peer`, with the statement in it that `peer` has `signed`, if any.
    pub(crate) fn note_message(&mut self, peer: ReplicaId, signed: Option<&Statement>, now: Monotonic) {
        let signs = &mut self.members[peer.index()];
        signs.heard = now;
        if let Some(statement) = signed {
            (signs.voted, signs.missed) = (signs.voted.max(statement.seq().unwrap_or_default()), None);
        }
    }

    pub(crate) fn note_block(&mut self, seq: Seq, now: Monotonic) {
        for signs in self.members.iter_mut().filter(|signs| signs.voted < seq) {
            signs.missed.get_or_insert(now);
        }
    }

    pub(crate) fn await_new_view(&mut self, now: Monotonic) {
        self.awaited = now;
    }

    pub(crate) fn awaited(&self) -> Monotonic {
        self.awaited
    }

    /// When to give up on the NEW-VIEW of `primary`, if that member is absent.
    pub(crate) fn skips_at(
        &self,
        primary: ReplicaId,
        timeout: Duration,
        round_trip: Duration,
    ) -> Option<Monotonic> {
        let signs = self.members[primary.index()];
        let is_long_ago = |time: Monotonic| self.awaited.since(time) >= timeout.max(LEAST_ABSENCE);
        if is_long_ago(signs.heard) {
            return Some(self.awaited);
        }
        // It may be a learner. But a faulty primary can keep a correct member from voting too, and then that member's
        // VIEW-CHANGE is on its way.
        signs.missed.is_some_and(is_long_ago).then(|| self.awaited.plus(round_trip + SYNC_TIME))
    }
}
