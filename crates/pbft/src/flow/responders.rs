//! Decides when it is this replica's turn to send what any peer could send (R5).
//!
//! A STATUS goes to all peers. They cannot see each other's answers, but the next STATUS shows whether one has
//! helped. So each peer has a place in a line, and answers once the asker has lacked a thing for long enough.

use super::Flow;
use crate::facts::Facts;
use quorate_types::{Monotonic, ReplicaId, Seq, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// Once the peers before it in the line have failed an asker, a replica answers that asker at once for this
/// long. Otherwise faulty peers could delay every slot.
const STAND_IN: Duration = Duration::from_secs(8);

/// Something that a STATUS lacks. Each has its own clock, so a peer gains nothing by sending only a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lack {
    NewView(View),
    /// The certificate of a later checkpoint.
    Checkpoint,
    /// A slot's commit certificate, block or small batch.
    Slot(Seq),
    /// A block's certificate.
    Certificate(Seq),
}

#[derive(Clone, Debug, Default)]
struct Asker {
    /// What its last STATUS lacked and this replica had, and since when each STATUS has.
    lacks: BTreeMap<Lack, Monotonic>,
    stands_in_until: Monotonic,
}

/// How long each peer has waited.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responders(BTreeMap<ReplicaId, Asker>);

impl Responders {
    /// The other peers had no chance to answer while `peer` was away.
    pub(crate) fn reconnected(&mut self, peer: ReplicaId) {
        self.0.entry(peer).or_default().lacks.clear();
    }
}

/// This replica's part in the answers to one STATUS. [`Flow::end_turn`] forgets the lacks that it was not asked about.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) to: ReplicaId,
    now: Monotonic,
    /// How long a peer gets to answer, and the asker to say so.
    round: Duration,
    place: u32,
    earlier: BTreeMap<Lack, Monotonic>,
    asker: Asker,
}

impl Turn {
    fn waited(&mut self, lack: Lack) -> Duration {
        let since = self.earlier.get(&lack).copied().unwrap_or(self.now);
        self.asker.lacks.insert(lack, since);
        self.now.since(since)
    }

    /// Whether to send `lack`. The first peer does so at once, and each round doubles their number. So f faulty
    /// ones cost only about log₂ f rounds.
    pub(crate) fn sends(&mut self, lack: Lack) -> bool {
        let rounds = u32::BITS - self.place.leading_zeros();
        if self.waited(lack) >= self.round * rounds {
            self.asker.stands_in_until = self.now.plus(STAND_IN);
        }
        self.now < self.asker.stands_in_until
    }

    /// For how long it has been this replica's turn to send the VIEW-CHANGEs of `view`, if at all. They can have
    /// megabytes, and the asker fetches them from the primary (V8). So no peer sends them at once, and each round
    /// adds only one.
    pub(crate) fn owes_view_changes(&mut self, view: View) -> Option<Duration> {
        self.waited(Lack::NewView(view)).checked_sub(self.round * (self.place + 1))
    }
}

impl Flow {
    pub(crate) fn begin_turn(&mut self, facts: &Facts<'_>, to: ReplicaId, now: Monotonic) -> Turn {
        let mut asker = self.links.responders.0.remove(&to).unwrap_or_default();
        Turn {
            to,
            now,
            round: facts.config.tuning.stall + self.links.round_trip,
            place: place(facts.config.me, to, facts.primary(), facts.n()),
            earlier: std::mem::take(&mut asker.lacks),
            asker,
        }
    }

    pub(crate) fn end_turn(&mut self, turn: Turn) {
        self.links.responders.0.insert(turn.to, turn.asker);
    }
}

/// How many peers answer `asker` before `me`. The line begins with the member after the asker, which spreads the
/// work. The primary is last: its uplink limits the ledger's throughput, and a faulty one may have
/// caused the lack.
fn place(me: ReplicaId, asker: ReplicaId, primary: ReplicaId, n: u16) -> u32 {
    let rank = |member: ReplicaId| (member == primary, member < asker, member);
    ReplicaId::all(n).filter(|peer| *peer != asker && rank(*peer) < rank(me)).map(|_| 1).sum()
}

#[cfg(test)]
mod tests;
