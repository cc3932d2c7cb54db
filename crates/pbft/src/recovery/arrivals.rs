//! What a replica knows of the proposals that are still on their way to it, so that it asks nobody for a
//! second copy (R4).

use crate::normal::weight::crossing_time;
use crate::recovery::signal::Signal;
use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::{Monotonic, ReplicaId, Seq};
use std::collections::{BTreeMap, VecDeque};

/// More proposals than arrive while a STATUS travels.
const RECENT_PROPOSALS: usize = 32;

#[derive(Clone, Debug, Default)]
pub(crate) struct Arrivals {
    /// The last announcements of each peer, which may overtake its NEW-VIEW: its view's lowest byte, and the
    /// bytes for each slot.
    announced: BTreeMap<ReplicaId, (u8, BTreeMap<Seq, usize>)>,
    /// The last announced proposal that a connection to the primary may have lost.
    pub(crate) lost: Seq,
    /// The last proposal that the primary itself has delivered. Its stream keeps the order, so no lower one
    /// is on its way.
    delivered: Seq,
    /// Since when an announced proposal is awaited, without any other arriving.
    awaited: Option<Monotonic>,
    /// Whether that has lasted so long that this replica asks its peers.
    is_late: bool,
    /// When the last proposals arrived.
    recent: VecDeque<(Seq, Monotonic)>,
    /// How often this replica has looked for each missing batch.
    pub(crate) looks: BTreeMap<Seq, u32>,
}

crate::measured::alike!(Arrivals);

impl Arrivals {
    pub(crate) fn announce(&mut self, peer: ReplicaId, view: u8, seq: Seq, bytes: usize) {
        let (known, slots) = self.announced.entry(peer).or_default();
        if std::mem::replace(known, view) != view {
            slots.clear();
        }
        slots.entry(seq).or_insert(bytes);
        if slots.len() > RECENT_PROPOSALS {
            slots.pop_first();
        }
    }

    /// Notes that the primary's proposal for `seq` has arrived.
    pub(crate) fn note_delivery(&mut self, seq: Seq, now: Monotonic) {
        if seq > self.delivered {
            (self.delivered, self.awaited) = (seq, None);
            self.recent.truncate(RECENT_PROPOSALS);
            self.recent.push_front((seq, now));
        }
    }

    /// When the proposal for `seq` arrived, if that was lately.
    pub(crate) fn time_of(&self, seq: Seq) -> Option<Monotonic> {
        self.recent.iter().find(|(other, _)| *other == seq).map(|(_, at)| *at)
    }

    /// Keeps only what the new `primary` has announced.
    pub(crate) fn begin_view(&mut self, primary: ReplicaId) {
        *self = Self {
            announced: self.announced.remove_entry(&primary).into_iter().collect(),
            ..Self::default()
        };
    }

    /// A new connection has lost what was on the old one. Returns how many announced bytes that was.
    pub(crate) fn reconnected(&mut self, peer: ReplicaId) -> usize {
        let (_, slots) = self.announced.remove(&peer).unwrap_or_default();
        slots.range(self.delivered.next()..).map(|(_, bytes)| bytes).sum()
    }
}

impl<S: Signer> Replica<S> {
    fn announcements(&self) -> Option<&BTreeMap<Seq, usize>> {
        let (view, slots) = self.arrivals.announced.get(&self.primary())?;
        let counts = *view == Signal::lowest_byte(self.view.number()) && self.view.is_active();
        counts.then_some(slots)
    }

    /// The highest slot that the primary has announced in this view.
    pub(crate) fn announced(&self) -> Seq {
        self.announcements().and_then(BTreeMap::last_key_value).map_or(Seq::ZERO, |(seq, _)| *seq)
    }

    /// How many bytes may cross the link until this replica has the batch for `seq`. If a connection has lost
    /// that batch, any later ones may come first.
    pub(crate) fn awaited_bytes(&self, seq: Seq) -> usize {
        let announced = self.announcements().and_then(|slots| slots.get(&seq).copied());
        if self.arrivals.lost >= seq { usize::MAX } else { announced.unwrap_or(0) }
    }

    /// When the next announced proposal must have crossed the slowest allowed link.
    pub(crate) fn arrival_due(&self) -> Option<Monotonic> {
        let (_, bytes) = self.announcements()?.range(self.arrivals.delivered.next()..).next()?;
        Some(self.arrivals.awaited?.plus(crossing_time(*bytes, self.view.timeout())))
    }

    /// Whether the proposal for `seq` is on its way from the primary.
    pub(crate) fn is_coming(&self, seq: Seq) -> bool {
        self.arrivals.delivered < seq
            && seq <= self.announced()
            && !self.arrivals.is_late
            && !self.is_reproposed(seq)
    }

    /// Whether this view has committed its last slot without a proposal from the primary. A replica that waited
    /// for that primary in each slot would serve its own clients only a few times a second.
    pub(crate) fn is_left_out(&self) -> bool {
        let last = self.progress.committed();
        self.arrivals.delivered < last && !self.is_reproposed(last)
    }

    /// A faulty primary may announce and never send, so an announcement holds only until it is due.
    pub(crate) fn watch_arrivals(&mut self, now: Monotonic) {
        let awaits = self.announced() > self.arrivals.delivered;
        self.arrivals.awaited = awaits.then(|| self.arrivals.awaited.unwrap_or(now));
        // A lost packet costs over a round trip.
        let grace = self.config.tuning.stall + self.lane.round_trip * 2;
        // V14: a primary that plays a thin link could keep one gateway far behind, unnoticed by the others.
        let holds_up_clients =
            self.service.is_bad() && self.peers_have_certified(self.progress.committed().next());
        self.arrivals.is_late =
            holds_up_clients || self.arrival_due().is_some_and(|due| now >= due.plus(grace));
        self.arrivals.looks.retain(|seq, _| *seq > self.progress.committed());
    }
}
