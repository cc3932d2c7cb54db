//! etcd's Election service.

use futures_util::stream;
use quorate_types::coord::{Op, Put, Revision, Target};
use quorate_types::roles::KeyRange;
use tonic::{Request, Response, Status};

use super::errors::status;
use super::pb::election_server::{self, ElectionServer};
use super::streams::{LeaderGuard, Responses};
use super::{header, key_value, max_message_bytes, pb, queue, require_leader};
use crate::{Item, Snapshot, Store, Watch};

const NOT_LEADER: &str = "election: not leader";

pub(super) struct Elections(Store);

pub(super) fn service(store: Store) -> ElectionServer<Elections> {
    let limit = max_message_bytes(&store);
    ElectionServer::new(Elections(store)).max_decoding_message_size(limit)
}

fn required(leader: Option<pb::LeaderKey>) -> Result<pb::LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown(r#""leader" field must be provided"#))
}

fn announcement(store: &Store, leader: &Item, revision: Revision) -> pb::LeaderResponse {
    pb::LeaderResponse { header: header(store, revision), kv: Some(key_value(leader)) }
}

/// Gives the leader's key a new value, and returns the revision of that.
async fn proclaim(store: &Store, leader: &pb::LeaderKey, value: Vec<u8>) -> Result<Revision, Status> {
    // The revision 0 would match an absent key, and create it.
    if leader.rev == 0 {
        return Err(Status::unknown(NOT_LEADER));
    }
    let put =
        Put { key: leader.key.clone(), value: Some(value), lease: Some(leader.lease).filter(|id| *id != 0) };
    let (done, written) =
        queue::if_equal(store, &leader.key, Target::Created(leader.rev), Op::Put(put)).await?;
    if done { Ok(written.after.revision()) } else { Err(Status::unknown(NOT_LEADER)) }
}

#[tonic::async_trait]
impl election_server::Election for Elections {
    type ObserveStream = Responses<pb::LeaderResponse>;

    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let guard = LeaderGuard::new(&self.0, request.metadata())?;
        let pb::CampaignRequest { name, lease, value } = request.into_inner();
        let queue::Front { item, revision } =
            queue::join(&self.0, guard, &name, lease, value, NOT_LEADER).await?;
        let leader = pb::LeaderKey { name, key: item.key.to_vec(), rev: item.created, lease: item.lease };
        Ok(Response::new(pb::CampaignResponse { header: header(&self.0, revision), leader: Some(leader) }))
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        require_leader(&self.0, request.metadata())?;
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let revision = proclaim(&self.0, &required(leader)?, value).await?;
        Ok(Response::new(pb::ProclaimResponse { header: header(&self.0, revision) }))
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        require_leader(&self.0, request.metadata())?;
        let state = self.0.current().await.map_err(status)?;
        let leader = queue::first(&state, &queue::keys(&request.get_ref().name)?).await?;
        let leader = leader.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(announcement(&self.0, &leader, state.revision())))
    }

    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let guard = LeaderGuard::new(&self.0, request.metadata())?;
        let (store, range) = (self.0.clone(), queue::keys(&request.get_ref().name)?);
        let state = store.current().await.map_err(status)?;
        let watch = store.mirror().watch(range.clone(), state.revision() + 1);
        let observer = Observer { store, range, watch, unread: Some(state), leader: None };
        let leaders =
            stream::unfold(observer, |mut observer| async { Some((observer.next().await, observer)) });
        Ok(Response::new(guard.protect(leaders)))
    }

    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        require_leader(&self.0, request.metadata())?;
        let pb::LeaderKey { key, rev, .. } = required(request.into_inner().leader)?;
        let (_, written) =
            queue::if_equal(&self.0, &key, Target::Created(rev), Op::Delete(KeyRange::key(&key))).await?;
        Ok(Response::new(pb::ResignResponse { header: header(&self.0, written.after.revision()) }))
    }
}

/// Follows the leaders of one election, and their values.
struct Observer {
    store: Store,
    range: KeyRange,
    watch: Watch,
    /// A state in which the leader may have changed.
    unread: Option<Snapshot>,
    leader: Option<Item>,
}

impl Observer {
    async fn next(&mut self) -> Result<pb::LeaderResponse, Status> {
        loop {
            if let Some(state) = self.unread.take() {
                let known = self.leader.take();
                self.leader = queue::first(&state, &self.range).await?;
                if let Some(leader) = &self.leader
                    && known
                        .is_none_or(|known| (&known.key, known.modified) != (&leader.key, leader.modified))
                {
                    return Ok(announcement(&self.store, leader, state.revision()));
                }
            }
            tokio::task::coop::consume_budget().await;
            self.watch.ready().await;
            let mirror = self.store.mirror();
            // One revision at a time, so that no value is left out.
            let state = match self.watch.poll(1) {
                Ok(events) => {
                    let leader = self.leader.as_ref();
                    let change =
                        events.iter().find(|event| leader.is_none_or(|leader| leader.key == event.key));
                    let Some(change) = change else { continue };
                    mirror.at(change.revision).ok()
                }
                Err(_) => None,
            };
            // After a compaction, go on from the newest state.
            self.unread = Some(state.unwrap_or_else(|| {
                let latest = mirror.latest();
                self.watch = mirror.watch(self.range.clone(), latest.revision() + 1);
                latest
            }));
        }
    }
}

#[cfg(test)]
mod tests;
