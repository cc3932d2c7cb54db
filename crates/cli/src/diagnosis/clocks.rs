//! Compares the replicas' reported clocks with each other and with the ledger's time.

use quorate_client::v1;
use quorate_types::Parameters;
use quorate_types::time::millis;
use serde::Serialize;
use std::time::Duration;
use utoipa::ToSchema;

/// How far the ledger's time may run ahead of correct clocks, as a multiple of `max-clock-skew`.
const LEDGER_SKEWS: u64 = 4;

/// The problems found by comparing the replicas' clocks with each other and with the ledger's time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Clocks {
    /// How far the ledger's time is ahead of the replicas' clocks, in milliseconds. `None` if the
    /// difference is within the normal range.
    pub(crate) ledger_ahead_ms: Option<u64>,
    /// The replicas whose clocks disagree with the majority.
    pub(crate) wrong: Vec<WrongClock>,
}

/// A replica whose clock disagrees with the majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct WrongClock {
    pub(crate) node: String,
    #[serde(skip)]
    pub(crate) member: u32,
    /// How far the clock is ahead, in milliseconds. Negative if the clock is behind.
    pub(crate) ahead_ms: i64,
}

impl WrongClock {
    pub(crate) fn text(&self) -> String {
        let side = if self.ahead_ms > 0 { "ahead of" } else { "behind" };
        format!("the clock of {} is {} {side} the others", self.node, span(self.ahead_ms.unsigned_abs()))
    }
}

impl Clocks {
    /// Compares the clock readings in `statuses`. Uses medians, so that one wrong clock cannot skew
    /// the result. `took` is the time spent collecting `statuses`. Replicas answer at different
    /// moments, so even correct readings may differ by `took`.
    pub(crate) fn compare<'s>(
        statuses: impl Iterator<Item = &'s v1::Status>,
        parameters: &Parameters,
        took: Duration,
    ) -> Self {
        let statuses: Vec<&v1::Status> = statuses.collect();
        let ahead = statuses.iter().map(|status| status.ledger_time_ms.saturating_sub(status.wall_ms));
        let ledger_ahead_ms = median(ahead.collect());
        let most = LEDGER_SKEWS * parameters.max_clock_skew_ms;
        let tolerance = parameters.max_clock_skew_ms.saturating_add(millis(took));
        Self {
            ledger_ahead_ms: ledger_ahead_ms.filter(|ahead| *ahead > most),
            wrong: wrong_clocks(&statuses, tolerance),
        }
    }

    /// Returns a warning for the user if the ledger's time is too far ahead of the replicas'
    /// clocks.
    pub(crate) fn ledger_text(&self) -> Option<String> {
        self.ledger_ahead_ms.map(|ahead| {
            format!(
                "the ledger's time is {} ahead of the replicas' clocks, and stands still until the \
                 clocks reach it: until then, no lease ends and no key expires",
                span(ahead)
            )
        })
    }
}

/// The replicas whose clocks differ from the median by more than `tolerance_ms`. Returns an empty
/// list if half or more of the clocks differ that much, because the median is then unreliable.
fn wrong_clocks(statuses: &[&v1::Status], tolerance_ms: u64) -> Vec<WrongClock> {
    let Some(right) = median(statuses.iter().map(|status| status.wall_ms).collect()) else {
        return Vec::new();
    };
    let wrong: Vec<WrongClock> = statuses
        .iter()
        .filter(|status| status.wall_ms.abs_diff(right) > tolerance_ms)
        .map(|status| WrongClock {
            node: status.node.clone(),
            member: status.member,
            ahead_ms: status.wall_ms.wrapping_sub(right).cast_signed(),
        })
        .collect();
    if 2 * wrong.len() < statuses.len() { wrong } else { Vec::new() }
}

/// Returns the median, or `None` if `values` is empty. If there are two middle values, returns the
/// higher one.
fn median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

/// Formats a clock difference, such as `2h 3s`. Milliseconds are shown only below ten seconds.
pub(crate) fn span(milliseconds: u64) -> String {
    let shown = if milliseconds < 10_000 { milliseconds } else { milliseconds / 1_000 * 1_000 };
    humantime::format_duration(Duration::from_millis(shown)).to_string()
}

#[cfg(test)]
mod tests;
