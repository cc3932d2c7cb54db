//! The requests that wait for a bundle.

use super::ledger::Facts;
use super::{Error, lock};
use crate::Written;
use quorate_types::coord::{MAX_REQUESTS, RULES, Request, Txn, encode_bundle};
use std::collections::VecDeque;
use std::sync::{LazyLock, Mutex};
use tokio::sync::{Notify, oneshot};

/// How many requests, and how many of their bytes, may wait in each lane.
const MAX_WAITING: usize = 32_768;
const MAX_WAITING_BYTES: usize = 64 << 20;

/// The first request of every bundle: an empty txn. Its outcome names the revision before the bundle.
/// Without that, a receipt could not show whether the comparisons of the next request held.
pub(super) static OPENING: LazyLock<Vec<u8>> = LazyLock::new(|| Request::Txn(Txn::default()).to_bytes());

pub(super) type Reply = oneshot::Sender<Result<Written, Error>>;

/// A request that fits a bundle of its own.
pub(super) struct Waiting {
    pub(super) bytes: Vec<u8>,
    /// The units of work that the bundle must pay for.
    pub(super) units: u64,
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

    /// Waits for requests, and returns the padded payload of as many as fit, with their replies.
    pub(super) async fn next_bundle(&self, facts: &Facts) -> (Vec<u8>, Vec<Reply>) {
        loop {
            let (requests, units) = self.take(facts);
            if !requests.is_empty() {
                let length = usize::try_from(units * RULES.bytes_per_unit).unwrap_or(facts.max_payload);
                let bytes = requests.iter().map(|request| &request.bytes[..]);
                let payload = encode_bundle(std::iter::once(&OPENING[..]).chain(bytes), length);
                return (payload, requests.into_iter().map(|request| request.reply).collect());
            }
            self.arrived.notified().await;
        }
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
