//! Slows down a client's stream after the node has refused some of its transactions (C5). The node
//! stops reading the stream for a while. Flow control then slows down this client and no other.

use quorate_engine::Answer;
use quorate_types::{ErrorCode, limits};
use std::time::Duration;
use tokio::time::Instant;

/// How long the node stops reading after a refusal. The pause follows three kinds of refusal:
/// `Busy`, `BadSignature`, and any refusal that comes before the signature check. Of these, only
/// the pauses for `BadSignature` add up.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);
/// How long the node stops reading for each useless transaction. A transaction is useless if it is
/// validly signed but refused for a reason that its sender could have foreseen. The pause is about
/// a hundred times as long as the signature check that the transaction wasted.
const USELESS_PAUSE: Duration = Duration::from_millis(5);
/// How many transactions a new stream may have in flight. Each executed transaction raises the
/// limit by one, and each invalid signature halves it.
const INITIAL_IN_FLIGHT: usize = 64;
/// How many bytes a new stream may have in flight. Each executed transaction raises the limit by
/// its size. Each `Busy` from the core halves the limit, down to this value. So the node verifies
/// few large transactions for which the pool has no room.
const INITIAL_IN_FLIGHT_BYTES: usize = 128 << 10;
/// The stream ends after this many invalid signatures.
const MAX_INVALID: u32 = 64;

/// Controls how fast the node reads one stream, based on the outcomes of the stream's earlier
/// transactions.
#[derive(Debug)]
pub(crate) struct Pace {
    paused_until: Option<Instant>,
    max_in_flight: usize,
    bytes_in_flight: usize,
    max_bytes_in_flight: usize,
    /// How many transactions with an invalid signature the stream has sent.
    invalid: u32,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self {
            paused_until: None,
            max_in_flight: INITIAL_IN_FLIGHT,
            bytes_in_flight: 0,
            max_bytes_in_flight: INITIAL_IN_FLIGHT_BYTES,
            invalid: 0,
        }
    }

    /// Whether the next transaction may be read while `in_flight` others wait for their outcome.
    pub(crate) fn allows(&self, in_flight: usize) -> bool {
        self.paused_until.is_none()
            && in_flight < self.max_in_flight
            && self.bytes_in_flight < self.max_bytes_in_flight
    }

    /// Records that a transaction of `bytes` waits for its outcome.
    pub(crate) fn submitted(&mut self, bytes: usize) {
        self.bytes_in_flight += bytes;
    }

    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    pub(crate) fn resume(&mut self) {
        self.paused_until = None;
    }

    /// Records that a transaction was refused before its signature was verified.
    pub(crate) fn refused_at_once(&mut self) {
        self.pause(REFUSAL_PAUSE);
    }

    /// Adjusts the pace according to the core's `answer` to a transaction of `bytes`.
    pub(crate) fn answered(&mut self, answer: &Answer, bytes: usize) {
        self.bytes_in_flight = self.bytes_in_flight.saturating_sub(bytes);
        match answer {
            Answer::Outcome(_) => {
                self.max_in_flight = (self.max_in_flight + 1).min(limits::SUBMITS_IN_FLIGHT);
                self.max_bytes_in_flight = (self.max_bytes_in_flight + bytes).min(limits::POOL_BYTES);
            }
            Answer::Superseded(_) => self.extend_pause(USELESS_PAUSE),
            Answer::Refused(refusal) => match refusal.code {
                ErrorCode::Busy => {
                    self.max_bytes_in_flight = (self.max_bytes_in_flight / 2).max(INITIAL_IN_FLIGHT_BYTES);
                    self.pause(REFUSAL_PAUSE);
                }
                ErrorCode::BadSignature => {
                    self.invalid += 1;
                    self.max_in_flight = self.max_in_flight.div_ceil(2);
                    self.extend_pause(REFUSAL_PAUSE);
                }
                // The client could not have foreseen these refusals, so they cause no pause.
                ErrorCode::NotReady | ErrorCode::NoQuorum => {}
                _ => self.extend_pause(USELESS_PAUSE),
            },
        }
    }

    /// Returns the count of invalid signatures if it has reached `MAX_INVALID`. The stream must
    /// then end.
    pub(crate) fn too_many_invalid(&self) -> Option<u32> {
        (self.invalid >= MAX_INVALID).then_some(self.invalid)
    }

    /// Pauses the stream for `pause`, starting now. The pauses for simultaneous refusals overlap
    /// instead of adding up.
    fn pause(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        self.paused_until = self.paused_until.max(Some(until));
    }

    /// Extends the pause, so that the pauses for invalid and useless transactions add up.
    fn extend_pause(&mut self, longer: Duration) {
        let now = Instant::now();
        self.paused_until = Some(self.paused_until.unwrap_or(now).max(now) + longer);
    }
}

#[cfg(test)]
mod tests;
