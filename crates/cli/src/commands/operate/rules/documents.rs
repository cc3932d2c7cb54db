//! The JSON of the rules, and of their raises.

use crate::schema::{Document, Hash};
use quorate_client::governance::Raised;
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(super) const RULES_APPROVAL: Document<Approvals> = Document::new("rules.approval");
pub(super) const RULES_APPROVE: Document<Approved> = Document::new("rules.approve");
pub(super) const RULES_PROPOSE: Document<Proposed> = Document::new("rules.propose");
pub(super) const RULES_RAISE: Document<Reached> = Document::new("rules.raise");
pub(super) const RULES_SHOW: Document<RulesShown> = Document::new("rules.show");

#[derive(Serialize, ToSchema)]
pub(super) struct RulesShown {
    pub(super) ledger: Hash,
    pub(super) rules: Vec<RulesEntry>,
    pub(super) unproven: &'static [&'static str],
}

#[derive(Serialize, ToSchema)]
pub(super) struct RulesEntry {
    pub(super) application: String,
    pub(super) active: u32,
    /// The newest version that each member knows.
    pub(super) known: BTreeMap<String, u32>,
    pub(super) can_be_raised: bool,
    /// What the next version changes, if this program knows it.
    #[schema(required)]
    pub(super) next: Option<&'static str>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Approvals {
    pub(super) ledger: Hash,
    pub(super) application: String,
    pub(super) version: u32,
    pub(super) until_ms: u64,
    pub(super) steps: Vec<ApprovedStep>,
    pub(super) approvals: usize,
    pub(super) approvals_needed: usize,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ApprovedStep {
    pub(super) version: u32,
    #[schema(required)]
    pub(super) summary: Option<&'static str>,
    pub(super) approvers: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Approved {
    #[serde(flatten)]
    pub(super) approvals: Approvals,
    /// The text to send on.
    pub(super) approval: String,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Reached {
    application: String,
    version: u32,
    height: u64,
    steps: Vec<TakenStep>,
}

#[derive(Serialize, ToSchema)]
struct TakenStep {
    version: u32,
    height: u64,
}

impl Reached {
    pub(super) fn of(raised: &Raised) -> Self {
        Self {
            application: raised.application.clone(),
            version: raised.version,
            height: raised.height,
            steps: raised.steps.iter().map(|&(version, height)| TakenStep { version, height }).collect(),
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Proposed {
    /// Null if nothing was left to raise.
    #[schema(required)]
    pub(super) proposal: Option<Hash>,
    pub(super) approvals_needed: usize,
    /// Null while the raise needs approvals.
    #[schema(required)]
    pub(super) effective_from: Option<u64>,
    #[serde(flatten)]
    pub(super) raise: RaiseState,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum RaiseState {
    Pending { application: String, version: u32, until_ms: u64, approvals: usize },
    Reached(Reached),
}
