//! `quorate version`: prints the version of this program.

use crate::context::Context;
use crate::schema::{Document, Schema};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) fn run(context: &Context) {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("QUORATE_COMMIT"));
    let document = VERSION.of(&Version {
        version,
        format: quorate_types::limits::STORE_FORMAT,
        commit,
        os: std::env::consts::OS,
        arch: std::env::consts::ARCH,
    });
    context.output.data(&document, || format!("quorate {version} (commit {commit})"));
}

#[derive(Serialize, ToSchema)]
struct Version {
    version: &'static str,
    format: u32,
    commit: &'static str,
    os: &'static str,
    arch: &'static str,
}

const VERSION: Document<Version> = Document::new("version");

pub(super) const DOCUMENTS: &[Schema] = &[VERSION.schema()];
