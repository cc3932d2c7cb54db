//! etcd's Lock service.

use quorate_types::coord::Op;
use quorate_types::roles::KeyRange;
use tonic::{Request, Response, Status};

use super::errors::status;
use super::pb::lock_server::{self, LockServer};
use super::range::check_key;
use super::streams::LeaderGuard;
use super::{header, max_message_bytes, pb, queue, require_leader};
use crate::Store;

pub(super) struct Locks(Store);

pub(super) fn service(store: Store) -> LockServer<Locks> {
    let limit = max_message_bytes(&store);
    LockServer::new(Locks(store)).max_decoding_message_size(limit)
}

#[tonic::async_trait]
impl lock_server::Lock for Locks {
    async fn lock(&self, request: Request<pb::LockRequest>) -> Result<Response<pb::LockResponse>, Status> {
        let guard = LeaderGuard::new(&self.0, request.metadata())?;
        let pb::LockRequest { name, lease } = request.into_inner();
        let front =
            queue::join(&self.0, guard, &name, lease, Vec::new(), "mutex: session is expired").await?;
        let header = header(&self.0, front.revision);
        Ok(Response::new(pb::LockResponse { header, key: front.item.key.to_vec() }))
    }

    async fn unlock(
        &self,
        request: Request<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        require_leader(&self.0, request.metadata())?;
        let key = request.into_inner().key;
        check_key(&key)?;
        let written = self.0.write(Op::Delete(KeyRange::key(&key)).into()).await.map_err(status)?;
        Ok(Response::new(pb::UnlockResponse { header: header(&self.0, written.after.revision()) }))
    }
}

#[cfg(test)]
mod tests;
