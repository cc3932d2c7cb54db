//! The transactions that a gateway would refuse, while it finds out whether its state is current (A20).
//!
//! The gateway asks in rounds. A round serves all transactions that arrived before it began, so a flood of them
//! costs the other members one request at a time.

use quorate_crypto::{HashedTransaction, Verified};
use quorate_types::Seq;

const MAX_COUNT: usize = 4_096;
/// One transaction may exceed this, so that the largest has room too.
const MAX_BYTES: usize = 16 << 20;

/// A transaction with the token of its client.
pub(crate) type Submit = (u64, Verified<HashedTransaction>);

#[derive(Debug, Default)]
pub(crate) struct HeldBack {
    /// Those that wait for the running round. Empty if none runs.
    asked: Vec<Submit>,
    /// The height that the running round has found.
    current: Option<Seq>,
    /// Those that arrived after it began.
    later: Vec<Submit>,
    bytes: usize,
}

impl HeldBack {
    /// Keeps `submit` for the next round, and returns whether there was room.
    pub(crate) fn hold(&mut self, submit: Submit) -> bool {
        let has_room = self.asked.len() + self.later.len() < MAX_COUNT && self.bytes < MAX_BYTES;
        if has_room {
            self.bytes += submit.1.signed().size();
            self.later.push(submit);
        }
        has_room
    }

    /// Begins a round if one is due, and returns whether it has.
    pub(crate) fn begin_round(&mut self) -> bool {
        let is_due = self.asked.is_empty() && !self.later.is_empty();
        if is_due {
            (self.asked, self.current) = (std::mem::take(&mut self.later), None);
        }
        is_due
    }

    pub(crate) fn found(&mut self, current: Seq) {
        self.current = Some(current);
    }

    /// Whether the state at `height` is new enough to judge the transactions of the running round.
    pub(crate) fn is_current(&self, height: Seq) -> bool {
        self.current.is_some_and(|current| current <= height)
    }

    /// Ends the running round, and returns its transactions.
    pub(crate) fn end_round(&mut self) -> Vec<Submit> {
        self.current = None;
        self.bytes -= self.asked.iter().map(|(_, one)| one.signed().size()).sum::<usize>();
        std::mem::take(&mut self.asked)
    }
}
