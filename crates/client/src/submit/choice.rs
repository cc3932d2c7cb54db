//! Chooses the gateway that gets a transaction first, by the waits that the client has measured.
//!
//! Now and then one transaction is a sample, which goes to another gateway. If it is faster than those at the
//! preferred gateway, a contest begins, in which the two get transactions in turn. A sample alone proves little: it
//! passes the client's own queue. In a contest both bear the same load, and meet the same slow blocks.
//!
//! Samples also let backups time a primary whose own gateway the client uses (V12).
//! The JavaScript client has the same rule, in `ledger/choice.js`.

use std::time::Duration;
use tokio::time::Instant;

/// The pause between samples. In a round, as many transactions finish as the client has in flight.
const REST_ROUNDS: f64 = 16.0;
const REST: Duration = Duration::from_millis(50);
/// A rival takes over with this lead, and has this many comparisons to gain it.
const WINNING_LEAD: f64 = 3.0;
const MAX_COMPARISONS: u32 = 200;
/// A comparison yields the share of the wait that the rival saves, up to the cap, and less the margin. A loss weighs
/// more than a gain, so that noise wears a lead down.
const CAP: f64 = 0.25;
const MARGIN: f64 = 0.02;
const LOSS_WEIGHT: f64 = 1.5;
/// It yields a whole point if one wait exceeds twice the other by this much.
const FAR_SLOWER: Duration = Duration::from_millis(100);
/// Added to the wait if another gateway had to answer.
const OVERTAKEN: Duration = Duration::from_millis(200);

/// Where a transaction goes first.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pick {
    pub(crate) gateway: usize,
    pub(crate) is_sample: bool,
    phase: u64,
}

/// The waits at one gateway since the last comparison.
#[derive(Default)]
struct Waits {
    total: Duration,
    count: u32,
    rounds: f64,
}

impl Waits {
    fn add(&mut self, wait: Duration, rounds: f64) {
        self.total = self.total.saturating_add(wait);
        self.count = self.count.saturating_add(1);
        self.rounds += rounds;
    }

    fn take_mean(&mut self) -> Duration {
        let Self { total, count, .. } = std::mem::take(self);
        total / count.max(1)
    }
}

struct Contest {
    rival: usize,
    waits: Waits,
    lead: f64,
    comparisons: u32,
    is_rivals_turn: bool,
}

#[derive(Default)]
pub(crate) struct Choice {
    preferred: usize,
    waits: Waits,
    contest: Option<Contest>,
    /// Changes when a contest begins or ends. Transactions of an earlier phase do not count.
    phase: u64,
    rested_rounds: f64,
    next_sample: Option<Instant>,
    sampled: usize,
}

impl Choice {
    pub(crate) fn new(preferred: usize) -> Self {
        Self { preferred, sampled: preferred, ..Self::default() }
    }

    pub(crate) fn preferred(&self) -> usize {
        self.preferred
    }

    /// Ends any contest.
    pub(crate) fn prefer(&mut self, gateway: usize) {
        self.preferred = gateway;
        self.waits = Waits::default();
        self.contest = None;
        self.rested_rounds = 0.0;
        self.phase += 1;
    }

    /// Chooses one of this many `gateways` for the next transaction.
    pub(crate) fn pick(&mut self, gateways: usize, now: Instant) -> Pick {
        let mut gateway = self.preferred;
        if let Some(contest) = &mut self.contest {
            contest.is_rivals_turn = !contest.is_rivals_turn;
            if contest.is_rivals_turn {
                gateway = contest.rival;
            }
        } else if gateways > 1 && self.rested_rounds >= REST_ROUNDS && self.next_sample <= Some(now) {
            while gateway == self.preferred {
                self.sampled = (self.sampled + 1) % gateways;
                gateway = self.sampled;
            }
            (self.rested_rounds, self.next_sample) = (0.0, Some(now + REST));
        }
        Pick { gateway, is_sample: gateway != self.preferred, phase: self.phase }
    }

    /// Notes the wait for a proven outcome, which the gateway `answered` has sent. `in_flight` includes this
    /// transaction.
    pub(crate) fn record(&mut self, pick: Pick, answered: usize, wait: Duration, in_flight: usize) {
        if pick.phase != self.phase {
            return;
        }
        let is_overtaken = answered != pick.gateway;
        let wait = if is_overtaken { wait + OVERTAKEN } else { wait };
        let rounds = 1.0 / f64::from(u32::try_from(in_flight).unwrap_or(u32::MAX));
        if !pick.is_sample {
            self.waits.add(wait, rounds);
            self.rested_rounds += if is_overtaken { REST_ROUNDS } else { rounds };
        } else if let Some(contest) = &mut self.contest {
            contest.waits.add(wait, rounds);
        } else if self.waits.count > 0 {
            let (lead, waits) = (points(self.waits.take_mean(), wait), Waits::default());
            if lead > 0.0 {
                self.contest =
                    Some(Contest { rival: pick.gateway, waits, lead, comparisons: 0, is_rivals_turn: true });
                self.phase += 1;
            }
        }
        self.compare();
    }

    /// Compares the two gateways of a contest, once each has finished its half of a round.
    fn compare(&mut self) {
        let Some(contest) = &mut self.contest else { return };
        if self.waits.rounds.min(contest.waits.rounds) < 0.5 {
            return;
        }
        contest.lead += points(self.waits.take_mean(), contest.waits.take_mean());
        contest.comparisons += 1;
        let Contest { rival, lead, comparisons, .. } = *contest;
        if lead >= WINNING_LEAD {
            self.prefer(rival);
        } else if lead <= 0.0 || comparisons >= MAX_COMPARISONS {
            self.prefer(self.preferred);
        }
    }
}

/// What a comparison adds to the rival's lead.
fn points(preferred: Duration, rival: Duration) -> f64 {
    let (short, long) = (preferred.min(rival), preferred.max(rival));
    let size = if long > short * 2 + FAR_SLOWER {
        1.0
    } else if long > short {
        (1.0 - short.div_duration_f64(long)).min(CAP)
    } else {
        0.0
    };
    if rival < preferred { size - MARGIN } else { -LOSS_WEIGHT * size - MARGIN }
}

#[cfg(test)]
mod tests;
