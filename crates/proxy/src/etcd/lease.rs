//! etcd's Lease service.

use futures_util::stream::StreamExt;
use quorate_types::coord::{self, Code, Ending, LeaseGrant, LeaseId, RULES};
use tonic::{Request, Response, Status, Streaming};

use super::errors::{refusal, status};
use super::pb::lease_server::{self, LeaseServer};
use super::range::bounded;
use super::streams::{LeaderGuard, Responses};
use super::{header, pb, require_leader};
use crate::{Error, Store};

/// How many renewals of one stream may wait at a time. A client sends those of all its leases on one
/// stream, and they must share bundles to be in time.
const CONCURRENT_RENEWALS: usize = 1_024;
/// The longest request. Each holds only two numbers.
const MAX_REQUEST_BYTES: usize = 1 << 10;

pub(super) struct Leases(Store);

pub(super) fn service(store: Store) -> LeaseServer<Leases> {
    LeaseServer::new(Leases(store)).max_decoding_message_size(MAX_REQUEST_BYTES)
}

/// Grants a lease. The id 0 asks for a random one, and a TTL that is too short is raised.
pub(super) async fn grant(store: &Store, id: LeaseId, ttl_s: i64) -> Result<pb::LeaseGrantResponse, Status> {
    if ttl_s > *RULES.ttl_s.end() {
        return Err(refusal(Code::BadTtl));
    }
    let id = if id == 0 { fastrand::i64(1..) } else { id };
    let ttl_s = ttl_s.max(*RULES.ttl_s.start());
    let grant =
        LeaseGrant { id, ttl_s, scope: store.scope().clone(), ending: Ending::Delete, note: Vec::new() };
    let written = store.write(coord::Request::Grant(grant)).await.map_err(status)?;
    let header = header(store, written.after.revision());
    Ok(pb::LeaseGrantResponse { header, id, ttl: ttl_s, error: String::new() })
}

/// A lease that has ended gets the TTL 0, and the stream goes on.
async fn renew(store: &Store, id: LeaseId) -> Result<pb::LeaseKeepAliveResponse, Status> {
    // Taken first, so that the lease was alive at the revision in the header.
    let header = header(store, store.mirror().latest().revision());
    let ttl = match store.renew(id).await {
        Err(Error::Refused(Code::LeaseNotFound)) => 0,
        renewed => renewed.map_err(status)?,
    };
    Ok(pb::LeaseKeepAliveResponse { header, id, ttl })
}

impl Leases {
    fn admit<T>(&self, request: Request<T>) -> Result<T, Status> {
        require_leader(&self.0, request.metadata())?;
        Ok(request.into_inner())
    }
}

#[tonic::async_trait]
impl lease_server::Lease for Leases {
    type LeaseKeepAliveStream = Responses<pb::LeaseKeepAliveResponse>;

    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let request = self.admit(request)?;
        grant(&self.0, request.id, request.ttl).await.map(Response::new)
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let revoke = coord::Request::Revoke { id: self.admit(request)?.id, serial: None };
        let written = self.0.write(revoke).await.map_err(status)?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: header(&self.0, written.after.revision()) }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (guard, store) = (LeaderGuard::new(&self.0, request.metadata())?, self.0.clone());
        let renewals = request.into_inner().map(move |request| {
            let store = store.clone();
            async move { renew(&store, request?.id).await }
        });
        // The client counts the TTL from the answer, so no answer may wait for another.
        Ok(Response::new(guard.protect(renewals.buffer_unordered(CONCURRENT_RENEWALS))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let pb::LeaseTimeToLiveRequest { id, keys } = self.admit(request)?;
        let state = self.0.current().await.map_err(status)?;
        let header = header(&self.0, state.revision());
        let mut response = pb::LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() };
        if let Some(lease) = state.lease(id) {
            // This proxy has no timer for a lease outside its scope.
            let remaining = self.0.remaining(id).and_then(|left| i64::try_from(left.as_secs()).ok());
            response.ttl = remaining.unwrap_or(lease.ttl_s);
            response.granted_ttl = lease.ttl_s;
            if keys {
                response.keys = state.lease_keys(id).map(|key| key.to_vec()).collect();
            }
        }
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        self.admit(request)?;
        let (store, state) = (self.0.clone(), self.0.current().await.map_err(status)?);
        let header = header(&store, state.revision());
        let leases = bounded(move |budget| {
            let ids = state.leases().map(|(id, _)| budget.step(1).map(|()| pb::LeaseStatus { id }));
            let mut leases = ids.collect::<Result<Vec<_>, _>>()?;
            // etcd lists first what ends first.
            leases.sort_by_cached_key(|lease| store.remaining(lease.id));
            Ok(leases)
        });
        Ok(Response::new(pb::LeaseLeasesResponse { header, leases: leases.await? }))
    }
}

#[cfg(test)]
mod tests;
