//! Chooses the gateways to which a transaction is sent. The client prefers one gateway, and
//! normally tries that gateway first (C2).

use super::choice::Pick;
use quorate_api::{transaction_to, v1};
use quorate_types::{ErrorCode, SignedTransaction, TransactionResult};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// How often the client looks for transactions that have waited too long for an outcome.
pub(crate) const TICK_INTERVAL: Duration = Duration::from_millis(25);
/// The longest time between two attempts to send a transaction.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(8);
/// The shortest and longest time for which the client avoids a gateway whose stream has closed. The
/// time doubles with each failure.
pub(crate) const MIN_AVOIDANCE: Duration = Duration::from_millis(25);
pub(crate) const MAX_AVOIDANCE: Duration = Duration::from_secs(1);

/// A gateway, and the statistics that the client uses to choose among gateways.
pub(crate) struct Route {
    pub(crate) url: String,
    pub(crate) transactions: mpsc::Sender<v1::Transaction>,
    pub(crate) avoid_until: Instant,
    /// The backoff after this gateway's next failure: for this long, the client will prefer other
    /// gateways.
    pub(crate) avoidance: Duration,
    /// How many of the gateway's answers failed verification. The client prefers gateways with
    /// fewer invalid answers.
    pub(crate) invalid_answers: u32,
    /// A moving average of the time from sending a transaction to receiving a valid proof of its
    /// outcome.
    pub(crate) latency: Option<Duration>,
}

impl Route {
    pub(crate) fn new(url: String, transactions: mpsc::Sender<v1::Transaction>) -> Self {
        Self {
            url,
            transactions,
            avoid_until: Instant::now(),
            avoidance: MIN_AVOIDANCE,
            invalid_answers: 0,
            latency: None,
        }
    }

    pub(crate) fn record_latency(&mut self, sample: Duration) {
        self.latency = Some(self.latency.map_or(sample, |smoothed| (smoothed * 3 + sample) / 4));
    }

    /// Avoids the gateway for a while, and increases the backoff for the next failure.
    pub(crate) fn avoid(&mut self) {
        self.avoid_until = Instant::now() + self.avoidance;
        self.avoidance = (self.avoidance * 2).min(MAX_AVOIDANCE);
    }
}

/// Tracks the attempts to submit one transaction: which gateways it was sent to, and how they
/// answered.
pub(crate) struct Attempts {
    pub(crate) transaction: Arc<SignedTransaction>,
    /// The gateways that have not answered yet, and when each got the transaction.
    pub(crate) waiting: BTreeMap<usize, Instant>,
    pub(crate) refused: BTreeMap<usize, ErrorCode>,
    /// What those of them say that refuse it for a missing right (A20).
    pub(crate) forbidden: BTreeMap<usize, TransactionResult>,
    /// How many times each gateway was sent the transaction. The client prefers gateways with a low
    /// count. Without this preference, a gateway that answers "busy" at once would get every
    /// attempt.
    pub(crate) counts: BTreeMap<usize, u32>,
    pub(crate) started: Instant,
    pub(crate) pick: Pick,
    /// The time of the next attempt, in which the client sends the transaction to an additional
    /// gateway.
    pub(crate) next: Instant,
    /// The current retry delay.
    pub(crate) delay: Duration,
    /// Describes the most recent failure to submit this transaction. If the call times out, the
    /// caller gets this text as the reason.
    pub(crate) problem: String,
}

impl Attempts {
    pub(crate) fn new(transaction: Arc<SignedTransaction>, pick: Pick, delay: Duration) -> Self {
        let now = Instant::now();
        Self {
            transaction,
            waiting: BTreeMap::new(),
            refused: BTreeMap::new(),
            forbidden: BTreeMap::new(),
            counts: BTreeMap::new(),
            started: now,
            pick,
            next: now,
            delay,
            problem: "no gateway has answered".to_owned(),
        }
    }

    /// Follows a change of the routes. `moved` has the new index for each old one that stays. The next
    /// attempt is due at once, and refusals are counted anew.
    pub(crate) fn renumber(&mut self, moved: &[Option<usize>]) {
        self.waiting = self.waiting.iter().filter_map(|(at, since)| Some((moved[*at]?, *since))).collect();
        self.counts = self.counts.iter().filter_map(|(at, count)| Some((moved[*at]?, *count))).collect();
        self.refused.clear();
        self.forbidden.clear();
        self.next = Instant::now();
    }

    /// Sends the transaction to one more gateway, chosen among those with the fewest attempts.
    /// Skips gateways that have refused the transaction or still owe an answer. If that rules out
    /// every gateway, resends to the gateway whose answer is most overdue.
    pub(crate) fn send_to_another(&mut self, routes: &mut [Route], preferred: usize) {
        let now = Instant::now();
        let free = |index: &usize| !self.waiting.contains_key(index) && !self.refused.contains_key(index);
        let rank = |index: usize| {
            let avoided = routes[index].avoid_until > now;
            (avoided, self.counts.get(&index).copied().unwrap_or(0))
        };
        let least = (0..routes.len()).filter(free).map(rank).min();
        let fresh = best(routes, preferred, |index| free(&index) && Some(rank(index)) == least);
        let longest = || self.waiting.iter().min_by_key(|(_, since)| **since).map(|(index, _)| *index);
        let index = fresh.or_else(longest);
        self.next = now + self.delay;
        self.delay = (self.delay * 2).min(MAX_RETRY_DELAY);
        let Some(index) = index else { return };
        if routes[index].avoid_until > now {
            // Even the best gateway failed recently and is still in its backoff period. Schedule
            // the next attempt for the end of that period.
            self.next = routes[index].avoid_until;
        }
        match routes[index].transactions.try_send(transaction_to(&self.transaction)) {
            Ok(()) => {
                self.waiting.insert(index, now);
                *self.counts.entry(index).or_default() += 1;
            }
            Err(_) => self.next = now + TICK_INTERVAL,
        }
    }
}

/// Among the gateways for which `allowed` is true, returns the one with the fewest invalid answers.
/// Ties go to a gateway that is not in a backoff period after a failure. Remaining ties are broken
/// in list order, starting at `preferred`.
pub(crate) fn best(routes: &[Route], preferred: usize, allowed: impl Fn(usize) -> bool) -> Option<usize> {
    let now = Instant::now();
    let order = (0..routes.len()).map(|step| (preferred + step) % routes.len());
    order.filter(|index| allowed(*index)).min_by_key(|index| {
        let route = &routes[*index];
        (
            route.invalid_answers,
            route.avoid_until > now,
            *index != preferred,
            (*index + routes.len() - preferred) % routes.len(),
        )
    })
}

#[cfg(test)]
pub(crate) mod tests;
