//! The JSON of `quorate topic`.

use crate::commands::ledger::sealing::Sealing;
use crate::pages::{Source, Tail};
use crate::schema::{Document, Hash, ListDocument, Sender, Unproven, Written};
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const TOPIC_APPEND: Document<Written> = Document::new("topic.append");

#[derive(Serialize, ToSchema)]
pub(super) struct ListedTopic {
    pub(super) topic: Bytes,
    pub(super) length: u64,
    pub(super) running_hash: String,
}

pub(super) const TOPIC_LIST: ListDocument<Source, ListedTopic, Tail> =
    ListDocument::new("topic.list", "topics");

#[derive(Serialize, ToSchema)]
pub(super) struct ReadHead {
    pub(super) topic: Bytes,
    /// To list only later entries, pass this to `--since`. Present if the list is proven, and goes to the
    /// end of the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) leaf: Option<String>,
    #[serde(flatten)]
    pub(super) source: Source,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ReadEntry {
    pub(super) index: u64,
    #[schema(required)]
    pub(super) entry: Option<Bytes>,
    pub(super) txid: String,
    pub(super) height: u64,
    #[serde(flatten)]
    pub(super) sealing: Sealing,
    #[serde(flatten)]
    pub(super) sender: Option<Sender>,
    // This must follow `sender`, whose field of the same name it replaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

pub(super) const TOPIC_READ: ListDocument<ReadHead, ReadEntry, Tail> =
    ListDocument::new("topic.read", "entries");

#[derive(Serialize, ToSchema)]
pub(super) struct WatchedEntry {
    pub(super) topic: Bytes,
    pub(super) index: u64,
    #[schema(required)]
    pub(super) entry: Option<Bytes>,
    pub(super) txid: Hash,
    pub(super) height: u64,
    #[serde(flatten)]
    pub(super) sealing: Sealing,
    #[serde(flatten)]
    pub(super) sender: Option<Sender>,
}

pub(super) const TOPIC_WATCH: Document<WatchedEntry> = Document::new("topic.watch");
