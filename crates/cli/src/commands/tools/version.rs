//! `quorate version`: prints the version of this program.

use crate::context::Context;
use crate::schema::Document;
use serde_json::json;

pub(super) fn run(context: &Context) {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("QUORATE_COMMIT"));
    let document = json!({
        "schema": "quorate.version.v1", "version": version, "format": quorate_types::limits::STORE_FORMAT,
        "mutants": quorate_types::mutants::BUILT_IN, "commit": commit,
        "os": std::env::consts::OS, "arch": std::env::consts::ARCH,
    });
    context.output.data(&document, || format!("quorate {version} (commit {commit})"));
}

pub(super) const DOCUMENTS: &[Document] = &[(
    "version",
    &[
        ("version", "string"),
        ("format", "integer"),
        ("os", "string"),
        ("arch", "string"),
        ("mutants", "boolean"),
        ("commit", "string"),
    ],
    &[],
)];
