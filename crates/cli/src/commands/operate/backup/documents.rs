//! The JSON of `quorate backup` and `quorate node set-aside`.

use crate::schema::{Document, Hash};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct BackedUp {
    pub(super) backup: String,
    pub(super) ledger: Hash,
    pub(super) height: u64,
    pub(super) had: u64,
    pub(super) new: u64,
    pub(super) missing: u64,
    pub(super) checkpoint: u64,
    pub(super) epoch: u64,
    pub(super) header: Hash,
    pub(super) warnings: Vec<String>,
    pub(super) seconds: f64,
}

pub(super) const BACKUP_CREATE: Document<BackedUp> = Document::new("backup.create");

#[derive(Serialize, ToSchema)]
pub(super) struct Restored {
    pub(super) dir: String,
    pub(super) store: String,
    pub(super) height: u64,
    pub(super) warnings: Vec<String>,
}

pub(super) const BACKUP_RESTORE: Document<Restored> = Document::new("backup.restore");

#[derive(Serialize, ToSchema)]
pub(super) struct SetAside {
    pub(super) dir: String,
    /// Null if the directory had no files of a node.
    #[schema(required)]
    pub(super) folder: Option<String>,
}

pub(super) const NODE_SET_ASIDE: Document<SetAside> = Document::new("node.set-aside");
