//! Passes the page's gRPC-web calls on to a gateway, with the user's TLS settings and access token.
//! Only messages and the status travel in either direction: no header does.

use crate::cluster::{Cluster, Gateway};
use axum::body::Bytes;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use quorate_client::relay::{Encoded, MAX_ANSWER_BYTES};
use quorate_types::limits::MAX_TRANSACTION_BYTES;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::Status;
use tonic::server::{Grpc, ServerStreamingService};

/// The methods that a page may call. The others make a node sign or store something, hand out the
/// whole state, or need a stream of requests, which gRPC-web lacks.
const METHODS: [&str; 18] = [
    "SubmitAndWait",
    "GetOutcome",
    "ReadLocal",
    "ReadPages",
    "ProveState",
    "GetMark",
    "RelayMark",
    "GetBlock",
    "GetHeaders",
    SUBSCRIBE,
    "GetStatus",
    "GetWaits",
    "GetActivity",
    "GetHandovers",
    "GetMembers",
    "GetRaiseProposals",
    "GetGenesis",
    "GetContractCalls",
];
/// The only one of them with more than one answer.
const SUBSCRIBE: &str = "Subscribe";
/// Room for the largest transaction, or for the keys of the largest read.
const MAX_REQUEST_BYTES: usize = 4 * MAX_TRANSACTION_BYTES as usize;
/// How long a call may last. A subscription ends then too, and its client resumes it.
const CALL_LIMIT: Duration = Duration::from_secs(60);

type Answers = BoxStream<'static, Result<Bytes, Status>>;

pub(crate) async fn call(
    State(cluster): State<Arc<Cluster>>,
    Path((index, method)): Path<(String, String)>,
    request: Request,
) -> Response {
    let refused = |status: Status| status.into_http::<axum::body::Body>();
    let Some(method) = METHODS.into_iter().find(|allowed| *allowed == method) else {
        return refused(Status::permission_denied("the console does not relay this method"));
    };
    let gateway =
        index.parse().ok().and_then(|index: usize| Some(cluster.lock().heard.get(index)?.gateway.clone()));
    let Some(gateway) = gateway else {
        return refused(Status::invalid_argument("the console has no gateway with this index"));
    };
    if cluster.is_abandoned(gateway.route.url()) {
        return refused(Status::unavailable("no member has this address any more"));
    }
    cluster.demand.renew();
    let call =
        Call { gateway, method, awake_since: cluster.demand.since(), deadline: Instant::now() + CALL_LIMIT };
    let mut grpc = Grpc::new(Encoded).max_decoding_message_size(MAX_REQUEST_BYTES);
    match timeout_at(call.deadline, grpc.server_streaming(call, request)).await {
        Ok(response) => response.into_response(),
        Err(_) => refused(too_long()),
    }
}

fn too_long() -> Status {
    Status::deadline_exceeded(format!("the console ends a call after {CALL_LIMIT:?}"))
}

#[derive(Clone)]
struct Call {
    gateway: Gateway,
    method: &'static str,
    /// A gateway that was silent before this time may have come back unnoticed.
    awake_since: Instant,
    deadline: Instant,
}

impl Call {
    /// Waits until the call must end. A browser opens only six connections to the console, so calls
    /// to a silent gateway would soon hold up all others.
    async fn end(&self) -> Status {
        let mut silence = self.gateway.silence.subscribe();
        let silent = silence.wait_for(|found| found.as_ref().is_some_and(|(at, _)| *at >= self.awake_since));
        tokio::select! {
            Ok(found) = silent => Status::unavailable(found.as_ref().map_or("", |(_, why)| why)),
            () = sleep_until(self.deadline) => too_long(),
        }
    }

    async fn unless_ended<T>(&self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        tokio::select! {
            biased;
            status = self.end() => Err(status),
            done = work => done,
        }
    }

    async fn answers(self, request: Bytes) -> Result<Answers, Status> {
        let (route, places) = (&self.gateway.relayed, self.gateway.places.clone());
        let place = async { Ok(places.acquire_owned().await.expect("the semaphore must stay open")) };
        let place = self.unless_ended(place).await?;
        if self.method != SUBSCRIBE {
            let answer = self.unless_ended(route.ask(self.method, request, MAX_ANSWER_BYTES)).await?;
            return Ok(stream::iter([Ok(answer)]).boxed());
        }
        let answers = self.unless_ended(route.stream(self.method, request, MAX_ANSWER_BYTES)).await?;
        let answers = stream::try_unfold((self, place, answers), |(call, place, mut answers)| async move {
            let next = call.unless_ended(async { answers.next().await.transpose() }).await?;
            Ok(next.map(|answer| (answer, (call, place, answers))))
        });
        Ok(answers.boxed())
    }
}

impl ServerStreamingService<Bytes> for Call {
    type Response = Bytes;
    type ResponseStream = Answers;
    type Future = BoxFuture<'static, Result<tonic::Response<Answers>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let answers = self.clone().answers(request.into_inner());
        Box::pin(async { answers.await.map(tonic::Response::new) })
    }
}
