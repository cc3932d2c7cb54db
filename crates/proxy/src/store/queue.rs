//! The requests that wait for a bundle.

use super::ledger::Facts;
use super::{Error, lock};
use crate::Written;
use quorate_types::coord::{MAX_REQUESTS, RULES, Request, Txn, UPGRADED_BUNDLE, encode_bundle};
use std::collections::VecDeque;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

/// How many requests, and how many of their bytes, may wait in each lane.
const MAX_WAITING: usize = 32_768;
const MAX_WAITING_BYTES: usize = 64 << 20;

/// The first request of every bundle: an empty txn. Its outcome names the revision before the bundle.
/// Without that, a receipt could not show whether the comparisons of the next request held.
static OPENING: LazyLock<Vec<u8>> = LazyLock::new(|| Request::Txn(Txn::default()).to_bytes());

pub(super) type Reply = oneshot::Sender<Result<Written, Error>>;

/// A request that fits a bundle of its own.
pub(super) struct Waiting {
    pub(super) bytes: Vec<u8>,
    /// The units of work that the bundle must pay for.
    pub(super) units: u64,
    pub(super) needs_upgrade: bool,
    pub(super) reply: Reply,
}

#[derive(Default)]
struct Lane {
    waiting: VecDeque<Waiting>,
    bytes: usize,
}

impl Lane {
    fn pop_if(&mut self, suits: impl FnOnce(&Waiting) -> bool) -> Option<Waiting> {
        self.waiting.front().filter(|first| suits(first))?;
        self.waiting.pop_front().inspect(|first| self.bytes -= first.bytes.len())
    }

    fn fills_a_bundle(&self, facts: &Facts) -> bool {
        self.waiting.len() >= MAX_REQUESTS || self.bytes >= facts.max_request_bytes()
    }

    /// Drops the leading requests whose callers have left. Timeouts end the oldest ones first.
    fn drop_cancelled(&mut self) {
        while self.pop_if(|first| first.reply.is_closed()).is_some() {}
    }
}

/// Renewals have a lane of their own, so that other writes can neither delay nor displace them.
#[derive(Default)]
pub(super) struct Queue {
    /// The renewals, then all others.
    lanes: Mutex<[Lane; 2]>,
    /// How many requests the next bundle waits for, and until when.
    expected: Mutex<Option<(usize, Instant)>>,
    arrived: Notify,
    filled: Notify,
}

impl Queue {
    pub(super) fn push(&self, request: Waiting, is_renewal: bool, facts: &Facts) -> Result<(), Error> {
        let lane = &mut lock(&self.lanes)[usize::from(!is_renewal)];
        lane.drop_cancelled();
        if lane.waiting.len() >= MAX_WAITING || lane.bytes + request.bytes.len() > MAX_WAITING_BYTES {
            return Err(Error::Busy);
        }
        lane.bytes += request.bytes.len();
        lane.waiting.push_back(request);
        self.arrived.notify_one();
        if lane.fills_a_bundle(facts) {
            self.filled.notify_one();
        }
        Ok(())
    }

    /// Waits until more requests would not make the next bundle larger.
    pub(super) async fn until_full(&self, facts: &Facts) {
        while !lock(&self.lanes).iter().any(|lane| lane.fills_a_bundle(facts)) {
            self.filled.notified().await;
        }
    }

    pub(super) async fn until_any(&self) {
        while self.len() == 0 {
            self.arrived.notified().await;
        }
    }

    /// Notes that `count` more requests will probably arrive `within` this time.
    pub(super) fn expect(&self, count: usize, within: Duration) {
        *lock(&self.expected) = Some((self.len() + count, Instant::now() + within));
    }

    /// Waits until the expected requests have arrived, their time is over, or a bundle is full.
    pub(super) async fn until_expected(&self, facts: &Facts) {
        let Some((count, deadline)) = lock(&self.expected).take() else { return };
        let have_arrived = async {
            while self.len() < count {
                self.arrived.notified().await;
            }
        };
        tokio::select! {
            () = have_arrived => {}
            () = self.until_full(facts) => {}
            () = sleep_until(deadline) => {}
        }
    }

    /// The padded payload of as many requests as fit, with their replies. `None` if nobody waits.
    pub(super) fn next_bundle(&self, facts: &Facts) -> Option<(Vec<u8>, Vec<Reply>)> {
        let (requests, units) = Some(self.take(facts)).filter(|(requests, _)| !requests.is_empty())?;
        let length = usize::try_from(units * RULES.bytes_per_unit).unwrap_or(facts.max_payload);
        let bytes = requests.iter().map(|request| &request.bytes[..]);
        let mut payload = encode_bundle(std::iter::once(&OPENING[..]).chain(bytes), length);
        if requests.iter().any(|request| request.needs_upgrade) {
            payload[0] = UPGRADED_BUNDLE;
        }
        Some((payload, requests.into_iter().map(|request| request.reply).collect()))
    }

    fn take(&self, facts: &Facts) -> (Vec<Waiting>, u64) {
        let (mut taken, mut bytes, mut units) = (Vec::new(), 0, 0);
        for lane in lock(&self.lanes).iter_mut() {
            while 1 + taken.len() < MAX_REQUESTS {
                lane.drop_cancelled();
                let fits = |next: &Waiting| {
                    bytes + next.bytes.len() <= facts.max_request_bytes()
                        && units + next.units <= facts.max_units()
                };
                let Some(next) = lane.pop_if(fits) else { break };
                (bytes, units) = (bytes + next.bytes.len(), units + next.units);
                taken.push(next);
            }
        }
        (taken, units)
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.lanes).iter().map(|lane| lane.waiting.len()).sum()
    }

    pub(super) fn clear(&self) {
        *lock(&self.lanes) = Default::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    #[tokio::test]
    async fn the_next_bundle_waits_for_answered_callers_but_not_for_ever() {
        let (queue, facts) = (Queue::default(), crate::testing::Memory::new().facts);
        let mut answers = Vec::new();
        let mut push = || {
            let (reply, answer) = oneshot::channel();
            answers.push(answer);
            queue
                .push(Waiting { bytes: vec![6], units: 1, needs_upgrade: false, reply }, false, &facts)
                .unwrap();
        };
        push();
        queue.expect(2, Duration::from_secs(3_600));
        let mut expected = pin!(queue.until_expected(&facts));
        for _ in 0..2 {
            assert_eq!(expected.as_mut().now_or_never(), None);
            push();
        }
        assert_eq!(expected.now_or_never(), Some(()));

        queue.expect(1, Duration::from_millis(1));
        tokio::time::timeout(Duration::from_secs(20), queue.until_expected(&facts)).await.unwrap();
        assert_eq!(queue.next_bundle(&facts).unwrap().1.len(), 3);
    }
}
