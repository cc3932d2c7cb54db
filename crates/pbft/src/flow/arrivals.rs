//! What a replica knows of the proposals that are still on their way to it, so that it asks nobody for a
//! second copy (R4).

use super::Flow;
use crate::facts::Facts;
use crate::flow::signal::Signal;
use crate::flow::weight::crossing_time;
use quorate_types::{Monotonic, ReplicaId, Seq};
use std::collections::{BTreeMap, VecDeque};

/// How many announcements and arrivals of proposals a replica remembers. Fewer proposals than this arrive
/// while a STATUS travels.
const RECENT_PROPOSALS: usize = 32;

#[derive(Clone, Debug, Default)]
pub(super) struct Arrivals {
    /// The last announcements of each peer: the lowest byte of its view, and the bytes for each slot. Those
    /// of backups are kept too, since a new primary's announcements may overtake its NEW-VIEW.
    announced: BTreeMap<ReplicaId, (u8, BTreeMap<Seq, usize>)>,
    /// The last announced proposal that a connection to the primary may have lost.
    lost: Seq,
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
    looks: BTreeMap<Seq, u32>,
}

impl Arrivals {
    /// Keeps only what the new `primary` has announced.
    pub(crate) fn begin_view(&mut self, primary: ReplicaId) {
        *self = Self {
            announced: self.announced.remove_entry(&primary).into_iter().collect(),
            ..Self::default()
        };
    }
}

impl Flow {
    pub(crate) fn announce(&mut self, peer: ReplicaId, view: u8, seq: Seq, bytes: usize) {
        let (known, slots) = self.links.arrivals.announced.entry(peer).or_default();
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
        if seq > self.links.arrivals.delivered {
            self.links.arrivals.delivered = seq;
            self.links.arrivals.awaited = None;
            self.links.arrivals.recent.truncate(RECENT_PROPOSALS);
            self.links.arrivals.recent.push_front((seq, now));
        }
    }

    /// Whether the announced proposal for `seq` has arrived so lately that a peer's STATUS may be older.
    pub(crate) fn has_just_arrived(&self, facts: &Facts<'_>, seq: Seq, now: Monotonic) -> bool {
        let arrived = self.links.arrivals.recent.iter().find(|(other, _)| *other == seq);
        let is_new = |at: Monotonic| now.since(at) < facts.config.tuning.stall + self.links.round_trip;
        seq <= self.announced(facts) && arrived.is_some_and(|(_, at)| is_new(*at))
    }

    /// Counts one more look for the missing batch of `seq`, and returns their number.
    pub(crate) fn look_for_batch(&mut self, facts: &Facts<'_>, seq: Seq) -> u32 {
        let first = u32::from(self.is_left_out(facts));
        let looks = self.links.arrivals.looks.entry(seq).or_insert(first);
        *looks = looks.saturating_add(1);
        *looks
    }

    /// Returns how many announced bytes the old connection to `peer` has lost.
    pub(super) fn lose_announcements(&mut self, facts: &Facts<'_>, peer: ReplicaId) -> usize {
        let (announced, arrivals) = (self.announced(facts), &mut self.links.arrivals);
        if peer == facts.primary() {
            arrivals.lost = arrivals.lost.max(announced);
        }
        let (_, slots) = arrivals.announced.remove(&peer).unwrap_or_default();
        slots.range(arrivals.delivered.next()..).map(|(_, bytes)| bytes).sum()
    }

    fn announcements(&self, facts: &Facts<'_>) -> Option<&BTreeMap<Seq, usize>> {
        let (view, slots) = self.links.arrivals.announced.get(&facts.primary())?;
        let counts = *view == Signal::lowest_byte(facts.view.number()) && facts.view.is_active();
        counts.then_some(slots)
    }

    /// The highest slot that the primary has announced in this view.
    pub(crate) fn announced(&self, facts: &Facts<'_>) -> Seq {
        self.announcements(facts).and_then(BTreeMap::last_key_value).map_or(Seq::ZERO, |(seq, _)| *seq)
    }

    /// How many bytes may cross the link until this replica has the batch for `seq`. If a connection has lost
    /// that batch, any later ones may come first.
    pub(crate) fn awaited_bytes(&self, facts: &Facts<'_>, seq: Seq) -> usize {
        let announced = self.announcements(facts).and_then(|slots| slots.get(&seq).copied());
        if self.links.arrivals.lost >= seq { usize::MAX } else { announced.unwrap_or(0) }
    }

    /// When the next announced proposal must have crossed the slowest allowed link.
    pub(crate) fn arrival_due(&self, facts: &Facts<'_>) -> Option<Monotonic> {
        let (_, bytes) = self.announcements(facts)?.range(self.links.arrivals.delivered.next()..).next()?;
        Some(self.links.arrivals.awaited?.plus(crossing_time(*bytes, facts.view.timeout())))
    }

    /// Whether the proposal for `seq` is on its way from the primary.
    pub(crate) fn is_coming(&self, facts: &Facts<'_>, seq: Seq) -> bool {
        self.links.arrivals.delivered < seq
            && seq <= self.announced(facts)
            && !self.links.arrivals.is_late
            && !facts.is_reproposed(seq)
    }

    /// Whether this view has committed its last slot without a proposal from the primary. A replica that waited
    /// for that primary in each slot would serve its own clients only a few times a second.
    fn is_left_out(&self, facts: &Facts<'_>) -> bool {
        let last = facts.progress.committed();
        self.links.arrivals.delivered < last && !facts.is_reproposed(last)
    }

    /// A faulty primary may announce and never send, so an announcement holds only until it is due.
    pub(crate) fn watch_arrivals(&mut self, facts: &Facts<'_>, now: Monotonic, is_service_bad: bool) {
        let awaits = self.announced(facts) > self.links.arrivals.delivered;
        self.links.arrivals.awaited = awaits.then(|| self.links.arrivals.awaited.unwrap_or(now));
        // A lost packet costs over a round trip.
        let grace = facts.config.tuning.stall + self.links.round_trip * 2;
        // V14: a primary that pretends to have a slow link could keep one gateway far behind, unnoticed by
        // the others.
        let holds_up_clients =
            is_service_bad && facts.peers_have_certified(facts.progress.committed().next());
        self.links.arrivals.is_late =
            holds_up_clients || self.arrival_due(facts).is_some_and(|due| now >= due.plus(grace));
        self.links.arrivals.looks.retain(|seq, _| *seq > facts.progress.committed());
    }
}
