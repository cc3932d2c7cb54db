//! The JSON of `quorate lease show`.

use crate::schema::{Document, LeaseDocument, Sender};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct LeaseShown {
    pub(super) name: String,
    #[serde(flatten)]
    pub(super) lease: LeaseDocument,
    #[serde(flatten)]
    pub(super) sender: Sender,
}

pub(super) const LEASE_SHOW: Document<LeaseShown> = Document::new("lease.show");
