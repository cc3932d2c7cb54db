//! The barrier that makes reads linearizable, and the watch over the quorum.
//!
//! A *round* asks the ledger for its current point. A barrier waits for a round that begins after
//! it, since a running round might miss a write that has just been answered. Then it waits until the
//! mirror has reached that point.

use super::ledger::{Ledger, Point};
use super::{Shared, lock, until};
use quorate_types::coord::Head;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout_at};

/// The pause between two barriers if nobody reads.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// After this long without a barrier, the quorum counts as lost.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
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
    /// When the mirror was last known to be current.
    contact: Mutex<Instant>,
}

impl Default for Rounds {
    fn default() -> Self {
        Self {
            begun: AtomicU64::new(0),
            wanted: Notify::new(),
            answered: watch::Sender::new((0, Point { height: 0, head: Head::EMPTY })),
            failure: Mutex::default(),
            contact: Mutex::new(Instant::now()),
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

    pub(super) fn last_contact(&self) -> Duration {
        let read = *lock(&self.rounds.contact);
        self.flights.pulse.overdue_since().map_or(read, |since| since.min(read)).elapsed()
    }

    pub(super) fn why_no_quorum(&self) -> String {
        let reads_work = lock(&self.rounds.contact).elapsed() < QUORUM_TIMEOUT;
        if let Some(why) = self.flights.pulse.why_stalled().filter(|_| reads_work) {
            return why;
        }
        let (applied, proven) = (self.applied.borrow().height, *self.proven.borrow());
        let why = match lock(&self.rounds.failure).clone() {
            Some(why) => why,
            None if applied < proven => {
                let cause = lock(&self.feed_failure).as_ref().map(|why| format!(" ({why})"));
                format!("it has block {applied}, and the ledger has {proven}{}", cause.unwrap_or_default())
            }
            None => "too few replicas answer".to_owned(),
        };
        let remark = self.flights.pulse.remark();
        format!("the mirror cannot be proven current: {why}{remark}; to see the replicas: quorate status")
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
            shared.note_proven(point.height);
            rounds.answered.send_replace((round, point));
        } else {
            sleep(RETRY_PAUSE).await;
            rounds.wanted.notify_one();
        }
    }
}

/// Publishes whether the ledger works for this proxy: barriers succeed, and its bundles commit.
pub(super) async fn watch_quorum(shared: Arc<Shared>) -> String {
    let (reads, writes) = (watch::Sender::new(false), watch::Sender::new(true));
    let publish = |side: &watch::Sender<bool>, works: bool| {
        side.send_replace(works);
        let has_quorum = *reads.borrow() && *writes.borrow();
        if has_quorum {
            // Holders could not renew meanwhile. So the timers restart before anyone acts on them.
            shared.timers.restart(&shared.mirror);
        }
        shared.quorum.send_replace(has_quorum);
        if !works {
            tracing::warn!("{}", shared.why_no_quorum());
        }
    };
    let watch_reads = async {
        shared.barrier().await;
        loop {
            publish(&reads, true);
            *lock(&shared.rounds.contact) = Instant::now();
            loop {
                let deadline = *lock(&shared.rounds.contact) + QUORUM_TIMEOUT;
                sleep(HEARTBEAT).await;
                let mut barrier = pin!(shared.barrier());
                if timeout_at(deadline, &mut barrier).await.is_err() {
                    publish(&reads, false);
                    barrier.await;
                    tracing::info!("the mirror is current again");
                    break;
                }
                *lock(&shared.rounds.contact) = Instant::now();
            }
        }
    };
    let watch_writes = async {
        loop {
            let since = shared.flights.pulse.stalled().await;
            publish(&writes, false);
            shared.flights.pulse.resumed(since).await;
            tracing::info!("writes commit again");
            publish(&writes, true);
        }
    };
    tokio::select! {
        never = watch_reads => never,
        never = watch_writes => never,
    }
}
