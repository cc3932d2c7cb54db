//! Slows down a client whose transactions the node has refused (C5). The node stops reading the
//! client's stream of transactions for a while. HTTP/2 flow control then makes this client wait,
//! without affecting other clients.

use quorate_engine::Answer;
use quorate_types::{ErrorCode, limits};
use std::time::Duration;
use tokio::time::Instant;

/// How long the node stops reading after a refusal. The node pauses after three kinds of refusal:
/// `Busy`, `BadSignature`, and any refusal that comes before the signature check. Each
/// `BadSignature` adds this time to the current pause. For the other two kinds, the pauses overlap
/// instead of adding up.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);
/// How long the node stops reading for each useless transaction. A transaction is useless if it is
/// validly signed but refused for a reason that its sender could have foreseen. The node has then
/// checked the signature in vain. The pause is about a hundred times as long as that check.
const USELESS_PAUSE: Duration = Duration::from_millis(5);
/// How many transactions a new stream may have in flight. Each executed transaction raises the
/// limit by one, and each invalid signature halves it.
const INITIAL_IN_FLIGHT: usize = 64;
/// How many bytes a new stream may have in flight. Each executed transaction raises the limit by
/// the transaction's size. Each `Busy` answer from the core halves the limit, but never below this
/// value. The limit keeps the node from verifying many large transactions that a full request pool
/// would then refuse.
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

    /// Whether the node may read the next transaction from the stream. `in_flight` is the number of
    /// earlier transactions that still wait for their outcome.
    pub(crate) fn allows(&self, in_flight: usize) -> bool {
        self.paused_until.is_none()
            && in_flight < self.max_in_flight
            && self.bytes_in_flight < self.max_bytes_in_flight
    }

    /// Counts a submitted transaction as in flight. `bytes` is its size.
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

    /// Adjusts the stream's limits and pause after the core has answered a transaction. `bytes` is
    /// the transaction's size.
    pub(crate) fn answered(&mut self, answer: &Answer, bytes: usize) {
        self.bytes_in_flight = self.bytes_in_flight.saturating_sub(bytes);
        match answer {
            Answer::Outcome(_) => {
                self.max_in_flight = (self.max_in_flight + 1).min(limits::SUBMITS_IN_FLIGHT);
                self.max_bytes_in_flight = (self.max_bytes_in_flight + bytes).min(limits::POOL_BYTES);
            }
            Answer::Superseded(_) => self.extend_pause(USELESS_PAUSE),
            // The pool has room, but each further attempt would cost a check of its signature.
            Answer::Refused(refusal) if refusal.over_budget => self.extend_pause(USELESS_PAUSE),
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

    /// Returns how many invalid signatures the client has sent, once that number has reached
    /// `MAX_INVALID`. The caller must then close the stream.
    pub(crate) fn too_many_invalid(&self) -> Option<u32> {
        (self.invalid >= MAX_INVALID).then_some(self.invalid)
    }

    /// Pauses the stream for at least the given duration from now. If the stream is paused already,
    /// the two pauses overlap instead of adding up.
    fn pause(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        self.paused_until = self.paused_until.max(Some(until));
    }

    /// Adds `longer` to the current pause, or starts a pause of that length. Repeated calls add up,
    /// unlike calls to [`Self::pause`].
    fn extend_pause(&mut self, longer: Duration) {
        let now = Instant::now();
        self.paused_until = Some(self.paused_until.unwrap_or(now).max(now) + longer);
    }
}

#[cfg(test)]
mod tests;
