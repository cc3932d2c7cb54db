//! Decides whether a packet crosses a simulated link, and when it arrives.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The UDP payload of a full Ethernet frame. Loopback carries 44 times as much, which would hide most of
/// the cost of a lost packet.
pub(super) const PACKET_BYTES: usize = 1_472;
/// Like a router, a slow link drops a packet when its buffer is full. The buffer holds this many bytes,
/// or what the link sends in a time within `QUEUE_TIMES`.
const QUEUE_BYTES: usize = 64 * 1024;
const QUEUE_TIMES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(500));

/// The simulated network faults that apply to the packets from one replica to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// The delay of each packet.
    pub delay_ms: u64,
    /// The maximum extra delay. Each packet gets a random extra delay, so packets can overtake each
    /// other.
    pub jitter_ms: u64,
    /// The share of packets to drop, from 0 to 100.
    pub loss_percent: f64,
    /// The share of packets to send twice, from 0 to 100.
    pub duplicate_percent: f64,
    /// The rate limit in bytes per second, or 0 for no limit.
    pub rate: u64,
    /// Whether the rate is that of an uplink, which all links of the sender with this flag share.
    pub uplink: bool,
    /// Whether all packets are lost.
    pub cut: bool,
}

/// How many packets a link has forwarded, dropped, delayed and duplicated in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Forwarded packets, including delayed and duplicated ones.
    pub passed: u64,
    /// Dropped packets.
    pub lost: u64,
    /// Delayed packets.
    pub held: u64,
    /// Packets that were sent twice.
    pub doubled: u64,
}

/// One direction of a link, for `testnet status`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkState {
    /// The index of the replica that sends.
    pub from: usize,
    /// The index of the replica that receives.
    pub to: usize,
    /// The faults in force.
    pub rule: Rule,
    /// What has happened to packets since the testnet started.
    pub counts: Counts,
}

/// What happens to a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Lost,
    /// The link delays the packet by `after`, and duplicates it if `twice` is true.
    Passes {
        after: Duration,
        twice: bool,
    },
}

/// The state of all links.
pub(super) struct Table {
    directions: BTreeMap<(usize, usize), (Rule, Counts)>,
    /// When each queue will have sent its packets, by sender and receiver. An uplink has no receiver.
    busy_until: BTreeMap<(usize, Option<usize>), Instant>,
    random: fastrand::Rng,
}

impl Table {
    pub(super) fn new(replicas: usize, random: fastrand::Rng) -> Self {
        let pairs = (0..replicas).flat_map(|from| (0..replicas).map(move |to| (from, to)));
        let directions = pairs.filter(|(from, to)| from != to).map(|pair| (pair, Default::default()));
        Self { directions: directions.collect(), busy_until: BTreeMap::new(), random }
    }

    pub(super) fn set(&mut self, directions: &[(usize, usize)], rule: Rule) -> Result<(), String> {
        if let Some((from, to)) = directions.iter().find(|pair| !self.directions.contains_key(pair)) {
            return Err(format!("there is no link from {from} to {to}"));
        }
        for &(from, to) in directions {
            self.directions.entry((from, to)).or_default().0 = rule;
            self.busy_until.remove(&(from, (!rule.uplink).then_some(to)));
        }
        Ok(())
    }

    pub(super) fn heal(&mut self) {
        self.directions.values_mut().for_each(|(rule, _)| *rule = Rule::default());
    }

    pub(super) fn states(&self) -> Vec<LinkState> {
        self.directions
            .iter()
            .map(|(&(from, to), &(rule, counts))| LinkState { from, to, rule, counts })
            .collect()
    }

    pub(super) fn decide(&mut self, (from, to): (usize, usize), now: Instant, bytes: usize) -> Fate {
        // QUIC probes for larger packets. Their loss is no disturbance, so it does not count.
        let Some((rule, counts)) = self.directions.get_mut(&(from, to)).filter(|_| bytes <= PACKET_BYTES)
        else {
            return Fate::Lost;
        };
        let time_for = |bytes: usize| match rule.rate {
            0 => Duration::ZERO,
            rate => Duration::from_secs_f64(bytes as f64 / rate as f64),
        };
        let busy_until = self.busy_until.entry((from, (!rule.uplink).then_some(to))).or_insert(now);
        let queued = if rule.rate == 0 { Duration::ZERO } else { busy_until.saturating_duration_since(now) };
        let is_full = queued > time_for(QUEUE_BYTES).clamp(QUEUE_TIMES.0, QUEUE_TIMES.1);
        if rule.cut || self.random.f64() * 100.0 < rule.loss_percent || is_full {
            counts.lost += 1;
            return Fate::Lost;
        }
        let sent = queued + time_for(bytes);
        *busy_until = now + sent;
        let jitter = Duration::from_micros(self.random.u64(0..=rule.jitter_ms.saturating_mul(1_000)));
        let after = sent + Duration::from_millis(rule.delay_ms) + jitter;
        let twice = self.random.f64() * 100.0 < rule.duplicate_percent;
        counts.passed += 1;
        counts.held += u64::from(!after.is_zero());
        counts.doubled += u64::from(twice);
        Fate::Passes { after, twice }
    }
}
