//! Keeps a client's backlog in the client while the ledger is overloaded.
//!
//! What is sent cannot be called back. If more is on its way than the ledger finishes within a timeout, each
//! transaction executes just after its caller has given up. So after a slow outcome, the client limits the bytes
//! on their way, and prefers the callers that still have time.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// The lowest limit. It holds no small transaction back.
const FLOOR_BYTES: usize = 256 << 10;
/// An outcome is slow if it takes a fifth of its timeout, and at least this long.
const SLOW: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Bytes {
    on_their_way: usize,
    limit: usize,
}

#[derive(Debug)]
pub(crate) struct Backlog {
    bytes: Mutex<Bytes>,
    /// The line of callers that still have time.
    line: tokio::sync::Mutex<()>,
    freed: Notify,
}

impl Default for Backlog {
    fn default() -> Self {
        let bytes = Mutex::new(Bytes { on_their_way: 0, limit: usize::MAX });
        Self { bytes, line: tokio::sync::Mutex::default(), freed: Notify::new() }
    }
}

/// A transaction on its way. Dropping it adjusts the limit to the time that it took.
pub(crate) struct Sent<'a> {
    backlog: &'a Backlog,
    size: usize,
    /// The bytes on their way when it left, with its own.
    among: usize,
    since: Instant,
    slow: Duration,
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, Bytes> {
        self.bytes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a transaction of `size` bytes may be sent. After two thirds of its time, it yields to all others.
    pub(crate) async fn leave(&self, size: usize, deadline: Instant) -> Sent<'_> {
        let time = deadline.saturating_duration_since(Instant::now());
        let is_nobody_ahead = || self.line.try_lock().is_ok();
        let in_line = async {
            if let Some(among) = self.try_take(size, is_nobody_ahead) {
                return among;
            }
            let _first = self.line.lock().await;
            self.take(size, || true).await
        };
        let among = match timeout(time / 3 * 2, in_line).await {
            Ok(among) => among,
            Err(_) => self.take(size, is_nobody_ahead).await,
        };
        Sent { backlog: self, size, among, since: Instant::now(), slow: SLOW.max(time / 5) }
    }

    async fn take(&self, size: usize, is_its_turn: impl Fn() -> bool + Copy) -> usize {
        loop {
            let freed = self.freed.notified();
            if let Some(among) = self.try_take(size, is_its_turn) {
                return among;
            }
            freed.await;
        }
    }

    /// Takes room, if there is some and it `is_its_turn`. Returns the bytes that are then on their way.
    fn try_take(&self, size: usize, is_its_turn: impl Fn() -> bool) -> Option<usize> {
        let mut bytes = self.lock();
        (bytes.on_their_way < bytes.limit && is_its_turn()).then(|| {
            bytes.on_their_way += size;
            bytes.on_their_way
        })
    }
}

impl Drop for Sent<'_> {
    fn drop(&mut self) {
        let (took, mut bytes) = (self.since.elapsed(), self.backlog.lock());
        // What the ledger would finish in time, at the pace that this transaction has met.
        let fitting = self.among as u128 * self.slow.as_millis() / took.as_millis().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX).max(FLOOR_BYTES);
        bytes.limit = if took > self.slow {
            fitting
        } else {
            fitting.clamp(bytes.limit, bytes.limit.saturating_add(self.size))
        };
        bytes.on_their_way -= self.size;
        self.backlog.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
