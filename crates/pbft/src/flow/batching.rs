//! When a primary proposes, and how many requests (N1).

use super::Flow;
use super::weight::Weight;
use crate::facts::Facts;
use quorate_crypto::HashedTransaction;
use quorate_types::{Monotonic, Now, Seq};
use std::time::Duration;

/// A divisor that defines light load: the primary's last batch and the next one that it expects each have at
/// most `gather_requests / FEW_DIVISOR` requests. Under light load, the primary does not wait for
/// more requests. It proposes as soon as all its earlier proposals have committed (N1).
const FEW_DIVISOR: usize = 64;
/// A batch of at least this many bytes is no light load, however few its requests are. Clients that
/// join their writes send few, large requests.
const LARGE_BATCH_BYTES: usize = 64 * 1024;
/// If fewer than `expected / STRAGGLER_DIVISOR` requests are waiting, the primary treats them as stragglers:
/// late arrivals that are too few to justify a block of their own. A small block costs as many votes and
/// syncs as a large one.
const STRAGGLER_DIVISOR: usize = 8;
/// If the pool had this many requests at each recent block, the load is steady. A gap then means that the
/// clients have paused, not that a burst is over, so the primary keeps expecting as many requests.
const STEADY_REQUESTS: usize = 32;
/// From this round-trip time on, batches are smaller. A block then spends more time on the links than its
/// fixed cost takes, so it pays to have many under way.
const LONG_LINK: Duration = Duration::from_millis(20);

/// The data from which a primary decides how long to wait for more requests before it proposes
/// (N1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct BatchTimer {
    /// Whether the primary has collected requests for long enough.
    over: bool,
    /// When the primary started collecting requests, and how many were waiting at the last check.
    since: Option<(Monotonic, usize)>,
    /// The number of requests in the primary's last proposal.
    last: usize,
    /// Whether the last proposal had at least [`LARGE_BATCH_BYTES`].
    was_large: bool,
    /// When the primary made its last proposal.
    last_at: Monotonic,
    /// Whether some waiting requests did not fit into the last proposal.
    was_full: bool,
    /// The size of the request pool at the execution of each of the last four blocks, oldest first.
    /// The waiting room does not count.
    pool_sizes: [usize; 4],
    /// Whether a block was executed since the last check of the pool.
    executed: bool,
    /// The slot whose commit latency is being measured, and when it was proposed.
    timed: Option<(Seq, Monotonic)>,
    /// The smoothed time from proposal to commit, without the travel time of PRE-PREPARE, PREPARE and COMMIT.
    /// Collecting a larger batch saves work, but does not shorten that travel.
    commit_time: Duration,
}

impl BatchTimer {
    /// Notes that a block was executed. `requests` is the size of the request pool before the
    /// block's requests were removed from it.
    pub(crate) fn note_executed(&mut self, requests: usize) {
        self.pool_sizes[0] = requests;
        self.pool_sizes.rotate_left(1);
        self.executed = true;
    }

    /// How many requests the primary expects for its next batch. Most clients send their next
    /// request when they get an answer, so the pool usually fills up to its recent size again. If
    /// the last batch was full, the estimate is capped at the size of that batch.
    fn expected(&self) -> usize {
        let recent = self.pool_sizes.into_iter().fold(0, usize::max);
        if self.was_full { recent.min(self.last) } else { recent }
    }

    fn proposed(&mut self, seq: Seq, requests: usize, now: Monotonic) {
        self.over = false;
        self.since = None;
        (self.last, self.last_at) = (requests, now);
        self.timed = self.timed.or(Some((seq, now)));
    }

    /// Notes that all slots up to `seq` have committed. If they include the slot whose latency is
    /// being measured (`self.timed`), updates the average in `self.commit_time`.
    fn note_committed(&mut self, seq: Seq, round_trip: Duration, now: Monotonic) {
        if let Some((_, at)) = self.timed.take_if(|(timed, _)| *timed <= seq) {
            self.commit_time = (self.commit_time * 3 + now.since(at).saturating_sub(round_trip * 3 / 2)) / 4;
        }
    }
}

impl Flow {
    /// Measures how long proposals take to commit.
    pub(crate) fn note_commits(&mut self, facts: &Facts<'_>, now: Monotonic) {
        self.batch_timer.note_committed(facts.progress.committed(), self.links.round_trip, now);
    }

    /// N1: the requests to propose now, if enough wait.
    ///
    /// A large block needs no more votes or syncs than a small one, so large blocks are cheaper per
    /// request. A busy primary therefore waits to collect requests, whereas an idle primary
    /// proposes even a single request at once.
    pub(crate) fn next_batch(&mut self, facts: &Facts<'_>, now: Monotonic) -> Option<Vec<HashedTransaction>> {
        if !self.has_more_to_propose() || !self.has_enough_for_a_block(facts) {
            return None;
        }
        let transactions = self.cut_batch(facts);
        if !transactions.is_empty() {
            self.batch_timer.proposed(facts.next_proposal, transactions.len(), now);
            let bytes: usize = transactions.iter().map(|hashed| hashed.signed().size()).sum();
            self.batch_timer.was_large = bytes >= LARGE_BATCH_BYTES;
            self.batch_timer.was_full = self.pool.count_ready() > 0;
        }
        Some(transactions)
    }

    /// Begins to collect requests, if some wait. Returns when to call [`Self::on_gather_timer`].
    pub(crate) fn begin_gathering(&mut self, facts: &Facts<'_>, now: Monotonic) -> Option<Monotonic> {
        self.has_more_to_propose().then(|| {
            self.batch_timer.since = Some((now, self.pool.count_ready()));
            self.batch_timer.executed = false;
            now.plus(self.gather_quiet(facts))
        })
    }

    pub(crate) fn cut_batch(&mut self, facts: &Facts<'_>) -> Vec<HashedTransaction> {
        let parameters = &facts.config.parameters;
        let most = (parameters.block_max_transactions as usize, parameters.block_max_bytes as usize);
        self.pool.cut_batch(facts.next_proposal, self.full_batch(facts), most)
    }

    /// N1: the weight at which a batch is full. This is a part of the proposal window, or the room that is
    /// left in it if that is less, but at least the minimum window.
    ///
    /// On short links the part is 40%, so that one batch crosses the links while the members vote on another.
    /// With 50%, the two batches would keep enlarging the proposal window until each took a whole horizon. On
    /// long links the part is 8%, so that the members work on some batches while others travel.
    fn full_batch(&self, facts: &Facts<'_>) -> Weight {
        let percent = if self.links.round_trip < LONG_LINK { 40 } else { 8 };
        let window = &self.pool.measures.proposal_window;
        let part = window.limit().percent(percent);
        let mut full = part.above((window.under_way() + part).above(window.limit())).bounded();
        full.bytes = full.bytes.min(facts.config.parameters.block_max_bytes as usize);
        full
    }

    /// N1: whether requests wait, and the proposal window has room.
    fn has_more_to_propose(&self) -> bool {
        let proposal_window = &self.pool.measures.proposal_window;
        self.pool.has_ready() && proposal_window.under_way().is_below(proposal_window.limit())
    }

    /// Whether enough requests are waiting to justify a new block. The threshold depends on how
    /// many of the primary's proposals are still uncommitted. With none or one, the threshold is at
    /// most `gather_requests`; it can be lower if the primary expects fewer requests to arrive.
    /// With two, the threshold is four times `gather_requests`, and it quadruples again with each
    /// further one.
    fn has_enough_for_a_block(&self, facts: &Facts<'_>) -> bool {
        let enough = facts.config.tuning.gather_requests;
        let under_way = facts.uncommitted_proposals();
        let wanted = match under_way {
            0 | 1 if self.expects_many(facts) => enough.min(self.batch_timer.expected()),
            0 if self.batch_timer.last <= enough / FEW_DIVISOR => return true,
            _ => {
                let further = u32::try_from(under_way.saturating_sub(1)).unwrap_or(u32::MAX);
                enough.saturating_mul(4_usize.saturating_pow(further))
            }
        };
        let most = facts.config.parameters.block_max_transactions as usize;
        self.batch_timer.over
            || !self.pool.ready_weight().is_below(self.full_batch(facts))
            || self.pool.count_ready() >= wanted.min(most)
    }

    fn expects_many(&self, facts: &Facts<'_>) -> bool {
        let few =
            if self.batch_timer.was_large { 1 } else { facts.config.tuning.gather_requests / FEW_DIVISOR };
        self.batch_timer.expected() > few
    }

    /// Decides whether the primary keeps collecting requests for its next batch. It does so as long
    /// as new requests arrive, up to a time limit. The limit is twice the time that a proposal
    /// takes to commit, clamped to the bounds in [`Tuning`](crate::Tuning).
    ///
    /// A busy primary also waits until earlier blocks have been executed, because their clients are
    /// then likely to send new requests. Time during which [`Self::holds_back`] is true does not
    /// count towards the limit. Returns when to decide again.
    pub(crate) fn on_gather_timer(&mut self, facts: &Facts<'_>, now: Now) -> Option<Monotonic> {
        let longest = self.batch_timer.commit_time * 2;
        let longest = longest.clamp(facts.config.tuning.gather_least, facts.config.tuning.gather_most);
        let waiting = self.pool.count_ready();
        let is_answering = std::mem::take(&mut self.batch_timer.executed)
            || facts.progress.executed().next() < facts.next_proposal;
        let may_await_clients = self.may_await_clients(facts, now);
        let since = match self.batch_timer.since {
            _ if may_await_clients && self.holds_back(facts, now, is_answering) => Some(now.monotonic),
            Some((since, before)) if waiting > before || (may_await_clients && is_answering) => Some(since),
            _ => None,
        };
        match since.filter(|since| now.monotonic.since(*since) < longest) {
            Some(since) => {
                self.batch_timer.since = Some((since, waiting));
                Some(now.monotonic.plus(self.gather_quiet(facts)))
            }
            None => {
                self.batch_timer.over = true;
                // An idle primary has waited in vain, so the next blocks must not wait for the same clients.
                let is_steady = self.batch_timer.pool_sizes.iter().all(|size| *size >= STEADY_REQUESTS);
                let is_quiet = self.batch_timer.since.is_some_and(|(_, before)| waiting <= before);
                if !is_answering && is_quiet && !is_steady {
                    self.batch_timer.pool_sizes = self.batch_timer.pool_sizes.map(|size| size.min(waiting));
                }
                None
            }
        }
    }

    /// Whether the primary may delay its next proposal so that more clients can send their
    /// requests. A delay is not allowed once a request has been in the pool for a long time,
    /// because the backups would then suspect the primary of ignoring that request (V12).
    fn may_await_clients(&self, facts: &Facts<'_>, now: Now) -> bool {
        let is_recent = |since| now.monotonic.since(since) < facts.config.tuning.gather_most * 2;
        self.expects_many(facts)
            && !self.batch_timer.was_full
            && self.pool.oldest_ready().is_some_and(is_recent)
    }

    /// Whether to save the waiting requests for the next large block, instead of spending a small
    /// block on them. This applies if far fewer requests are waiting than expected while earlier blocks
    /// are still in progress.
    fn holds_back(&self, facts: &Facts<'_>, now: Now, is_answering: bool) -> bool {
        let waiting = self.pool.count_ready();
        let are_stragglers = is_answering && waiting * STRAGGLER_DIVISOR < self.batch_timer.expected();
        are_stragglers && now.monotonic.since(self.batch_timer.last_at) < facts.config.tuning.gather_most
    }

    /// If no request arrives for this long, the primary stops collecting and proposes.
    fn gather_quiet(&self, facts: &Facts<'_>) -> Duration {
        let tuning = &facts.config.tuning;
        (self.batch_timer.commit_time / 4).clamp(tuning.gather_quiet, tuning.gather_most)
    }
}

#[cfg(test)]
mod tests;
