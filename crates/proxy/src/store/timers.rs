//! One monotonic timer for each lease in the mirror.

use super::lock;
use crate::Mirror;
use quorate_types::coord::{LeaseId, LeaseRecord, RULES};
use quorate_types::roles::KeyRange;
use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// A lease lasts this much longer than its TTL, to cover the time that a renewal takes.
pub(super) const GRACE: Duration = Duration::from_millis(500);
/// The maximum random delay. With it, usually only one proxy revokes a lease.
const JITTER_MS: u64 = 250;
/// So much longer a lease of a narrower scope is left to the proxies of that scope.
pub(super) const HEAD_START: Duration = Duration::from_secs(5);

/// How the scope of a lease lies within that of the proxy. Others are not this proxy's to end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Own,
    /// The lease may belong to a key with fewer rights.
    Narrower,
}

struct Timer {
    serial: u64,
    kind: Option<Kind>,
    /// When the TTL is over.
    ends: Instant,
    /// When to revoke the lease. `None` once [`Timers::take_due`] has returned it.
    due: Option<Instant>,
    was_reprieved: bool,
}

#[derive(Default)]
struct Table {
    timers: HashMap<LeaseId, Timer>,
    /// One for each [`Kind`].
    schedules: [BTreeSet<(Instant, LeaseId)>; 2],
    /// The leases that the proxy's key was not allowed to revoke.
    denied: BTreeSet<LeaseId>,
}

impl Table {
    /// Returns whether the new timer is the first of its kind that is due.
    fn set(
        &mut self,
        id: LeaseId,
        lease: Option<&LeaseRecord>,
        scope: &KeyRange,
        was_reprieved: bool,
    ) -> bool {
        if let Some(Timer { due: Some(due), kind: Some(kind), .. }) = self.timers.remove(&id) {
            self.schedules[kind as usize].remove(&(due, id));
        }
        self.denied.remove(&id);
        let Some(lease) = lease else { return false };
        let (kind, wait) =
            if lease.scope == *scope { (Kind::Own, GRACE) } else { (Kind::Narrower, GRACE + HEAD_START) };
        let kind = scope.covers(&lease.scope).then_some(kind);
        let ends = Instant::now() + ttl(lease);
        let due = ends + wait + Duration::from_millis(fastrand::u64(..=JITTER_MS));
        self.timers.insert(id, Timer { serial: lease.serial, kind, ends, due: Some(due), was_reprieved });
        let Some(kind) = kind else { return false };
        let schedule = &mut self.schedules[kind as usize];
        schedule.insert((due, id));
        schedule.first() == Some(&(due, id))
    }
}

fn ttl(lease: &LeaseRecord) -> Duration {
    Duration::from_secs(lease.ttl_s.clamp(0, *RULES.ttl_s.end()).cast_unsigned())
}

pub(super) struct Timers {
    scope: KeyRange,
    table: Mutex<Table>,
    /// Signals that the first timer of a kind may be due sooner than before.
    sooner: Notify,
}

impl Timers {
    pub(super) fn new(scope: KeyRange) -> Self {
        Self { scope, table: Mutex::default(), sooner: Notify::new() }
    }

    /// Starts the timer of a lease anew, or removes it if the lease has ended.
    pub(super) fn set(&self, id: LeaseId, lease: Option<&LeaseRecord>) {
        if lock(&self.table).set(id, lease, &self.scope, false) {
            self.sooner.notify_waiters();
        }
    }

    /// Gives every lease its full TTL again. Reads the mirror under the lock, or a concurrent
    /// [`Timers::set`] could be lost.
    pub(super) fn restart(&self, mirror: &Mirror) {
        let mut table = lock(&self.table);
        *table = Table::default();
        for (id, lease) in mirror.latest().leases() {
            table.set(id, Some(&lease), &self.scope, false);
        }
        self.sooner.notify_waiters();
    }

    /// Like [`Timers::restart`], but only once between two renewals of a lease. A key at the edge of
    /// its budget is barred again and again, and that must not keep a dead holder's lease for ever.
    pub(super) fn reprieve(&self, mirror: &Mirror) {
        let mut table = lock(&self.table);
        for (id, lease) in mirror.latest().leases() {
            if table.timers.get(&id).is_some_and(|timer| !timer.was_reprieved) {
                table.set(id, Some(&lease), &self.scope, true);
            }
        }
        self.sooner.notify_waiters();
    }

    pub(super) fn remaining(&self, id: LeaseId, lease: &LeaseRecord) -> Duration {
        match lock(&self.table).timers.get(&id) {
            Some(timer) if timer.serial >= lease.serial => timer.ends.duration_since(Instant::now()),
            // The mirror has just applied a grant or renewal, whose timer is about to start.
            _ => ttl(lease),
        }
    }

    /// Waits until a timer of this kind is due.
    pub(super) async fn wait(&self, kind: Kind) {
        loop {
            let sooner = self.sooner.notified();
            let first = lock(&self.table).schedules[kind as usize].first().map(|(due, _)| *due);
            match first {
                Some(due) if due <= Instant::now() => return,
                Some(due) => _ = timeout_at(due, sooner).await,
                None => sooner.await,
            }
        }
    }

    /// Returns the id and serial of a lease that was due at `time`.
    pub(super) fn take_due(&self, kind: Kind, time: Instant) -> Option<(LeaseId, u64)> {
        let mut table = lock(&self.table);
        let schedule = &mut table.schedules[kind as usize];
        schedule.first().filter(|(due, _)| *due <= time)?;
        let (_, id) = schedule.pop_first()?;
        let timer = table.timers.get_mut(&id)?;
        timer.due = None;
        Some((id, timer.serial))
    }

    /// Whether the timer has neither started anew nor gone since [`Timers::take_due`] returned it.
    pub(super) fn is_taken(&self, id: LeaseId) -> bool {
        lock(&self.table).timers.get(&id).is_some_and(|timer| timer.due.is_none())
    }

    /// Makes a lease due again after `pause`, unless its timer has started anew or is gone.
    pub(super) fn retry(&self, id: LeaseId, pause: Duration, was_denied: bool) {
        let mut table = lock(&self.table);
        let Some(Timer { kind: Some(kind), due: due @ None, .. }) = table.timers.get_mut(&id) else { return };
        let (kind, due) = (*kind, *due.insert(Instant::now() + pause));
        table.schedules[kind as usize].insert((due, id));
        if was_denied {
            table.denied.insert(id);
        }
        self.sooner.notify_waiters();
    }

    /// An expired lease that the proxy's key may not revoke.
    pub(super) fn denied(&self) -> Option<LeaseId> {
        lock(&self.table).denied.first().copied()
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.table).timers.len()
    }
}
