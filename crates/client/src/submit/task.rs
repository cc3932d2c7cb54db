//! The background task that sends a client's transactions, and resends each one until it has an
//! outcome.
//!
//! A transaction goes to one gateway first, and then to others until an outcome arrives (C2). All
//! gateways get the same bytes, so the transaction is executed at most once.

use super::choice::Choice;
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
/// A sample also goes to the preferred gateway after twice the usual time and this much, so a dead gateway costs little.
const SAMPLE_GRACE: Duration = Duration::from_millis(20);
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
    choice: Choice,
    /// The smoothed time from the first attempt to the outcome. A gateway that is asked second seems faster.
    usual: Duration,
    has_submitted: bool,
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
            choice: Choice::new(preferred),
            usual: Duration::ZERO,
            has_submitted: false,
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
        let preferred = self.choice.preferred();
        self.choice
            .prefer(moved.get(preferred).copied().flatten().unwrap_or(preferred) % self.routes.len().max(1));
        for Submission { attempts, .. } in self.submissions.values_mut().flatten() {
            attempts.renumber(&moved);
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Submit { id, transaction, reply } => {
                let is_first = !std::mem::replace(&mut self.has_submitted, true);
                let is_cheap = is_first && transaction.transaction.payload.len() <= CHEAP_COPY_BYTES;
                let pick = self.choice.pick(self.routes.len(), Instant::now());
                let mut attempts = Attempts::new(transaction, pick, self.first_delay());
                attempts.send_to_another(&mut self.routes, pick.gateway);
                if is_cheap {
                    attempts.next = attempts.next.min(attempts.started + MIN_FIRST_DELAY);
                }
                if pick.is_sample && self.trust.root().members().is_pair() {
                    // A standby watches nobody, and may be away for long. So in a pair, no transaction
                    // waits for the gateway that it samples.
                    attempts.send_to_another(&mut self.routes, self.choice.preferred());
                } else if pick.is_sample {
                    attempts.next = attempts.next.min(attempts.started + self.usual * 2 + SAMPLE_GRACE);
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
                        _ => attempts.send_to_another(&mut self.routes, self.choice.preferred()),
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
                attempts.send_to_another(&mut self.routes, self.choice.preferred());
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
                let (pick, wait) = (first.attempts.pick, now - first.attempts.started);
                self.usual = (self.usual * 3 + wait) / 4;
                // A gateway that was not asked must not make the one that was look slow.
                let answered = if first.attempts.counts.contains_key(&index) { index } else { pick.gateway };
                self.choice.record(pick, answered, wait, self.submissions.len());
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
                self.finish(id, (outcome, None));
            }
            Err(why) => {
                let why = format!("{} sent a receipt that does not verify: {why}", self.routes[index].url);
                self.on_invalid_answer(index);
                for Submission { attempts, .. } in self.submissions.get_mut(&id).into_iter().flatten() {
                    attempts.waiting.remove(&index);
                    attempts.problem.clone_from(&why);
                    attempts.send_to_another(&mut self.routes, self.choice.preferred());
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
                attempts.send_to_another(&mut self.routes, self.choice.preferred());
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

    fn prefer_another_than(&mut self, index: usize) {
        if self.choice.preferred() == index {
            self.choice.prefer(best(&self.routes, index, |_| true).unwrap_or(index));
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
