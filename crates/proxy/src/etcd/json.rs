//! etcd's JSON interface. One route turns each request under `/v3/` into a call of the gRPC services.

mod transcode;

use std::convert::Infallible;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Request, State};
use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use quorate_api::server::Grace;
use quorate_client::relay::Encoded;
use serde_json::{Value, json};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::errors::{status, unimplemented};
use super::{auth, max_message_bytes, pb};
use crate::{Error, Store};

/// Each path under `/v3/`, and its gRPC method. A method that the proxy lacks is listed so that its
/// error can name it.
const METHODS: &[(&str, &str)] = &[
    ("kv/range", "/etcdserverpb.KV/Range"),
    ("kv/put", "/etcdserverpb.KV/Put"),
    ("kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "/etcdserverpb.KV/Txn"),
    ("kv/compaction", "/etcdserverpb.KV/Compact"),
    ("watch", "/etcdserverpb.Watch/Watch"),
    ("lease/grant", "/etcdserverpb.Lease/LeaseGrant"),
    ("lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("lock/lock", "/v3lockpb.Lock/Lock"),
    ("lock/unlock", "/v3lockpb.Lock/Unlock"),
    ("election/campaign", "/v3electionpb.Election/Campaign"),
    ("election/proclaim", "/v3electionpb.Election/Proclaim"),
    ("election/leader", "/v3electionpb.Election/Leader"),
    ("election/observe", "/v3electionpb.Election/Observe"),
    ("election/resign", "/v3electionpb.Election/Resign"),
    ("auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
    ("auth/status", "/etcdserverpb.Auth/AuthStatus"),
    ("cluster/member/list", "/etcdserverpb.Cluster/MemberList"),
    ("cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/status", "/etcdserverpb.Maintenance/Status"),
    ("maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"),
    ("maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "/etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"),
];

#[derive(Clone)]
struct Gateway {
    grpc: Router,
    descriptors: DescriptorPool,
    max_body_bytes: usize,
}

/// The JSON routes for the services in `grpc`.
pub(super) fn routes(store: &Store, grpc: Router) -> Router {
    // Base64 and field names make a request longer.
    let max_body_bytes = max_message_bytes(store).saturating_mul(2);
    let calls = post(answer).fallback(async || {
        let error = Status::unimplemented("Method Not Allowed: requests under /v3/ must use POST");
        failure(&error, false)
    });
    let router = Router::new().route("/v3/{*path}", calls.clone()).route("/v3beta/{*path}", calls);
    router.with_state(Gateway { grpc, descriptors: descriptors(), max_body_bytes })
}

pub(super) fn descriptors() -> DescriptorPool {
    DescriptorPool::decode(pb::DESCRIPTORS).expect("a test checks the descriptors")
}

/// The paths of all methods.
pub(super) fn paths() -> impl Iterator<Item = String> {
    METHODS.iter().flat_map(|(path, _)| [format!("/v3/{path}"), format!("/v3beta/{path}")])
}

/// The gRPC method behind `path`, if that is one of these routes.
pub(super) fn grpc_path(path: &str) -> Option<&'static str> {
    method_of(path.strip_prefix("/v3/").or(path.strip_prefix("/v3beta/"))?)
}

fn method_of(path: &str) -> Option<&'static str> {
    METHODS.iter().find(|(json, _)| *json == path).map(|(_, grpc)| *grpc)
}

async fn answer(State(gateway): State<Gateway>, Path(path): Path<String>, request: Request) -> Response {
    let (path, method) = match gateway.method(&path) {
        Ok(found) => found,
        Err(error) => return failure(&error, false),
    };
    // A client that has given up must not get a lock later.
    if let Some(grace) =
        request.extensions().get::<Grace>().filter(|_| matches!(method.name(), "Lock" | "Campaign"))
    {
        grace.waive();
    }
    let streams = method.is_server_streaming();
    gateway.call(path, method, request).await.unwrap_or_else(|error| failure(&error, streams))
}

impl Gateway {
    fn method(&self, path: &str) -> Result<(&'static str, MethodDescriptor), Status> {
        let grpc = method_of(path).ok_or_else(|| match path.strip_prefix("auth/") {
            Some(rest) => unimplemented(&format!("/etcdserverpb.Auth/{rest}")),
            None => Status::not_found("Not Found"),
        })?;
        let method = grpc[1..].split_once('/').and_then(|(service, name)| {
            self.descriptors.get_service_by_name(service)?.methods().find(|method| method.name() == name)
        });
        Ok((grpc, method.ok_or_else(|| unimplemented(grpc))?))
    }

    /// The body holds all requests of a stream, one after the other. Each response is one line.
    async fn call(
        self,
        path: &'static str,
        method: MethodDescriptor,
        request: Request,
    ) -> Result<Response, Status> {
        let (head, body) = request.into_parts();
        let most = if auth::is_open(path) { auth::MAX_OPEN_BYTES } else { self.max_body_bytes };
        let body = to_bytes(body, most).await.map_err(|_| status(Error::TooLarge))?;
        let asked = method.clone();
        let requests = stream::iter(convert(body, move |body| requests(&asked, &body)).await?);
        let request = tonic::Request::from_parts(metadata(&head.headers), head.extensions, requests);
        // The services limit their own answers.
        let mut client = tonic::client::Grpc::new(self.grpc).max_decoding_message_size(usize::MAX);
        let mut responses =
            client.streaming(request, PathAndQuery::from_static(path), Encoded).await?.into_inner();

        let output = method.output();
        let to_json = move |bytes: Bytes| {
            let output = output.clone();
            convert(bytes, move |bytes| match DynamicMessage::decode(output, bytes) {
                Ok(message) => Ok(transcode::to_json(&message).to_string()),
                Err(error) => Err(Status::internal(format!("quorate: an answer does not decode: {error}"))),
            })
        };
        // An error before the first response decides the HTTP status.
        let first = responses.message().await?;
        let body = if method.is_server_streaming() {
            let lines = stream::iter(first.map(Ok)).chain(responses).then(move |response| {
                let result = response.map(&to_json);
                async move {
                    Ok::<_, Infallible>(match async { result?.await }.await {
                        Ok(result) => format!("{{\"result\":{result}}}\n"),
                        Err(error) => format!("{}\n", stream_error(&error)),
                    })
                }
            });
            Body::from_stream(lines)
        } else {
            Body::from(to_json(first.unwrap_or_default()).await?)
        };
        // nginx would otherwise hold the events of a watch back.
        let unbuffered = method.is_server_streaming().then_some([("x-accel-buffering", "no")]);
        Ok(([(CONTENT_TYPE, "application/json")], unbuffered, body).into_response())
    }
}

async fn convert<T: Send + 'static>(
    message: Bytes,
    conversion: impl FnOnce(Bytes) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    crate::convert::aside(message, conversion)
        .await
        .map_err(|why| Status::internal(format!("quorate: {why}")))?
}

/// The encoded requests in `body`. An empty body is an empty request.
fn requests(method: &MethodDescriptor, body: &[u8]) -> Result<Vec<Bytes>, Status> {
    let most = if method.is_client_streaming() { usize::MAX } else { 1 };
    let values = serde_json::Deserializer::from_slice(body).into_iter::<Value>().take(most);
    let requests = values.map(|value| {
        let message = transcode::from_json(&method.input(), &value.map_err(|error| error.to_string())?)?;
        Ok(message.encode_to_vec().into())
    });
    let mut requests = requests.collect::<Result<Vec<_>, String>>().map_err(|reason| {
        Status::invalid_argument(format!("quorate: the body is no valid {}: {reason}", method.input().name()))
    })?;
    if requests.is_empty() && !method.is_client_streaming() {
        requests.push(Bytes::new());
    }
    Ok(requests)
}

/// The headers that the services read.
fn metadata(headers: &HeaderMap) -> MetadataMap {
    let mut kept = HeaderMap::new();
    for (from, to) in [(HOST.as_str(), "host"), ("grpc-metadata-hasleader", "hasleader")] {
        if let Some(value) = headers.get(from) {
            kept.insert(to, value.clone());
        }
    }
    MetadataMap::from_headers(kept)
}

/// Clients of etcd before 3.6 read `error`, and later ones read `message`.
pub(super) fn failure(error: &Status, streams: bool) -> Response {
    let (code, text) = (i32::from(error.code()), error.message());
    let body =
        if streams { stream_error(error) } else { json!({ "error": text, "code": code, "message": text }) };
    (http_status(error.code()), axum::Json(body)).into_response()
}

/// Clients of etcd before 3.6 read `grpc_code` and `http_code`.
fn stream_error(error: &Status) -> Value {
    let (code, http) = (i32::from(error.code()), http_status(error.code()).as_u16());
    json!({ "error": { "code": code, "message": error.message(), "grpc_code": code, "http_code": http } })
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests;
