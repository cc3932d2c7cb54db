//! The JSON of the members, and of what their nodes sign.

use crate::governance::documents::{ProposalEntry, SeatDocument};
use crate::schema::{Document, Hash, Unproven};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const MEMBER_LIST: Document<MemberList> = Document::new("member.list");
pub(super) const MEMBER_PROMOTE: Document<Promoted> = Document::new("member.promote");
pub(super) const MEMBER_READY: Document<Readiness> = Document::new("member.ready");
pub(super) const MEMBER_REQUEST: Document<Requested> = Document::new("member.request");

#[derive(Serialize, ToSchema)]
pub(super) struct MemberList {
    pub(super) epoch: u64,
    pub(super) height: u64,
    pub(super) faults: u16,
    pub(super) arithmetic: String,
    pub(super) approvals_needed: u16,
    pub(super) members: Vec<SeatDocument>,
    /// The last block of this epoch, once a change of members is decided.
    #[schema(required)]
    pub(super) epoch_ends_after: Option<u64>,
    /// One of: proof, agreement.
    pub(super) evidence: &'static str,
    pub(super) proposals: Vec<ProposalEntry>,
    /// The proposals that change no member.
    pub(super) other_proposals: Vec<Hash>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Promoted {
    pub(super) primary: String,
    pub(super) epoch: u64,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Readiness {
    pub(super) ready: String,
    pub(super) height: u64,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Requested {
    pub(super) request: String,
    pub(super) name: String,
    pub(super) vote: String,
}
