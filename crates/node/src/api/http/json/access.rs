//! The JSON endpoints that list the clients and operators, and show what each key may do.

use super::freshness::{Freshness, Read};
use super::paging::{Page, Paging, Start};
use super::problem::{self, Path, Problem, Query};
use super::roles::Grant;
use crate::api::access_log;
use crate::api::auth::Reader;
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use quorate_api::json::Bytes;
use quorate_ledger::{KvScan, State as LedgerState};
use quorate_proof::{KeyProof, KeyRights};
use quorate_types::access::{OperatorRecord, counted_approvals};
use quorate_types::contracts::ContractChange;
use quorate_types::roles::{LedgerChange, PendingChanges};
use quorate_types::{AccessChange, KeyRecord, NamedKey, PublicKey, RegistryMode, StateKey};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use utoipa::{IntoParams, ToSchema};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordsOf {
    /// List only the entry with this public key or role's name, which is given in hex, and those after it.
    #[serde(default)]
    #[param(pattern = "^([0-9a-fA-F]{2})*$")]
    from: String,
    /// Goes on with a list, in place of `from`. Only the path in a page's `next` has a valid value.
    #[serde(default)]
    after: String,
    /// The largest number of entries in one answer, up to 1,000. If there are more entries, the
    /// answer's field `next` has the path of the next page.
    #[serde(default = "thousand")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
}

fn thousand() -> u32 {
    1_000
}

impl RecordsOf {
    /// `list` is the list's name in the access log.
    pub(super) fn paging(self, list: &str) -> Result<Paging, Problem> {
        access_log::reads(|| json!({ "access": list }));
        let from = hex::decode(&self.from).map_err(|_| Problem::input("write `from` in hex"))?;
        let (start, freshness) = (Start::of(from, &self.after)?, Freshness(self.read, self.wait_ms));
        Ok(Paging { prefix: Vec::new(), start, limit: self.limit, freshness })
    }
}

pub(super) fn key_record(page: &Page<'_>, key: PublicKey) -> Result<Option<KeyRecord>, Problem> {
    let leaf = page.leaf(&StateKey::KeyRecord(key).to_bytes())?;
    Ok(leaf.and_then(|leaf| KeyRecord::from_bytes(&leaf).ok()))
}

#[derive(Serialize, ToSchema)]
pub(super) struct Clients {
    /// The block whose state this page shows.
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

fn client_in(page: &Page<'_>, key: &[u8], name: &[u8]) -> Result<Option<Client>, Problem> {
    let Ok(key) = key.try_into().map(PublicKey) else { return Ok(None) };
    let record = key_record(page, key)?;
    Ok(Some(Client {
        key: hex::encode(key.0),
        name: String::from_utf8_lossy(name).into_owned(),
        frozen: record.as_ref().is_some_and(|record| record.frozen),
        ends_ms: record.as_ref().and_then(|record| record.ends).map(|ends| ends.0),
        first: hex::encode(record.map_or(key, |record| record.first).0),
    }))
}

/// The registered clients, sorted by key.
#[utoipa::path(
    get,
    path = "/v1/clients",
    params(RecordsOf),
    responses((status = 200, body = Clients), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn clients(
    State(service): State<Service>,
    Query(asked): Query<RecordsOf>,
) -> Result<Response, Problem> {
    let read = asked.paging("clients")?.answer(&service, |page| {
        let clients = page.scan(&StateKey::CLIENTS, KvScan::BYTES, client_in)?;
        let changed = page.leaf(&StateKey::Registry.to_bytes())?;
        let changed = changed.and_then(|leaf| RegistryMode::from_byte(*leaf.first()?));
        let registry = changed.unwrap_or(page.service.shared.trust.genesis().registry).name().to_owned();
        Ok(Clients { height: page.height(), registry, clients, next: page.next("/v1/clients") })
    });
    read.await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Rights {
    /// The answer must reflect at least this block height.
    #[serde(default)]
    at_least: u64,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long to wait for the height `at_least`, or for a current read, in milliseconds: 10,000
    /// by default, and at most 30,000.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
    /// Leaves out of the proof the handovers that lead to this epoch. `quorate receipt verify` then
    /// takes them from a whole proof, with `--handovers FILE`.
    #[serde(default)]
    from_epoch: u64,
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
    Extension(reader): Extension<Reader>,
    Path(key): Path<String>,
    Query(asked): Query<Rights>,
) -> Result<Response, Problem> {
    let key = public_key(&key)?;
    let keys = KeyRights::leaves_of(key).iter().map(StateKey::to_bytes).collect();
    let file = move |state, handovers| KeyProof { key, state, handovers }.to_json();
    let freshness = Freshness(asked.read, asked.wait_ms);
    super::proofs::answer(&service, &reader, keys, asked.at_least, asked.from_epoch, freshness, file).await
}

/// Decodes a public key in a path.
pub(super) fn public_key(text: &str) -> Result<PublicKey, Problem> {
    let key = hex::decode(text).ok().and_then(|key| key.try_into().ok()).map(PublicKey);
    key.ok_or_else(|| Problem::input("a key has 64 hex digits: quorate -o json key show FILE"))
}

#[derive(Serialize, ToSchema)]
pub(super) struct Operators {
    /// The block whose state this page shows.
    height: u64,
    /// How many operators must approve a change.
    approvals: u32,
    operators: Vec<Operator>,
    /// The path of the next page; null if there are no more operators.
    next: Option<String>,
    /// The proposals that still need approvals. They change clients, operators, settings,
    /// applications, roles or contracts. Only the first page lists proposals.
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
    /// The keys that have approved the proposal.
    approvals: Vec<String>,
    /// How many of these approvals count: one for each person who is still an operator.
    approved: usize,
    until_ms: u64,
    changes: Vec<Change>,
}

/// One proposed change. Fields that do not apply to its kind are null.
#[derive(Default, Serialize, ToSchema)]
// A block's change of a key has the schema `Change`.
#[schema(as = ProposedChange)]
struct Change {
    /// One of: add-client, remove-client, freeze-client, unfreeze-client, add-operator,
    /// remove-operator, approvals, registry, member-address, view-timeouts, end-lease,
    /// add-application, add-grant, remove-grant, give-role, take-role, set-budget, deploy-contract,
    /// pause-contract, resume-contract, upgrade-application.
    kind: &'static str,
    key: Option<String>,
    /// The name of whatever the change concerns: a new client, a new operator, a member, a lease, an
    /// application or a role.
    name: Option<Bytes>,
    /// The new value, if the change affects a setting or a member's addresses. If the change adds a
    /// spare key for an operator, the field holds that operator's existing key. A budget is a
    /// number of bytes per day, or `unlimited`. For a contract, it is the hash of the module to run.
    value: Option<String>,
    /// The grant that the change adds or removes. Other changes lack this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    grant: Option<Grant>,
}

impl From<LedgerChange> for Change {
    fn from(change: LedgerChange) -> Self {
        let named = |kind, name| Self { kind, name: Some(Bytes::Text(name)), ..Self::default() };
        let granted = |kind, role, grant: Grant| Self { grant: Some(grant), ..named(kind, role) };
        let held = |kind, role, key: PublicKey| Self { key: Some(hex::encode(key.0)), ..named(kind, role) };
        match change {
            LedgerChange::Access(change) => change.into(),
            LedgerChange::AddApplication(name) => named("add-application", name),
            LedgerChange::UpgradeApplication(name) => named("upgrade-application", name),
            LedgerChange::AddGrant { role, grant } => granted("add-grant", role, grant.into()),
            LedgerChange::RemoveGrant { role, grant } => granted("remove-grant", role, grant.into()),
            LedgerChange::GiveRole { role, client } => held("give-role", role, client),
            LedgerChange::TakeRole { role, client } => held("take-role", role, client),
            LedgerChange::SetBudget { role, budget } => {
                let value = budget.limit().map_or_else(|| "unlimited".to_owned(), |bytes| bytes.to_string());
                Self { value: Some(value), ..named("set-budget", role) }
            }
            LedgerChange::Contract(ContractChange::Deploy { name, module, .. }) => {
                Self { value: Some(module.hash.to_string()), ..named("deploy-contract", name) }
            }
            LedgerChange::Contract(ContractChange::Pause { name }) => named("pause-contract", name),
            LedgerChange::Contract(ContractChange::Resume { name, hash }) => {
                Self { value: Some(hash.to_string()), ..named("resume-contract", name) }
            }
            _ => Self { kind: "unknown", ..Self::default() },
        }
    }
}

impl From<AccessChange> for Change {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(change: AccessChange) -> Self {
        let of = |kind, key: PublicKey| Self { kind, key: Some(hex::encode(key.0)), ..Self::default() };
        let named =
            |kind, named: NamedKey| Self { name: Some(Bytes::Text(named.name)), ..of(kind, named.key) };
        let set = |kind, value: String| Self { kind, value: Some(value), ..Self::default() };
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
                Self { kind: "end-lease", name: Some(name.into()), ..Self::default() }
            }
            _ => Self { kind: "unknown", ..Self::default() },
        }
    }
}

/// Counts `approvals` as the ledger does (A4).
pub(super) fn counted(state: &LedgerState, approvals: &[PublicKey]) -> usize {
    counted_approvals(approvals, |key| state.get(&StateKey::Operator(*key)).map(|_| state.person(*key))).len()
}

/// The first key of the person who owns the key `operator`.
fn person(page: &Page<'_>, operator: PublicKey) -> Result<PublicKey, Problem> {
    let leaf = page.leaf(&StateKey::OperatorRecord(operator).to_bytes())?;
    Ok(leaf.and_then(|leaf| OperatorRecord::from_bytes(&leaf).ok()).map_or(operator, |record| record.person))
}

fn operator_in(page: &Page<'_>, key: &[u8], name: &[u8]) -> Result<Option<Operator>, Problem> {
    let Ok(key) = key.try_into().map(PublicKey) else { return Ok(None) };
    let (name, person) = (String::from_utf8_lossy(name).into_owned(), hex::encode(person(page, key)?.0));
    Ok(Some(Operator { key: hex::encode(key.0), name, person }))
}

fn proposals(page: &Page<'_>) -> Result<Vec<Proposal>, Problem> {
    let mut proposals = Vec::new();
    for leaf in page.state.tree.leaves(&StateKey::ACCESS_PROPOSALS, &[]) {
        let (key, leaf) = page.checked(leaf)?;
        let pending =
            PendingChanges::from_bytes(&leaf).ok().filter(|pending| page.state.time <= pending.until);
        let Some(pending) = pending else { continue };
        let mut persons = BTreeMap::new();
        for key in &pending.approvals {
            if page.leaf(&StateKey::Operator(*key).to_bytes())?.is_some() {
                persons.insert(*key, person(page, *key)?);
            }
        }
        proposals.push(Proposal {
            id: hex::encode(&key[StateKey::ACCESS_PROPOSALS.len()..]),
            proposer: hex::encode(pending.proposer.0),
            approvals: pending.approvals.iter().map(|key| hex::encode(key.0)).collect(),
            approved: counted_approvals(&pending.approvals, |key| persons.get(key).copied()).len(),
            until_ms: pending.until.0,
            changes: pending.changes.into_iter().map(Change::from).collect(),
        });
    }
    Ok(proposals)
}

/// The operators, and the changes that they have proposed.
#[utoipa::path(
    get,
    path = "/v1/operators",
    params(RecordsOf),
    responses((status = 200, body = Operators), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn operators(
    State(service): State<Service>,
    Query(asked): Query<RecordsOf>,
) -> Result<Response, Problem> {
    let read = asked.paging("operators")?.answer(&service, |page| {
        let operators = page.scan(&StateKey::OPERATORS, KvScan::BYTES, operator_in)?;
        let changed = page.leaf(&StateKey::Approvals.to_bytes())?.and_then(|leaf| leaf[..].try_into().ok());
        let first = page.service.shared.trust.genesis().approvals.max(1);
        Ok(Operators {
            height: page.height(),
            approvals: changed.map_or(first, u16::from_be_bytes).into(),
            operators,
            next: page.next("/v1/operators"),
            proposals: if page.is_first() { proposals(page)? } else { Vec::new() },
        })
    });
    read.await
}
