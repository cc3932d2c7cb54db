//! Ends the leases whose timers have run out.

use super::timers::GRACE;
use super::{Error, Shared, mutants, until};
use quorate_types::coord::{Code, LeaseId, Request};
use quorate_types::roles::KeyRange;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How many revocations may wait for their answers.
const MAX_REVOKING: usize = 4_096;
/// The pause before a revocation is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The same if the proxy's key lacks the right or the budget.
const DENIED_PAUSE: Duration = Duration::from_secs(10);

/// For how many whole seconds a lease is safe after a renewal that took `elapsed`. No proxy can have
/// started its timer before the renewal was sent.
pub(super) fn promise(ttl_s: i64, elapsed: Duration) -> i64 {
    let excess = elapsed.saturating_sub(GRACE).as_nanos().div_ceil(1_000_000_000);
    ttl_s.saturating_sub(i64::try_from(excess).unwrap_or(i64::MAX))
}

pub(super) fn missing_right(id: LeaseId, scope: &KeyRange) -> String {
    format!(
        "the lease {id:x} has expired, but the proxy's key may not revoke it; ask an operator for the \
         right: quorate role allow ROLE write '{scope}' --app coord"
    )
}

/// Revokes expired leases within the proxy's scope, for as long as the store runs.
pub(super) async fn end_expired(shared: Arc<Shared>) -> String {
    let mut revoking = JoinSet::new();
    loop {
        until(&shared.quorum, |has| *has).await;
        shared.timers.wait().await;
        // The barrier shows all renewals that were answered up to now. They restart their timers.
        let now = Instant::now();
        shared.barrier().await;
        while *shared.quorum.borrow()
            && let Some((id, serial)) = shared.timers.take_due(now)
        {
            if shared.mirror.latest().lease(id).is_some_and(|lease| shared.scope.covers(&lease.scope)) {
                revoking.spawn(revoke(shared.clone(), id, serial));
            }
            while revoking.try_join_next().is_some() {}
            if revoking.len() >= MAX_REVOKING {
                revoking.join_next().await;
            }
        }
    }
}

/// Names the serial, so that a renewal that overtakes the revocation saves the lease.
async fn revoke(shared: Arc<Shared>, id: LeaseId, serial: u64) {
    let serial = (!mutants::is_on(mutants::NO_SERIAL)).then_some(serial);
    match shared.write(&Request::Revoke { id, serial }).await {
        Ok(_) => _ = shared.metrics.expiries.inc(),
        Err(Error::Refused(Code::Renewed | Code::LeaseNotFound)) => {}
        Err(Error::Refused(Code::Denied)) => {
            tracing::error!("{}", missing_right(id, &shared.scope));
            shared.timers.retry(id, DENIED_PAUSE, true);
        }
        Err(Error::OverBudget | Error::Throttled) => shared.timers.retry(id, DENIED_PAUSE, false),
        Err(_) => shared.timers.retry(id, RETRY_PAUSE, false),
    }
}
