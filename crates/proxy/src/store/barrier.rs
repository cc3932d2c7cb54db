//! The barrier that makes reads linearizable.
//!
//! A *round* asks the ledger for its current point. A barrier waits for a round that begins after
//! it, since a running round might miss a write that has just been answered. Then it waits until the
//! mirror has reached that point.

use super::ledger::{Ledger, Point};
use super::{Shared, lock, until};
use quorate_types::coord::Head;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// The pause after a round that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Rounds {
    /// The number of the last round that has begun.
    begun: AtomicU64,
    wanted: Notify,
    /// The last round that has succeeded, and its answer.
    answered: watch::Sender<(u64, Point)>,
    /// Why the last round has failed, if it has.
    failure: Mutex<Option<String>>,
}

impl Default for Rounds {
    fn default() -> Self {
        Self {
            begun: AtomicU64::new(0),
            wanted: Notify::new(),
            answered: watch::Sender::new((0, Point { height: 0, head: Head::EMPTY })),
            failure: Mutex::default(),
        }
    }
}

impl Shared {
    /// Waits, without a time limit, until the mirror has every write that was answered before.
    pub(super) async fn barrier(&self) {
        let running = self.rounds.begun.load(Ordering::SeqCst);
        self.rounds.wanted.notify_one();
        let (_, goal) = until(&self.rounds.answered, |(round, _)| *round > running).await;
        // With the same head, the blocks in between have not changed `coord`.
        until(&self.applied, |at| at.height >= goal.height || at.head == goal.head).await;
    }

    pub(super) fn why_no_barrier(&self) -> String {
        let (applied, proven) = (self.applied.borrow().height, *self.judge.proven.borrow());
        match lock(&self.rounds.failure).clone() {
            Some(why) => why,
            None if applied < proven => {
                let cause = lock(&self.feed_failure).as_ref().map(|why| format!(" ({why})"));
                format!("it has block {applied}, and the ledger has {proven}{}", cause.unwrap_or_default())
            }
            None => "too few replicas answer".to_owned(),
        }
    }
}

/// Runs a round whenever a barrier wants one.
pub(super) async fn ask_rounds(shared: Arc<Shared>, ledger: impl Ledger) -> String {
    let rounds = &shared.rounds;
    loop {
        rounds.wanted.notified().await;
        let round = rounds.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let answer = ledger.current().await;
        *lock(&rounds.failure) = answer.as_ref().err().cloned();
        if let Ok(point) = answer {
            shared.metrics.barriers.inc();
            shared.judge.note_proven(point.height);
            rounds.answered.send_replace((round, point));
        } else {
            sleep(RETRY_PAUSE).await;
            rounds.wanted.notify_one();
        }
    }
}
