//! Limits the requests that a backup has on its link to the primary (C6).
//!
//! A request may leave the lane long before it has crossed that link: it expires, or the primary orders another
//! gateway's copy. So only a fence (R3) frees these bytes.

use crate::flow::weight::{Weight, crossing_time};
use crate::flow::window::FlowWindow;
use quorate_types::{Monotonic, Seq};
use std::time::Duration;

/// Fewer bytes get no fence.
const UNCONFIRMED_BYTES: usize = Weight::MIN_WINDOW.bytes / 2;
/// One fence is under way at a time. The bytes before it are this slot of the credit.
const BEFORE_BARRIER: Seq = Seq::new(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct Uplink {
    forward_window: FlowWindow<()>,
    /// The bytes before the fence, and when it became due.
    barrier: Option<(usize, Monotonic)>,
}

impl Uplink {
    pub(crate) fn is_open(&self) -> bool {
        self.forward_window.under_way().is_below(self.forward_window.limit())
    }

    pub(crate) fn send(&mut self, bytes: usize) {
        self.forward_window.take((), Weight { bytes, work: 0 });
    }

    /// The bytes that may be on the link beside those of the lane.
    pub(crate) fn beside(&self, forwarded_bytes: usize) -> usize {
        self.forward_window.under_way().bytes.saturating_sub(forwarded_bytes + UNCONFIRMED_BYTES)
    }

    /// Frees what has arrived. `has_arrived` tells whether all that was sent before a time has, and otherwise asks.
    pub(crate) fn confirm(
        &mut self,
        now: Monotonic,
        (horizon, timeout): (Duration, Duration),
        has_arrived: impl FnOnce(Monotonic) -> bool,
    ) {
        let sent = self.forward_window.under_way();
        if self.barrier.is_none() && sent.bytes >= UNCONFIRMED_BYTES {
            self.forward_window.place(BEFORE_BARRIER, (), sent);
            self.barrier = Some((sent.bytes, now));
        }
        let arrived = self.barrier.take_if(|(_, since)| has_arrived(*since));
        self.forward_window.finish(arrived.map_or(Seq::ZERO, |_| BEFORE_BARRIER), now, horizon);
        // Otherwise a faulty primary could keep the lane empty, where no timer would notice it.
        if self
            .barrier
            .take_if(|(bytes, since)| now.since(*since) >= crossing_time(*bytes, timeout))
            .is_some()
        {
            self.forward_window.cancel_through(BEFORE_BARRIER);
        }
    }
}
