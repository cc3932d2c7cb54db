//! `quorate schema`: prints the JSON Schemas of the documents that commands write.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::{Catalogue, Document};
use quorate_types::ErrorCode;
use serde_json::json;

pub(super) fn run(context: &Context, documents: &Catalogue, name: Option<&str>) -> Result {
    match name {
        None => {
            let names = documents.names();
            let list = json!({ "schema": "quorate.schema.list.v1", "names": names });
            context.output.data(&list, || names.join("\n"));
        }
        Some(name) => {
            let found = documents.find(name).ok_or_else(|| {
                Failure::new(ErrorCode::NotFound)
                    .what(format!("there is no schema {name:?}"))
                    .why("each schema is named after its command, such as kv.get")
                    .fix("list all names: quorate schema")
            })?;
            crate::output::line(&format!("{found:#}"));
        }
    }
    Ok(())
}

pub(super) const DOCUMENTS: &[Document] = &[("schema.list", &[("names", "strings")], &[])];
