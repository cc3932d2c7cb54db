//! The JSON that a command prints once it has proposed or approved a change.

use super::documents::{ChangeDocument, SeatDocument};
use crate::schema::{Document, Hash};
use quorate_types::TransactionId;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

pub(crate) const ACCESS_CHANGE: Document<AccessChanged> = Document::new("access.change");
pub(crate) const MEMBER_PROPOSE: Document<MembersChanged> = Document::new("member.propose");
pub(crate) const MEMBER_APPROVE: Document<MembersApproved> = Document::new("member.approve");
pub(crate) const PROPOSAL_APPROVE: Document<Approved> = Document::new("proposal.approve");

/// How far a change has come.
#[derive(Serialize, ToSchema)]
pub(crate) struct Progress {
    pub(crate) change: String,
    pub(crate) height: u64,
    /// Null once the change is decided.
    #[schema(required)]
    pub(crate) approvals: Option<usize>,
    pub(crate) approvals_needed: usize,
    /// The first block in which the change is in force. Null while it needs approvals.
    #[schema(required)]
    pub(crate) effective_from: Option<u64>,
}

impl Progress {
    /// The document of the proposal `id`, which changes no member.
    pub(crate) fn of_access(self, id: TransactionId, more: Option<More>) -> Value {
        let proposal = Hash::of(id);
        match more {
            Some(More::Approval(approval)) if approval.is_generic => {
                PROPOSAL_APPROVE.of(&Approved { proposal, progress: self, approval, members: None })
            }
            more => ACCESS_CHANGE.of(&AccessChanged { proposal: Some(proposal), progress: self, more }),
        }
    }

    /// The document of the proposal `id`, which changes the members. Its proposer has no `approval`.
    pub(crate) fn of_members(
        self,
        id: TransactionId,
        members: NewMembers,
        approval: Option<Approval>,
    ) -> Value {
        let (proposal, progress) = (Hash::of(id), self);
        match approval {
            Some(approval) if approval.is_generic => {
                PROPOSAL_APPROVE.of(&Approved { proposal, progress, approval, members: Some(members) })
            }
            Some(approval) => MEMBER_APPROVE
                .of(&MembersApproved { change: MembersChanged { proposal, progress, members }, approval }),
            None => MEMBER_PROPOSE.of(&MembersChanged { proposal, progress, members }),
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(crate) struct AccessChanged {
    /// Null if nothing was left to propose.
    #[schema(required)]
    pub(crate) proposal: Option<Hash>,
    #[serde(flatten)]
    pub(crate) progress: Progress,
    #[serde(flatten)]
    pub(crate) more: Option<More>,
}

/// The fields that only some commands add to `access.change`.
#[derive(Clone, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum More {
    Clients(AddedClients),
    Removal {
        /// The other keys of the operator whose key is removed.
        remaining_keys: Vec<String>,
    },
    Roles {
        warnings: Vec<String>,
    },
    Approval(Approval),
}

#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct AddedClients {
    /// How many clients are new.
    pub(crate) clients: usize,
    pub(crate) skipped: usize,
    /// The skipped clients that are frozen.
    pub(crate) frozen: Vec<String>,
    /// The skipped clients that are registered under a newer key.
    pub(crate) replaced: Vec<String>,
    pub(crate) skipped_lines: Vec<SkippedLine>,
    /// All proposals, if the clients do not fit into one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) proposals: Vec<Hash>,
    /// Why the new clients can do less than it seems.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct SkippedLine {
    pub(crate) line: usize,
    pub(crate) why: &'static str,
}

/// What the user has approved.
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct Approval {
    pub(crate) kind: &'static str,
    pub(crate) changes: Vec<ChangeDocument>,
    /// The command is `proposal approve`, which prints one document for all kinds.
    #[serde(skip)]
    pub(crate) is_generic: bool,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Approved {
    proposal: Hash,
    #[serde(flatten)]
    progress: Progress,
    #[serde(flatten)]
    approval: Approval,
    #[serde(flatten)]
    members: Option<NewMembers>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct NewMembers {
    pub(crate) arithmetic: String,
    #[schema(required)]
    pub(crate) joiner: Option<SeatDocument>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct MembersChanged {
    proposal: Hash,
    #[serde(flatten)]
    progress: Progress,
    #[serde(flatten)]
    members: NewMembers,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct MembersApproved {
    #[serde(flatten)]
    change: MembersChanged,
    #[serde(flatten)]
    approval: Approval,
}
