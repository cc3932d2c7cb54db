//! The background task that sends a client's transactions, and resends each one until it has an
//! outcome.
//!
//! A transaction goes to one gateway first, and then to others until an outcome arrives (C2). All
//! gateways get the same bytes, so the transaction is executed at most once.

use super::denial::Denial;
use super::denial::forbidden_result;
use super::outcome::Outcome;
use super::receipts::{outcome_from, permanent_fault};
use super::routes::{Attempts, MIN_AVOIDANCE, Route, TICK_INTERVAL, best};
use super::stream::{STREAM_QUEUE, StreamEvent, SubmitStream};
use crate::gateways::{Gateway, Known, Pool, Trust, may_come};
use quorate_api::v1;
use quorate_types::{ErrorCode, SignedTransaction, TransactionId, TransactionResult, limits};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// How long the client waits for the first gateway before also sending to a second one. Until the
/// client has measured a latency, the delay is [`MAX_FIRST_DELAY`]. Afterwards it is
/// [`FIRST_DELAY_LATENCIES`] times the latency of the fastest gateway, but at least
/// [`MIN_FIRST_DELAY`] and at most [`MAX_FIRST_DELAY`]. If transactions usually take longer, copies
/// would only load slow links further. The delay is then up to twice that time, within [`MAX_SLOW_DELAY`].
const MAX_FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_SLOW_DELAY: Duration = Duration::from_secs(4);
const MIN_FIRST_DELAY: Duration = Duration::from_millis(200);
const FIRST_DELAY_LATENCIES: u32 = 8;
/// A client's first transaction waits only [`MIN_FIRST_DELAY`] if its payload is at most this large. A command
/// sends no other, so it would never learn that its gateway is slow, as one with a slow disk is.
const CHEAP_COPY_BYTES: usize = 4096;
/// One in this many transactions is a sample: the client sends it to a non-preferred gateway first.
/// Comparing latencies then shows whether the preferred gateway delays transactions. Samples also
/// help to detect a faulty primary. When the preferred gateway is the primary, each sample goes to
/// a backup. The backup can then notice if the primary does not order the sample (V12).
const SAMPLING_RATIO: u64 = 16;
/// The shortest time between two samples. A sample is a transaction that goes first to a gateway
/// other than the preferred one. The client limits samples because they cost more: a sample usually
/// goes to a backup, which must forward it to the primary.
const SAMPLING_INTERVAL: Duration = Duration::from_millis(50);
/// The longest pause that a gateway can request when it refuses a transaction.
const MAX_REFUSAL_PAUSE: Duration = Duration::from_secs(1);
/// How long the client keeps retrying when gateways answer `NumberOutsideWindow`. A lagging gateway
/// may refuse a valid number because it has not executed the lower numbers yet.
const WINDOW_RETRY_LIMIT: Duration = Duration::from_secs(2);
/// How long the client keeps asking gateways that are not ready, although a quorum has pruned the transaction's
/// block. An archive may just be starting.
const OUTVOTED_RETRY_LIMIT: Duration = Duration::from_secs(2);
/// How long the client avoids a gateway that is not ready.
const NOT_READY_AVOIDANCE: Duration = Duration::from_millis(500);

/// An outcome. If it is a refusal for a missing right, also the failure on which enough gateways agree (A20).
pub(crate) type Reply = (Outcome, Option<TransactionResult>);

/// A request from a caller to the background task that submits transactions.
pub(crate) enum Command {
    Submit {
        id: TransactionId,
        transaction: Arc<SignedTransaction>,
        reply: oneshot::Sender<Reply>,
    },
    /// The caller's deadline passed. The task replies with a description of the last problem that
    /// it had in submitting the transaction.
    GiveUp {
        id: TransactionId,
        reply: oneshot::Sender<String>,
    },
}

/// A pending transaction, and the channel that delivers its outcome to the caller.
struct Submission {
    attempts: Attempts,
    reply: oneshot::Sender<Reply>,
}

pub(crate) struct SubmitTask {
    trust: Arc<Trust>,
    routes: Vec<Route>,
    /// The submissions of each transaction. Several callers may submit the same transaction.
    submissions: HashMap<TransactionId, Vec<Submission>>,
    preferred: usize,
    /// The gateway that was preferred first, usually the primary. Any other one must forward each transaction.
    home: usize,
    /// The smoothed time from the first attempt to the outcome. A gateway that is asked second seems faster.
    usual: Duration,
    /// How many transactions were submitted so far.
    submitted: u64,
    /// How many samples the client has sent. A sample is a transaction that the client uses to
    /// measure another gateway's latency (see [`SAMPLING_RATIO`]). `next_sample` is the earliest
    /// time for the next sample.
    samples: u64,
    next_sample: Instant,
}

impl SubmitTask {
    /// Starts the task. It ends when the returned sender is dropped.
    pub(crate) fn start(pool: &Pool) -> mpsc::Sender<Command> {
        let (commands, receiver) = mpsc::channel(limits::SUBMITS_IN_FLIGHT);
        let task = Self::new(Vec::new(), pool.preferred(), pool.trust.clone());
        tokio::spawn(task.run(receiver, pool.known.clone()));
        commands
    }

    fn new(routes: Vec<Route>, preferred: usize, trust: Arc<Trust>) -> Self {
        Self {
            trust,
            routes,
            submissions: HashMap::new(),
            preferred,
            home: preferred,
            usual: Duration::ZERO,
            submitted: 0,
            samples: 0,
            next_sample: Instant::now(),
        }
    }

    async fn run(mut self, mut commands: mpsc::Receiver<Command>, known: watch::Receiver<Known>) {
        let (sender, mut events) = mpsc::channel(limits::SUBMITS_IN_FLIGHT);
        let mut gateways = known.borrow().gateways.clone();
        self.route_to(&gateways, &sender);
        let mut tick = tokio::time::interval(TICK_INTERVAL);
        loop {
            tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => return,
                },
                Some((url, event)) = events.recv() => match (self.index_of(&url), event) {
                    (Some(index), StreamEvent::Outcome(outcome)) => self.on_outcome(index, *outcome),
                    (Some(index), StreamEvent::Closed(why)) => self.on_closed(index, &why),
                    (None, _) => {}
                },
                _ = tick.tick() => {
                    let new = known.borrow().gateways.clone();
                    if !Arc::ptr_eq(&new, &gateways) {
                        gateways = new;
                        self.route_to(&gateways, &sender);
                    }
                    self.on_tick();
                }
            }
        }
    }

    fn index_of(&self, url: &str) -> Option<usize> {
        self.routes.iter().position(|route| route.url == url)
    }

    /// Makes `gateways` the routes. Those that stay keep their streams and what is known about them.
    fn route_to(&mut self, gateways: &[Gateway], events: &mpsc::Sender<(Arc<str>, StreamEvent)>) {
        let mut old = std::mem::take(&mut self.routes);
        let urls: Vec<String> = old.iter().map(|route| route.url.clone()).collect();
        for gateway in gateways {
            if let Some(at) = old.iter().position(|route| route.url == gateway.url) {
                self.routes.push(old.swap_remove(at));
            } else if self.index_of(&gateway.url).is_none() {
                let (transactions, waiting) = mpsc::channel(STREAM_QUEUE);
                let stream = SubmitStream {
                    gateway: gateway.clone(),
                    url: gateway.url.as_str().into(),
                    events: events.clone(),
                    trust: self.trust.clone(),
                };
                tokio::spawn(stream.run(waiting));
                self.routes.push(Route::new(gateway.url.clone(), transactions));
            }
        }
        let moved: Vec<Option<usize>> = urls.iter().map(|url| self.index_of(url)).collect();
        for index in [&mut self.preferred, &mut self.home] {
            *index = moved.get(*index).copied().flatten().unwrap_or(*index) % self.routes.len().max(1);
        }
        for Submission { attempts, .. } in self.submissions.values_mut().flatten() {
            attempts.renumber(&moved);
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Submit { id, transaction, reply } => {
                let is_cheap =
                    self.submitted == 0 && transaction.transaction.payload.len() <= CHEAP_COPY_BYTES;
                let mut attempts = Attempts::new(transaction, self.first_delay());
                let first = self.first_gateway();
                attempts.send_to_another(&mut self.routes, first);
                if is_cheap {
                    attempts.next = attempts.next.min(attempts.started + MIN_FIRST_DELAY);
                }
                // A standby watches nobody, and may be away for long. So in a pair, no transaction
                // waits for the gateway that it samples.
                if first != self.preferred && self.trust.root().members().is_pair() {
                    attempts.send_to_another(&mut self.routes, self.preferred);
                }
                self.submissions.entry(id).or_default().push(Submission { attempts, reply });
            }
            Command::GiveUp { id, reply } => {
                let mut why = String::new();
                if let Some(list) = self.submissions.get_mut(&id) {
                    why = list.last().map(|last| last.attempts.problem.clone()).unwrap_or_default();
                    list.retain(|submission| !submission.reply.is_closed());
                    if list.is_empty() {
                        self.submissions.remove(&id);
                    }
                }
                let _ = reply.send(why);
            }
        }
    }

    /// Handles the closing of the stream to gateway `index`. If a transaction was waiting only for
    /// that gateway, sends the transaction to another gateway immediately. If all have just failed,
    /// waits for the first backoff to end, or the client would reconnect without a pause.
    fn on_closed(&mut self, index: usize, why: &str) {
        let route = &mut self.routes[index];
        route.avoid();
        let why = format!("{}: {why}", route.url);
        self.prefer_another_than(index);
        for Submission { attempts, .. } in self.submissions.values_mut().flatten() {
            if attempts.waiting.remove(&index).is_some() {
                attempts.problem.clone_from(&why);
                if attempts.waiting.is_empty() {
                    let willing =
                        (0..self.routes.len()).filter(|other| !attempts.refused.contains_key(other));
                    match willing.map(|other| self.routes[other].avoid_until).min() {
                        Some(first) if first > Instant::now() => attempts.next = first,
                        _ => attempts.send_to_another(&mut self.routes, self.preferred),
                    }
                }
            }
        }
    }

    fn on_tick(&mut self) {
        let now = Instant::now();
        for Submission { attempts, .. } in self.submissions.values_mut().flatten() {
            if now >= attempts.next {
                if !attempts.waiting.is_empty() {
                    attempts.problem = "the gateways asked so far have not answered yet".to_owned();
                }
                attempts.send_to_another(&mut self.routes, self.preferred);
            }
        }
    }

    fn on_outcome(&mut self, index: usize, outcome: v1::Outcome) {
        let Ok(id) = outcome.txid[..].try_into().map(TransactionId) else {
            return self.on_invalid_answer(index);
        };
        let Some(list) = self.submissions.get_mut(&id) else { return };
        self.routes[index].avoidance = MIN_AVOIDANCE;
        match outcome.result {
            Some(v1::outcome::Result::Refused(refused)) => self.on_refused(index, id, &refused),
            Some(v1::outcome::Result::Unknown(unknown)) => {
                for Submission { attempts, .. } in list {
                    attempts.waiting.remove(&index);
                    attempts.problem.clone_from(&unknown.why);
                }
            }
            Some(v1::outcome::Result::Receipt(receipt)) => self.on_receipt(index, id, receipt, false),
            Some(v1::outcome::Result::Superseded(receipt)) => self.on_receipt(index, id, receipt, true),
            None => self.on_invalid_answer(index),
        }
    }

    fn on_receipt(&mut self, index: usize, id: TransactionId, receipt: v1::Receipt, supersedes: bool) {
        let Some(first) = self.submissions.get(&id).and_then(|list| list.first()) else { return };
        match outcome_from(receipt, &self.trust, &first.attempts.transaction, id, supersedes) {
            Ok(outcome) => {
                let now = Instant::now();
                self.usual = (self.usual * 3 + (now - first.attempts.started)) / 4;
                // Record the latency of the gateway that answered. For a gateway that has not
                // answered, the time waited so far is a lower bound on its latency. Record that
                // bound only if it exceeds the gateway's known latency.
                for (&asked, &since) in &first.attempts.waiting {
                    let route = &mut self.routes[asked];
                    let sample = now - since;
                    if asked == index || route.latency.is_none_or(|known| known < sample) {
                        route.record_latency(sample);
                    }
                }
                self.prefer_the_fastest(index);
                self.finish(id, (outcome, None));
            }
            Err(why) => {
                let why = format!("{} sent a receipt that does not verify: {why}", self.routes[index].url);
                self.on_invalid_answer(index);
                for Submission { attempts, .. } in self.submissions.get_mut(&id).into_iter().flatten() {
                    attempts.waiting.remove(&index);
                    attempts.problem.clone_from(&why);
                    attempts.send_to_another(&mut self.routes, self.preferred);
                }
            }
        }
    }

    /// Handles a refusal from gateway `index`. The gateway may be lying, so one refusal proves
    /// nothing. The client gives up on the transaction only if it can confirm the stated reason
    /// itself, or if enough gateways refuse.
    fn on_refused(&mut self, index: usize, id: TransactionId, refused: &v1::Refused) {
        let Ok(code) = refused.code.parse::<ErrorCode>() else { return self.on_invalid_answer(index) };
        let Some(list) = self.submissions.get_mut(&id) else { return };
        let Some(first) = list.first() else { return };
        if permanent_fault(&self.trust.root(), &first.attempts.transaction) == Some(code) {
            return self.finish(id, (Outcome::Rejected { id, code }, None));
        }
        let pause = Duration::from_millis(u64::from(refused.retry_after_ms.max(20))).min(MAX_REFUSAL_PAUSE);
        // A16: a budget drains over a day, so waiting for it would only end in a timeout.
        let over_budget = code == ErrorCode::Busy && refused.over_budget;
        let (code, what) = match (over_budget, refused.retry_after_ms) {
            (true, 0) => (ErrorCode::LimitExceeded, Denial::NoBudget.to_string()),
            (true, _) => (code, Denial::OverBudget.to_string()),
            (false, _) => (code, code.text().what.to_owned()),
        };
        let pruned = first.attempts.refused.values().filter(|said| **said == ErrorCode::Pruned).count();
        let is_outvoted = code == ErrorCode::NotReady
            && first.attempts.started.elapsed() >= OUTVOTED_RETRY_LIMIT
            && !may_come(&self.trust.root().members().quorums(), self.routes.len() - pruned, pruned);
        let temporary = match code {
            _ if over_budget || is_outvoted => false,
            ErrorCode::Busy | ErrorCode::NotReady => true,
            ErrorCode::NumberOutsideWindow => first.attempts.started.elapsed() < WINDOW_RETRY_LIMIT,
            _ => false,
        };
        let forbidden = forbidden_result(refused, (id, &first.attempts.transaction.transaction.app), code);
        let url = &self.routes[index].url;
        for Submission { attempts, .. } in list.iter_mut() {
            // Ignore a repeated refusal from this gateway. Otherwise each repetition would postpone
            // sending the transaction to the next gateway.
            if attempts.waiting.remove(&index).is_none() {
                continue;
            }
            attempts.problem = format!("{url} refuses it: {what} ({})", code.code());
            if !temporary {
                attempts.refused.insert(index, code);
                attempts.forbidden.extend(forbidden.clone().map(|result| (index, result)));
            }
            attempts.next = Instant::now() + pause;
        }
        if code == ErrorCode::NotReady {
            self.routes[index].avoid_until = Instant::now() + NOT_READY_AVOIDANCE;
            self.prefer_another_than(index);
        }
        if !temporary {
            self.weigh_refusals(id, if is_outvoted { ErrorCode::Pruned } else { code }, forbidden);
        }
    }

    /// Ends the submission if f + 1 gateways refuse the transaction for the same reason, or if all
    /// gateways refuse it. If neither condition holds, sends the transaction to another gateway.
    fn weigh_refusals(&mut self, id: TransactionId, code: ErrorCode, forbidden: Option<TransactionResult>) {
        let enough = match code {
            // `Pruned` means that a gateway has removed the transaction's block. Another gateway
            // may still have the block, so give up only after all gateways have refused.
            ErrorCode::Pruned => self.routes.len(),
            _ => self.trust.root().members().quorums().weak().min(self.routes.len()),
        };
        let Some(first) = self.submissions.get(&id).and_then(|list| list.first()) else { return };
        let refused = &first.attempts.refused;
        let agreeing = refused
            .iter()
            .filter(|(at, other)| **other == code && first.attempts.forbidden.get(at) == forbidden.as_ref());
        let gateways: Vec<String> = agreeing.map(|(other, _)| self.routes[*other].url.clone()).collect();
        if gateways.len() >= enough || refused.len() == self.routes.len() {
            let agreed = forbidden.filter(|_| gateways.len() >= enough);
            self.finish(id, (Outcome::Refused { id, code, gateways }, agreed));
        } else {
            for Submission { attempts, .. } in self.submissions.get_mut(&id).into_iter().flatten() {
                attempts.send_to_another(&mut self.routes, self.preferred);
            }
        }
    }

    /// How long the client waits for the first gateway before also sending to a second one.
    fn first_delay(&self) -> Duration {
        let fastest = self.routes.iter().filter_map(|route| route.latency).min();
        let delay = |latency: Duration| {
            (latency * FIRST_DELAY_LATENCIES)
                .clamp(MIN_FIRST_DELAY, (self.usual * 2).clamp(MAX_FIRST_DELAY, MAX_SLOW_DELAY))
        };
        fastest.map_or(MAX_FIRST_DELAY, delay)
    }

    /// Chooses the first gateway for the next transaction. Normally returns the preferred gateway,
    /// but occasionally returns another in order to measure that gateway's latency.
    fn first_gateway(&mut self) -> usize {
        self.submitted += 1;
        let others = self.routes.len() as u64 - 1;
        let now = Instant::now();
        if others == 0 || !self.submitted.is_multiple_of(SAMPLING_RATIO) || now < self.next_sample {
            return self.preferred;
        }
        self.next_sample = now + SAMPLING_INTERVAL;
        self.samples += 1;
        let step = 1 + self.samples % others;
        (self.preferred + usize::try_from(step).unwrap_or(0)) % self.routes.len()
    }

    /// Switches to the fastest gateway if it is more than twice as fast as the preferred one. One slow block
    /// can cause that, so the client returns home once that gateway has `answered`, and is no slower.
    fn prefer_the_fastest(&mut self, answered: usize) {
        let latency = |route: &Route| route.latency.unwrap_or(Duration::MAX);
        let home = &self.routes[self.home];
        if answered == self.home
            && home.invalid_answers == 0
            && latency(home) <= latency(&self.routes[self.preferred])
        {
            self.preferred = self.home;
        }
        let honest = self.routes.iter().enumerate().filter(|(_, route)| route.invalid_answers == 0);
        if let Some((fastest, route)) = honest.min_by_key(|(_, route)| latency(route))
            && latency(route).saturating_mul(2) < latency(&self.routes[self.preferred])
        {
            self.preferred = fastest;
        }
    }

    fn prefer_another_than(&mut self, index: usize) {
        if self.preferred == index {
            self.preferred = best(&self.routes, index, |_| true).unwrap_or(index);
        }
    }

    fn finish(&mut self, id: TransactionId, outcome: Reply) {
        let submissions = self.submissions.remove(&id).unwrap_or_default();
        for (outcome, submission) in std::iter::repeat_n(outcome, submissions.len()).zip(submissions) {
            // The caller may have stopped waiting. Then nobody needs the outcome.
            let _ = submission.reply.send(outcome);
        }
    }

    fn on_invalid_answer(&mut self, index: usize) {
        self.routes[index].invalid_answers += 1;
        self.prefer_another_than(index);
    }
}

#[cfg(test)]
mod tests;
