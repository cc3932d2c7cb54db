//! The Python classes of roles, contracts and the changes that operators propose.

use crate::convert::{
    Any, FromPy, ToPy, argument, class, field, from_py, new, not_a, record, to_py, variants,
};
use crate::failure::Failure;
use crate::records::words;
use pyo3::prelude::*;
use quorate_client::{AccessSettings, ChangeProposal, ClientKey, ClientRights, OperatorKey};
use quorate_crypto::sha256;
use quorate_types::contracts::{ContractChange, ContractRecord, Module};
use quorate_types::roles::{
    Budget, Grant, KeyRange, LedgerChange, PendingChanges, Permission, Rights, Role, Verb,
};
use quorate_types::{AccessChange, KeyRecord, NamedKey, Operation, PublicKey, Seq};

exports!(encode_change, encode_grant, encode_module, module_of, contract_record, key_record, proposal, unchanged_role,
    parse_range, range_text, prefix_range, grants_of, permissions_of, may_execute, may_call;);

variants! { LedgerChange, "a change such as RemoveClient(key)":
    "AddClient" { name, key } => (Self::Access(AccessChange::AddClient(NamedKey { name, key }))),
    "RemoveClient" { key } => (Self::Access(AccessChange::RemoveClient(key))),
    "FreezeClient" { key } => (Self::Access(AccessChange::FreezeClient(key))),
    "UnfreezeClient" { key } => (Self::Access(AccessChange::UnfreezeClient(key))),
    "AddOperator" { name, key, spare_of } =>
        (Self::Access(AccessChange::AddOperator { operator: NamedKey { name, key }, spare_of })),
    "RemoveOperator" { key } => (Self::Access(AccessChange::RemoveOperator(key))),
    "SetApprovals" { number } => (Self::Access(AccessChange::SetApprovals(number))),
    "SetRegistry" { mode } => (Self::Access(AccessChange::SetRegistry(mode))),
    "SetMemberAddress" { member, peer, api } => (Self::Access(AccessChange::SetMemberAddress { member, peer, api })),
    "SetViewTimeouts" { first_ms, longest_ms } =>
        (Self::Access(AccessChange::SetViewTimeouts { first_ms, longest_ms })),
    "EndLease" { name } => (Self::Access(AccessChange::EndLease(name))),
    "AddApplication" { name } => (Self::AddApplication(name)),
    "UpgradeApplication" { name } => (Self::UpgradeApplication(name)),
    "AddGrant" { role, grant } => (Self::AddGrant { role, grant }),
    "RemoveGrant" { role, grant } => (Self::RemoveGrant { role, grant }),
    "GiveRole" { role, key } => (Self::GiveRole { role, client: key }),
    "TakeRole" { role, key } => (Self::TakeRole { role, client: key }),
    "SetBudget" { role, budget } => (Self::SetBudget { role, budget }),
    "DeployContract" { name, module, replaces } => (Self::Contract(ContractChange::Deploy { name, module, replaces })),
    "PauseContract" { name } => (Self::Contract(ContractChange::Pause { name })),
    "ResumeContract" { name, hash } => (Self::Contract(ContractChange::Resume { name, hash })),
}

record!(Module => "Module" { hash, bytes: size, parts });
record!(KeyRange => "KeyRange" { from: start, to: end });
to_py!(Role => "Role" { name, budget, grants });
to_py!(AccessSettings => "Settings" { height, registry, approvals, rules });
to_py!(ClientKey => "RegisteredClient" { key, name, record });
to_py!(OperatorKey => "Operator" { key, name, person });
words!(Verb { Read: "read", Write: "write", Append: "append", Lock: "lock", Call: "call" });

impl ToPy for Budget {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.limit().to_py(py)
    }
}

impl FromPy for Budget {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        Ok(from_py::<Option<u64>>(value)?.map_or(Self::UNLIMITED, Self))
    }
}

impl FromPy for Role {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        Ok(Self::new(field::<String>(value, "name")?, field(value, "budget")?, field(value, "grants")?))
    }
}

impl ToPy for Grant {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        new!(py, "Grant", self.app, self.range, self.rights.reads(), self.rights.writes())
    }
}

impl FromPy for Grant {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        if !value.is_instance(class!(value.py(), "Grant"))? {
            return Err(not_a("a Grant, which `allow` and `revoke` make of a Permission", value));
        }
        let rights = match (value.getattr("read")?.is_truthy()?, value.getattr("write")?.is_truthy()?) {
            (true, true) => Rights::ReadWrite,
            (true, false) => Rights::Read,
            (false, true) => Rights::Write,
            (false, false) => return Err(Failure::input("must allow reading, writing or both").into()),
        };
        Ok(Self { app: field(value, "app")?, range: field(value, "range")?, rights })
    }
}

impl ToPy for ChangeProposal {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        proposal_of(&self.id.to_py(py)?, &self.pending)
    }
}

fn proposal_of<'py>(id: &Any<'py>, pending: &PendingChanges) -> PyResult<Any<'py>> {
    let PendingChanges { proposer, until, approvals, changes } = pending;
    new!(id.py(), "AccessProposal", id, proposer, until, approvals, changes)
}

impl ToPy for ClientRights {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let (budget, used) =
            self.allowance.map_or((Budget::UNLIMITED, 0), |one| (one.budget, one.usage.bytes()));
        new!(py, "ClientRights", self.client, self.height, self.roles, budget, used)
    }
}

pub(crate) struct NamedContract(pub(crate) String, pub(crate) ContractRecord);

impl ToPy for NamedContract {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        new!(py, "ContractRecord", self.0, self.1.paused, self.1.deployed, self.1.module)
    }
}

/// The bytes of one change in the payload of a proposal.
fn encoded(change: LedgerChange) -> PyResult<Vec<u8>> {
    quorate_client::check_change(&change).map_err(Failure::from)?;
    Ok(LedgerChange::to_payload(&[change]).split_off(LedgerChange::to_payload(&[]).len()))
}

#[pyfunction]
fn encode_change(change: &Any<'_>) -> PyResult<Vec<u8>> {
    encoded(argument(change, "the change")?)
}

#[pyfunction]
fn encode_grant(grant: &Any<'_>) -> PyResult<Vec<u8>> {
    let grant: Grant = argument(grant, "the grant")?;
    encoded(LedgerChange::AddGrant { role: "default".to_owned(), grant: grant.clone() })?;
    Ok(grant.to_bytes())
}

#[pyfunction]
fn encode_module(module: &Any<'_>) -> PyResult<Vec<u8>> {
    let record =
        ContractRecord { paused: false, deployed: Seq::ZERO, module: argument(module, "the module")? };
    // A record begins with its kind, a flag and a height.
    Ok(record.to_bytes().split_off(10))
}

#[pyfunction]
fn module_of<'py>(py: Python<'py>, parts: Vec<Vec<u8>>) -> PyResult<Any<'py>> {
    let (whole, parts) = (parts.concat(), parts.iter().map(|part| sha256(part)).collect());
    Module { hash: sha256(&whole), bytes: whole.len().try_into()?, parts }.to_py(py)
}

#[pyfunction]
fn contract_record<'py>(py: Python<'py>, name: String, leaf: Vec<u8>) -> PyResult<Any<'py>> {
    ContractRecord::from_bytes(&leaf).ok().map(|record| NamedContract(name, record)).to_py(py)
}

#[pyfunction]
fn key_record<'py>(py: Python<'py>, leaf: Vec<u8>) -> PyResult<Any<'py>> {
    KeyRecord::from_bytes(&leaf).map_err(Failure::from)?.to_py(py)
}

#[pyfunction]
fn proposal<'py>(id: &Any<'py>, leaf: Vec<u8>) -> PyResult<Any<'py>> {
    proposal_of(id, &PendingChanges::from_bytes(&leaf).map_err(Failure::from)?)
}

#[pyfunction]
fn unchanged_role<'py>(py: Python<'py>, name: &str) -> PyResult<Any<'py>> {
    Role::unchanged(name).to_py(py)
}

#[pyfunction]
fn parse_range<'py>(text: &Any<'py>) -> PyResult<Any<'py>> {
    let words: String = argument(text, "a range")?;
    let range =
        KeyRange::parse(&words).map_err(|why| Failure::input(format!("{text:?} is not a range: {why}")));
    range?.to_py(text.py())
}

#[pyfunction]
fn range_text(range: &Any<'_>) -> PyResult<String> {
    Ok(from_py::<KeyRange>(range)?.to_string())
}

#[pyfunction]
fn prefix_range<'py>(py: Python<'py>, prefix: &[u8]) -> PyResult<Any<'py>> {
    KeyRange::prefix(prefix).to_py(py)
}

/// `None` if the verb, the range and the application make no permission.
#[pyfunction]
fn grants_of<'py>(of: &Any<'py>) -> PyResult<Any<'py>> {
    let permission =
        Permission { verb: field(of, "verb")?, range: field(of, "range")?, app: field(of, "app")? };
    permission.grants().to_py(of.py())
}

/// The verb, range and application of each permission, and the grants that are part of none.
#[pyfunction]
fn permissions_of<'py>(grants: &Any<'py>) -> PyResult<Any<'py>> {
    let (permissions, others) = Permission::of(&argument::<Vec<Grant>>(grants, "the grants")?);
    (Vec::from_iter(permissions.into_iter().map(|one| (one.verb, one.range, one.app))), others)
        .to_py(grants.py())
}

fn rights_in(roles: &Any<'_>) -> PyResult<ClientRights> {
    Ok(ClientRights::new(PublicKey([0; 32]), 0, from_py(roles)?))
}

#[pyfunction]
fn may_execute(roles: &Any<'_>, operation: &Any<'_>) -> PyResult<bool> {
    Ok(rights_in(roles)?.may_execute(&argument::<Operation>(operation, "the operation")?))
}

#[pyfunction]
fn may_call(roles: &Any<'_>, app: &Any<'_>) -> PyResult<bool> {
    let app: String = argument(app, "the application's name")?;
    Ok(rights_in(roles)?.may(&app, Rights::Write, &KeyRange::ALL))
}
