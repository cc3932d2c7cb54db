//! etcd's KV service.

use std::sync::Once;

use quorate_types::coord::{self, Code};
use tonic::{Request, Response, Status};

use super::errors::{Failure, refusal, status};
use super::pb::kv_server::{self, KvServer};
use super::pb::{self, request_op::Request as Asked, response_op::Response as Answered};
use super::{deleting, header, max_message_bytes, range, require_leader, txn};
use crate::{Error, Store};

/// Range, Put, DeleteRange, Txn and Compact.
#[derive(Clone)]
pub(crate) struct Kv {
    pub(super) store: Store,
    pub(super) splits_deletes: bool,
}

pub(super) fn service(store: Store, splits_deletes: bool) -> KvServer<Kv> {
    let limit = max_message_bytes(&store);
    KvServer::new(Kv { store, splits_deletes }).max_decoding_message_size(limit)
}

impl Kv {
    fn admit<T>(&self, request: Request<T>) -> Result<T, Status> {
        require_leader(&self.store, request.metadata())?;
        Ok(request.into_inner())
    }

    /// Deletes in one request.
    pub(super) async fn delete_at_once(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Failure> {
        match self.alone(Asked::RequestDeleteRange(request)).await? {
            (header, Some(Answered::ResponseDeleteRange(deletion))) => {
                Ok(pb::DeleteRangeResponse { header, ..deletion })
            }
            _ => Err(txn::out_of_step().into()),
        }
    }

    /// Runs `op` as a txn of its own.
    async fn alone(&self, op: Asked) -> Result<(Option<pb::ResponseHeader>, Option<Answered>), Failure> {
        let success = vec![pb::RequestOp { request: Some(op) }];
        let mut response =
            txn::run(&self.store, pb::TxnRequest { success, ..pb::TxnRequest::default() }).await?;
        Ok((response.header, response.responses.pop().and_then(|op| op.response)))
    }
}

#[tonic::async_trait]
impl kv_server::Kv for Kv {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let (store, request) = (&self.store, self.admit(request)?);
        range::check(&request)?;
        let now = if request.serializable {
            store.mirror().latest()
        } else {
            store.current().await.map_err(status)?
        };
        if !request.serializable && request.key == b"health" && request.range_end.is_empty() {
            // `etcdctl endpoint health` reads this key. Other reads work even while writes cannot.
            store.health().map_err(|why| Status::failed_precondition(format!("quorate: {why}")))?;
        }
        let state = range::state_at(store.mirror(), &now, request.revision)?;
        let response = range::bounded(move |budget| range::answer(&request, &state, budget)).await?;
        Ok(Response::new(pb::RangeResponse { header: header(store, now.revision()), ..response }))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        let request = self.admit(request)?;
        let lease = request.lease;
        match self.alone(Asked::RequestPut(request)).await {
            Ok((header, Some(Answered::ResponsePut(put)))) => {
                Ok(Response::new(pb::PutResponse { header, ..put }))
            }
            Ok(_) => Err(txn::out_of_step()),
            // Outside a txn, etcd looks for the lease before the key.
            Err(Failure::Store(Error::Refused(Code::KeyNotFound)))
                if lease != 0 && self.store.mirror().latest().lease(lease).is_none() =>
            {
                Err(refusal(Code::LeaseNotFound))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        deleting::delete(self, self.admit(request)?).await.map(Response::new)
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        static ADVICE: Once = Once::new();
        match txn::run(&self.store, self.admit(request)?).await {
            // Only at etcd's exact words does kube-apiserver try again without an object's managed fields.
            Err(Failure::Store(Error::NeedsUpgrade)) => {
                ADVICE.call_once(|| tracing::warn!("a txn was too large: {}", Error::NeedsUpgrade));
                Err(status(Error::TooLarge))
            }
            result => Ok(Response::new(result?)),
        }
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let request = coord::Request::Compact(self.admit(request)?.revision);
        let written = self.store.write(request).await.map_err(status)?;
        Ok(Response::new(pb::CompactionResponse { header: header(&self.store, written.after.revision()) }))
    }
}
