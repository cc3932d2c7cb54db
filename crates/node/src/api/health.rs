//! The readiness check: can this node accept transactions? The answer appears in the gRPC service
//! `grpc.health.v1`, at `/readyz` and in the node's status.

use crate::api::errors::{Reason, refuse};
use crate::diagnostics::stall::results_text;
use crate::pipeline::pair::{self, needed_in_touch};
use crate::pipeline::shared::{MAX_SILENCE_MS, Shared};
use futures_util::stream::{BoxStream, StreamExt, unfold};
use quorate_pbft::{BadService, Phase, ReplicaStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// How often the gRPC `Watch` call checks whether the health status has changed.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The services that a health check can name. The empty name stands for the whole server.
const KNOWN_SERVICES: [&str; 2] = ["", "quorate.v1.Ledger"];

/// Why the node of a sealed data directory is a learner, and never ready (O1).
pub(crate) const SEALED: &str = "its data directory is sealed: it is an archive, and never votes again";

/// Returns the reason why this node is not ready, or `None` if it is ready. A node is ready if it
/// can accept transactions and a quorum can commit them. The age of the last block does not matter,
/// because an idle ledger makes no blocks and its nodes are still ready.
pub(crate) fn why_not_ready(shared: &Shared) -> Option<String> {
    let published = shared.published();
    let status = published.shown();
    let needed = needed_in_touch(shared.trust.members(), shared.me);
    let reachable = published.rtts.len() + 1;
    if shared.is_sealed {
        return Some(SEALED.to_owned());
    }
    if let Some(why) = shared.signer.why_away() {
        return Some(format!("cannot sign: {why}"));
    }
    if let Some(results) = published.two_results {
        return Some(results_text(results.seq.get(), &shared.sides(&results)));
    }
    if reachable < needed && shared.peer_faults.has_rivals(shared.me, Instant::now()) {
        let name = shared.member_name(shared.me);
        return Some(format!(
            "another node uses {name}'s keys, and the other members are connected to that node instead"
        ));
    }
    match status.phase {
        Phase::Normal => pair::obstacle(shared.trust.members(), &status)
            .or_else(|| why_no_quorum(reachable, needed, shared.silence_ms()).map(|why| in_role(shared, why)))
            .or_else(|| why_too_few(shared.voting(&published), needed).map(|why| in_role(shared, why)))
            .or_else(|| bad_service(shared, &status)),
        Phase::Starting => Some(super::status::why_starting(shared, &status)),
        Phase::ViewChange => Some(format!("waits for view {} to begin", status.view)),
        Phase::CatchingUp => Some(format!("catching up from block {}", status.executed)),
        Phase::Learner if !shared.may_vote => {
            Some("does not vote: the members have not admitted its data directory".to_owned())
        }
        Phase::Learner => Some("does not vote: its log lacks votes that it has sent".to_owned()),
        Phase::Halted => Some("stopped voting: its ledger contradicts a certificate".to_owned()),
    }
}

/// V14: what is wrong with the primary's service, if that has lasted. A replica that catches up cannot tell.
pub(super) fn bad_service(shared: &Shared, status: &ReplicaStatus) -> Option<String> {
    let what = match status.bad_service.filter(|_| status.phase == Phase::Normal)? {
        BadService::OldTime => "ledger time stays behind",
        _ => "transactions keep waiting too long",
    };
    Some(format!("{what} under the primary {}", shared.member_name(status.primary)))
}

/// For a standby, the only quorum is the primary.
fn in_role(shared: &Shared, why: String) -> String {
    if shared.is_standby() { pair::unheard_primary(shared.trust.members()) } else { why }
}

/// Returns the reason if this member cannot reach a quorum. A link to a frozen machine stays open
/// for 10 s, so counting links is not enough. The check also uses `silence_ms`, the time since this
/// member last heard from a quorum.
fn why_no_quorum(reachable: usize, needed: usize, silence_ms: u64) -> Option<String> {
    if needed == 1 {
        None
    } else if reachable < needed {
        Some(format!("a quorum needs {needed} members, but only {reachable} are reachable"))
    } else if silence_ms > MAX_SILENCE_MS {
        Some(format!("has not heard from a quorum for {} s", silence_ms / 1_000))
    } else {
        None
    }
}

fn why_too_few(voting: usize, needed: usize) -> Option<String> {
    (voting < needed).then(|| format!("a quorum needs {needed} members, but only {voting} vote"))
}

/// Answers `grpc.health.v1`. The status is `SERVING` while the node is ready.
pub(crate) struct HealthService(Arc<Shared>);

pub(crate) fn service(shared: Arc<Shared>) -> HealthServer<HealthService> {
    HealthServer::new(HealthService(shared))
}

fn status_of(shared: &Shared) -> ServingStatus {
    if why_not_ready(shared).is_none() { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn need_known(asked: &HealthCheckRequest) -> Result<(), Status> {
    let known = KNOWN_SERVICES.contains(&asked.service.as_str());
    known.then_some(()).ok_or_else(|| refuse(Reason::NoService, "this node has no such service"))
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status as i32 }
}

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        need_known(request.get_ref())?;
        Ok(Response::new(response(status_of(&self.0))))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    /// Sends the status at once and after each change, until the epoch ends or the node stops.
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        need_known(request.get_ref())?;
        let changes = unfold((self.0.clone(), None), |(shared, sent)| async move {
            let mut ended = Box::pin(shared.ended());
            loop {
                let status = status_of(&shared);
                if sent != Some(status) {
                    return Some((Ok(response(status)), (shared, Some(status))));
                }
                if tokio::time::timeout(WATCH_INTERVAL, &mut ended).await.is_ok() {
                    return None;
                }
            }
        });
        Ok(Response::new(changes.boxed()))
    }
}

#[cfg(test)]
mod tests;
