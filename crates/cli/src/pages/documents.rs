//! The fields that the JSON documents of lists share.

use crate::schema::Unproven;
use quorate_api::json::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

/// Where a list comes from, and what it guarantees.
#[derive(Serialize, ToSchema)]
pub(crate) struct Source {
    /// The list is the state after this block.
    pub(crate) height: u64,
    pub(crate) consistency: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(crate) unproven: Option<Unproven>,
}

/// What is known of a list only at its end.
#[derive(Serialize, ToSchema)]
pub(crate) struct Tail {
    /// Whether the list continues.
    more: bool,
    /// To continue the list, pass this to `--after`, and `height` to `--at`. For the entries of a topic, pass it to
    /// `--from-index`.
    #[schema(required)]
    next: Option<Next>,
}

impl Tail {
    pub(crate) fn of(next: Option<Next>) -> Self {
        Self { more: next.is_some(), next }
    }
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum Next {
    After(Bytes),
    From(u64),
}
