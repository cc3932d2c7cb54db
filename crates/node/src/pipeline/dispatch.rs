//! Performs the actions of the engine: sends messages, and gives work to the other threads.
//!
//! Some actions must wait until the log is synced, and the log thread performs them after the sync.
//! The core thread performs all other actions.

use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::channel::{Sender, lock, post};
use crate::pipeline::inputs::{CoreInput, ExecutionInput, StateInput};
use crate::pipeline::reports;
use crate::pipeline::shared::Shared;
use bytes::Bytes;
use quorate_codec::encode_message;
use quorate_engine::{Action, Answer, Class, Event, Refusal};
use quorate_ledger::TransferRecord;
use quorate_network::{Network, Stream};
use quorate_pbft::Effect;
use quorate_storage::steps;
use quorate_types::{ErrorCode, Message, ReplicaId};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long the node stops reading from a peer for each invalid message.
const INVALID_MESSAGE_PAUSE: Duration = Duration::from_millis(100);

/// A hook that takes over sending messages to peers, so that tests can run a Byzantine member. The
/// `quorate` binary does not use the hook.
pub trait Outgoing: Send + Sync {
    /// The node calls this instead of sending `message` to the member `to`.
    fn send(&self, network: &Network, to: ReplicaId, stream: Stream, message: &Message);
}

/// Sends messages to peers.
#[derive(Clone)]
pub(crate) struct PeerLinks {
    pub(crate) network: Network,
    pub(crate) outgoing: Option<Arc<dyn Outgoing>>,
}

impl PeerLinks {
    pub(crate) fn send(&self, to: ReplicaId, message: &Message) {
        match &self.outgoing {
            None => self.network.send(to, stream_of(message), Bytes::from(encode_message(message))),
            Some(outgoing) => outgoing.send(&self.network, to, stream_of(message), message),
        }
    }

    /// Briefly stops reading from `peer` (C5). The node calls this when the peer sends a malformed
    /// message or an invalid signature. The node also calls it when a peer that recently sent an
    /// invalid signature overflows its queue of messages awaiting verification.
    pub(crate) fn pause_reading(&self, peer: ReplicaId) {
        self.network.pause_reading(peer, INVALID_MESSAGE_PAUSE);
    }
}

/// Holds the queues of all threads, and routes each action to the thread that performs it.
#[derive(Clone)]
pub(crate) struct Dispatcher {
    pub(crate) shared: Arc<Shared>,
    pub(crate) links: PeerLinks,
    pub(crate) execution: Sender<ExecutionInput>,
    pub(crate) core: Sender<CoreInput>,
    pub(crate) state_server: Sender<StateInput>,
}

/// The stream that carries `message` to a peer.
pub fn stream_of(message: &Message) -> Stream {
    match Class::of(message) {
        Class::Votes => Stream::Votes,
        Class::Proposals => Stream::Proposals,
        Class::Bulk => Stream::Bulk,
    }
}

/// If `answer` is a `NotReady` refusal and the replica began its epoch (at `started`) less than a
/// second ago, tells the client to retry sooner. Such a replica is usually ready within
/// milliseconds.
fn with_short_retry(mut answer: Answer, started: Instant) -> Answer {
    const SHORT_RETRY_MS: u32 = 20;
    if let Answer::Refused(Refusal { code: ErrorCode::NotReady, retry_after_ms, .. }) = &mut answer
        && started.elapsed() < Duration::from_secs(1)
    {
        *retry_after_ms = SHORT_RETRY_MS;
    }
    answer
}

impl Dispatcher {
    pub(crate) fn perform(&self, action: Action) {
        match action {
            Action::Core(effect) => self.apply(effect),
            Action::KeepTransfer(record) => {
                // This write blocks the core thread, which provides backpressure: the replica
                // cannot fetch a state from its peers faster than the disk can store it.
                let Ok(store) = self.shared.state_store.with(|store| store.clone()) else { return };
                if let Err(error) = steps::keep_transfer(&mut lock(&self.shared.transfer), &store, &record) {
                    disk_failed("transfer", &error);
                }
                if !matches!(record, TransferRecord::End) {
                    self.shared.history.part_arrived();
                }
            }
            Action::Install(fetched) => post(&self.execution, ExecutionInput::Install(fetched)),
            Action::CatchUp => self.shared.must_catch_up.notify_one(),
            Action::Answer { token, answer } => {
                if matches!(answer, Answer::Refused(Refusal { over_budget: true, .. })) {
                    self.shared.metrics.over_budget();
                }
                let is_outcome = matches!(answer, Answer::Outcome(_));
                let submitted =
                    self.shared.waiters.answer(token, with_short_retry(answer, self.shared.started));
                if let Some(submitted) = submitted.filter(|_| is_outcome) {
                    self.shared.primaries.note_write(submitted, Instant::now());
                }
            }
        }
    }

    /// Performs an action that the protocol's core has requested.
    pub(crate) fn apply(&self, effect: Effect) {
        self.shared.activity.performed(&effect);
        match effect {
            Effect::Send { to, message } => self.links.send(to, &message),
            Effect::Broadcast(message) if self.links.outgoing.is_none() => {
                self.links.network.broadcast(stream_of(&message), &Bytes::from(encode_message(&message)));
            }
            Effect::Broadcast(message) => {
                for to in self.shared.other_members() {
                    self.links.send(to, &message);
                }
            }
            Effect::Execute { seq, batch } => {
                post(&self.execution, ExecutionInput::Execute { seq, batch });
            }
            Effect::MakeDurable { seq } => post(&self.execution, ExecutionInput::MakeDurable { seq }),
            Effect::StoreState { seq, certificate } => {
                post(&self.execution, ExecutionInput::StoreState { seq, certificate });
            }
            Effect::StoreCertificate(certificate) => {
                post(&self.execution, ExecutionInput::Certificate(certificate.clone()));
                post(&self.core, CoreInput::Event(Event::Certified(certificate)));
            }
            Effect::SupplyState { to, fetch } => {
                // If the queue is full, the request is dropped. The peer then retries with this
                // replica or another one.
                let _ = self.state_server.try_send(StateInput::ReadForPeer { to, fetch });
            }
            Effect::CloseEpoch { last } => {
                tracing::info!(event = "epoch_closed", %last, "block {last} was the last one of the epoch");
                self.shared.end_run();
            }
            Effect::SupplyHandover { to, epoch } => {
                // If the queue is full, the request is dropped. The core repeats the request when
                // the peer's next STATUS arrives.
                let _ = self.state_server.try_send(StateInput::ReadHandover { to, epoch });
            }
            // The fetched state must reach the execution thread after all earlier slots. Effects
            // are performed in order, so those slots have been sent by now. Tell the core thread
            // that it can pass the state on for installation.
            Effect::InstallState { seq } => post(&self.core, CoreInput::Event(Event::InstallState { seq })),
            Effect::SupplyBlocks { to, from } => {
                // If the queue is full, the request is dropped. The peer then asks again.
                let _ = self.state_server.try_send(StateInput::ReadBlocks { to, from });
            }
            Effect::Report(report) => reports::publish(&self.shared, &report),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_has_just_started_asks_for_a_quick_retry() {
        let retry_ms = |code, age_s| {
            let refused = Answer::Refused(Refusal::new(code, 200));
            match with_short_retry(refused, Instant::now() - Duration::from_secs(age_s)) {
                Answer::Refused(refusal) => refusal.retry_after_ms,
                _ => panic!("the answer must still be a refusal"),
            }
        };
        assert_eq!(retry_ms(ErrorCode::NotReady, 0), 20);
        assert_eq!(retry_ms(ErrorCode::NotReady, 2), 200);
        assert_eq!(retry_ms(ErrorCode::Busy, 0), 200);
    }
}
