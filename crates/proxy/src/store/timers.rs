//! One monotonic timer for each lease in the mirror.

use super::lock;
use crate::Mirror;
use quorate_types::coord::{LeaseId, LeaseRecord, RULES};
use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// A lease lasts this much longer than its TTL, to cover the time that a renewal takes.
pub(super) const GRACE: Duration = Duration::from_millis(500);
/// The maximum random delay. With it, usually only one proxy revokes a lease.
const JITTER_MS: u64 = 250;

struct Timer {
    serial: u64,
    /// When the TTL is over.
    ends: Instant,
    /// When to revoke the lease. `None` once [`Timers::take_due`] has returned it.
    due: Option<Instant>,
}

#[derive(Default)]
struct Table {
    timers: HashMap<LeaseId, Timer>,
    schedule: BTreeSet<(Instant, LeaseId)>,
    /// The leases that the proxy's key was not allowed to revoke.
    denied: BTreeSet<LeaseId>,
}

impl Table {
    /// Returns whether the new timer is the first that is due.
    fn set(&mut self, id: LeaseId, lease: Option<&LeaseRecord>) -> bool {
        if let Some(Timer { due: Some(due), .. }) = self.timers.remove(&id) {
            self.schedule.remove(&(due, id));
        }
        self.denied.remove(&id);
        let Some(lease) = lease else { return false };
        let ends = Instant::now() + ttl(lease);
        let due = ends + GRACE + Duration::from_millis(fastrand::u64(..=JITTER_MS));
        self.timers.insert(id, Timer { serial: lease.serial, ends, due: Some(due) });
        self.schedule.insert((due, id));
        self.schedule.first() == Some(&(due, id))
    }
}

fn ttl(lease: &LeaseRecord) -> Duration {
    Duration::from_secs(lease.ttl_s.clamp(0, *RULES.ttl_s.end()).cast_unsigned())
}

#[derive(Default)]
pub(super) struct Timers {
    table: Mutex<Table>,
    /// Signals that the first timer may be due sooner than before.
    sooner: Notify,
}

impl Timers {
    /// Starts the timer of a lease anew, or removes it if the lease has ended.
    pub(super) fn set(&self, id: LeaseId, lease: Option<&LeaseRecord>) {
        if lock(&self.table).set(id, lease) {
            self.sooner.notify_one();
        }
    }

    /// Gives every lease its full TTL again. Reads the mirror under the lock, or a concurrent
    /// [`Timers::set`] could be lost.
    pub(super) fn restart(&self, mirror: &Mirror) {
        let mut table = lock(&self.table);
        *table = Table::default();
        for (id, lease) in mirror.latest().leases() {
            table.set(id, Some(&lease));
        }
        self.sooner.notify_one();
    }

    pub(super) fn remaining(&self, id: LeaseId, lease: &LeaseRecord) -> Duration {
        match lock(&self.table).timers.get(&id) {
            Some(timer) if timer.serial >= lease.serial => timer.ends.duration_since(Instant::now()),
            // The mirror has just applied a grant or renewal, whose timer is about to start.
            _ => ttl(lease),
        }
    }

    /// Waits until a timer is due. Only one task may wait.
    pub(super) async fn wait(&self) {
        loop {
            let first = lock(&self.table).schedule.first().map(|(due, _)| *due);
            match first {
                Some(due) if due <= Instant::now() => return,
                Some(due) => _ = timeout_at(due, self.sooner.notified()).await,
                None => self.sooner.notified().await,
            }
        }
    }

    /// Returns the id and serial of a lease that was due at `time`.
    pub(super) fn take_due(&self, time: Instant) -> Option<(LeaseId, u64)> {
        let mut table = lock(&self.table);
        table.schedule.first().filter(|(due, _)| *due <= time)?;
        let (_, id) = table.schedule.pop_first()?;
        let timer = table.timers.get_mut(&id)?;
        timer.due = None;
        Some((id, timer.serial))
    }

    /// Makes a lease due again after `pause`, unless its timer has started anew or is gone.
    pub(super) fn retry(&self, id: LeaseId, pause: Duration, was_denied: bool) {
        let mut table = lock(&self.table);
        let Some(timer) = table.timers.get_mut(&id).filter(|timer| timer.due.is_none()) else { return };
        let due = *timer.due.insert(Instant::now() + pause);
        table.schedule.insert((due, id));
        if was_denied {
            table.denied.insert(id);
        }
        self.sooner.notify_one();
    }

    /// An expired lease that the proxy's key may not revoke.
    pub(super) fn denied(&self) -> Option<LeaseId> {
        lock(&self.table).denied.first().copied()
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.table).timers.len()
    }
}
