//! The Leases of Kubernetes' `coordination.k8s.io/v1`, enough for client-go's leader election.
//!
//! A Lease is an ordinary key that holds JSON. Its clients measure the time themselves, so it needs
//! no lease of `coord`. Its `resourceVersion` is the last revision of the key.

mod objects;
mod status;

use std::time::Duration;

use axum::extract::{FromRequestParts, Query, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri, header};
use axum::routing::{get, post};
use axum::{Json, Router};
use quorate_types::coord::{self, Compare, Op, Put, Relation, Revision, Target, Txn};
use quorate_types::roles::KeyRange;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use self::objects::{DeleteOptions, Lease, Object, Time};
use self::status::Status;
use crate::Store;

const PREFIX: &str = "/quorate/leases/";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases";

/// How long a deletion starts again while others keep changing the Lease.
const PATIENCE: Duration = Duration::from_secs(7);

type Answer = Result<(StatusCode, Json<Value>), Status>;

/// Serves get, create, update and delete of Leases. Other verbs get status 405, and other paths 404.
pub fn router(store: Store) -> Router {
    Router::new()
        .route(LEASES, post(create))
        .route(&format!("{LEASES}/{{name}}"), get(read).put(update).delete(delete))
        .method_not_allowed_fallback(async |method: Method| {
            let what = match method {
                Method::GET => "list and watch".to_owned(),
                Method::DELETE => "deletecollection".to_owned(),
                other => format!("{other} on this path"),
            };
            Status::missing(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", &what)
        })
        .fallback(async |uri: Uri| Status::missing(StatusCode::NOT_FOUND, "NotFound", uri.path()))
        .with_state(store)
}

/// The names in a path. One that does not decode gets a `Status` too.
struct Path<T>(T);

impl<T: DeserializeOwned + Send> FromRequestParts<Store> for Path<T> {
    type Rejection = Status;

    async fn from_request_parts(parts: &mut Parts, store: &Store) -> Result<Self, Status> {
        let path = axum::extract::Path::<T>::from_request_parts(parts, store).await;
        path.map(|path| Self(path.0)).map_err(|error| Status::bad(error.body_text()))
    }
}

/// Where one Lease is stored.
struct Place {
    store: Store,
    namespace: String,
    name: String,
    key: Vec<u8>,
}

impl Place {
    /// Valid names have no slash, so no two Leases share a key.
    fn new(store: Store, namespace: String, name: String) -> Result<Self, Status> {
        let is_label = |label: &str| {
            let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            !label.is_empty() && label.bytes().all(allowed) && label.trim_matches('-') == label
        };
        if namespace.len() > 63 || !is_label(&namespace) {
            let why = "metadata.namespace: use 1 to 63 of a-z, 0-9 and inner '-'";
            return Err(Status::invalid(&name, why));
        }
        if name.len() > 253 || !name.split('.').all(is_label) {
            let why = "metadata.name: use 1 to 253 of a-z, 0-9 and inner '-' or '.'";
            return Err(Status::invalid(&name, why));
        }
        let key = format!("{PREFIX}{namespace}/{name}").into_bytes();
        Ok(Self { store, namespace, name, key })
    }

    /// As in Kubernetes, a name that no Lease can have is merely not found.
    fn existing(store: Store, (namespace, name): (String, String)) -> Result<Self, Status> {
        Self::new(store, namespace, name.clone()).map_err(|_| Status::not_found(&name))
    }

    /// The Lease and its revision, after a barrier.
    async fn load(&self) -> Result<Option<(Lease, Revision)>, Status> {
        let Some(item) = self.store.current().await?.item(&self.key) else { return Ok(None) };
        let lease = serde_json::from_slice(&item.value).map_err(|error| {
            let key = self.key.escape_ascii();
            Status::internal(format!("the key {key} holds no Lease: {error}. Delete it with an etcd client"))
        })?;
        Ok(Some((lease, item.modified)))
    }

    /// Runs `op` if the key's last revision is `expected`, where 0 means absent. Returns the new
    /// revision if it did.
    async fn change(&self, expected: Revision, op: Op) -> Result<Option<Revision>, Status> {
        let (range, target) = (KeyRange::key(&self.key), Target::Modified(expected));
        let compare = vec![Compare { range, relation: Relation::Equal, target }];
        let txn = Txn { compare, success: vec![op], failure: vec![] };
        let written = self.store.write(coord::Request::Txn(txn)).await?;
        Ok((written.branches.first() == Some(&true)).then(|| written.after.revision()))
    }

    async fn save(&self, expected: Revision, lease: &Lease) -> Result<Option<Revision>, Status> {
        let value = serde_json::to_vec(lease).map_err(|error| Status::internal(error.to_string()))?;
        self.change(expected, Op::Put(Put { key: self.key.clone(), value: Some(value), lease: Some(0) }))
            .await
    }

    /// Checks a client's Lease, and gives it the namespace of the path.
    fn admit(&self, lease: &mut Lease) -> Result<(), Status> {
        let metadata = &mut lease.metadata;
        let elsewhere = !metadata.namespace.is_empty() && metadata.namespace != self.namespace;
        if metadata.name != self.name || elsewhere {
            return Err(Status::bad("the name or namespace of the object does not match the URL"));
        }
        metadata.namespace.clone_from(&self.namespace);
        lease.check().map_err(|why| Status::invalid(&self.name, why))
    }

    async fn insert(&self, mut lease: Lease) -> Answer {
        let hex = format!("{:032x}", fastrand::u128(..));
        lease.metadata.uid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        lease.metadata.creation_timestamp = Some(Time::this_second());
        let revision = self.save(0, &lease).await?.ok_or_else(|| Status::already_exists(&self.name))?;
        answer(StatusCode::CREATED, lease, revision)
    }
}

fn answer(code: StatusCode, mut lease: Lease, revision: Revision) -> Answer {
    lease.metadata.resource_version = revision.to_string();
    let mut json = serde_json::to_value(lease).map_err(|error| Status::internal(error.to_string()))?;
    json["kind"] = Lease::KIND.into();
    json["apiVersion"] = objects::API_VERSION.into();
    Ok((code, Json(json)))
}

/// Reads the body of a write. `None` if it is empty.
async fn body<T: Object>(store: &Store, request: Request) -> Result<Option<T>, Status> {
    let (parts, body) = request.into_parts();
    if has_param(&parts.uri, |name, _| name == "dryRun") {
        return Err(Status::no_dry_run());
    }
    let limit = store.max_request_bytes();
    let bytes = axum::body::to_bytes(body, limit).await.map_err(|_| Status::too_large(limit))?;
    let content_type = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    (!bytes.is_empty()).then(|| objects::decode(content_type.unwrap_or_default(), &bytes)).transpose()
}

fn has_param(uri: &Uri, test: impl Fn(&str, &str) -> bool) -> bool {
    Query::<Vec<(String, String)>>::try_from_uri(uri)
        .is_ok_and(|pairs| pairs.iter().any(|(name, value)| test(name, value)))
}

async fn lease_in(store: &Store, request: Request) -> Result<Lease, Status> {
    body(store, request).await?.ok_or_else(|| Status::bad("the body is empty: send a Lease"))
}

async fn read(State(store): State<Store>, Path(path): Path<(String, String)>, uri: Uri) -> Answer {
    if has_param(&uri, |name, value| name == "watch" && !matches!(value, "false" | "0")) {
        return Err(Status::missing(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", "watch"));
    }
    let place = Place::existing(store, path)?;
    let (lease, revision) = place.load().await?.ok_or_else(|| Status::not_found(&place.name))?;
    answer(StatusCode::OK, lease, revision)
}

async fn create(State(store): State<Store>, Path(namespace): Path<String>, request: Request) -> Answer {
    let mut lease = lease_in(&store, request).await?;
    let metadata = &mut lease.metadata;
    if !metadata.resource_version.is_empty() {
        return Err(Status::bad("resourceVersion should not be set on objects to be created"));
    }
    if metadata.name.is_empty() && !metadata.generate_name.is_empty() {
        let suffix = std::iter::repeat_with(fastrand::lowercase).take(5);
        metadata.name = metadata.generate_name.chars().take(58).chain(suffix).collect();
    }
    let place = Place::new(store, namespace, metadata.name.clone())?;
    place.admit(&mut lease)?;
    place.insert(lease).await
}

async fn update(
    State(store): State<Store>,
    Path((namespace, name)): Path<(String, String)>,
    request: Request,
) -> Answer {
    let mut lease = lease_in(&store, request).await?;
    let place = Place::new(store, namespace, name)?;
    place.admit(&mut lease)?;
    let version = std::mem::take(&mut lease.metadata.resource_version);
    let old = place.load().await?;
    let uid = &lease.metadata.uid;
    if !uid.is_empty() && old.as_ref().is_none_or(|(old, _)| old.metadata.uid != *uid) {
        return Err(Status::conflict(&place.name, "the Lease with this UID was deleted"));
    }
    // Kubernetes lets an update create a Lease, but never overwrite one blindly.
    let Some((old, revision)) = old else { return place.insert(lease).await };
    let modified = || Status::conflict(&place.name, "the object has been modified; read it and try again");
    match version.parse::<Revision>() {
        Ok(version) if version == revision => {}
        Ok(1..) => return Err(modified()),
        _ => {
            let why = "metadata.resourceVersion: must be specified for an update";
            return Err(Status::invalid(&place.name, why));
        }
    }
    lease.metadata.uid.clone_from(&old.metadata.uid);
    lease.metadata.creation_timestamp = old.metadata.creation_timestamp;
    if lease == old {
        return answer(StatusCode::OK, lease, revision);
    }
    let revision = place.save(revision, &lease).await?.ok_or_else(modified)?;
    answer(StatusCode::OK, lease, revision)
}

async fn delete(State(store): State<Store>, Path(path): Path<(String, String)>, request: Request) -> Answer {
    let options: DeleteOptions = body(&store, request).await?.unwrap_or_default();
    if !options.dry_run.is_empty() {
        return Err(Status::no_dry_run());
    }
    let expected = options.preconditions.unwrap_or_default();
    let place = Place::existing(store, path)?;
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        let (lease, revision) = place.load().await?.ok_or_else(|| Status::not_found(&place.name))?;
        if expected.uid.as_ref().is_some_and(|uid| *uid != lease.metadata.uid)
            || expected.resource_version.as_ref().is_some_and(|version| *version != revision.to_string())
        {
            return Err(Status::conflict(&place.name, "its UID or resourceVersion fails the precondition"));
        }
        if place.change(revision, Op::Delete(KeyRange::key(&place.key))).await?.is_some() {
            return Ok((StatusCode::OK, Json(status::deleted(&place.name, &lease.metadata.uid))));
        }
    }
    Err(Status::conflict(&place.name, "others kept changing it; try again"))
}

#[cfg(test)]
mod tests;
