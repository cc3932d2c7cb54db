//! The JSON of clients and operators.

use crate::commands::operate::role::show::ClientRoles;
use crate::governance::Rights;
use crate::governance::documents::ProposalEntry;
use crate::schema::{Document, Time, Unproven};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const CLIENT_LIST: Document<ClientList> = Document::new("client.list");
pub(super) const CLIENT_ROTATE: Document<Rotated> = Document::new("client.rotate");
pub(super) const CLIENT_SHOW: Document<ClientShown> = Document::new("client.show");
pub(super) const OPERATOR_LIST: Document<OperatorList> = Document::new("operator.list");

#[derive(Serialize, ToSchema)]
pub(super) struct ClientList {
    pub(super) height: u64,
    pub(super) registry: &'static str,
    pub(super) clients: Vec<ClientEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ClientEntry {
    pub(super) name: String,
    pub(super) key: String,
    pub(super) state: &'static str,
    /// The last block that changed the key's state.
    #[schema(required)]
    pub(super) changed: Option<u64>,
    /// When a replaced key expires.
    #[schema(required)]
    pub(super) ends: Option<Time>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Rotated {
    pub(super) key: String,
    pub(super) height: u64,
    pub(super) replaced: String,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ClientShown {
    #[serde(flatten)]
    pub(super) rights: Rights,
    pub(super) signers: Vec<u16>,
    #[serde(flatten)]
    pub(super) roles: Option<ClientRoles>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct OperatorList {
    pub(super) height: u64,
    pub(super) approvals_needed: u16,
    pub(super) registry: &'static str,
    pub(super) view_timeout_ms: u64,
    pub(super) view_timeout_max_ms: u64,
    pub(super) operators: Vec<OperatorEntry>,
    pub(super) proposals: Vec<ProposalEntry>,
    /// The proposals that change the members or raise the rules.
    pub(super) other_proposals: Vec<ProposalEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct OperatorEntry {
    pub(super) name: String,
    pub(super) key: String,
    /// The first key of the person who holds this one.
    pub(super) person: String,
    /// That person's name, if this is a spare key.
    #[schema(required)]
    pub(super) spare_of: Option<String>,
}
