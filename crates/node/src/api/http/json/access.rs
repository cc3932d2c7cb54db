//! The JSON endpoints that list the clients and operators, and show what each key may do.

use super::problem::{self, Path, Problem, Query};
use super::shapes::Bytes;
use crate::api::service::Service;
use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use quorate_api::v1;
use quorate_api::v1::get_access_request::List;
use quorate_proof::{KeyProof, KeyRights};
use quorate_types::{AccessChange, KeyRecord, NamedKey, PendingAccess, PublicKey};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Page {
    /// List only the entries after this public key, which is given in hex.
    #[serde(default)]
    #[param(pattern = "^([0-9a-fA-F]{2})*$")]
    after: String,
    /// The largest number of entries in one answer, up to 1,000. If there are more entries, the
    /// answer's field `next` has the path of the next page.
    #[serde(default = "thousand")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
}

fn thousand() -> u32 {
    1_000
}

impl Page {
    fn read(&self) -> Result<v1::AccessPage, Problem> {
        let after =
            hex::decode(&self.after).map_err(|_| Problem::input("write `after` in hex, as in `next`"))?;
        Ok(v1::AccessPage { after, limit: self.limit, name: String::new() })
    }

    /// The path of the next page.
    fn next(&self, path: &str, after: &[u8]) -> Option<String> {
        (!after.is_empty()).then(|| format!("{path}?limit={}&after={}", self.limit, hex::encode(after)))
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Clients {
    height: u64,
    /// One of: closed, private, open. In an open ledger, every key may send transactions.
    registry: String,
    clients: Vec<Client>,
    /// The path of the next page; null if there are no more clients.
    next: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Client {
    key: String,
    name: String,
    /// Whether operators have frozen the client. The ledger then refuses its transactions.
    frozen: bool,
    /// If the key has been replaced, the ledger time at which it expires. Otherwise null.
    ends_ms: Option<u64>,
    /// The first key that the client had. This key still identifies the client after another key
    /// has replaced it.
    first: String,
}

impl From<v1::AccessClient> for Client {
    fn from(client: v1::AccessClient) -> Self {
        let record = KeyRecord::from_bytes(&client.record).ok();
        let key = hex::encode(client.key);
        Self {
            frozen: record.as_ref().is_some_and(|record| record.frozen),
            ends_ms: record.as_ref().and_then(|record| record.ends).map(|ends| ends.0),
            first: record.map_or_else(|| key.clone(), |record| hex::encode(record.first.0)),
            key,
            name: client.name,
        }
    }
}

/// The registered clients, sorted by key.
#[utoipa::path(
    get,
    path = "/v1/clients",
    params(Page),
    responses((status = 200, body = Clients), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn clients(
    State(service): State<Service>,
    Query(page): Query<Page>,
) -> Result<Json<Clients>, Problem> {
    let list = Some(List::Clients(page.read()?));
    let found = service.slowly(|service| service.access(&v1::GetAccessRequest { list })).await?;
    Ok(Json(Clients {
        height: found.height,
        registry: found.registry,
        clients: found.clients.into_iter().map(Client::from).collect(),
        next: page.next("/v1/clients", &found.next),
    }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Rights {
    /// The answer must reflect at least this block height.
    #[serde(default)]
    at_least: u64,
}

/// The permissions of a key as of the last certified block, with a proof.
/// `quorate receipt verify FILE` checks the proof. For a removed client, the proof also shows when
/// the operators removed it.
#[utoipa::path(
    get,
    path = "/v1/clients/{key}",
    params(("key" = String, Path, description = "the public key in hex", pattern = "^[0-9a-fA-F]{64}$"), Rights),
    responses(
        (status = 200, body = Object, content_type = "application/json"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica has no such block yet"),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn client(
    State(service): State<Service>,
    Path(key): Path<String>,
    Query(asked): Query<Rights>,
) -> Result<Response, Problem> {
    let key = hex::decode(&key).ok().and_then(|key| key.try_into().ok()).map(PublicKey);
    let key = key.ok_or_else(|| Problem::input("a key has 64 hex digits: quorate -o json key show FILE"))?;
    let request = v1::ProveStateRequest {
        keys: KeyRights::leaves_of(key).iter().map(quorate_types::StateKey::to_bytes).collect(),
        at_least: asked.at_least,
        ..v1::ProveStateRequest::default()
    };
    let (state, handovers) = super::proven(&service, request).await?;
    let proof = KeyProof { key, state, handovers };
    Ok(([(header::CONTENT_TYPE, "application/json")], proof.to_json()).into_response())
}

#[derive(Serialize, ToSchema)]
pub(super) struct Operators {
    height: u64,
    /// How many operators must approve a change.
    approvals: u32,
    operators: Vec<Operator>,
    /// The path of the next page; null if there are no more operators.
    next: Option<String>,
    /// The proposals that still need approvals. They change clients, operators or settings. Only
    /// the first page lists proposals.
    proposals: Vec<Proposal>,
}

#[derive(Serialize, ToSchema)]
struct Operator {
    key: String,
    name: String,
    /// The person who owns this key, identified by that person's first key. Approvals from several
    /// keys of one person count as one approval.
    person: String,
}

#[derive(Serialize, ToSchema)]
struct Proposal {
    id: String,
    proposer: String,
    /// The operators that have approved the proposal.
    approvals: Vec<String>,
    until_ms: u64,
    changes: Vec<Change>,
}

/// One proposed change. Fields that do not apply to its kind are null.
#[derive(Serialize, ToSchema)]
// A block's change of a key has the schema `Change`.
#[schema(as = ProposedChange)]
struct Change {
    /// One of: add-client, remove-client, freeze-client, unfreeze-client, add-operator,
    /// remove-operator, approvals, registry, member-address, view-timeouts, end-lease.
    kind: &'static str,
    key: Option<String>,
    /// The name of whatever the change concerns: a new client, a new operator, a member or a lease.
    name: Option<Bytes>,
    /// The new value, if the change affects a setting or a member's addresses. If the change adds a
    /// spare key for an operator, the field holds that operator's existing key.
    value: Option<String>,
}

impl From<AccessChange> for Change {
    fn from(change: AccessChange) -> Self {
        let of = |kind, key: PublicKey| Self { kind, key: Some(hex::encode(key.0)), name: None, value: None };
        let named =
            |kind, named: NamedKey| Self { name: Some(Bytes::Text(named.name)), ..of(kind, named.key) };
        let set = |kind, value: String| Self { kind, key: None, name: None, value: Some(value) };
        match change {
            AccessChange::AddClient(client) => named("add-client", client),
            AccessChange::RemoveClient(key) => of("remove-client", key),
            AccessChange::FreezeClient(key) => of("freeze-client", key),
            AccessChange::UnfreezeClient(key) => of("unfreeze-client", key),
            AccessChange::AddOperator { operator, spare_of } => {
                let value = spare_of.map(|other| hex::encode(other.0));
                Self { value, ..named("add-operator", operator) }
            }
            AccessChange::RemoveOperator(key) => of("remove-operator", key),
            AccessChange::SetApprovals(number) => set("approvals", number.to_string()),
            AccessChange::SetRegistry(mode) => set("registry", mode.name().to_owned()),
            AccessChange::SetMemberAddress { member, peer, api } => {
                let addresses = peer.into_iter().chain(api).collect::<Vec<_>>().join(" ");
                Self { name: Some(Bytes::Text(member)), ..set("member-address", addresses) }
            }
            AccessChange::SetViewTimeouts { first_ms, longest_ms } => {
                set("view-timeouts", format!("{first_ms}ms {longest_ms}ms"))
            }
            AccessChange::EndLease(name) => {
                Self { kind: "end-lease", key: None, name: Some(name.into()), value: None }
            }
        }
    }
}

fn proposal(wire: v1::Proposal) -> Option<Proposal> {
    let pending = PendingAccess::from_bytes(&wire.pending).ok()?;
    Some(Proposal {
        id: hex::encode(wire.id),
        proposer: hex::encode(pending.proposer.0),
        approvals: pending.approvals.iter().map(|key| hex::encode(key.0)).collect(),
        until_ms: pending.until.0,
        changes: pending.changes.into_iter().map(Change::from).collect(),
    })
}

/// The operators, and the changes that they have proposed.
#[utoipa::path(
    get,
    path = "/v1/operators",
    params(Page),
    responses((status = 200, body = Operators), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn operators(
    State(service): State<Service>,
    Query(page): Query<Page>,
) -> Result<Response, Problem> {
    service.slowly(move |service| Ok(operator_page(service, &page)?.into_response())).await
}

fn operator_page(service: &Service, page: &Page) -> Result<Json<Operators>, Problem> {
    let ask = |list| service.access(&v1::GetAccessRequest { list: Some(list) });
    let found = ask(List::Operators(page.read()?))?;
    let (mut proposals, mut after) = (Vec::new(), Vec::new());
    while page.after.is_empty() {
        let some = ask(List::Proposals(v1::AccessPage { after, ..v1::AccessPage::default() }))?;
        proposals.extend(some.proposals.into_iter().filter_map(proposal));
        after = some.next;
        if after.is_empty() {
            break;
        }
    }
    let operator = |found: v1::AccessOperator| Operator {
        key: hex::encode(found.key),
        name: found.name,
        person: hex::encode(found.person),
    };
    Ok(Json(Operators {
        height: found.height,
        approvals: found.approvals,
        operators: found.operators.into_iter().map(operator).collect(),
        next: page.next("/v1/operators", &found.next),
        proposals,
    }))
}
