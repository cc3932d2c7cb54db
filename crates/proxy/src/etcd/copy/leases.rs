//! Grants, renews and revokes leases, many at a time.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_types::coord::{Code, LeaseId};
use tokio::time::{Instant, sleep};

use super::source::Source;
use super::{Error, Server};
use crate::etcd::errors::refusal;
use crate::etcd::pb;

/// How many calls about leases are in flight.
pub(super) const AT_ONCE: usize = 256;
/// How often the copy looks for leases to renew. The shortest TTL is 2 s.
const RENEW_EVERY: Duration = Duration::from_millis(200);

/// The TTL with which a lease was granted, or 0 if there is no such lease.
pub(super) async fn granted_ttl(server: &Server, id: LeaseId) -> Result<i64, Error> {
    let request = pb::LeaseTimeToLiveRequest { id, keys: false };
    let answer: pb::LeaseTimeToLiveResponse =
        server.call("/etcdserverpb.Lease/LeaseTimeToLive", &request).await?;
    Ok(answer.granted_ttl)
}

pub(super) async fn grant(server: &Server, id: LeaseId, ttl: i64) -> Result<(), Error> {
    match server.call("/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { id, ttl }).await {
        // An earlier attempt has taken effect.
        Err(error) if error.says(&refusal(Code::LeaseExists)) => Ok(()),
        granted => granted,
    }
}

/// Revokes those of the leases that exist.
pub(super) async fn revoke(server: &Server, ids: impl IntoIterator<Item = LeaseId>) -> Result<(), Error> {
    let revoke = |id| async move {
        match server.call("/etcdserverpb.Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id }).await {
            Err(error) if error.says(&refusal(Code::LeaseNotFound)) => Ok(()),
            revoked => revoked,
        }
    };
    // Each can fill a bundle, and must not time out behind the others.
    stream::iter(ids).map(Ok).try_for_each_concurrent(AT_ONCE / 8, revoke).await
}

struct Held {
    id: LeaseId,
    every: Duration,
    renewed: Instant,
}

/// The leases that a copy has granted. Their holders come only after it.
#[derive(Default)]
pub(super) struct Renewals(RefCell<Vec<Held>>);

impl Renewals {
    /// Grants leases with these ids and TTLs.
    pub(super) async fn grant(
        &self,
        server: &Server,
        leases: impl Iterator<Item = (LeaseId, i64)>,
    ) -> Result<(), Error> {
        let hold = |(id, ttl_s): (LeaseId, i64)| async move {
            let renewed = Instant::now();
            grant(server, id, ttl_s).await?;
            self.0.borrow_mut().push(Held {
                id,
                every: Duration::from_secs(ttl_s.unsigned_abs()) / 4,
                renewed,
            });
            Ok(())
        };
        stream::iter(leases).map(Ok).try_for_each_concurrent(AT_ONCE, hold).await
    }

    /// Renews the leases that the source still has, until that fails.
    pub(super) async fn keep_alive(&self, server: &Server, source: &Source) -> Error {
        loop {
            sleep(RENEW_EVERY).await;
            if let Err(error) = self.renew_due(server, source).await {
                return error;
            }
        }
    }

    async fn renew_due(&self, server: &Server, source: &Source) -> Result<(), Error> {
        let is_due = |held: &&mut Held| held.renewed.elapsed() >= held.every && !source.has_ended(held.id);
        let renew = |held: &mut Held| {
            held.renewed = Instant::now();
            pb::LeaseKeepAliveRequest { id: held.id }
        };
        let due: Vec<_> = self.0.borrow_mut().iter_mut().filter(is_due).map(renew).collect();
        if due.is_empty() {
            return Ok(());
        }
        let mut lost: Vec<pb::LeaseKeepAliveResponse> =
            server.call_all("/etcdserverpb.Lease/LeaseKeepAlive", &mut || due.clone()).await?;
        lost.retain(|answer| answer.ttl <= 0);
        if !lost.is_empty() {
            source.poll().await?;
        }
        if lost.iter().all(|lost| source.has_ended(lost.id)) { Ok(()) } else { Err(Error::LostLease) }
    }
}
