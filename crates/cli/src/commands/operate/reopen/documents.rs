//! The JSON of `quorate reopen`.

use crate::schema::{Document, Hash, Time};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

/// The end of the old ledger, and the opening of the new one.
#[derive(Serialize, ToSchema)]
pub(super) struct Reopening {
    pub(super) old_ledger: Hash,
    pub(super) end_height: u64,
    pub(super) end_time: Time,
    pub(super) end_header: Hash,
    #[schema(required)]
    pub(super) certified: Option<CertifiedBlocks>,
    pub(super) later: Vec<LaterTransaction>,
    pub(super) lossless: bool,
    pub(super) losses: Vec<String>,
    pub(super) undone: Vec<String>,
    pub(super) counted: Vec<String>,
    pub(super) incomplete_topics: Vec<IncompleteTopic>,
    pub(super) name: String,
    pub(super) ledger: Hash,
    pub(super) clone: bool,
    pub(super) created: Time,
    pub(super) opening_height: u64,
    pub(super) opening_header: Hash,
    pub(super) state_root: Hash,
    pub(super) members: Vec<NewMember>,
    pub(super) operators: Vec<NewOperator>,
    pub(super) warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct CertifiedBlocks {
    pub(super) height: u64,
    pub(super) source: String,
    pub(super) first_height: u64,
    pub(super) since: Time,
}

/// A transaction that no archive has a receipt for.
#[derive(Serialize, ToSchema)]
pub(super) struct LaterTransaction {
    pub(super) height: u64,
    pub(super) index: usize,
    pub(super) txid: Hash,
    pub(super) outcome: &'static str,
    #[schema(required)]
    pub(super) reason: Option<&'static str>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct IncompleteTopic {
    pub(super) topic: Bytes,
    pub(super) length: u64,
    pub(super) held: u64,
}

#[derive(Serialize, ToSchema)]
pub(super) struct NewMember {
    pub(super) name: String,
    pub(super) vote: String,
    pub(super) peer: String,
    pub(super) api: String,
}

#[derive(Serialize, ToSchema)]
pub(super) struct NewOperator {
    pub(super) name: String,
    pub(super) key: String,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Opened {
    #[serde(flatten)]
    pub(super) report: Reopening,
    pub(super) sealed: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Created {
    #[serde(flatten)]
    pub(crate) opened: Opened,
    pub(super) out: String,
    pub(super) genesis: String,
    pub(super) existed: bool,
    pub(crate) next: Vec<String>,
}

pub(super) const REOPEN_ALL: Document<Created> = Document::new("reopen.all");

#[derive(Serialize, ToSchema)]
pub(super) struct Planned {
    #[serde(flatten)]
    pub(super) report: Reopening,
    pub(super) file: String,
}

pub(super) const REOPEN_PLAN: Document<Planned> = Document::new("reopen.plan");

#[derive(Serialize, ToSchema)]
pub(super) struct Sealed {
    pub(super) dir: String,
    pub(super) node: String,
    pub(super) store: String,
    pub(super) successors: Vec<Hash>,
}

pub(super) const REOPEN_SEAL: Document<Sealed> = Document::new("reopen.seal");

#[derive(Serialize, ToSchema)]
pub(super) struct Signed {
    #[serde(flatten)]
    pub(super) report: Reopening,
    pub(super) signed_by: Vec<String>,
    pub(super) needed: usize,
    pub(super) finished: bool,
    #[schema(required)]
    pub(super) genesis: Option<String>,
}

pub(super) const REOPEN_SIGN: Document<Signed> = Document::new("reopen.sign");
