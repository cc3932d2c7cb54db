//! The fields that the JSON documents of lists share.

use crate::schema::Unproven;
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

/// Where a list comes from, and what it guarantees.
#[derive(Serialize, ToSchema)]
pub(crate) struct Source {
    pub(crate) height: u64,
    pub(crate) consistency: &'static str,
    pub(crate) current: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(crate) unproven: Option<Unproven>,
}

/// What is known of a list only at its end.
#[derive(Serialize, ToSchema)]
pub(crate) struct Tail {
    /// Whether the whole list is the state after one block.
    pub(super) snapshot: bool,
    pub(super) first_height: u64,
    #[schema(required)]
    pub(super) last_height: Option<u64>,
    /// Whether the list continues.
    pub(super) more: bool,
    /// To continue the list, pass this to `--after`, or for the entries of a topic to `--from-index`.
    #[schema(required)]
    pub(super) next: Option<Next>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum Next {
    After(Bytes),
    From(u64),
}
