//! `quorate schema`: prints the JSON Schemas of the documents that commands write.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::{Catalogue, Document, Schema};
use quorate_types::ErrorCode;
use serde::Serialize;
use utoipa::ToSchema;

pub(super) fn run(context: &Context, documents: &Catalogue, name: Option<&str>) -> Result {
    match name {
        None => {
            let list = SchemaList { names: documents.names() };
            context.output.data(&SCHEMA_LIST.of(&list), || list.names.join("\n"));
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

#[derive(Serialize, ToSchema)]
struct SchemaList {
    names: Vec<&'static str>,
}

const SCHEMA_LIST: Document<SchemaList> = Document::new("schema.list");

pub(super) const DOCUMENTS: &[Schema] = &[SCHEMA_LIST.schema()];
