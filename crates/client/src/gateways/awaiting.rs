//! Decides whether a block that no gateway sends is on its way, and how long a call waits for it.
//!
//! A node that has yet to fetch a block says Q0503, and one that does without it says Q0509. All reads and
//! submissions weigh these answers here.

use super::pool::Pool;
use crate::error::ClientError;
use crate::failures::Failures;
use quorate_types::Quorums;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The first and the longest pause before the client asks all gateways again.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Whether a block may still come, if `awaiting` gateways say so, and `denying` ones contradict them.
/// The word of one gateway is enough, unless a quorum contradicts it and it may be a lie.
pub(crate) fn may_come(quorums: &Quorums, awaiting: usize, denying: usize) -> bool {
    awaiting >= quorums.weak() || (awaiting > 0 && denying < quorums.strong())
}

/// The answers of the gateways that lack what a call needs.
#[derive(Debug, Default)]
pub(crate) struct Lacking {
    /// What each gateway has said that awaits a block.
    awaiting: Vec<Failures>,
    /// How many have pruned it. Each node has its own retention, so they contradict no other.
    pub(super) pruning: usize,
    /// How many know of no such thing.
    denying: usize,
    /// How many say that the client may not read it.
    pub(super) forbidding: usize,
}

impl Lacking {
    /// Counts the `error` of one gateway.
    pub(crate) fn count(&mut self, error: &ClientError) {
        match error {
            ClientError::Unreachable(why) if error.is_on_its_way() => self.awaiting.push(why.clone()),
            ClientError::Pruned(_) => self.pruning += 1,
            ClientError::NotFound(_) => self.denying += 1,
            ClientError::MayNotRead(_) => self.forbidding += 1,
            _ => {}
        }
    }

    /// How many gateways have said that they lack it.
    pub(crate) fn gateways(&self) -> usize {
        self.awaiting.len() + self.pruning + self.denying
    }

    /// The error to report if a block is on its way. It quotes no gateway that has pruned the block, since
    /// callers would take that for final.
    pub(crate) fn on_its_way(mut self, pool: &Pool) -> Option<ClientError> {
        let may_come = may_come(&pool.root().members().quorums(), self.awaiting.len(), self.denying);
        self.awaiting.pop().filter(|_| may_come).map(ClientError::Unreachable)
    }
}

/// One wait for a block that is on its way.
#[derive(Debug)]
pub(crate) struct Wait {
    limit: Duration,
    /// When the first pause began.
    since: Option<Instant>,
    pause: Duration,
}

impl Wait {
    pub(crate) fn up_to(limit: Duration) -> Self {
        Self { limit, since: None, pause: FIRST_PAUSE }
    }

    /// The pause before the next attempt. `None` if the time is up.
    pub(crate) fn next_pause(&mut self) -> Option<Duration> {
        let left = self.limit.saturating_sub(self.since.get_or_insert_with(Instant::now).elapsed());
        let pause = self.pause.min(left);
        self.pause = LONGEST_PAUSE.min(2 * self.pause);
        (!pause.is_zero()).then_some(pause)
    }

    /// Whether to try again after `error`. If so, pauses first.
    pub(crate) async fn outlasts(&mut self, error: &ClientError) -> bool {
        let Some(pause) = error.is_on_its_way().then(|| self.next_pause()).flatten() else { return false };
        sleep(pause).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quorum_overrules_a_gateway_and_only_one_that_may_lie() {
        let (four, seven) = (Quorums::new(4).unwrap(), Quorums::new(7).unwrap());
        assert!(may_come(&four, 1, 2) && may_come(&seven, 2, 4) && may_come(&Quorums::pair(), 1, 1));
        assert!(!may_come(&four, 1, 3) && !may_come(&seven, 2, 5) && !may_come(&four, 0, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_backs_off_and_ends_with_its_limit() {
        let (mut wait, begun, mut attempts) = (Wait::up_to(Duration::from_secs(10)), Instant::now(), 0);
        while let Some(pause) = wait.next_pause() {
            sleep(pause).await;
            attempts += 1;
        }
        assert_eq!((begun.elapsed().as_secs(), attempts), (10, 14));
    }
}
