//! The JSON endpoints that list the applications and roles, and show what a client may do.

use super::access::{Page, public_key};
use super::escaped::Json;
use super::freshness::Freshness;
use super::input::Fresh;
use super::problem::{self, Path, Problem, Query};
use crate::api::access::access;
use crate::api::access_log;
use crate::api::service::Service;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::roles::role_from;
use quorate_api::v1;
use quorate_api::v1::get_access_request::List;
use quorate_types::state::{KV_ENTRY, KV_LEASE, KV_TOPIC};
use quorate_types::{LedgerTime, operation, roles};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Applications {
    /// The block whose state this answer shows.
    height: u64,
    /// The application of the genesis, followed by those that operators have added.
    applications: Vec<String>,
}

/// The applications that the ledger runs.
#[utoipa::path(
    get,
    path = "/v1/applications",
    params(Fresh),
    responses((status = 200, body = Applications), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn applications(
    State(service): State<Service>,
    Query(asked): Query<Fresh>,
) -> Result<Response, Problem> {
    let read = Freshness(asked.read, asked.wait_ms).records(&service, |service| {
        let v1::Access { height, block_time_ms, applications, .. } =
            service.access(&v1::GetAccessRequest::default())?;
        Ok((height, block_time_ms, Json(Applications { height, applications }).into_response()))
    });
    read.await
}

#[derive(Serialize, ToSchema)]
struct Role {
    name: String,
    /// In bytes per day; null if there is no limit.
    budget: Option<u64>,
    /// What the role allows, in the words of `quorate role allow`.
    permissions: Vec<Permission>,
    /// The grants that are part of no permission. Only a program can have proposed them.
    other_grants: Vec<Grant>,
}

#[derive(Serialize, ToSchema)]
struct Permission {
    /// One of: read, write, append, lock, call.
    verb: &'static str,
    /// Null for all applications.
    app: Option<String>,
    /// `KEY`, `PREFIX*` or `FROM..TO`, where `\xNN` stands for a byte. Null for the whole
    /// application.
    range: Option<String>,
}

/// The right to read or write one range. A permission consists of up to three grants.
#[derive(Serialize, ToSchema)]
pub(super) struct Grant {
    read: bool,
    write: bool,
    /// Null for all applications.
    app: Option<String>,
    /// What `range` names. One of: keys, topics, leases (all of `kv`), or state (the application's
    /// state keys).
    of: &'static str,
    /// `KEY`, `PREFIX*` or `FROM..TO`, where `\xNN` stands for a byte.
    range: String,
}

impl From<roles::Grant> for Grant {
    fn from(roles::Grant { app, range, rights }: roles::Grant) -> Self {
        let (of, range) = match range.split_kind().filter(|_| app.as_deref() == Some(operation::APP)) {
            Some((KV_ENTRY, range)) => ("keys", range),
            Some((KV_TOPIC, range)) => ("topics", range),
            Some((KV_LEASE, range)) => ("leases", range),
            _ => ("state", range),
        };
        Self { read: rights.reads(), write: rights.writes(), app, of, range: range.to_string() }
    }
}

impl From<roles::Role> for Role {
    fn from(role: roles::Role) -> Self {
        let (permissions, others) = roles::Permission::of(&role.grants);
        let permission = |roles::Permission { app, verb, range }| Permission {
            verb: verb.name(),
            app,
            range: range.map(|range| range.to_string()),
        };
        Self {
            name: role.name,
            budget: role.budget.limit(),
            permissions: permissions.into_iter().map(permission).collect(),
            other_grants: others.into_iter().map(Grant::from).collect(),
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Roles {
    /// The block whose state this page shows.
    height: u64,
    /// Whether `height` differs from that of the list's first page.
    moved: bool,
    roles: Vec<Role>,
    /// The path of the next page; null if there are no more roles.
    next: Option<String>,
}

/// The roles, sorted by name. Every key has the role `default`.
#[utoipa::path(
    get,
    path = "/v1/roles",
    params(Page),
    responses((status = 200, body = Roles), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn list(
    State(service): State<Service>,
    Query(page): Query<Page>,
) -> Result<Response, Problem> {
    let list = Some(List::Roles(page.read()?));
    let read = page.freshness().records(&service, move |service| {
        let found = service.access(&v1::GetAccessRequest { list, rules: 0 })?;
        let (moved, next) = page.after("/v1/roles", &found);
        let roles = found.roles.into_iter().filter_map(role_from).map(Role::from).collect();
        let answer = Roles { height: found.height, moved, roles, next };
        Ok((found.height, found.block_time_ms, Json(answer).into_response()))
    });
    read.await
}

#[derive(Serialize, ToSchema)]
pub(super) struct HeldRole {
    /// The block whose state this page shows.
    height: u64,
    /// Whether `height` differs from that of the list's first page.
    moved: bool,
    role: Role,
    /// The clients and operators that have the role. Empty for `default`, which all have.
    holders: Vec<Holder>,
    /// The path of the next page of holders; null if there are no more. A page can be empty and still
    /// have `next`.
    next: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Holder {
    /// The holder's first key, to which its roles belong.
    key: String,
    name: String,
}

/// One role and its holders. A role that operators have never named is empty.
#[utoipa::path(
    get,
    path = "/v1/roles/{name}",
    params(("name" = String, Path, description = "the name of the role, percent-encoded; slashes need no encoding"), Page),
    responses((status = 200, body = HeldRole), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn role(
    State(service): State<Service>,
    Path(name): Path<String>,
    Query(page): Query<Page>,
) -> Result<Response, Problem> {
    access_log::reads(|| json!({ "access": "holders" }));
    let list = Some(List::Holders(v1::AccessPage { name: name.clone(), ..page.read()? }));
    let read = page.freshness().records(&service, move |service| {
        service.check_readable()?;
        let (role, found) = {
            let state = service.shared.state.read();
            (state.role(&name), access(&state, &v1::GetAccessRequest { list, rules: 0 }, state.time()))
        };
        let path = format!("/v1/roles/{}", crate::api::http::paths::escaped(name.as_bytes()));
        let (moved, next) = page.after(&path, &found);
        let holder = |v1::AccessClient { key, name, .. }| Holder { key: hex::encode(key), name };
        let holders = found.clients.into_iter().map(holder).collect();
        let answer = HeldRole { height: found.height, moved, role: role.into(), holders, next };
        Ok((found.height, found.block_time_ms, Json(answer).into_response()))
    });
    read.await
}

#[derive(Serialize, ToSchema)]
pub(super) struct ClientRights {
    /// The block whose state this answer shows.
    height: u64,
    /// Whether the key may send transactions at all. If not, its roles allow nothing.
    may_send: bool,
    /// The client's first key, to which its roles and its budget belong.
    client: String,
    /// Begins with `default`.
    roles: Vec<Role>,
    /// The client's budget in bytes per day; null if it has no limit.
    budget: Option<u64>,
    /// The bytes that count against the budget at present, by this replica's clock.
    used: u64,
}

/// The roles and the budget of the client or operator that has a key.
#[utoipa::path(
    get,
    path = "/v1/rights/{key}",
    params(("key" = String, Path, description = "the public key in hex", pattern = "^[0-9a-fA-F]{64}$"), Fresh),
    responses((status = 200, body = ClientRights), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn rights(
    State(service): State<Service>,
    Path(key): Path<String>,
    Query(asked): Query<Fresh>,
) -> Result<Response, Problem> {
    let key = public_key(&key)?;
    access_log::reads(|| json!({ "access": "rights" }));
    let read = Freshness(asked.read, asked.wait_ms).records(&service, move |service| {
        service.check_readable()?;
        let state = service.shared.state.read();
        let (height, time, may_send) = (state.height().get(), state.time(), state.is_registered(&key));
        let (client, allowance) =
            (state.client(&key), state.allowance(&key, LedgerTime(service.shared.clock.now_ms())));
        let roles: Vec<_> = state.roles_of(&key).map(|name| state.role(name)).collect();
        drop(state);
        let answer = ClientRights {
            height,
            may_send,
            client: hex::encode(client.0),
            roles: roles.into_iter().map(Role::from).collect(),
            budget: allowance.map(|allowance| allowance.budget.0),
            used: allowance.map_or(0, |allowance| allowance.usage.bytes()),
        };
        Ok((height, time.0, Json(answer).into_response()))
    });
    read.await
}
