//! Ends the leases whose timers have run out.

use super::ledger::Ledger;
use super::timers::{GRACE, Kind};
use super::{Error, Shared, until};
use crate::judge::Verdict;
use quorate_types::coord::{Code, Ending, LeaseId, RULES, Request};
use quorate_types::roles::KeyRange;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// How many revocations may wait for their answers.
const MAX_REVOKING: usize = 4_096;
/// The pause before a revocation is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The same if the proxy's key lacks the right or the budget.
const DENIED_PAUSE: Duration = Duration::from_secs(10);
/// Proxies with the same key may all pay for a lease at once. So in one turn, each spends only one of
/// so many shares of what is spare.
const SHARES: u64 = 4;
/// At least what a bundle of one short request takes of a budget, without its padding.
const BUNDLE_COST: u64 = 512;
/// At least what the budget is charged for the keys that one unit of work writes.
const WRITTEN_UNIT_COST: u64 = 512 + 128;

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

/// A lease whose timer has run out.
struct Expired {
    id: LeaseId,
    /// Names the serial, so that a renewal that overtakes the revocation saves the lease.
    revocation: Request,
    /// The most that the proxy pays for, if there is a limit.
    units: Option<u64>,
}

/// Revokes the expired leases of one kind, for as long as the store runs.
pub(super) async fn end_expired(shared: Arc<Shared>, ledger: impl Ledger, kind: Kind) -> String {
    let timers = &shared.timers;
    loop {
        until(&shared.quorum, |has| *has).await;
        timers.wait(kind).await;
        // The barrier shows all renewals that were answered up to now. They restart their timers.
        let now = Instant::now();
        shared.barrier().await;
        let due = std::iter::from_fn(|| timers.take_due(kind, now)).take(MAX_REVOKING);
        let expired = due.map(|(id, serial)| Expired {
            id,
            revocation: Request::Revoke { id, serial: Some(serial) },
            units: None,
        });
        let mut expired: Vec<_> = expired.collect();
        if kind == Kind::Narrower && !expired.is_empty() {
            expired = affordable(&shared, expired, ledger.standing(Some(&shared.scope)).await.ok()).await;
        }
        if !expired.is_empty() {
            revoke_all(&shared, expired, now).await;
        }
        if kind == Kind::Narrower {
            // Others choose how often such leases expire, and each turn reads the budget.
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Keeps the leases whose revocations leave half of the key's budget unused. The others wait.
async fn affordable(shared: &Shared, expired: Vec<Expired>, verdict: Option<Verdict>) -> Vec<Expired> {
    let mut spare = match verdict {
        Some(Verdict { bar: None, budget: None }) => return expired,
        Some(Verdict { bar: None, budget: Some((budget, used)) }) => {
            // The probe is one more bundle.
            ((budget / 2).saturating_sub(used) / SHARES).saturating_sub(BUNDLE_COST)
        }
        _ => 0,
    };
    let mut kept = Vec::new();
    for lease in expired {
        let Some(record) = shared.mirror.latest().lease(lease.id) else { continue };
        let written = if record.ending == Ending::Delete { 0 } else { WRITTEN_UNIT_COST };
        let cost = |units: u64| BUNDLE_COST + units * (RULES.bytes_per_unit + written);
        // Weighing takes time, and the stored weight rules out most leases without it.
        let units = (cost(record.weight) <= spare).then(|| shared.weigh(&lease.revocation));
        match units.filter(|units| cost(*units) <= spare && *units <= shared.facts.max_units()) {
            Some(units) => {
                spare -= cost(units);
                // The holder could still add keys, so the price is fixed here.
                kept.push(Expired { units: Some(units), ..lease });
                tokio::task::yield_now().await;
            }
            None => shared.timers.retry(lease.id, DENIED_PAUSE, false),
        }
    }
    kept
}

/// Revokes leases that were due at `due`, but only once a write has committed after their TTL. In an
/// outage, a revocation would wait at the replicas, and end the lease before its holder could renew.
async fn revoke_all(shared: &Arc<Shared>, expired: Vec<Expired>, due: Instant) {
    let begun = Instant::now();
    if shared.judge.standing.bar().is_some() {
        return expired.iter().for_each(|lease| shared.timers.retry(lease.id, RETRY_PAUSE, false));
    }
    let proof = shared.prove_writes(due - GRACE).await;
    // Whatever has delayed the probe has delayed renewals too.
    if proof.is_ok() && begun.elapsed() > GRACE {
        sleep(begun.elapsed()).await;
    }
    let mut revoking = JoinSet::new();
    for lease in expired.into_iter().filter(|lease| shared.timers.is_taken(lease.id)) {
        match proof {
            Ok(()) if *shared.quorum.borrow() => _ = revoking.spawn(revoke(shared.clone(), lease)),
            Ok(()) => shared.timers.retry(lease.id, RETRY_PAUSE, false),
            Err(error) => retry(shared, lease.id, error),
        }
    }
    revoking.join_all().await;
}

async fn revoke(shared: Arc<Shared>, Expired { id, revocation, units }: Expired) {
    let written = match units {
        Some(units) => shared.write_paying(&revocation, units).await,
        None => shared.write(&revocation).await,
    };
    match written {
        Ok(_) => _ = shared.metrics.expiries.inc(),
        Err(Error::Refused(Code::Renewed | Code::LeaseNotFound)) => {}
        Err(error) => retry(&shared, id, error),
    }
}

fn retry(shared: &Shared, id: LeaseId, error: Error) {
    match error {
        Error::Refused(Code::Denied) => {
            tracing::error!("{}", missing_right(id, &shared.scope));
            shared.timers.retry(id, DENIED_PAUSE, true);
        }
        Error::OverBudget | Error::Throttled | Error::NoBudget => {
            shared.timers.retry(id, DENIED_PAUSE, false)
        }
        _ => shared.timers.retry(id, RETRY_PAUSE, false),
    }
}
