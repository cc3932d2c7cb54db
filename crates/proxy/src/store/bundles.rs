//! Weighs requests, sends them in bundles, and answers them when the mirror has applied those.

use super::delivery::deliver;
use super::ledger::{Ledger, Unsigned};
use super::queue::{Queue, Reply, Waiting};
use super::{Error, REQUEST_TIMEOUT, Shared, lock};
use crate::Written;
use crate::judge::{Pulse, Ticket};
use quorate_ledger::coord::{Limits, weigh};
use quorate_types::TransactionId;
use quorate_types::coord::{Code, RULES, Request};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

/// How many bundles may be signed but unanswered. Whatever arrives meanwhile forms the next.
pub(super) const MAX_FLIGHTS: usize = 4;
/// A further bundle costs the replicas a further block. So while one is in flight, the next leaves only
/// when it is full, or this long after the last.
const GATHER: Duration = Duration::from_millis(100);
/// For how many lost bundles at once the store tries to use up their numbers. Beyond that, the
/// client begins a new session when it has to.
const MAX_LOST: usize = 64;

/// A bundle that is signed but unanswered.
struct Flight {
    replies: Vec<Reply>,
    left: Instant,
    ticket: Ticket,
    _place: OwnedSemaphorePermit,
    /// Tells the bundle's task when the flight is dropped.
    _landed: oneshot::Sender<()>,
}

#[derive(Default)]
pub(super) struct Flights {
    all: Mutex<HashMap<TransactionId, Flight>>,
}

impl Flights {
    /// Answers the requests of the bundle `id`, if this proxy has sent it. Nobody waits for the
    /// first result, which is that of the opening.
    pub(super) fn answer(
        &self,
        id: TransactionId,
        results: impl Iterator<Item = Result<Written, Code>>,
        queue: &Queue,
        pulse: &Pulse,
    ) {
        let Some(flight) = lock(&self.all).remove(&id) else { return };
        pulse.committed(flight.ticket);
        // Most callers write again at once. If the next bundle left without them, they would split into
        // two groups that take turns, and need twice the blocks.
        queue.expect(flight.replies.len(), GATHER.min(flight.left.elapsed() / 2));
        for (reply, result) in flight.replies.into_iter().zip(results.skip(1)) {
            let _ = reply.send(result.map_err(Error::Refused));
        }
    }

    pub(super) fn fail(&self, id: TransactionId, error: Error) {
        let flight = lock(&self.all).remove(&id);
        for reply in flight.into_iter().flat_map(|flight| flight.replies) {
            let _ = reply.send(Err(error));
        }
    }

    /// Answers the requests of the bundle `id` that are `forbidden`, and takes them out of its flight. The first
    /// flag is that of the opening. Returns whether other requests remain.
    pub(super) fn deny(&self, id: TransactionId, forbidden: &[bool]) -> bool {
        let mut all = lock(&self.all);
        let Some(Flight { replies, .. }) = all.get_mut(&id) else { return false };
        let mut flags = forbidden.iter().skip(1);
        for reply in replies.extract_if(.., |_| flags.next() == Some(&true)) {
            let _ = reply.send(Err(Error::Refused(Code::Denied)));
        }
        !replies.is_empty()
    }

    /// Whether all callers of the bundle `id` still wait for it.
    pub(super) fn is_awaited(&self, id: TransactionId) -> bool {
        lock(&self.all).get(&id).is_some_and(|flight| !flight.replies.iter().any(Reply::is_closed))
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.all).is_empty()
    }

    /// Lets the flight of the bundle `old` wait for `new`. Returns false if it has ended.
    pub(super) fn rename(&self, old: TransactionId, new: TransactionId) -> bool {
        let mut all = lock(&self.all);
        all.remove(&old).map(|flight| all.insert(new, flight)).is_some()
    }

    pub(super) fn clear(&self) {
        lock(&self.all).clear();
    }
}

impl Shared {
    pub(super) async fn write(&self, request: &Request) -> Result<Written, Error> {
        self.write_until(request, Instant::now() + REQUEST_TIMEOUT).await
    }

    pub(super) async fn write_until(&self, request: &Request, deadline: Instant) -> Result<Written, Error> {
        self.running()?;
        if !self.facts.has_key {
            return Err(Error::ReadOnly);
        }
        request.check(&RULES).map_err(Error::Refused)?;
        let result = timeout_at(deadline, self.pay_and_send(request)).await.unwrap_or(Err(Error::Timeout));
        match &result {
            Err(Error::Timeout) => self.metrics.timeouts.inc(),
            Err(Error::Busy) => self.metrics.busy.inc(),
            _ => 0,
        };
        result
    }

    /// Sends `request` again only after *short*, which proves that it has changed nothing.
    async fn pay_and_send(&self, request: &Request) -> Result<Written, Error> {
        let (most, mut least, needs_upgrade) = (self.facts.max_units(), 1, request.needs_upgrade());
        if needs_upgrade {
            self.need_upgrade().await?;
        }
        if self.judge.standing.refuses_writes().await {
            return Err(Error::Refused(Code::Denied));
        }
        loop {
            let bytes = request.to_bytes();
            if bytes.len() > self.facts.max_request_bytes() {
                return Err(Error::TooLarge);
            }
            let mut weight = self.weigh(request);
            if weight > most {
                // The keys that make it heavy may be gone already, or the prices may have fallen.
                let _ = tokio::join!(self.barrier(), self.terms.current());
                weight = self.weigh(request);
            }
            if weight > most {
                return Err(Error::TooLarge);
            }
            let (units, (reply, answer)) = (weight.max(least), oneshot::channel());
            // Renewals of leases that do not exist must not crowd out the others.
            let is_renewal =
                matches!(request, Request::Renew(id) if self.mirror.latest().lease(*id).is_some());
            self.queue.push(Waiting { bytes, units, needs_upgrade, reply }, is_renewal, &self.facts)?;
            match answer.await.unwrap_or(Err(Error::Stopped)) {
                Err(Error::Refused(Code::Short)) if units == most => return Err(Error::TooLarge),
                Err(Error::Refused(Code::Short)) => least = most.min(2 * units),
                result => return result,
            }
            self.metrics.shorts.inc();
        }
    }

    /// Sends a short `request` once, and pays for no more than `units`.
    pub(super) async fn write_paying(&self, request: &Request, units: u64) -> Result<Written, Error> {
        let (reply, answer) = oneshot::channel();
        self.queue.push(
            Waiting { bytes: request.to_bytes(), units, needs_upgrade: request.needs_upgrade(), reply },
            false,
            &self.facts,
        )?;
        let answer = timeout_at(Instant::now() + REQUEST_TIMEOUT, answer).await;
        answer.map_or(Err(Error::Timeout), |answer| answer.unwrap_or(Err(Error::Stopped)))
    }

    /// The units of work that `request` would take in the mirror's state. Stops counting once that
    /// is more than any bundle has.
    pub(super) fn weigh(&self, request: &Request) -> u64 {
        let state = self.mirror.latest();
        let limits = Limits::up_to(self.facts.max_units()).priced_by(self.terms.known().rules);
        weigh(request, &state.head(), &state, limits)
    }
}

/// Signs and submits bundles for as long as the store runs.
pub(super) async fn send(shared: Arc<Shared>, ledger: impl Ledger) -> String {
    let (places, lost) = (Arc::new(Semaphore::new(MAX_FLIGHTS)), Arc::new(Semaphore::new(MAX_LOST)));
    let (mut tasks, mut last_left, mut logged) = (JoinSet::new(), Instant::now(), None);
    let other_places = u32::try_from(MAX_FLIGHTS - 1).expect("they are few");
    loop {
        let place = places.clone().acquire_owned().await.expect("nobody closes the semaphore");
        shared.queue.until_any().await;
        tokio::select! {
            biased;
            _ = places.acquire_many(other_places) => {}
            () = shared.queue.until_full(&shared.facts) => {}
            () = sleep_until(last_left + GATHER) => {}
        }
        shared.queue.until_expected(&shared.facts).await;
        let Some((payload, replies)) = shared.queue.next_bundle(&shared.facts) else { continue };
        last_left = Instant::now();
        shared.metrics.bundle_bytes.inc_by(payload.len() as u64);
        let (id, bundle) = match ledger.sign_bundle(payload).await {
            Ok(signed) => signed,
            Err(Unsigned { why, is_signers_fault }) => {
                if logged.as_ref() != Some(&why) {
                    tracing::warn!("a bundle is not signed: {}", logged.insert(why));
                }
                // The judge tries the signer itself. Any other cause is a bundle that does not commit.
                if !is_signers_fault {
                    shared.judge.pulse.signed(Instant::now());
                }
                replies.into_iter().for_each(|reply| drop(reply.send(Err(Error::Unsigned))));
                continue;
            }
        };
        logged = None;
        shared.metrics.bundles.inc();
        shared.metrics.requests.inc_by(replies.len() as u64);
        let (landed, has_landed) = oneshot::channel();
        let ticket = shared.judge.pulse.signed(Instant::now());
        lock(&shared.flights.all)
            .insert(id, Flight { replies, left: last_left, ticket, _place: place, _landed: landed });

        while tasks.try_join_next().is_some() {}
        tasks.spawn(deliver(shared.clone(), ledger.clone(), (id, bundle, ticket), has_landed, lost.clone()));
    }
}
