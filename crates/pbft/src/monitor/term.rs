//! V15: no member leads for ever. A view ends once the ledger has been busy in it for a *term*, so a primary that
//! escapes every other rule still leaves. U and B are the times that [`super::service`] defines.

use super::service::{patience, unit};
use crate::config::Config;
use quorate_types::{Monotonic, Parameters, Seq};
use std::time::Duration;

/// A term, in multiples of B. Long terms keep the time that a stalling primary wastes in each round small.
const TERM: u32 = 6;
/// How long a block keeps a replica busy, in multiples of U. Only its gateway sees a request until that is late, so
/// this covers a pause of the client (U), the time until then (2U), and the way to the other backups (U).
const AFTER_BLOCK: u32 = 4;
/// How much longer than the primary the backups wait, in multiples of U, so that a correct primary leaves first.
const BACKUPS_WAIT: u32 = 2;

/// What a replica knows after an input.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activity {
    /// Whether a request waits for execution, or a member in the next view.
    pub(crate) has_work: bool,
    pub(crate) executed: Seq,
    pub(crate) stable_checkpoint: Seq,
}

/// The busy time of the present view.
#[derive(Clone, Debug, Default)]
pub(crate) struct Term {
    /// The busy time until `counted`.
    served: Duration,
    counted: Monotonic,
    last: Activity,
    /// Until when the last block keeps this replica busy.
    block_until: Monotonic,
    /// Whether a checkpoint has become stable in the last sixth of the term.
    has_checkpoint: bool,
    was_overdue: bool,
}

/// How long a term lasts for the primary, and for a backup. `chosen` replaces the default.
fn lengths(parameters: &Parameters, chosen: Option<Duration>) -> (Duration, Duration) {
    let term = chosen.unwrap_or(patience(parameters) * TERM);
    (term, term + unit(parameters) * BACKUPS_WAIT)
}

fn length(config: &Config) -> Duration {
    lengths(&config.parameters, config.tuning.term).0
}

fn length_for_backups(config: &Config) -> Duration {
    lengths(&config.parameters, config.tuning.term).1
}

/// The busy time after which correct backups leave any view.
pub fn longest_term(parameters: &Parameters) -> Duration {
    lengths(parameters, None).1
}

impl Term {
    pub(crate) fn begin(&mut self) {
        (self.served, self.has_checkpoint, self.was_overdue) = (Duration::ZERO, false, false);
    }

    /// Returns whether the term is overdue for the first time. Each pause of the clients ends that for a while.
    pub(crate) fn note_overdue(&mut self) -> bool {
        !std::mem::replace(&mut self.was_overdue, true)
    }

    /// Counts the time since the last call.
    pub(crate) fn advance(&mut self, now: Monotonic, activity: Activity, config: &Config) {
        self.served += now.min(self.busy_until()).since(self.counted);
        self.counted = now;
        let before = std::mem::replace(&mut self.last, activity);
        if activity.executed > before.executed {
            self.block_until = now.plus(unit(&config.parameters) * AFTER_BLOCK);
        }
        // Right after a checkpoint, a view change has the fewest slots to repeat.
        self.has_checkpoint |=
            activity.stable_checkpoint > before.stable_checkpoint && self.served >= length(config) * 5 / 6;
    }

    fn busy_until(&self) -> Monotonic {
        if self.last.has_work { Monotonic(u64::MAX) } else { self.block_until }
    }

    /// Whether the primary leaves its view.
    pub(crate) fn is_over(&self, config: &Config) -> bool {
        self.has_checkpoint || self.served >= length(config)
    }

    /// Whether a backup suspects the view.
    pub(crate) fn is_overdue(&self, config: &Config) -> bool {
        self.served >= length_for_backups(config) && self.counted < self.busy_until()
    }

    /// Whether the end of the view is planned. The primary may have counted somewhat more than this replica.
    pub(crate) fn is_nearly_over(&self, config: &Config) -> bool {
        self.served >= length(config) * 2 / 3
    }

    /// When the primary, or else a backup, must act without another input.
    pub(crate) fn deadline(&self, is_primary: bool, config: &Config) -> Option<Monotonic> {
        let length = if is_primary { length(config) } else { length_for_backups(config) };
        let left = length.checked_sub(self.served).filter(|left| !left.is_zero())?;
        Some(self.counted.plus(left)).filter(|at| *at <= self.busy_until())
    }
}

#[cfg(test)]
mod tests;
