//! Measures round trips to peers, and decides whether the primary is silent (V1).

use quorate_types::{Message, Monotonic, Notice, ReplicaId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often the replica checks for silent peers while it watches the primary. A peer counts as
/// quiet after one interval without a message. The replica pings a quiet primary at this interval,
/// and during an alarm all quiet peers.
const PING_INTERVAL: Duration = Duration::from_millis(25);
/// How often each peer is pinged even when this replica is not watching the primary. These PINGs
/// measure the round-trip time.
const IDLE_PING_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time that the primary must be silent before it is suspected. A shorter time would
/// cause false suspicions: on a busy machine, a working primary can wait nearly this long for the
/// CPU.
const MIN_SILENCE: Duration = Duration::from_millis(200);
/// The minimum silence before this replica suspects a primary that another member already suspects.
/// Two members are rarely wrong at once, so this limit can be shorter than [`MIN_SILENCE`]. A short
/// limit matters, because clients wait at least this long when the primary dies.
const MIN_SECONDED_SILENCE: Duration = Duration::from_millis(100);
/// The longest normal gap between two checks for silent peers, in [`PING_INTERVAL`]s. A longer gap
/// means that this process may have been suspended, or was not watching the primary. The replica
/// therefore does not count a longer gap as silence of its peers.
const MAX_INTERVALS_BETWEEN_LOOKS: u32 = 2;
/// A peer counts as available for a view change only if this replica has heard from it recently.
/// "Recently" means within this time or within two round trips, whichever is longer. During an
/// alarm, the replica pings quiet peers every [`PING_INTERVAL`], so a working peer
/// answers in time.
const HEARD_RECENTLY: Duration = Duration::from_millis(75);
/// How many unanswered PINGs the replica tracks per peer.
const MAX_UNANSWERED_PINGS: usize = 64;
/// How long a replica keeps watching the primary after the last waiting request is gone. This
/// speeds up the detection of a primary that dies between two requests: the replica measures the
/// silence from the primary's last message, instead of starting at zero when the next request
/// arrives.
const WATCH_AFTER_WORK: Duration = Duration::from_secs(1);
/// The age at which measurements expire. Once the worst round-trip time is this old, the next
/// sample replaces it. Once an unanswered PING is this old, the replica forgets it.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(10);

/// The same for the shortest round trip, which must soon follow a new route.
const LEAST_LIFETIME: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
struct Link {
    connected: bool,
    heard: Option<Monotonic>,
    /// The value of [`PeerHealth::blind`] when the peer's last message arrived. To compute how long
    /// the peer has been silent, the replica takes the time since that message and subtracts the
    /// amount by which `PeerHealth::blind` has grown.
    blind: Duration,
    smoothed: Option<Duration>,
    worst: Duration,
    worst_at: Monotonic,
    /// The shortest recent round trip, and when it was measured.
    least: Option<(Duration, Monotonic)>,
    /// The transport's round trip. A PONG also waits for verification and for the core, so on its own it would
    /// make a busy node take its queues for distance, and lengthen them.
    path: Option<Duration>,
    /// When the last PING was sent.
    pinged: Option<Monotonic>,
    /// When the first PING since the peer's last message was sent.
    asked: Option<Monotonic>,
    /// The send time of each unanswered PING, keyed by the PING's number.
    waiting: BTreeMap<u64, Monotonic>,
}

impl Link {
    /// Whether a PING has had a round trip and one more [`PING_INTERVAL`], and the peer has sent nothing since.
    fn is_overdue(&self, now: Monotonic) -> bool {
        let limit = self.smoothed.unwrap_or_default() + PING_INTERVAL;
        !self.connected || self.asked.is_some_and(|asked| now.since(asked) >= limit)
    }
}

/// This replica's measurements of its peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerHealth {
    peers: BTreeMap<ReplicaId, Link>,
    next_number: u64,
    /// When this replica last checked which peers are silent.
    looked: Monotonic,
    /// The total time that does not count as silence of any peer, because this replica itself may
    /// have been the cause. The total grows while the replica checks its peers too rarely, as when
    /// it is suspended. It also grows while the replica hears from too few members for a view
    /// change, as when it is cut off.
    blind: Duration,
    /// The part of the primary's silence in which this replica has heard too few peers, but they may only have had
    /// nothing to say. It counts as silence once they answer, and is added to `blind` if they do not.
    unconfirmed: Duration,
    /// Since when the watched primary's answer to a PING is overdue.
    alarm: Option<Monotonic>,
    silent: bool,
    /// The watched primary, the time at which this replica began to watch it, and the value of
    /// `blind` at that time.
    watched: Option<(ReplicaId, Monotonic, Duration)>,
    /// How many members a view change needs besides this replica.
    others: usize,
    /// The last time at which requests were waiting for the primary.
    waited: Option<Monotonic>,
    /// The last result of [`Self::changed_round_trip`].
    round_trip: Duration,
}

impl PeerHealth {
    /// Sets how many members a view change needs besides this replica: q−1.
    pub(crate) fn need_others(&mut self, others: usize) {
        self.others = others;
    }

    pub(crate) fn connected(&mut self, peer: ReplicaId, connected: bool, now: Monotonic) {
        let link = self.peers.entry(peer).or_default();
        link.connected = connected;
        (link.pinged, link.asked) = (None, None);
        link.waiting.clear();
        if connected {
            self.note_life(peer, now);
        }
    }

    pub(crate) fn connected_peers(&self) -> Vec<ReplicaId> {
        self.peers.iter().filter(|(_, link)| link.connected).map(|(peer, _)| *peer).collect()
    }

    pub(crate) fn count_connected(&self) -> usize {
        self.peers.values().filter(|link| link.connected).count()
    }

    /// Whether a peer is connected, and for how long it has been silent.
    pub(crate) fn state(&self, peer: ReplicaId, now: Monotonic) -> (bool, Option<Duration>) {
        let link = self.peers.get(&peer);
        (
            link.is_some_and(|link| link.connected),
            link.and_then(|link| link.heard).map(|heard| now.since(heard)),
        )
    }

    pub(crate) fn rtt(&self, peer: ReplicaId) -> Option<Duration> {
        self.peers.get(&peer).filter(|link| link.connected).and_then(|link| link.smoothed)
    }

    /// Records a check of the peers at `now`. Adds the time since the previous check to `blind` if
    /// that time was too long, or if this replica hears from too few peers although it has asked them.
    fn look(&mut self, now: Monotonic) {
        let gap = now.since(self.looked);
        if gap > PING_INTERVAL * MAX_INTERVALS_BETWEEN_LOOKS {
            self.blind += gap;
        } else {
            self.unconfirmed += gap;
        }
        if !self.hears_too_few(None, now) {
            self.unconfirmed = Duration::ZERO;
        } else if self.alarm.is_some() && self.hears_too_few(self.alarm, now) {
            self.blind += std::mem::take(&mut self.unconfirmed);
        }
        self.looked = now;
    }

    /// Whether this replica is hearing from too few other backups to complete a view change. If they
    /// were `asked` at some time, those count too that may still answer.
    fn hears_too_few(&self, asked: Option<Monotonic>, now: Monotonic) -> bool {
        let Some((primary, ..)) = self.watched else { return false };
        let lately = |link: &Link| {
            let lately = HEARD_RECENTLY.max(link.smoothed.unwrap_or_default() * 2);
            link.heard.max(asked).is_some_and(|heard| now.since(heard) <= lately)
        };
        self.peers.iter().filter(|(peer, link)| **peer != primary && lately(link)).count() < self.others
    }

    /// Records that a message arrived from `peer`. Any message is a sign of life.
    pub(crate) fn heard(&mut self, peer: ReplicaId, now: Monotonic) {
        self.look(now);
        self.note_life(peer, now);
    }

    fn note_life(&mut self, peer: ReplicaId, now: Monotonic) {
        let link = self.peers.entry(peer).or_default();
        (link.heard, link.blind, link.asked) = (Some(now), self.blind, None);
        if self.watched.is_some_and(|(primary, ..)| primary == peer) {
            (self.unconfirmed, self.alarm) = (Duration::ZERO, None);
        }
    }

    pub(crate) fn pong(&mut self, peer: ReplicaId, number: u64, now: Monotonic) {
        let link = self.peers.entry(peer).or_default();
        let Some(sent) = link.waiting.remove(&number) else { return };
        let sample = now.since(sent);
        link.smoothed = Some(link.smoothed.map_or(sample, |smoothed| (smoothed * 7 + sample) / 8));
        if sample >= link.worst || now.since(link.worst_at) > SAMPLE_LIFETIME {
            (link.worst, link.worst_at) = (sample, now);
        }
        if link.least.is_none_or(|(least, at)| sample <= least || now.since(at) > LEAST_LIFETIME) {
            link.least = Some((sample, now));
        }
    }

    pub(crate) fn path_round_trip(&mut self, peer: ReplicaId, time: Option<Duration>) {
        self.peers.entry(peer).and_modify(|link| link.path = time);
    }

    /// C6: the shortest recent round trip to the median peer, if it has changed by much. Faulty members are
    /// too few to move the median.
    pub(crate) fn changed_round_trip(&mut self) -> Option<Duration> {
        let least = |link: &Link| link.least.unwrap_or_default().0.min(link.path.unwrap_or(Duration::MAX));
        let mut all = Vec::from_iter(self.peers.values().map(least));
        all.sort_unstable();
        let median = *all.get(all.len().saturating_sub(1) / 2)?;
        let has_changed = median.abs_diff(self.round_trip) > self.round_trip / 4 + Duration::from_millis(1);
        has_changed.then(|| {
            self.round_trip = median;
            median
        })
    }

    /// Returns the PINGs to send now. `watched` is the primary's id if this replica is watching the
    /// primary (see [`Self::watches`]). An idle primary is quiet, so that alone concerns no other peer. If its
    /// answer is overdue, the replica raises an *alarm*, and pings every quiet peer. If those answer, it knows
    /// that its own network connection works.
    pub(crate) fn pings(&mut self, now: Monotonic, watched: Option<ReplicaId>) -> Vec<(ReplicaId, Message)> {
        let mut pings = Vec::new();
        self.look(now);
        let quiet = |since: Option<Monotonic>| since.is_none_or(|since| now >= since.plus(PING_INTERVAL));
        let alarmed =
            watched.is_some_and(|primary| self.peers.get(&primary).is_none_or(|link| link.is_overdue(now)));
        self.alarm = alarmed.then(|| self.alarm.unwrap_or(now));
        for (peer, link) in self.peers.iter_mut().filter(|(_, link)| link.connected) {
            let due = link.pinged.is_none_or(|pinged| now >= pinged.plus(IDLE_PING_INTERVAL));
            let asked = (alarmed || watched == Some(*peer)) && quiet(link.pinged) && quiet(link.heard);
            if !due && !asked {
                continue;
            }
            let number = self.next_number;
            self.next_number += 1;
            link.pinged = Some(now);
            link.asked.get_or_insert(now);
            link.waiting.retain(|_, sent| now.since(*sent) <= SAMPLE_LIFETIME);
            // If too many PINGs are unanswered, keep tracking the oldest ones and do not track the
            // new one. A very slow peer answers the oldest PINGs first, so forgetting them would
            // leave its delay unmeasured.
            if link.waiting.len() < MAX_UNANSWERED_PINGS {
                link.waiting.insert(number, now);
            }
            pings.push((*peer, Message::Notice(Notice::Ping { number })));
        }
        pings
    }

    /// When the peers must next be checked. That is when the next PING is due, or sooner while this
    /// replica watches the primary. Returns `None` if no peer is connected and the primary is not
    /// watched.
    pub(crate) fn next_look(&self, waiting: bool, now: Monotonic) -> Option<Monotonic> {
        let watched = waiting || self.waited_lately(now);
        let connected = self.peers.values().filter(|link| link.connected);
        let pings = connected
            .map(|link| link.pinged.map_or(Monotonic::default(), |pinged| pinged.plus(IDLE_PING_INTERVAL)));
        pings.chain(watched.then_some(self.looked.plus(PING_INTERVAL))).min()
    }

    /// Whether to watch the primary, that is, to measure how long it has been silent. A replica
    /// watches the primary while requests are waiting, and for [`WATCH_AFTER_WORK`] after that.
    pub(crate) fn watches(&mut self, waiting: bool, now: Monotonic) -> bool {
        if waiting {
            self.waited = Some(now);
        }
        self.waited_lately(now)
    }

    fn waited_lately(&self, now: Monotonic) -> bool {
        self.waited.is_some_and(|waited| now.since(waited) <= WATCH_AFTER_WORK)
    }

    /// V1: returns `Some(true)` if the primary has just fallen silent, and `Some(false)` if its
    /// silence has just ended. Returns `None` if nothing has changed.
    ///
    /// The primary is silent if requests are waiting and the primary has sent nothing for longer
    /// than a limit. The limit is the longest of these durations: [`MIN_SILENCE`], 8 times the
    /// smoothed round trip, and 4 times the worst recent round trip. If another member suspects the
    /// primary too (`doubted`), the three durations are shorter: [`MIN_SECONDED_SILENCE`], 4 times
    /// the smoothed round trip, and the worst recent round trip. Time does not count as silence
    /// while this process is suspended, or while it hears from too few members for a view change.
    pub(crate) fn silence_changed(
        &mut self,
        primary: ReplicaId,
        (waiting, doubted): (bool, bool),
        now: Monotonic,
    ) -> Option<bool> {
        if !self.watches(waiting, now) {
            self.watched = None;
            return std::mem::take(&mut self.silent).then_some(false);
        }
        let (since, blind) = match self.watched {
            Some((watched, since, blind)) if watched == primary => (since, blind),
            _ => {
                self.watched = Some((primary, now, self.blind));
                (self.silent, self.unconfirmed) = (false, Duration::ZERO);
                (now, self.blind)
            }
        };
        let link = self.peers.entry(primary).or_default();
        let smoothed = link.smoothed.unwrap_or_default();
        let limit = if doubted {
            MIN_SECONDED_SILENCE.max(smoothed * 4).max(link.worst)
        } else {
            MIN_SILENCE.max(smoothed * 8).max(link.worst * 4)
        };
        let (last, blind) =
            link.heard.map_or((since, blind), |heard| (heard, link.blind).max((since, blind)));
        let silent = waiting && now.since(last).saturating_sub(self.blind - blind + self.unconfirmed) > limit;
        let changed = silent != self.silent;
        self.silent = silent;
        changed.then_some(silent)
    }
}

#[cfg(test)]
mod tests;
