//! Keeps states and signs pages for the gateways among the peers.
//!
//! A peer needs no client's token: a signature tells a member nothing that it could not read itself. What a faulty
//! member can demand is limited to one thread, and to a queue of its own.

use super::Answer;
use super::wire::{Frame, Reply, Request};
use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use quorate_crypto::Signer;
use quorate_proof::page::Question;
use quorate_types::{LedgerTime, ReplicaId, Seq};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Mutex as Turn, Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How many bytes of one peer's requests may wait or run.
const QUEUE_BYTES: usize = 16 << 20;
/// What a request to sign counts for at least, and what another one counts for.
const QUESTION_BYTES: usize = 64 << 10;
const NOTICE_BYTES: usize = 4 << 10;
/// The threads for the questions of all peers.
const THREADS: usize = 2;
/// How long a question may wait for its block and for a thread. By then its gateway has asked another peer.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long a call may have been on its way.
const CALL_AGE_MS: u64 = 10_000;

/// A peer, its request with the id, and the room that it takes.
type Queued = (ReplicaId, (u64, Request), OwnedSemaphorePermit);

#[derive(Default)]
pub(super) struct Inbox {
    room: Mutex<BTreeMap<ReplicaId, Arc<Semaphore>>>,
    requests: Mutex<VecDeque<Queued>>,
    has_mail: Notify,
}

impl Inbox {
    /// Drops the request if the queue of `peer` is full.
    pub(super) fn push(&self, peer: ReplicaId, request: (u64, Request), bytes: usize) {
        let least = if matches!(request.1, Request::Sign { .. }) { QUESTION_BYTES } else { NOTICE_BYTES };
        let room =
            lock(&self.room).entry(peer).or_insert_with(|| Arc::new(Semaphore::new(QUEUE_BYTES))).clone();
        if let Ok(room) = room.try_acquire_many_owned(bytes.max(least).try_into().unwrap_or(u32::MAX)) {
            lock(&self.requests).push_back((peer, request, room));
            self.has_mail.notify_one();
        }
    }
}

/// Handles the peers' requests in order, until the future is dropped.
pub(super) async fn run(shared: &Arc<Shared>, answer: &Answer) {
    let (pages, state) = (&shared.pages, &shared.state);
    let (threads, mut turns) = (Arc::new(Semaphore::new(THREADS)), BTreeMap::<_, Arc<Turn<()>>>::new());
    loop {
        let next = lock(&pages.inbox.requests).pop_front();
        let Some((peer, (id, request), room)) = next else {
            pages.inbox.has_mail.notified().await;
            continue;
        };
        match request {
            Request::HoldAll => {
                let height = pages.kept.hold(state, (peer, id), None);
                pages.send(peer, &Frame::Reply(id, Reply::Holding(height)));
            }
            Request::Hold(height) => _ = pages.kept.hold(state, (peer, id), Some(height)),
            Request::Release => pages.kept.release((peer, id), false),
            Request::Pin => pages.kept.release((peer, id), true),
            Request::Sign { anchor, time, question } => {
                let (shared, turn, threads) =
                    (shared.clone(), turns.entry(peer).or_default().clone(), threads.clone());
                let answer = answer.clone();
                tokio::spawn(async move {
                    let ready = async {
                        shared.until_certified(anchor).await;
                        (turn.lock_owned().await, threads.acquire_owned().await)
                    };
                    let ready = tokio::select! {
                        ready = timeout(PATIENCE, ready) => ready.ok(),
                        () = shared.ended() => return,
                    };
                    tokio::task::spawn_blocking(move || {
                        let reply = ready
                            .as_ref()
                            .map_or(Reply::Unable, |_| sign(&shared, &answer, (anchor, time), &question));
                        shared.pages.send(peer, &Frame::Reply(id, reply));
                        drop(room);
                    });
                });
            }
        }
        tokio::task::coop::consume_budget().await;
    }
}

fn sign(shared: &Shared, answer: &Answer, (anchor, time): (Seq, LedgerTime), encoded: &[u8]) -> Reply {
    let Some(question) = Question::from_bytes(encoded).ok().filter(|_| shared.why_unreadable().is_none())
    else {
        return Reply::Unable;
    };
    let skew_ms = shared.trust.genesis().parameters.max_clock_skew_ms;
    if matches!(question, Question::Call(_)) && !is_timely(time, shared.clock.now_ms(), skew_ms) {
        return Reply::BadTime;
    }
    match answer(anchor, &question, time) {
        Ok((anchor, page)) => {
            Reply::Signed(shared.transport.sign(&page.signed_bytes(&shared.trust, &anchor, encoded)))
        }
        Err(status) if status.code() == tonic::Code::NotFound => Reply::Gone,
        Err(_) => Reply::Unable,
    }
}

/// The gateway sets the time of a call, and must not choose the answer by it.
fn is_timely(time: LedgerTime, now_ms: u64, skew_ms: u64) -> bool {
    (now_ms.saturating_sub(skew_ms + CALL_AGE_MS)..=now_ms.saturating_add(skew_ms)).contains(&time.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn x8_a_call_runs_at_about_the_present_time() {
        let times =
            [88_999, 89_000, 101_000, 101_001].map(|time| is_timely(LedgerTime(time), 100_000, 1_000));
        assert_eq!(times, [false, true, true, false]);
    }

    #[test]
    fn a_flood_of_one_peer_leaves_room_for_the_others() {
        let (inbox, [flooder, other]) = (Inbox::default(), [1, 2].map(ReplicaId::new));
        let sign = || Request::Sign { anchor: Seq::ZERO, time: LedgerTime(0), question: Vec::new() };
        (0..100).for_each(|id| inbox.push(flooder, (id, sign()), 1 << 20));
        inbox.push(other, (0, sign()), 20);
        let peers = Vec::from_iter(lock(&inbox.requests).iter().map(|(peer, ..)| *peer));
        assert_eq!(peers, [&[flooder; 16][..], &[other]].concat());
    }
}
