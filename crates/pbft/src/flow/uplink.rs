//! Limits the requests that a backup has on its link to the primary (C6).
//!
//! A request may leave the lane long before it has crossed that link: it expires, or the primary orders another
//! gateway's copy. So only a fence (R3) frees these bytes.

use crate::flow::weight::{Weight, crossing_time};
use crate::flow::window::Credit;
use quorate_types::{Monotonic, Seq};
use std::time::Duration;

/// Fewer bytes get no fence.
const UNFENCED_BYTES: usize = Weight::FLOOR.bytes / 2;
/// One fence is under way at a time. The bytes before it are this slot of the credit.
const FENCED: Seq = Seq::new(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct Uplink {
    credit: Credit<()>,
    /// The bytes before the fence, and when it became due.
    fence: Option<(usize, Monotonic)>,
}

impl Uplink {
    pub(crate) fn is_open(&self) -> bool {
        self.credit.under_way().is_below(self.credit.limit())
    }

    pub(crate) fn send(&mut self, bytes: usize) {
        self.credit.take((), Weight { bytes, work: 0 });
    }

    /// The bytes that may be on the link beside those of the lane.
    pub(crate) fn beside(&self, lane_bytes: usize) -> usize {
        self.credit.under_way().bytes.saturating_sub(lane_bytes + UNFENCED_BYTES)
    }

    /// Frees what has arrived. `has_arrived` tells whether all that was sent before a time has, and otherwise asks.
    pub(crate) fn confirm(
        &mut self,
        now: Monotonic,
        (horizon, timeout): (Duration, Duration),
        has_arrived: impl FnOnce(Monotonic) -> bool,
    ) {
        let sent = self.credit.under_way();
        if self.fence.is_none() && sent.bytes >= UNFENCED_BYTES {
            self.credit.place(FENCED, (), sent);
            self.fence = Some((sent.bytes, now));
        }
        let arrived = self.fence.take_if(|(_, since)| has_arrived(*since));
        self.credit.finish(arrived.map_or(Seq::ZERO, |_| FENCED), now, horizon);
        // Otherwise a faulty primary could keep the lane empty, where no timer would notice it.
        if self.fence.take_if(|(bytes, since)| now.since(*since) >= crossing_time(*bytes, timeout)).is_some()
        {
            self.credit.cancel_through(FENCED);
        }
    }
}
