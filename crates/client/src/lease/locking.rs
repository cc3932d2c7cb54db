//! Competes for a lease until this process has it, or its time is up.

use super::waiting::{MIN_POLL_INTERVAL, POLL_INTERVAL, until_free};
use super::{Candidate, LeaseError, LeaseGuard, RENEWALS, Taken};
use crate::error::ClientError;
use quorate_types::{ErrorCode, Lease};
use std::time::Instant;
use tokio::time::{sleep, timeout_at};

/// The output of `wait`, unless `end` comes first.
async fn before<T>(end: Option<Instant>, wait: impl Future<Output = T>) -> Option<T> {
    match end {
        Some(end) if end <= Instant::now() => None,
        Some(end) => timeout_at(end.into(), wait).await.ok(),
        None => Some(wait.await),
    }
}

impl Candidate {
    /// Like [`Client::lock`](crate::Client::lock), but stops waiting at `end`. It asks the ledger at least once,
    /// and awaits each answer. The inner error has the lease of another process, if this key may read it.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::lock`](crate::Client::lock), and with a temporary error at `end`.
    pub async fn lock_within(
        &self,
        end: Option<Instant>,
    ) -> Result<Result<LeaseGuard, Option<Lease>>, LeaseError> {
        let line = self.client.lock_lines.of(&self.name);
        let (mut first, mut is_waiting) = (line.try_lock().ok(), false);
        if first.is_none() {
            first = before(end, line.lock()).await;
            // The waiter before this one has probably just got the lease.
            is_waiting = before(end, until_free(&self.client, &self.name, None)).await == Some(true);
        }
        let _first = first;
        loop {
            let (waited, failure) = match self.take().await {
                Ok(Taken::Held(held)) if held.until() > Instant::now() => return Ok(Ok(self.keep(held))),
                // The answer came too late to rely on the lease. The next `take` renews it.
                Ok(Taken::Held(_)) => {
                    let late =
                        ClientError::Unreachable("the lease was granted too late to rely on it".into());
                    (before(end, sleep(MIN_POLL_INTERVAL)).await, Err(late.into()))
                }
                Ok(Taken::By { lease, left }) => {
                    (before(end, self.wait(lease.clone(), left)).await, Ok(Some(lease)))
                }
                // A key that may not read the lease does not learn when it ends.
                Err(error) if error.code() == ErrorCode::LeaseHeld => {
                    (before(end, sleep(POLL_INTERVAL.max(self.lasts / RENEWALS))).await, Ok(None))
                }
                Err(error) if is_waiting && error.is_temporary() => {
                    tracing::info!(%error, "the client keeps waiting for the lock");
                    (before(end, sleep(POLL_INTERVAL)).await, Err(error))
                }
                Err(error) => return Err(error),
            };
            if waited.is_none() {
                return failure.map(Err);
            }
            is_waiting = true;
        }
    }
}
