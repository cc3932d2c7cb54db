//! The JSON endpoints that list the applications and roles, and show what a client may do.

use super::access::{RecordsOf, key_record, public_key};
use super::escaped::Json;
use super::freshness::Freshness;
use super::input::Fresh;
use super::paging::Page;
use super::problem::{self, Path, Problem, Query};
use crate::api::access_log;
use crate::api::service::Service;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::v1;
use quorate_ledger::KvScan;
use quorate_types::roles::{RoleKey, RoleNames, RoleRecord};
use quorate_types::state::{KV_ENTRY, KV_LEASE, KV_TOPIC};
use quorate_types::{LedgerTime, PublicKey, StateKey, operation, roles};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// A page of roles ends once it has this many grants.
const PAGE_GRANTS: usize = 10_000;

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
    roles: Vec<Role>,
    /// The path of the next page; null if there are no more roles.
    next: Option<String>,
}

fn role_in(page: &Page<'_>, name: &str) -> Result<roles::Role, Problem> {
    let leaf = page.leaf(&RoleKey::Role(name).to_bytes())?;
    let Some(record) = leaf.and_then(|leaf| RoleRecord::from_bytes(&leaf).ok()) else {
        return Ok(roles::Role::unchanged(name));
    };
    let prefix = RoleKey::grants_of(name);
    let keys: Vec<_> = page.checked(page.state.tree.keys(&prefix, &[]).collect())?;
    let grants = keys.iter().filter_map(|key| roles::Grant::from_bytes(&key[prefix.len()..]).ok());
    Ok(roles::Role::new(name, record.budget, grants.collect()))
}

fn roles_in(page: &mut Page<'_>) -> Result<Vec<Role>, Problem> {
    let (from, most) = page.bounds();
    let keys = page.state.tree.keys(&RoleKey::ROLES, &[&RoleKey::ROLES[..], from].concat()).take(most + 1);
    let keys: Vec<_> = page.checked(keys.collect())?;
    // `default` has no leaf until operators change it.
    let default = Some(roles::DEFAULT).filter(|name| name.as_bytes() >= from);
    let names = BTreeSet::from_iter(keys.iter().filter_map(|key| RoleKey::role_in(key)).chain(default));
    let (mut listed, mut grants) = (Vec::new(), 0);
    for name in names {
        if listed.len() == most || grants >= PAGE_GRANTS {
            page.rest = Some(name.into());
            break;
        }
        let role = role_in(page, name)?;
        grants += role.grants.len();
        listed.push(role.into());
    }
    Ok(listed)
}

/// The roles, sorted by name. Every key has the role `default`.
#[utoipa::path(
    get,
    path = "/v1/roles",
    params(RecordsOf),
    responses((status = 200, body = Roles), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn list(
    State(service): State<Service>,
    Query(asked): Query<RecordsOf>,
) -> Result<Response, Problem> {
    let read = asked.paging("roles")?.answer(&service, |page| {
        let roles = roles_in(page)?;
        Ok(Roles { height: page.height(), roles, next: page.next("/v1/roles") })
    });
    read.await
}

#[derive(Serialize, ToSchema)]
pub(super) struct HeldRole {
    /// The block whose state this page shows.
    height: u64,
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

fn holder(page: &Page<'_>, key: PublicKey) -> Result<Holder, Problem> {
    let client = page.leaf(&StateKey::Client(key).to_bytes())?;
    let name = match client.or(page.leaf(&StateKey::Operator(key).to_bytes())?) {
        Some(name) => String::from_utf8_lossy(&name).into_owned(),
        None => key_record(page, key)?.map(|record| record.name).unwrap_or_default(),
    };
    Ok(Holder { key: hex::encode(key.0), name })
}

/// One role and its holders. A role that operators have never named is empty.
#[utoipa::path(
    get,
    path = "/v1/roles/{name}",
    params(("name" = String, Path, description = "the name of the role, percent-encoded; slashes need no encoding"), RecordsOf),
    responses((status = 200, body = HeldRole), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn role(
    State(service): State<Service>,
    Path(name): Path<String>,
    Query(asked): Query<RecordsOf>,
) -> Result<Response, Problem> {
    let read = asked.paging("holders")?.answer(&service, move |page| {
        let holders = page.scan(&RoleKey::CLIENT_ROLES, KvScan::BYTES, |page, key, leaf| {
            let has_role = RoleNames::in_leaf(leaf).any(|held| held == name);
            key.try_into().ok().filter(|_| has_role).map(|key| holder(page, PublicKey(key))).transpose()
        })?;
        let next = page.next(&format!("/v1/roles/{}", crate::api::http::paths::escaped(name.as_bytes())));
        Ok(HeldRole { height: page.height(), role: role_in(page, &name)?.into(), holders, next })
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
