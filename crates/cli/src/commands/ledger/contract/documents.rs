//! The JSON of contracts and their calls.

use crate::schema::{Document, Hash, Sender, Unproven, Written};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct NewProject {
    pub(super) name: String,
    pub(super) files: Vec<String>,
}

pub(super) const CONTRACT_NEW: Document<NewProject> = Document::new("contract.new");

#[derive(Serialize, ToSchema)]
pub(super) struct BuiltModule {
    pub(super) hash: Hash,
    pub(super) bytes: usize,
    pub(super) file: String,
    pub(super) compiler: String,
}

pub(super) const CONTRACT_BUILD: Document<BuiltModule> = Document::new("contract.build");

#[derive(Serialize, ToSchema)]
pub(super) struct Tested {
    pub(super) calls: Vec<TestedCall>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct TestedCall {
    pub(super) test: String,
    pub(super) payload: Bytes,
    pub(super) outcome: &'static str,
    pub(super) fuel: u64,
}

pub(super) const CONTRACT_TEST: Document<Tested> = Document::new("contract.test");

pub(super) const CONTRACT_CALL: Document<Written> = Document::new("contract.call");

/// What a call would return.
#[derive(Serialize, ToSchema)]
pub(super) struct Answer {
    pub(super) output: Bytes,
    pub(super) height: u64,
    #[serde(flatten)]
    pub(super) source: Source,
}

#[derive(Serialize, ToSchema)]
#[serde(tag = "consistency", rename_all = "lowercase")]
pub(super) enum Source {
    Agreed,
    Local { endpoint: String, fuel: u64, unproven: &'static [&'static str] },
}

pub(super) const CONTRACT_QUERY: Document<Answer> = Document::new("contract.query");

#[derive(Serialize, ToSchema)]
pub(super) struct WatchedCall {
    pub(super) txid: Hash,
    pub(super) height: u64,
    pub(super) index: u32,
    pub(super) outcome: &'static str,
    pub(super) payload: Bytes,
    pub(super) output: Bytes,
    #[serde(flatten)]
    pub(super) sender: Sender,
}

pub(super) const CONTRACT_WATCH: Document<WatchedCall> = Document::new("contract.watch");

#[derive(Serialize, ToSchema)]
pub(super) struct Pruned {
    /// How many parts of modules were removed.
    pub(super) parts: u64,
}

pub(super) const CONTRACT_PRUNE: Document<Pruned> = Document::new("contract.prune");

#[derive(Serialize, ToSchema)]
pub(super) struct ContractDocument {
    pub(super) name: String,
    pub(super) hash: Hash,
    pub(super) bytes: u32,
    /// The block in which the module was deployed.
    pub(super) deployed: u64,
    pub(super) paused: bool,
}

pub(super) const CONTRACT_SHOW: Document<ContractDocument> = Document::new("contract.show");

#[derive(Serialize, ToSchema)]
pub(super) struct ContractList {
    pub(super) height: u64,
    pub(super) contracts: Vec<ContractDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

pub(super) const CONTRACT_LIST: Document<ContractList> = Document::new("contract.list");
