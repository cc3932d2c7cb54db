//! Holds back a second copy of a large message while the first may still be on its way (R3).
//!
//! Timers cannot tell a slow link from a lost message, and each needless copy slows the link further.
//! QUIC does not say what has arrived. So the sender asks the peer with a *barrier*
//! ([`Signal::Barrier`]): a PING behind the message, on the same stream.

use super::Post;
use crate::flow::signal::{Class, Signal};
use quorate_crypto::HashedTransaction;
use quorate_types::{
    Batch, LedgerTime, Message, Monotonic, ReplicaId, Seq, Signature, TransactionId, View, ViewChange,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The size in bytes from which a message is held back. A smaller one costs little more than the barrier that
/// would save it.
pub(crate) const LARGE_BYTES: usize = 2_048;
/// The assumed size in bytes of a statement, a header or one signature of a certificate. A replica uses this
/// size to limit how many bytes it resends to a peer (`repair_bytes`).
pub(crate) const STATEMENT_BYTES: usize = 256;
/// The least time between barriers on a stream while the last one has no answer. It or its answer may be
/// lost, so it must be repeated.
const BARRIER_INTERVAL: Duration = Duration::from_millis(100);
/// After a copy has arrived, the peer gets this long to verify it before it is sent another. The time doubles
/// with each further copy.
const FIRST_GAP: Duration = Duration::from_millis(150);
/// How often [`FIRST_GAP`] can double. So a peer that still lacks the message waits at most 2.4 s for the
/// next copy.
const MAX_DOUBLINGS: u32 = 4;
/// How many sent messages a replica remembers for each peer, which bounds the memory. At this number, it
/// forgets the older half.
const MAX_NOTES: usize = 512;

/// What a large message carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    /// A list of forwarded requests that begins with this one.
    Requests(TransactionId),
    /// A batch, alone or in a proposal. Its time and first signature tell it apart without hashing.
    Batch(LedgerTime, Option<Signature>),
    Block(Seq),
    ViewChange(View),
    /// With whether it carries VIEW-CHANGEs.
    NewView(View, bool),
}

impl Item {
    fn of_batch(batch: &Batch) -> (Self, usize) {
        (Self::Batch(batch.time, batch.transactions.first().map(|first| first.signature)), batch.size())
    }

    /// The item of `message`, with its approximate size.
    fn of(message: &Message) -> Option<(Self, usize)> {
        let size = |view_change: &ViewChange| STATEMENT_BYTES * view_change.prepared.len();
        Some(match message {
            Message::Proposal(proposal) => Self::of_batch(&proposal.batch),
            Message::Batch(batch) => Self::of_batch(batch),
            Message::Block(block) => {
                (Self::Block(block.block.header.height), block.block.batch.as_ref()?.size())
            }
            Message::ViewChange(view_change) => (Self::ViewChange(view_change.view()), size(view_change)),
            Message::NewView(new_view) => {
                let carried: usize = new_view.view_changes.iter().map(|one| size(one)).sum();
                let item = Self::NewView(new_view.view(), !new_view.view_changes.is_empty());
                (item, carried + STATEMENT_BYTES * new_view.proposals.len())
            }
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct Note {
    stream: Class,
    sent: Monotonic,
    /// When a barrier proved that the last copy is off the link.
    arrived: Option<Monotonic>,
    repeats: u32,
}

#[derive(Clone, Debug, Default)]
struct Link {
    notes: BTreeMap<Item, Note>,
    /// For each stream, the times of the last barrier that was sent, and of the last that was answered.
    asked: [Option<Monotonic>; 3],
    answered: [Option<Monotonic>; 3],
    /// When the peer was last sent requests. Requests that are forwarded for the first time get no note.
    forwarded: Option<Monotonic>,
}

impl Link {
    fn note(&mut self, item: Item, stream: Class, sent: Monotonic) {
        if self.notes.len() >= MAX_NOTES {
            let mut times = Vec::from_iter(self.notes.values().map(|note| note.sent));
            let median = *times.select_nth_unstable(MAX_NOTES / 2).1;
            self.notes.retain(|_, note| note.sent > median);
        }
        let repeats = self.notes.get(&item).map_or(0, |note| (note.repeats + 1).min(MAX_DOUBLINGS));
        self.notes.insert(item, Note { stream, sent, arrived: None, repeats });
    }

    fn barrier(&mut self, to: ReplicaId, stream: Class, now: Monotonic, out: &mut impl Post) {
        let (asked, answered) = (&mut self.asked[stream as usize], self.answered[stream as usize]);
        if asked.is_none_or(|at| now.since(at) >= BARRIER_INTERVAL || (answered == Some(at) && at < now)) {
            *asked = Some(now);
            out.send(to, Signal::Barrier { stream, at: now }.message());
        }
    }

    fn allows(
        &mut self,
        to: ReplicaId,
        (item, stream): (Item, Class),
        now: Monotonic,
        out: &mut impl Post,
    ) -> bool {
        match self.notes.get(&item).copied() {
            Some(Note { stream, arrived: None, .. }) => self.barrier(to, stream, now, out),
            Some(Note { arrived: Some(at), repeats, .. }) if now.since(at) < FIRST_GAP * (1 << repeats) => {}
            _ => {
                self.note(item, stream, now);
                return true;
            }
        }
        false
    }
}

/// The large messages that each peer was sent.
#[derive(Clone, Debug, Default)]
pub struct Copies(BTreeMap<ReplicaId, Link>);

impl Copies {
    /// Whether to send `message` to `to`. If not, `out` may get a barrier, whose answer lets a later call
    /// allow it.
    pub fn admits(&mut self, to: ReplicaId, message: &Message, now: Monotonic, out: &mut impl Post) -> bool {
        let Some((item, LARGE_BYTES..)) = Item::of(message) else { return true };
        self.0.entry(to).or_default().allows(to, (item, Class::of(message)), now, out)
    }

    /// Like [`Self::admits`], for forwarded `requests`.
    pub(crate) fn allows(
        &mut self,
        to: ReplicaId,
        requests: &[&HashedTransaction],
        now: Monotonic,
        out: &mut impl Post,
    ) -> bool {
        let Some(item) = requests.first().map(|first| Item::Requests(first.id())) else { return false };
        if requests.iter().map(|request| request.signed().size()).sum::<usize>() < LARGE_BYTES {
            return true;
        }
        let link = self.0.entry(to).or_default();
        // These requests may overlap with any that were sent earlier, so wait until those have arrived.
        // Otherwise rebroadcasts would pile up on a slow link.
        let is_on_link = |sent: &Monotonic| link.answered[Class::Proposals as usize] <= Some(*sent);
        if let Some(sent) = link.forwarded.filter(|sent| is_on_link(sent) && !link.notes.contains_key(&item))
        {
            link.note(item, Class::Proposals, sent);
        }
        let allows = link.allows(to, (item, Class::Proposals), now, out);
        link.forwarded = allows.then_some(now).or(link.forwarded);
        allows
    }

    /// Notes that `message` is on its way to each of `members`.
    pub(crate) fn note_broadcast(&mut self, members: u16, message: &Message, now: Monotonic) {
        let Some((item, LARGE_BYTES..)) = Item::of(message) else { return };
        for to in ReplicaId::all(members) {
            self.0.entry(to).or_default().note(item, Class::of(message), now);
        }
    }

    pub(crate) fn note_forward(&mut self, to: ReplicaId, now: Monotonic) {
        self.0.entry(to).or_default().forwarded = Some(now);
    }

    /// Forgets what was forwarded to earlier primaries, which have dropped it.
    pub(crate) fn begin_view(&mut self) {
        self.0.values_mut().for_each(|link| link.forwarded = None);
    }

    /// Whether all that was forwarded to `to` before `time` is off the link. If that is unknown, asks.
    pub(crate) fn forwards_arrived(
        &mut self,
        to: ReplicaId,
        time: Monotonic,
        now: Monotonic,
        out: &mut impl Post,
    ) -> bool {
        let link = self.0.entry(to).or_default();
        let arrived = link.answered[Class::Proposals as usize] >= Some(time);
        if !arrived {
            link.barrier(to, Class::Proposals, now, out);
        }
        arrived
    }

    /// Takes the answer of `peer` to a barrier.
    pub fn answered(&mut self, peer: ReplicaId, signal: Signal, now: Monotonic) {
        let (Signal::Barrier { stream, at }, Some(link)) = (signal, self.0.get_mut(&peer)) else { return };
        if link.answered[stream as usize] < Some(at) && Some(at) <= link.asked[stream as usize] {
            link.answered[stream as usize] = Some(at);
            for note in link.notes.values_mut().filter(|note| note.stream == stream && note.sent < at) {
                note.arrived.get_or_insert(now);
            }
        }
    }

    /// Forgets what `peer` was sent, because a new connection has lost it.
    pub fn reconnected(&mut self, peer: ReplicaId) {
        self.0.remove(&peer);
    }
}
