//! The core thread runs the protocol. It owns the `Host` and feeds verified inputs to it. For each
//! input, the host returns log records to write and effects to perform, together called a *turn*.
//! The core thread passes the turns to the log thread.

use crate::diagnostics::stall::{StallWatch, sentence};
use crate::pipeline::channel::{Receiver, Sender};
use crate::pipeline::dispatch::Dispatcher;
use crate::pipeline::inputs::{Checked, CoreInput, Explanation};
use crate::pipeline::pair::{self, needed_in_touch};
use crate::pipeline::quota::ClientQuota;
use crate::pipeline::shared::{MAX_SILENCE_MS, Published};
use crate::pipeline::verify::CoreVerification;
use quorate_crypto::{CheckedMessage, HashedTransaction, Malformed, Signer, Verified};
use quorate_engine::{Answer, Event, Host, Output, Refusal};
use quorate_pbft::{Outbox, Phase};
use quorate_system::wall_ms;
use quorate_types::{ErrorCode, Monotonic, Now, ReplicaId, Wall};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

/// The core thread handles at most this many queued inputs before it updates the replica status
/// that other threads read.
const INPUTS_PER_ROUND: usize = 256;
/// The longest time between two updates of the replica status, which other threads read.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// The monotonic clock and the wall clock of the process.
#[derive(Clone, Copy)]
pub(crate) struct Clocks {
    start: Instant,
}

impl Clocks {
    pub(crate) fn start() -> Self {
        Self { start: Instant::now() }
    }

    pub(crate) fn now(&self) -> Now {
        self.with_wall(wall_ms())
    }

    fn with_wall(&self, wall_ms: u64) -> Now {
        let micros = u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX);
        Now { monotonic: Monotonic(micros), wall: Wall(wall_ms) }
    }
}

pub(crate) struct CoreThread<S> {
    pub(crate) host: Host<S>,
    pub(crate) clocks: Clocks,
    pub(crate) input: Receiver<CoreInput>,
    pub(crate) log: Sender<Outbox>,
    pub(crate) dispatcher: Dispatcher,
    /// Set if this thread verifies signatures itself.
    pub(crate) verification: Option<CoreVerification>,
    pub(crate) quota: Option<ClientQuota>,
    /// How many outboxes the core thread has given to the log thread.
    pub(crate) handed_over: u64,
}

impl<S: Signer> CoreThread<S> {
    /// Runs until [`CoreInput::Stop`].
    pub(crate) fn run(mut self, first: Output) {
        self.hand_over(first);
        self.dispatcher.shared.clock.await_standby();
        let mut stall = StallWatch::new(Instant::now());
        loop {
            let now = self.now();
            let wait = self.host.next_deadline(now).since(now.monotonic).min(PUBLISH_INTERVAL);
            let rest = self.verification.as_ref().and_then(CoreVerification::rest);
            let first = match self.input.recv_timeout(rest.map_or(wait, |rest| rest.min(wait))) {
                Ok(first) => Some(first),
                Err(RecvTimeoutError::Timeout) => rest.map(|_| CoreInput::Verify),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if first.is_some_and(|first| self.round(first)) {
                return;
            }
            let now = self.now();
            if self.host.next_deadline(now) <= now.monotonic {
                self.event(Event::Deadline);
            }
            self.publish();
            self.log_stall(&mut stall);
        }
    }

    fn now(&self) -> Now {
        self.clocks.with_wall(self.dispatcher.shared.clock.now_ms())
    }

    /// If requests are waiting but no block is being executed, logs the reason.
    fn log_stall(&self, watch: &mut StallWatch) {
        let status = self.host.status();
        let Some(stalled) = watch.look(status.executed, status.waiting, Instant::now()) else { return };
        let members = self.dispatcher.shared.trust.members();
        let names: Vec<&str> = members.iter().map(|(_, member)| member.name.as_str()).collect();
        let waits = self.host.waits(self.now());
        let why = if status.phase == Phase::CatchingUp || waits.fetching.is_some() {
            "this node is still fetching blocks or a state from its peers".to_owned()
        } else if let Some(obstacle) = pair::obstacle(members, &status) {
            format!("this node {obstacle}")
        } else {
            sentence(&waits, &names, status.me, status.primary)
        };
        let (seconds, requests) = (stalled.as_secs(), waits.requests);
        tracing::warn!(
            event = "stalled",
            seconds,
            requests,
            why,
            "no transaction was executed for {seconds} s, although some are waiting: {why}"
        );
    }

    /// Handles one round of inputs: `first` and the inputs queued behind it. The host gets all
    /// transactions of the round in one event. Returns whether the thread must end.
    fn round(&mut self, first: CoreInput) -> bool {
        let mut submits = Vec::new();
        for input in std::iter::once(first).chain(self.input.drain(INPUTS_PER_ROUND)) {
            match input {
                CoreInput::Checked(checked) => self.checked(checked, &mut submits),
                CoreInput::Verify => {
                    let checked = self.verification.as_mut().map(CoreVerification::next);
                    self.checked(checked.unwrap_or_default(), &mut submits);
                }
                CoreInput::Event(event) => self.event(event),
                CoreInput::Explain(to) => {
                    // Ignore a failed send, which only means that the client has disconnected.
                    let _ = to.send(self.explain());
                }
                CoreInput::Stop => return true,
            }
        }
        if !submits.is_empty() {
            self.event(Event::Submits(submits));
        }
        false
    }

    fn checked(&mut self, checked: Checked, submits: &mut Vec<(u64, Verified<HashedTransaction>)>) {
        for (from, message) in checked.messages {
            self.message(from, message);
        }
        for (token, transaction) in checked.transactions {
            match transaction {
                Ok(transaction) => self.transaction(token, transaction, submits),
                Err(Malformed::OtherLedger) => self.refuse(token, ErrorCode::ForAnotherLedger, 0),
                Err(Malformed::TooLarge) => self.refuse(token, ErrorCode::TooLarge, 0),
                Err(_) => self.refuse(token, ErrorCode::BadSignature, 0),
            }
        }
    }

    fn message(&mut self, from: ReplicaId, message: Result<Verified<CheckedMessage>, Malformed>) {
        match message {
            Ok(message) => self.event(Event::Message { from, message }),
            // G2: correct members send these until both sides are in the same epoch. The verify queue
            // still limits what they cost.
            Err(Malformed::OtherEpoch) => {}
            Err(why) => {
                let name = self.dispatcher.shared.member_name(from);
                self.dispatcher.shared.metrics.bad_message(name);
                self.dispatcher.links.pause_reading(from);
                tracing::warn!(event = "bad_message", peer = name, %why, "{name} sent an invalid message: {why}");
            }
        }
    }

    fn transaction(
        &self,
        token: u64,
        transaction: Verified<HashedTransaction>,
        submits: &mut Vec<(u64, Verified<HashedTransaction>)>,
    ) {
        let sender = &transaction.signed().transaction.sender;
        let is_new = || {
            self.host.is_new(self.now(), &transaction)
                && submits.iter().all(|(_, other)| other.id() != transaction.id())
        };
        match self.quota.as_ref().filter(|_| is_new()).and_then(|quota| quota.exceeded(sender)) {
            None => submits.push((token, transaction)),
            Some(retry_after_ms) => self.refuse(token, ErrorCode::Busy, retry_after_ms),
        }
    }

    fn refuse(&self, token: u64, code: ErrorCode, retry_after_ms: u32) {
        self.dispatcher.shared.waiters.answer(token, Answer::Refused(Refusal::new(code, retry_after_ms)));
    }

    fn explain(&self) -> Explanation {
        let now = self.now();
        let link = |peer| {
            let (connected, heard) = self.host.link(peer, now);
            (peer, connected, heard)
        };
        let links = self.dispatcher.shared.other_members().map(link).collect();
        Explanation { waits: self.host.waits(now), links }
    }

    /// How long ago this member last heard from a quorum (X4). A quorum has q members and includes
    /// this one, so hearing from q − 1 others is enough. A standby must hear the primary.
    fn silence(&self) -> Duration {
        let shared = &self.dispatcher.shared;
        let now = self.now();
        let heard = |peer| self.host.link(peer, now).1.unwrap_or(Duration::MAX);
        let mut heard: Vec<Duration> = shared.other_members().map(heard).collect();
        heard.sort_unstable();
        let quorum = needed_in_touch(shared.trust.members(), shared.me);
        quorum.checked_sub(2).and_then(|last| heard.get(last)).copied().unwrap_or_default()
    }

    fn event(&mut self, event: Event) {
        let activity = &self.dispatcher.shared.activity;
        let received = match &event {
            Event::Message { from, message } => Some(activity.received(*from, message)),
            _ => None,
        };
        let turn = self.host.handle(self.now(), event);
        activity.handled(received, &self.host.status());
        self.hand_over(turn);
    }

    /// Handles `turn`, the output of the core. Effects that need not wait for a log write are
    /// performed at once. The log records and all other effects go to the log thread.
    fn hand_over(&mut self, turn: Output) {
        if self.dispatcher.shared.signer.has_given_up() {
            return;
        }
        let Output { mut outbox, actions, .. } = turn;
        let status = self.host.status();
        self.dispatcher.shared.set_read_index(&status);
        self.dispatcher.shared.signer.set_changes_view(status.phase == Phase::ViewChange);
        for effect in outbox.leave_early(self.dispatcher.shared.reserved()) {
            self.dispatcher.apply(effect);
        }
        for action in actions {
            self.dispatcher.perform(action);
        }
        if outbox.is_empty() {
            return;
        }
        // If the outbox has no records and no earlier outbox is waiting for the log, the effects
        // can bypass the log thread.
        let is_idle = self.dispatcher.shared.released() == self.handed_over;
        match if is_idle { outbox.into_free_effects() } else { Err(outbox) } {
            Ok(effects) => effects.into_iter().for_each(|effect| self.dispatcher.apply(effect)),
            Err(outbox) => {
                self.handed_over += 1;
                // Records for which nothing waits go to the log with the next outbox that needs a sync (D7).
                let _ = if outbox.can_wait() { self.log.send_quietly(outbox) } else { self.log.send(outbox) };
            }
        }
    }

    fn publish(&self) {
        let shared = &self.dispatcher.shared;
        let status = self.host.status();
        shared.clock.executed(self.host.ledger_time());
        let rtts = ReplicaId::all(shared.trust.members().count())
            .filter_map(|peer| self.host.rtt(peer).map(|rtt| (peer, rtt)))
            .collect();
        let connected = self.host.connected() + 1;
        let two_results = status.two_results.and_then(|_| self.host.waits(self.now()).two_results);
        let (silence, at) = (self.silence(), Instant::now());
        let (now, limit) = (self.now(), Duration::from_millis(MAX_SILENCE_MS));
        let is_silent = |peer: &ReplicaId| self.host.link(*peer, now).1.is_some_and(|heard| heard > limit);
        let silent = shared.other_members().filter(is_silent).collect();
        let excused_until = None;
        shared.publish(Published {
            status,
            connected,
            rtts,
            silent,
            silence,
            two_results,
            at,
            excused_until,
        });
    }
}
