//! The JSON of `kv import` and `topic append --lines`.

use crate::schema::{Document, Hash, Schema};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Totals {
    pub(super) complete: bool,
    pub(super) dry_run: bool,
    /// The number of records that were written, or checked in a dry run.
    pub(super) count: u64,
    pub(super) notes: Vec<String>,
    /// Whether `resume_from` is a line, an entry or a part.
    pub(super) unit: &'static str,
    /// If the command has stopped early, the first line, entry or part that is not known to be written.
    #[schema(required)]
    pub(super) resume_from: Option<u64>,
    pub(super) in_doubt: Vec<InDoubt>,
    #[schema(required)]
    pub(super) first_height: Option<u64>,
    #[schema(required)]
    pub(super) last_height: Option<u64>,
    #[schema(required)]
    pub(super) last_txid: Option<Hash>,
}

/// Records that may still be written.
#[derive(Serialize, ToSchema)]
pub(super) struct InDoubt {
    pub(super) first: u64,
    pub(super) last: u64,
    #[schema(required)]
    pub(super) txid: Option<Hash>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Imported {
    #[serde(flatten)]
    pub(super) totals: Totals,
    /// How many keys were left out because their time has passed.
    pub(super) expired: u64,
    /// How many of the written records have the key of an earlier one.
    pub(super) repeated: u64,
}

pub(super) const KV_IMPORT: Document<Imported> = Document::new("kv.import");

#[derive(Serialize, ToSchema)]
pub(super) struct AppendedLines {
    #[serde(flatten)]
    pub(super) totals: Totals,
    pub(super) topic: Bytes,
    #[schema(required)]
    pub(super) first_index: Option<u64>,
    #[schema(required)]
    pub(super) last_index: Option<u64>,
}

pub(super) const TOPIC_APPEND_LINES: Document<AppendedLines> = Document::new("topic.append-lines");

pub(crate) const DOCUMENTS: &[Schema] = &[KV_IMPORT.schema(), TOPIC_APPEND_LINES.schema()];
