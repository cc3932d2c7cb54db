//! The JSON of `quorate kv`.

use crate::commands::ledger::sealing::{SealedBy, Sealing};
use crate::pages::{Source, Tail};
use crate::schema::{Document, Hash, ListDocument, Sender, Time, Written};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const KV_CAS: Document<Written> = Document::new("kv.cas");
pub(super) const KV_DELETE: Document<Written> = Document::new("kv.delete");
pub(super) const KV_PUT: Document<Written> = Document::new("kv.put");

#[derive(Serialize, ToSchema)]
pub(super) struct DeletedPrefix {
    pub(super) prefix: Bytes,
    pub(super) dry_run: bool,
    /// The number of keys that were removed, or found in a dry run.
    pub(super) count: u64,
    #[schema(required)]
    pub(super) last_height: Option<u64>,
}

pub(super) const KV_DELETE_PREFIX: Document<DeletedPrefix> = Document::new("kv.delete-prefix");

#[derive(Serialize, ToSchema)]
pub(super) struct Got {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    pub(super) revision: String,
    pub(super) height: u64,
    pub(super) block_time: Time,
    pub(super) consistency: &'static str,
    #[schema(required)]
    pub(super) proof: Option<Proof>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) sealed: Option<SealedBy>,
    pub(super) unproven: &'static [&'static str],
}

#[derive(Serialize, ToSchema)]
pub(super) struct Proof {
    /// One of: receipt, state, statement.
    pub(super) kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) txid: Option<Hash>,
    pub(super) signers: usize,
}

pub(super) const KV_GET: Document<Got> = Document::new("kv.get");

#[derive(Serialize, ToSchema)]
pub(super) struct ListedKey {
    pub(super) key: Bytes,
    /// Missing with `--keys-only`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) value: Option<Bytes>,
    pub(super) revision: String,
    #[schema(required)]
    pub(super) expires: Option<Time>,
}

pub(super) const KV_LIST: ListDocument<Source, ListedKey, Tail> = ListDocument::new("kv.list", "entries");

#[derive(Serialize, ToSchema)]
pub(crate) struct Changed {
    /// One of: put, delete, expire, unopened.
    pub(super) event: &'static str,
    pub(super) key: Bytes,
    #[schema(required)]
    pub(super) value: Option<Bytes>,
    #[schema(required)]
    pub(super) revision: Option<String>,
    pub(super) height: u64,
    #[schema(required)]
    pub(super) txid: Option<Hash>,
    #[serde(flatten)]
    pub(super) sender: Option<Sender>,
    #[serde(flatten)]
    pub(super) sealing: Sealing,
}

pub(super) const KV_WATCH: Document<Changed> = Document::new("kv.watch");
