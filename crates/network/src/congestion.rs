//! Cubic, except that it overlooks a little loss on a path without a queue.
//!
//! Cubic takes every lost packet for congestion. With 1 % of random loss and a round trip of 80 ms, it
//! uses about 2 Mbit/s of any link. Real congestion either fills a buffer, which lengthens the round
//! trip, or loses many packets.

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;
use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A new primary's links are cold. With this window, its first batch needs one round trip instead of three.
const INITIAL_WINDOW: u64 = 128 << 10;
/// QUIC spreads a window's bytes over a round trip. A window that just holds a proposal would delay it that
/// long, so the window may grow to this multiple of the bytes in flight.
const HEADROOM: u64 = 4;
/// The share of bytes whose loss is overlooked, and the most that a path can save up of it.
const TOLERATED_PERCENT: u64 = 3;
const TOLERATED_BURST: u64 = 16 << 10;
/// The shortest round trip is that of the last one or two such periods, so it follows a new route.
const PERIOD: Duration = Duration::from_secs(2);
/// A queue delays every packet, and jitter only some. So a path has a queue if none was fast for this many round trips.
const SLOW_ROUND_TRIPS: u32 = 3;

#[derive(Debug)]
pub(crate) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(Tolerant { cubic: cubic(now, current_mtu), path: Path::new(now), mtu: current_mtu })
    }
}

fn cubic(now: Instant, mtu: u16) -> Box<dyn Controller> {
    let mut config = CubicConfig::default();
    config.initial_window(INITIAL_WINDOW);
    Arc::new(config).build(now, mtu)
}

#[derive(Clone, Debug)]
struct Path {
    period: Instant,
    /// The shortest round trip of this period, and of the one before.
    shortest: [Duration; 2],
    last_fast: Instant,
    has_queue: bool,
    tolerated: u64,
    in_flight: u64,
    last_ack: Instant,
    /// For how long data has waited for the window.
    full: Duration,
}

impl Path {
    fn new(now: Instant) -> Self {
        Self {
            period: now,
            shortest: [Duration::MAX; 2],
            last_fast: now,
            has_queue: false,
            tolerated: TOLERATED_BURST,
            in_flight: 0,
            last_ack: now,
            full: Duration::ZERO,
        }
    }

    fn shortest(&self) -> Duration {
        self.shortest[0].min(self.shortest[1])
    }

    /// Returns whether the route has become longer by half.
    fn acknowledged(&mut self, now: Instant, bytes: u64, [sample, smoothed]: [Duration; 2]) -> bool {
        let before = self.shortest().min(sample);
        if now.duration_since(self.period) > PERIOD {
            (self.period, self.shortest) = (now, [Duration::MAX, self.shortest[0]]);
        }
        self.shortest[0] = self.shortest[0].min(sample);
        if sample <= self.shortest() * 5 / 4 {
            self.last_fast = now;
        }
        self.has_queue = now.duration_since(self.last_fast) > smoothed * SLOW_ROUND_TRIPS;
        self.tolerated = (self.tolerated + bytes * TOLERATED_PERCENT / 100).min(TOLERATED_BURST);
        self.shortest() > before * 3 / 2
    }

    /// A mark by ECN loses no bytes, and always means congestion.
    fn is_congested(&mut self, lost_bytes: u64) -> bool {
        let is_much = lost_bytes == 0 || lost_bytes > self.tolerated;
        self.tolerated = self.tolerated.saturating_sub(lost_bytes);
        is_much || self.has_queue
    }
}

/// For how long data has waited for the present path of `connection`, and its shortest recent round trip.
pub(crate) fn times(connection: &quinn::Connection) -> (Duration, Option<Duration>) {
    let Ok(own) = connection.congestion_state().into_any().downcast::<Tolerant>() else {
        return Default::default();
    };
    (own.path.full, own.path.shortest.into_iter().filter(|time| *time < Duration::MAX).min())
}

struct Tolerant {
    cubic: Box<dyn Controller>,
    path: Path,
    mtu: u16,
}

impl Controller for Tolerant {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        let is_longer = self.path.acknowledged(now, bytes, [now.saturating_duration_since(sent), rtt.get()]);
        // The new route has passed for a queue, and Cubic by itself never returns to slow start.
        if is_longer && self.window() < INITIAL_WINDOW {
            self.cubic = cubic(now, self.mtu);
        }
        let since = std::mem::replace(&mut self.path.last_ack, now).max(sent);
        if !app_limited {
            self.path.full += now.saturating_duration_since(since);
        }
        let is_ample = app_limited && self.window() > HEADROOM * self.path.in_flight;
        self.cubic.on_ack(now, sent, bytes, is_ample, rtt);
    }

    fn on_end_acks(&mut self, _now: Instant, in_flight: u64, _app_limited: bool, _largest: Option<u64>) {
        self.path.in_flight = in_flight;
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        if self.path.is_congested(lost_bytes) || is_persistent {
            self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.mtu = new_mtu;
        self.cubic.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), path: self.path.clone(), mtu: self.mtu })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod bottleneck;
#[cfg(test)]
mod tests;
