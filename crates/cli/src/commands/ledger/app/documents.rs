//! The JSON of `quorate app`.

use crate::commands::ledger::kv::Changed;
use crate::pages::{Source, Tail};
use crate::schema::{Document, ListDocument, Time, Unproven};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Pair {
    key: Bytes,
    value: Bytes,
}

impl Pair {
    pub(super) fn of(key: &[u8], value: &[u8]) -> Self {
        Self { key: Bytes::of(key), value: Bytes::of(value) }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Got {
    pub(super) application: String,
    #[serde(flatten)]
    pub(super) pair: Pair,
    pub(super) height: u64,
    pub(super) block_time: Time,
    pub(super) signers: usize,
}

pub(super) const APP_GET: Document<Got> = Document::new("app.get");

pub(super) const APP_WATCH: Document<Changed> = Document::new("app.watch");

#[derive(Serialize, ToSchema)]
pub(super) struct KeysHead {
    pub(super) application: String,
    #[serde(flatten)]
    pub(super) source: Source,
}

pub(super) const APP_KEYS: ListDocument<KeysHead, Pair, Tail> = ListDocument::new("app.keys", "entries");

#[derive(Serialize, ToSchema)]
pub(super) struct Applications {
    pub(super) height: u64,
    pub(super) applications: Vec<Application>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Application {
    pub(super) name: String,
    /// One of: genesis, added.
    pub(super) origin: &'static str,
}

pub(super) const APP_LIST: Document<Applications> = Document::new("app.list");
