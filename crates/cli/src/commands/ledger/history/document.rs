//! The JSON of `quorate history`.

use crate::schema::{Document, Hash, Sender, Time};
use quorate_api::json::Bytes;
use quorate_client::PastWrite;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Writes {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) key: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) topic: Option<Bytes>,
    pub(super) writes: Vec<WriteDocument>,
    /// The block, or the index of an entry, from which the history is complete.
    pub(super) complete_from: u64,
    /// To see earlier writes, pass this to `--before`.
    #[schema(required)]
    pub(super) next: Option<String>,
    pub(super) current: bool,
}

pub(super) const HISTORY: Document<Writes> = Document::new("history");

#[derive(Serialize, ToSchema)]
pub(super) struct WriteDocument {
    how: String,
    #[schema(required)]
    value: Option<Bytes>,
    height: u64,
    /// The position of the transaction in the block. Null for an expiry.
    #[schema(required)]
    index: Option<u32>,
    time: Time,
    txid: Hash,
    /// The index of a topic's entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    entry: Option<u64>,
    /// The file that `--receipts` has written.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    receipt: Option<String>,
    #[serde(flatten)]
    sender: Sender,
}

impl WriteDocument {
    pub(super) fn of(write: &PastWrite, sender: Sender, receipt: Option<String>) -> Self {
        Self {
            how: write.kind.to_string(),
            value: write.value.as_deref().map(Bytes::of),
            height: write.height,
            index: write.index,
            time: Time::of(write.time.0),
            txid: Hash::of(write.id),
            entry: write.entry,
            receipt,
            sender,
        }
    }
}
