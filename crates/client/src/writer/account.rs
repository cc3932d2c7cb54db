//! Whether a writer's callers know what became of their writes.
//!
//! The compiler objects to an unused result of a write. It cannot see that a loop which awaits only
//! `queued` lacks its `flush`, so that is checked here, once nobody can ask for a result any more.

use super::results::WriteError;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

/// Shared by a writer's clones, its task, and the results that are still to be awaited.
#[derive(Debug, Default)]
pub(super) struct Account {
    uncommitted: AtomicUsize,
    /// Whether a caller has awaited `queued`, and so may leave its results to `flush`.
    needs_flush: AtomicBool,
    /// Whether a caller has got an error.
    is_told: AtomicBool,
    stop: OnceLock<WriteError>,
}

impl Account {
    pub(super) fn take_write(&self) {
        self.uncommitted.fetch_add(1, Relaxed);
    }

    pub(super) fn commit(&self, writes: usize) {
        self.uncommitted.fetch_sub(writes, Relaxed);
    }

    pub(super) fn stop(&self, error: &WriteError) {
        self.stop.get_or_init(|| error.clone());
    }

    /// The result of `queued`.
    pub(super) fn queued(&self) -> Result<(), WriteError> {
        self.needs_flush.store(true, Relaxed);
        self.tell(self.stop.get().cloned().map_or(Ok(()), Err))
    }

    /// Passes a result on to a caller.
    pub(super) fn tell<T>(&self, result: Result<T, WriteError>) -> Result<T, WriteError> {
        result.inspect_err(|_| self.is_told.store(true, Relaxed))
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let lost = *self.uncommitted.get_mut();
        let is_unnoticed = *self.needs_flush.get_mut() && !*self.is_told.get_mut();
        assert!(
            lost == 0 || !is_unnoticed || std::thread::panicking(),
            "a writer has ended, and {lost} of its queued writes are not known to have committed: await \
             `Writer::flush` after the last write"
        );
    }
}
