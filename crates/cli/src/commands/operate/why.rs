//! `quorate why`: prints the diagnosis of a stalled or degraded ledger.

use crate::context::Context;
use crate::diagnosis::causes::diagnose;
use crate::failure::Result;
use crate::schema::Document;

pub(crate) async fn run(context: &Context) -> Result<u8> {
    let diagnosis = diagnose(context).await?;
    context.output.lines(&diagnosis.document, &diagnosis.lines);
    Ok(diagnosis.exit)
}

pub(super) const DOCUMENTS: &[Document] = &[(
    "why",
    &[
        ("ledger", "hash"),
        ("commits", "string"),
        ("verdict", "string"),
        ("present", "integer"),
        ("arithmetic", "string"),
        ("findings", "objects"),
    ],
    &[("not_seen?", "strings"), ("pair?", "any")],
)];
