//! Foresees when the data directory has no room left. The blocks tell their own growth. That of the
//! other files is known only from watching them.

use super::in_mib;
use quorate_storage::blocks::{Growth, Retention};
use quorate_types::roles::DAY_MS;
use std::collections::BTreeMap;
use std::time::Duration;

const DAY_SECONDS: u64 = DAY_MS / 1_000;
/// The node warns if less time is left. The alert `DiskTooSmall` has the same threshold.
const WARNING_DAYS: u64 = 28;
/// The fewest and the most days from which the growth of the other files is taken.
const WATCHED_DAYS: (usize, usize) = (3, 7);

/// For each of the last days since the process started, the smallest size of all files but the blocks.
/// Between two such sizes, the state has compacted itself and the log was truncated.
#[derive(Default)]
pub(super) struct DailyLows(BTreeMap<u64, u64>);

impl DailyLows {
    pub(super) fn note(&mut self, uptime: Duration, bytes: u64) {
        let low = self.0.entry(uptime.as_secs() / DAY_SECONDS).or_insert(bytes);
        *low = bytes.min(*low);
        if self.0.len() > WATCHED_DAYS.1 + 2 {
            self.0.pop_first();
        }
    }

    /// The median growth from one whole day to the next, so that a fetched state or an import counts
    /// for nothing.
    pub(super) fn bytes_a_day(&self) -> u64 {
        let lows: Vec<u64> = self.0.values().rev().skip(1).copied().collect();
        let mut steps: Vec<u64> = lows.windows(2).map(|days| days[0].saturating_sub(days[1])).collect();
        steps.sort_unstable();
        if steps.len() < WATCHED_DAYS.0 { 0 } else { steps[(steps.len() - 1) / 2] }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Forecast {
    pub(super) left: Duration,
    room: u64,
}

impl Forecast {
    /// When `room` bytes are used up. The blocks grow until `retention` keeps them level, and the other
    /// files go on by `others_a_day`. `None` if that never takes all the room.
    pub(super) fn new(
        room: u64,
        (blocks, retention): (Option<Growth>, Retention),
        others_a_day: u64,
    ) -> Option<Self> {
        let (blocks_a_day, blocks_to_come) = blocks.map_or((0, 0), |growth| {
            let of_days = retention.days.map(|days| growth.bytes_a_day.saturating_mul(days.get().into()));
            let of_count = retention.blocks.map(|count| growth.bytes_a_block.saturating_mul(count));
            let level = of_days.max(of_count).unwrap_or(u64::MAX);
            (growth.bytes_a_day, level.saturating_sub(growth.stored_bytes))
        });
        let seconds_for = |bytes: u64, a_day: u64| bytes.saturating_mul(DAY_SECONDS).checked_div(a_day);
        let mut seconds = seconds_for(room, blocks_a_day.saturating_add(others_a_day))?;
        if room > blocks_to_come {
            seconds = seconds.max(seconds_for(room - blocks_to_come, others_a_day)?);
        }
        Some(Self { left: Duration::from_secs(seconds), room })
    }

    pub(super) fn warning(self) -> Option<String> {
        let time = match self.left.as_secs() / DAY_SECONDS {
            0 | 1 => "less than 2 days".to_owned(),
            days @ 2..WARNING_DAYS => format!("about {days} days"),
            _ => return None,
        };
        Some(format!(
            "at its present growth, the data directory uses up its room of {} in {time}: give it more \
             room, or keep fewer blocks (storage.retain-days and retain-blocks)",
            in_mib(self.room)
        ))
    }
}

#[cfg(test)]
mod tests;
