//! Keeps a pair's primary from following a leap of its clock that the standby contradicts (P8).
//!
//! Two clocks cannot tell which of them is right. But the ledger's time can catch up, and can never go
//! back. So when they disagree about a leap, the earlier one counts.

use crate::pipeline::channel::lock;
use quorate_system::wall_ms;
use quorate_types::LedgerTime;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

/// How the primary's alarm begins.
const CLOCK_LEAP: &str = "this machine's clock has made a leap that the standby's has not";

const TAG: &[u8; 4] = b"CLK!";
/// The primary follows a step of up to this size without asking.
const LEAP_MS: u64 = 3_600_000;
/// A standby whose clock is this far before the last block is wrong itself. No genesis allows two clocks to
/// differ by more.
const BEHIND_MS: u64 = 120_000;
/// How long a primary that starts after a leap waits for the standby's clock.
const START_WAIT: Duration = Duration::from_secs(5);

/// The frame with which a standby tells its clock.
pub(crate) fn frame() -> Vec<u8> {
    [&TAG[..], &wall_ms().to_be_bytes()].concat()
}

fn decode(frame: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(frame.strip_prefix(TAG)?.try_into().ok()?))
}

/// A time of day, which the monotonic clock carries forward.
#[derive(Clone, Copy)]
struct Reading {
    ms: u64,
    at: Instant,
}

impl Reading {
    fn own() -> Self {
        Self { ms: wall_ms(), at: Instant::now() }
    }

    fn carried_to(self, now: Instant) -> u64 {
        self.ms.saturating_add(u64::try_from(now.duration_since(self.at).as_millis()).unwrap_or(u64::MAX))
    }
}

#[derive(Default)]
struct Evidence {
    /// The time of the last block.
    ledger_ms: u64,
    /// The latest time that this machine's clock has reached without a leap, or with the standby's.
    reached: Option<Reading>,
    /// The standby's clock. It outlasts the link, or a restart of the standby would let a leap through.
    standby: Option<Reading>,
    /// Whether the standby has told its clock.
    has_answer: bool,
    is_held: bool,
}

impl Evidence {
    fn hear(&mut self, standby: Reading) {
        self.has_answer = true;
        if standby.ms.saturating_add(BEHIND_MS) >= self.ledger_ms {
            self.standby = Some(standby);
        }
    }

    /// The time to go by, if this machine's clock shows `own`. It is never later than that.
    fn judge(&mut self, own: Reading) -> u64 {
        let [reached, standby] =
            [self.reached, self.standby].map(|reading| reading.map_or(0, |one| one.carried_to(own.at)));
        let known = self.ledger_ms.max(reached).max(standby);
        if own.ms > known.saturating_add(LEAP_MS) {
            // Without the standby's word, a leap looks like a ledger that was switched off for long.
            return if self.standby.is_some() { known } else { own.ms };
        }
        if own.ms >= reached {
            self.reached = Some(own);
        }
        own.ms
    }
}

/// The time of day by which a node stamps blocks and serves clients.
pub(crate) struct ClockGuard {
    /// `None` unless the node is a pair's primary.
    evidence: Option<Mutex<Evidence>>,
    answered: Condvar,
}

impl ClockGuard {
    pub(crate) fn new(is_pair_primary: bool, ledger: LedgerTime) -> Self {
        let evidence = Evidence { ledger_ms: ledger.0, ..Evidence::default() };
        Self { evidence: is_pair_primary.then(|| Mutex::new(evidence)), answered: Condvar::new() }
    }

    /// Notes the time of the last executed block.
    pub(crate) fn executed(&self, time: LedgerTime) {
        if let Some(evidence) = &self.evidence {
            lock(evidence).ledger_ms = time.0;
        }
    }

    /// Takes a peer's frame if it tells a clock, and returns whether it does.
    pub(crate) fn receive(&self, frame: &[u8]) -> bool {
        let Some(ms) = decode(frame) else { return false };
        if let Some(evidence) = &self.evidence {
            lock(evidence).hear(Reading { ms, at: Instant::now() });
            self.answered.notify_all();
        }
        true
    }

    /// If the clock is a leap ahead of the last block, gives the standby time to tell its own.
    pub(crate) fn await_standby(&self) {
        let Some(evidence) = &self.evidence else { return };
        drop(self.answered.wait_timeout_while(lock(evidence), START_WAIT, |evidence| {
            !evidence.has_answer && wall_ms() > evidence.ledger_ms.saturating_add(LEAP_MS)
        }));
    }

    /// The time in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        let Some(evidence) = &self.evidence else { return wall_ms() };
        let mut evidence = lock(evidence);
        let own = Reading::own();
        let time = evidence.judge(own);
        let was_held = std::mem::replace(&mut evidence.is_held, time < own.ms);
        drop(evidence);
        if time < own.ms && !was_held {
            let ahead_ms = own.ms - time;
            tracing::warn!(event = "clock_leap", ahead_ms, "{}", alarm_text(ahead_ms));
        }
        time
    }

    pub(crate) fn alarm(&self) -> Option<String> {
        let own = Reading::own();
        let ahead_ms = own.ms - lock(self.evidence.as_ref()?).judge(own);
        (ahead_ms > 0).then(|| alarm_text(ahead_ms))
    }
}

fn alarm_text(ahead_ms: u64) -> String {
    format!("{CLOCK_LEAP}: it is {} s ahead, and the ledger's time does not follow it", ahead_ms / 1_000)
}

#[cfg(test)]
mod tests;
