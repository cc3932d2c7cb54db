//! The JSON of proposals. A field with two `Option`s may be missing, or null.

use crate::schema::{Document, LeaseDocument, Unproven};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

/// The value of `unproven` if too few members could sign a list: its items are proven, but one may be missing.
pub(crate) const COMPLETENESS: &[&str] = &["completeness"];

/// The proposals that wait for approvals.
#[derive(Serialize, ToSchema)]
pub(crate) struct ProposalList {
    pub(crate) height: u64,
    pub(crate) approvals_needed: u16,
    pub(crate) proposals: Vec<ProposalEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(crate) unproven: Option<Unproven>,
}

pub(crate) const PROPOSAL_LIST: Document<ProposalList> = Document::new("proposal.list");

/// A proposal, all that it changes, and what became of it.
#[derive(Serialize, ToSchema)]
pub(crate) struct ProposalShown {
    #[serde(flatten)]
    pub(crate) summary: Summary,
    pub(crate) state: &'static str,
    pub(crate) height: u64,
    pub(crate) changes: Vec<ChangeDocument>,
    pub(crate) obstacles: Vec<String>,
    #[schema(required)]
    pub(crate) needs_your_approval: Option<bool>,
    pub(crate) in_force: bool,
    #[schema(required)]
    pub(crate) effective_from: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(crate) unproven: Option<Unproven>,
}

pub(crate) const PROPOSAL_SHOW: Document<ProposalShown> = Document::new("proposal.show");

/// A proposal that its proposer has taken back.
#[derive(Serialize, ToSchema)]
pub(crate) struct Withdrawn {
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub(crate) proposal: String,
    pub(crate) height: u64,
    pub(crate) change: String,
}

pub(crate) const PROPOSAL_WITHDRAW: Document<Withdrawn> = Document::new("proposal.withdraw");
pub(crate) const MEMBER_WITHDRAW: Document<Withdrawn> = Document::new("member.withdraw");

/// Who has proposed a change, and who has approved it.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct Summary {
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub(crate) id: String,
    pub(crate) kind: &'static str,
    pub(crate) change: String,
    pub(crate) proposer: String,
    #[schema(required)]
    pub(crate) proposer_name: Option<String>,
    pub(crate) approvals: usize,
    pub(crate) approvals_needed: u16,
    pub(crate) approvers: Vec<Voter>,
    pub(crate) not_approved: Vec<Voter>,
    pub(crate) stuck: bool,
    #[schema(format = DateTime)]
    pub(crate) until: String,
    pub(crate) until_ms: u64,
}

/// An operator's key. If it has approved, `counts` is false once the key is removed.
#[derive(Serialize, ToSchema)]
pub(crate) struct Voter {
    #[schema(required)]
    pub(crate) name: Option<String>,
    pub(crate) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) counts: Option<bool>,
}

/// A proposal in a list. The lists of proposals, operators and members each add their own fields.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct ProposalEntry {
    #[serde(flatten)]
    pub(crate) summary: Summary,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<bool>)]
    pub(crate) needs_your_approval: Option<Option<bool>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) changes: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(crate) remove: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(crate) add: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) faults: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<SeatDocument>)]
    pub(crate) joiner: Option<Option<SeatDocument>>,
}

/// One change of a proposal. Its `action` decides which other fields it has.
#[derive(Clone, Default, Serialize, ToSchema)]
pub(crate) struct ChangeDocument {
    pub(crate) action: &'static str,
    pub(crate) text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Setting>)]
    pub(crate) before: Option<Option<Setting>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Setting>)]
    pub(crate) after: Option<Option<Setting>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Bytes>)]
    pub(crate) name: Option<Option<Bytes>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(crate) spare_of: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) operators_afterwards: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) application: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(crate) summary: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(crate) remove: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<SeatDocument>)]
    pub(crate) joiner: Option<Option<SeatDocument>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<SeatDocument>)]
    pub(crate) leaver: Option<Option<SeatDocument>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) faults: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) grant: Option<GrantDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) contract: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(crate) replaces: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) undoes: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warnings: Option<Vec<String>>,
}

impl ChangeDocument {
    pub(crate) fn new(action: &'static str) -> Self {
        Self { action, ..Self::default() }
    }

    /// Adds the `key` that the change concerns, and the name of its owner.
    pub(crate) fn about(self, name: Option<&str>, key: &quorate_types::PublicKey) -> Self {
        let name = name.map(|name| Bytes::Text(name.to_owned()));
        Self { name: Some(name), key: Some(quorate_crypto::public_key_to_text(key)), ..self }
    }
}

/// A value before or after a change.
#[derive(Clone, PartialEq, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum Setting {
    Number(u64),
    Word(&'static str),
    Lease(LeaseDocument),
    Quorum { faults: u16, arithmetic: String },
    Members { faults: u16, arithmetic: String, members: Vec<String> },
    Timeouts { view_timeout_ms: u64, view_timeout_max_ms: u64 },
    Addresses { peer: Option<String>, api: Option<String> },
}

/// The keys and addresses of a member.
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct SeatDocument {
    pub(crate) name: String,
    pub(crate) vote: String,
    pub(crate) transport: String,
    #[schema(required)]
    pub(crate) store: Option<String>,
    pub(crate) peer: String,
    pub(crate) api: String,
}

/// What a role may do.
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct GrantDocument {
    #[schema(required)]
    pub(crate) verb: Option<&'static str>,
    #[schema(required)]
    pub(crate) application: Option<String>,
    #[schema(required)]
    pub(crate) range: Option<String>,
    pub(crate) read: bool,
    pub(crate) write: bool,
    pub(crate) text: String,
}
