//! Limits the requests that a backup has on its link to the primary (C6).
//!
//! The forward window cannot do that. A request may free its part of that window long before it has crossed
//! the link: it expires, or the primary orders another gateway's copy. So the link has a window of its own,
//! whose bytes a barrier (R3) frees.

use crate::flow::weight::{Weight, crossing_time};
use crate::flow::window::FlowWindow;
use quorate_types::{Monotonic, Seq};
use std::time::Duration;

/// How many bytes may be on the link before a barrier follows them. Half of the minimum window leaves room to
/// send while the barrier is under way.
const UNCONFIRMED_BYTES: usize = Weight::MIN_WINDOW.bytes / 2;
/// The made-up slot under which the link's window files the bytes before the barrier. One is enough, since
/// only one barrier is under way at a time.
const BEFORE_BARRIER: Seq = Seq::new(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct Uplink {
    window: FlowWindow<()>,
    /// The bytes before the barrier, and when it became due.
    barrier: Option<(usize, Monotonic)>,
}

impl Uplink {
    pub(crate) fn is_open(&self) -> bool {
        self.window.under_way().is_below(self.window.limit())
    }

    pub(crate) fn send(&mut self, bytes: usize) {
        self.window.take((), Weight { bytes, work: 0 });
    }

    /// The bytes that may be on the link beside the `forwarded_bytes` that wait for a proposal.
    pub(crate) fn beside(&self, forwarded_bytes: usize) -> usize {
        self.window.under_way().bytes.saturating_sub(forwarded_bytes + UNCONFIRMED_BYTES)
    }

    /// Frees what has arrived. `has_arrived` tells whether all that was sent before a time has, and otherwise asks.
    pub(crate) fn confirm(
        &mut self,
        now: Monotonic,
        (horizon, timeout): (Duration, Duration),
        has_arrived: impl FnOnce(Monotonic) -> bool,
    ) {
        let sent = self.window.under_way();
        if self.barrier.is_none() && sent.bytes >= UNCONFIRMED_BYTES {
            self.window.place(BEFORE_BARRIER, (), sent);
            self.barrier = Some((sent.bytes, now));
        }
        let arrived = self.barrier.take_if(|(_, since)| has_arrived(*since));
        self.window.finish(arrived.map_or(Seq::ZERO, |_| BEFORE_BARRIER), now, horizon);
        // Without an answer, free the bytes once they have had time to cross. Otherwise a faulty primary
        // could stop this replica from forwarding, and no timer runs for requests that were not forwarded.
        if self
            .barrier
            .take_if(|(bytes, since)| now.since(*since) >= crossing_time(*bytes, timeout))
            .is_some()
        {
            self.window.cancel_through(BEFORE_BARRIER);
        }
    }
}
