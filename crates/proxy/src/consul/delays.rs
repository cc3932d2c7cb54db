//! Lock delays: after a session ends, nobody may acquire its keys for a while. That gives a holder
//! which is still running the time to notice.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorate_types::coord::{LeaseId, Revision};
use quorate_types::roles::KeyRange;
use tokio::time::Instant;

use super::record::PREFIX;
use crate::{Event, Mirror};

/// Consul accepts longer delays, but waits no longer than this.
const MAX_DELAY_MS: u64 = 60_000;

/// The bits of a lease id that hold the delay.
const DELAY_MS: LeaseId = 0xffff;
/// The bit of a lease id that says that its end deletes its keys.
const DELETES: LeaseId = 0x1_0000;

const POLL_BYTES: usize = 1 << 20;

/// A random id for a session's lease. Its low bits repeat what a delay depends on, because the note
/// is gone once the session has ended, while events still name the id.
pub(super) fn lease_id(lock_delay_ns: u64, deletes: bool) -> LeaseId {
    let delay_ms = lock_delay_ns.div_ceil(1_000_000).min(MAX_DELAY_MS).cast_signed();
    let random = fastrand::i64(2 * DELETES..) & !(DELETES | DELAY_MS);
    random | if deletes { DELETES | delay_ms } else { delay_ms }
}

pub(super) struct Delays {
    mirror: Mirror,
    seen: Mutex<Seen>,
}

struct Seen {
    /// The first revision whose events are not yet noted.
    next: Revision,
    until: HashMap<Bytes, Instant>,
    /// The entries of `until`, in the order in which they pass.
    queue: BTreeSet<(Instant, Bytes)>,
}

impl Delays {
    pub(super) fn new(mirror: Mirror) -> Self {
        let next = mirror.latest().revision() + 1;
        Self { mirror, seen: Mutex::new(Seen { next, until: HashMap::new(), queue: BTreeSet::new() }) }
    }

    /// Whether a delay lies on `key`. Covers every snapshot taken before the call.
    pub(super) fn holds(&self, key: &[u8]) -> bool {
        self.catch_up().until.contains_key(key)
    }

    /// Starts each delay when its session ends, not when a client next asks.
    pub(super) async fn follow(self: Arc<Self>) {
        loop {
            let next = self.catch_up().next;
            self.mirror.watch(KeyRange::prefix(PREFIX.as_bytes()), next).ready().await;
            tokio::task::yield_now().await;
        }
    }

    fn catch_up(&self) -> MutexGuard<'_, Seen> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let watch_from = |next| self.mirror.watch(KeyRange::prefix(PREFIX.as_bytes()), next);
        let mut watch = watch_from(seen.next);
        loop {
            match watch.poll(POLL_BYTES) {
                Ok(events) if events.is_empty() => break,
                Ok(events) => {
                    for event in events {
                        if let Some(delay) = self.delay_after(&event) {
                            seen.start(event.key, Instant::now() + delay);
                        }
                    }
                }
                // As after a restart, the proxy knows nothing of the sessions that ended in the gap.
                Err(_) => watch = watch_from(self.mirror.oldest()),
            }
        }
        seen.next = seen.next.max(watch.synced() + 1);
        seen.forget(Instant::now());
        seen
    }

    /// The delay, if `event` comes from the end of a session.
    fn delay_after(&self, event: &Event) -> Option<Duration> {
        let held = event.previous.as_ref().filter(|item| item.lease != 0)?;
        let looks_ended = match &event.item {
            // A release always changes the value, and the end of a session never does.
            Some(item) => item.lease == 0 && item.value == held.value,
            None => held.lease & DELETES != 0,
        };
        // A deletion, or a transaction that deletes and sets the key, can look alike. If it comes just
        // before the end, it counts as the end. That errs on the safe side.
        let ended = looks_ended && self.mirror.latest().lease(held.lease).is_none();
        ended.then(|| Duration::from_millis((held.lease & DELAY_MS).cast_unsigned().min(MAX_DELAY_MS)))
    }
}

impl Seen {
    fn start(&mut self, key: Bytes, end: Instant) {
        if let Some(old) = self.until.insert(key.clone(), end) {
            self.queue.remove(&(old, key.clone()));
        }
        self.queue.insert((end, key));
    }

    fn forget(&mut self, now: Instant) {
        while self.queue.first().is_some_and(|(end, _)| *end <= now)
            && let Some((_, key)) = self.queue.pop_first()
        {
            self.until.remove(&key);
        }
    }
}
