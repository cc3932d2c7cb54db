//! What the proxy says about itself. To its clients, it is always the leader.

use std::sync::Arc;

use axum::Json;
use axum::http::uri::Authority;
use serde_json::{Value, json};
use tonic::{Request, Response, Status};

use super::errors::unimplemented;
use super::pb::alarm_request::AlarmAction;
use super::pb::cluster_server::{self, ClusterServer};
use super::pb::maintenance_server::{self, MaintenanceServer};
use super::{MEMBER_ID, TERM, header, pb};
use crate::Store;
use crate::serve::Connection;

/// Kubernetes decides by this version whether it may ask watches for their progress.
const VERSION: &str = "3.6.0";

/// The requests of these services hold a few numbers.
const MAX_MESSAGE_BYTES: usize = 4096;

/// MemberList, Status, Alarm and Defragment.
#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) store: Store,
    pub(super) advertised: Arc<[String]>,
}

impl Cluster {
    pub(super) fn members(&self) -> ClusterServer<Self> {
        ClusterServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub(super) fn maintenance(&self) -> MaintenanceServer<Self> {
        MaintenanceServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

/// Answers `GET /version`.
pub(super) async fn version() -> Json<Value> {
    Json(json!({ "etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION }))
}

#[tonic::async_trait]
impl cluster_server::Cluster for Cluster {
    /// Some clients replace their endpoints with this list. Unless the operator has named the proxies,
    /// only the address that a client dialled is known to work for it.
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let host = request.metadata().get("host").and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let dialled = match request.extensions().get::<Connection>() {
            Some(connection) => Some(connection.url(host.as_ref())),
            None => host.map(|host| format!("http://{host}")),
        };
        let member = |id, name, client_ur_ls| pb::Member { id, name, client_ur_ls, ..pb::Member::default() };
        let members = if self.advertised.is_empty() {
            vec![member(MEMBER_ID, "quorate".into(), Vec::from_iter(dialled))]
        } else {
            let numbered = (MEMBER_ID..).zip(&*self.advertised);
            numbered.map(|(id, url)| member(id, format!("quorate-{id}"), vec![url.clone()])).collect()
        };
        // etcd gives no revision here.
        Ok(Response::new(pb::MemberListResponse { header: header(&self.store, 0), members }))
    }
}

#[tonic::async_trait]
impl maintenance_server::Maintenance for Cluster {
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        if request.get_ref().action() == AlarmAction::Activate {
            return Err(unimplemented("/etcdserverpb.Maintenance/Alarm"));
        }
        let header = header(&self.store, self.store.mirror().latest().revision());
        Ok(Response::new(pb::AlarmResponse { header, ..pb::AlarmResponse::default() }))
    }

    /// The proxy has no file that needs it, but operators run it on a schedule.
    async fn defragment(
        &self,
        _: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        let header = header(&self.store, self.store.mirror().latest().revision());
        Ok(Response::new(pb::DefragmentResponse { header }))
    }

    /// Needs no quorum, so that it can report the lack of one.
    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let head = self.store.mirror().latest().head();
        let has_quorum = *self.store.quorum().borrow();
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        // `etcdctl endpoint status` divides by the size.
        let size = signed(head.bytes.max(1));
        let index = head.revision.cast_unsigned().saturating_add(head.serial);
        let no_leader = (!has_quorum).then(|| "etcdserver: no leader".to_owned());
        Ok(Response::new(pb::StatusResponse {
            header: header(&self.store, head.revision),
            version: VERSION.into(),
            storage_version: VERSION.into(),
            db_size: size,
            db_size_in_use: size,
            db_size_quota: signed(quorate_types::coord::RULES.max_stored_bytes),
            leader: if has_quorum { MEMBER_ID } else { 0 },
            raft_index: index,
            raft_applied_index: index,
            raft_term: TERM,
            errors: no_leader.into_iter().chain(self.store.health().err()).collect(),
            ..pb::StatusResponse::default()
        }))
    }
}
