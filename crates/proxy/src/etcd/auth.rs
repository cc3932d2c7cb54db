//! etcd's logins, and the guard that demands their tokens. Clients log in again only after etcd's
//! exact errors.

use axum::body::Body;
use axum::extract::{self, State};
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::IntoResponse;
use futures_util::stream::StreamExt;
use tonic::codegen::Service;
use tonic::{Request, Response, Status, Streaming};

use super::errors::{invalid, status};
use super::pb::auth_server::{self, AuthServer};
use super::pb::watch_request::RequestUnion;
use super::pb::watch_server::{self, WatchServer};
use super::streams::Responses;
use super::{GZIP, header, is_grpc, json, pb};
use crate::serve::Connection;
use crate::users::LoginError;
use crate::{Error, Store, Users};

/// The longest request that is read without a token.
pub(super) const MAX_OPEN_BYTES: usize = 16 << 10;
/// What needs no token: what clients ask before they log in. Every other path is guarded.
const OPEN: [&str; 3] = ["/version", "/etcdserverpb.Auth/Authenticate", "/etcdserverpb.Cluster/MemberList"];
/// Takes an expired token, since jetcd never logs in again for this stream. It may reopen the stream after
/// days, or at a proxy that has not seen the uses of its token.
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const BAD_TOKEN: &str = "etcdserver: invalid auth token";

pub(super) fn is_open(path: &str) -> bool {
    OPEN.contains(&path)
}

/// Authenticate and AuthStatus.
#[derive(Clone)]
pub(super) struct Auth {
    store: Store,
    users: Option<Users>,
}

pub(super) fn service(store: Store, users: Option<Users>) -> AuthServer<Auth> {
    AuthServer::new(Auth { store, users }).max_decoding_message_size(MAX_OPEN_BYTES)
}

#[tonic::async_trait]
impl auth_server::Auth for Auth {
    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let Some(users) = &self.users else {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        };
        let client = request.extensions().get::<Connection>().and_then(|connection| connection.client);
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let token = users.log_in(&name, password, client).await.map_err(|error| match error {
            LoginError::Wrong => invalid("authentication failed, invalid user ID or password"),
            LoginError::Busy => status(Error::Busy),
        })?;
        let header = header(&self.store, self.store.mirror().latest().revision());
        Ok(Response::new(pb::AuthenticateResponse { header, token }))
    }

    async fn auth_status(
        &self,
        _: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let header = header(&self.store, self.store.mirror().latest().revision());
        Ok(Response::new(pb::AuthStatusResponse { header, enabled: self.users.is_some(), auth_revision: 1 }))
    }
}

/// Passes a request on if its path is open, or its token valid.
pub(super) async fn guard(
    State(users): State<Users>,
    request: extract::Request,
    next: Next,
) -> axum::response::Response {
    let (path, is_grpc) = (request.uri().path(), is_grpc(request.headers()));
    let method = json::grpc_path(path).unwrap_or(path);
    if is_open(method) {
        return next.run(request).await;
    }
    let refuse =
        |error: Status| if is_grpc { error.into_http::<Body>() } else { json::failure(&error, false) };
    let Some(token) = token(request.headers()) else { return refuse(invalid("user name is empty")) };
    match users.check(token).filter(|pass| !pass.has_expired || method == KEEP_ALIVE) {
        // Clients repeat a call after BAD_TOKEN, but a write that has begun may still take effect.
        Some(pass) => pass.admit(next.run(request)).await.unwrap_or_else(|| {
            refuse(Status::unavailable("quorate: the user's password has changed during the call"))
        }),
        None if path == WATCH => {
            let refuser = WatchServer::new(NoWatches).max_decoding_message_size(MAX_OPEN_BYTES);
            refuser.accept_compressed(GZIP).call(request).await.into_response()
        }
        None => refuse(Status::unauthenticated(BAD_TOKEN)),
    }
}

fn token(headers: &HeaderMap) -> Option<&str> {
    let names = ["token", "authorization", "grpc-metadata-token"];
    let value = names.into_iter().find_map(|name| headers.get(name).filter(|value| !value.is_empty()))?;
    let text = value.to_str().unwrap_or_default();
    Some(text.strip_prefix("Bearer ").unwrap_or(text))
}

/// Cancels each new watch because of the stream's token, as etcd does. jetcd logs in again only after
/// this answer: an error of the stream would end its watch for good.
struct NoWatches;

#[tonic::async_trait]
impl watch_server::Watch for NoWatches {
    type WatchStream = Responses<pb::WatchResponse>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let cancel = |request: pb::WatchRequest| {
            matches!(request.request_union, Some(RequestUnion::CreateRequest(_))).then(|| pb::WatchResponse {
                header: Some(pb::ResponseHeader::default()),
                watch_id: -1,
                created: true,
                canceled: true,
                cancel_reason: format!("rpc error: code = Unauthenticated desc = {BAD_TOKEN}"),
                ..pb::WatchResponse::default()
            })
        };
        let responses = request
            .into_inner()
            .filter_map(move |request| std::future::ready(request.map(cancel).transpose()));
        Ok(Response::new(responses.boxed()))
    }
}

#[cfg(test)]
mod tests;
