//! The JSON of a failure.

use crate::schema::{Document, Hash, Unproven};
use serde::Serialize;
use utoipa::ToSchema;

/// The document that a command writes if it fails.
#[derive(Serialize, ToSchema)]
pub(crate) struct Failed {
    pub(super) code: &'static str,
    pub(super) what: String,
    pub(super) why: String,
    pub(super) fix: Vec<String>,
    pub(super) exit: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) txid: Option<Hash>,
    /// If a block is pruned: the first block that a gateway still has.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) first_kept: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(super) unproven: Option<Unproven>,
}

pub(crate) const ERROR: Document<Failed> = Document::new("error");
