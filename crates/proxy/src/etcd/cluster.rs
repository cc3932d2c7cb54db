//! What the proxy says about itself. Clients see a cluster of one member, which is always the leader.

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

/// Kubernetes decides by this version whether it may ask watches for their progress.
const VERSION: &str = "3.6.0";

/// The requests of these services hold a few numbers.
const MAX_MESSAGE_BYTES: usize = 4096;

/// MemberList, Status and Alarm.
#[derive(Clone)]
pub(crate) struct Cluster(pub(crate) Store);

pub(super) fn members(store: Store) -> ClusterServer<Cluster> {
    ClusterServer::new(Cluster(store)).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

pub(super) fn maintenance(store: Store) -> MaintenanceServer<Cluster> {
    MaintenanceServer::new(Cluster(store)).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Answers `GET /version`.
pub(super) async fn version() -> Json<Value> {
    Json(json!({ "etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION }))
}

#[tonic::async_trait]
impl cluster_server::Cluster for Cluster {
    /// Names the address in the request's `host`. Some clients replace their endpoints with this list,
    /// and only the address that they dialled is known to work for them.
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let host = request.metadata().get("host").and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let client_ur_ls = host.iter().map(|host| format!("http://{host}")).collect();
        let member =
            pb::Member { id: MEMBER_ID, name: "quorate".into(), client_ur_ls, ..pb::Member::default() };
        // etcd gives no revision here.
        Ok(Response::new(pb::MemberListResponse { header: header(&self.0, 0), members: vec![member] }))
    }
}

#[tonic::async_trait]
impl maintenance_server::Maintenance for Cluster {
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        if request.get_ref().action() == AlarmAction::Activate {
            return Err(unimplemented("/etcdserverpb.Maintenance/Alarm"));
        }
        let header = header(&self.0, self.0.mirror().latest().revision());
        Ok(Response::new(pb::AlarmResponse { header, ..pb::AlarmResponse::default() }))
    }

    /// Needs no quorum, so that it can report the lack of one.
    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let head = self.0.mirror().latest().head();
        let has_quorum = *self.0.quorum().borrow();
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        // `etcdctl endpoint status` divides by the size.
        let size = signed(head.bytes.max(1));
        let index = head.revision.cast_unsigned().saturating_add(head.serial);
        let no_leader = (!has_quorum).then(|| "etcdserver: no leader".to_owned());
        Ok(Response::new(pb::StatusResponse {
            header: header(&self.0, head.revision),
            version: VERSION.into(),
            storage_version: VERSION.into(),
            db_size: size,
            db_size_in_use: size,
            db_size_quota: signed(quorate_types::coord::RULES.max_stored_bytes),
            leader: if has_quorum { MEMBER_ID } else { 0 },
            raft_index: index,
            raft_applied_index: index,
            raft_term: TERM,
            errors: no_leader.into_iter().chain(self.0.health().err()).collect(),
            ..pb::StatusResponse::default()
        }))
    }
}
