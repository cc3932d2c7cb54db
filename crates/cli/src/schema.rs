//! The documents that `-o json` writes, and their JSON Schemas. Each is a struct, from which both
//! derive. Its doc comments become descriptions in the schema. Each command lists its own documents.
//! Later versions of the program may add fields to a `v1` document, but never remove or change a field.

mod derive;
mod fields;
mod list;

pub(crate) use fields::{ALL_UNPROVEN, Hash, LeaseDocument, Sender, Time, Unproven, Written};
pub(crate) use list::ListDocument;

use serde::Serialize;
use serde_json::{Value, json};
use std::marker::PhantomData;
use utoipa::ToSchema;

/// A kind of document, whose fields are those of `T`.
pub(crate) struct Document<T> {
    name: &'static str,
    fields: PhantomData<fn(&T)>,
}

impl<T: Serialize + ToSchema> Document<T> {
    /// `name` is that of the command, such as `kv.get`.
    pub(crate) const fn new(name: &'static str) -> Self {
        Self { name, fields: PhantomData }
    }

    /// The JSON, with the field `schema`.
    pub(crate) fn of(&self, fields: &T) -> Value {
        named(self.name, json!(fields))
    }

    pub(crate) const fn schema(&self) -> Schema {
        Schema { name: self.name, derive: derive::schema::<T>, array: None, is_output: true }
    }

    /// The schema of a document to which [`extend`] may add the fields of `More`.
    pub(crate) const fn schema_with<More: ToSchema>(&self) -> Schema {
        Schema { derive: both::<T, More>, ..self.schema() }
    }
}

/// Adds the fields of `more` to a document whose type the caller cannot know.
pub(crate) fn extend(document: &mut Value, more: &impl Serialize) {
    if let (Value::Object(fields), Value::Object(more)) = (document, json!(more)) {
        fields.extend(more);
    }
}

/// The schema of an object with the fields of both types.
fn both<A: ToSchema, B: ToSchema>() -> Value {
    joined(derive::schema::<A>(), derive::schema::<B>())
}

/// Adds the fields of `more` to `schema`, which keeps its description.
fn joined(mut schema: Value, more: Value) -> Value {
    let description = schema["description"].take();
    schema = derive::merged([schema, more]);
    if description.is_string() {
        schema["description"] = description;
    }
    schema
}

fn named(name: &str, mut document: Value) -> Value {
    document["schema"] = full_name(name).into();
    document
}

fn full_name(name: &str) -> String {
    format!("quorate.{name}.v1")
}

/// Stands for a document in the list of a group of commands.
#[derive(Clone, Copy)]
pub(crate) struct Schema {
    name: &'static str,
    derive: Derive,
    /// The name of a list's array, and the schema of an entry.
    array: Option<(&'static str, Derive)>,
    is_output: bool,
}

type Derive = fn() -> Value;

impl Schema {
    /// The schema of a file that a command reads.
    pub(crate) const fn of_input<T: ToSchema>(name: &'static str) -> Self {
        Self { name, derive: derive::schema::<T>, array: None, is_output: false }
    }

    fn json(&self) -> Value {
        let mut schema = (self.derive)();
        if let Some((name, entry)) = self.array {
            let array = json!({ "type": "array", "items": entry() });
            schema = joined(schema, json!({ "required": [name], "properties": { name: array } }));
        }
        if self.is_output {
            let common = json!({
                "required": ["schema"],
                "properties": {
                    "schema": { "const": full_name(self.name) },
                    "unproven": {
                        "description": "the fields that are only a gateway's word; * stands for all",
                        "type": "array", "items": { "type": "string" },
                    },
                },
            });
            schema = joined(schema, common);
            schema["title"] = full_name(self.name).into();
        }
        schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        schema
    }
}

/// The schemas of all commands.
pub(crate) struct Catalogue(pub(crate) Vec<Schema>);

impl Catalogue {
    /// The names of all schemas, in alphabetical order.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.0.iter().map(|schema| schema.name).collect();
        names.sort_unstable();
        names
    }

    /// Looks up the schema called `name`. The prefix `quorate.` and the suffix `.v1` are optional.
    pub(crate) fn find(&self, name: &str) -> Option<Value> {
        let name = name.trim_start_matches("quorate.").trim_end_matches(".v1");
        self.0.iter().find(|schema| schema.name == name).map(Schema::json)
    }
}
