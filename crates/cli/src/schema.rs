//! Builds the JSON Schemas of all documents that `-o json` writes, and of the file that `tx submit`
//! reads. Each command lists its own documents; the fields that several commands share stand here.
//! Later versions of the program may add fields to a `v1` document, but never remove or change a
//! field.

use serde_json::{Map, Value, json};

/// Names and types of fields. A field whose name ends in `?` may be missing. [`fragment`] defines
/// the types.
pub(crate) type Fields = &'static [(&'static str, &'static str)];

/// The name and fields of a document. It has two lists of fields, so that it can combine a shared
/// list, such as `LIST`, with its own fields.
pub(crate) type Document = (&'static str, Fields, Fields);

/// The document that a command writes if it fails.
const ERROR: Document = (
    "error",
    &[("code", "string"), ("what", "string"), ("why", "string"), ("fix", "strings"), ("exit", "integer")],
    &[("txid?", "hash"), ("first_kept?", "integer")],
);

pub(crate) const WRITTEN: Fields = &[
    ("txid", "hash"),
    ("outcome", "string"),
    ("height", "integer"),
    ("index", "integer"),
    ("block_time", "time"),
    ("signers", "integers"),
    ("outputs", "objects"),
    ("output?", "bytes"),
    ("reason?", "string"),
    ("operation?", "integer"),
];
/// The access rights of a key as of a given block.
pub(crate) const RIGHTS: Fields = &[
    ("key", "string"),
    ("name", "any"),
    ("state", "string"),
    ("may_write", "boolean"),
    ("may_read", "boolean"),
    ("changed", "any"),
    ("ends", "any"),
    ("first", "any"),
    ("newest", "any"),
    ("registry", "string"),
    ("height", "integer"),
    ("block_time", "time"),
];
/// The client that signed a transaction, and that client's name. The name is null if the ledger
/// does not record one.
pub(crate) const SENDER: Fields = &[("sender?", "string"), ("sender_name?", "any")];
/// The fields of a list. `more` says whether the list continues. To continue a list of keys or
/// topics, the user passes `next` to `--after`. For topic entries and blocks, the option is
/// `--from`.
pub(crate) const LIST: Fields = &[
    ("height", "integer"),
    ("consistency", "string"),
    ("current", "boolean"),
    ("snapshot", "boolean"),
    ("first_height", "integer"),
    ("last_height", "integer"),
    ("more", "boolean"),
    ("next", "any"),
];

fn fragment(kind: &str) -> Value {
    match kind {
        "hash" => json!({ "type": "string", "pattern": "^[0-9a-f]{64}$" }),
        "time" => json!({ "type": "string", "format": "date-time" }),
        "bytes" => json!({
            "description": "text if it is UTF-8, else {\"hex\": ...}",
            "oneOf": [{ "type": "string" }, { "type": "object", "required": ["hex"] }],
        }),
        "integers" => json!({ "type": "array", "items": { "type": "integer" } }),
        "strings" => json!({ "type": "array", "items": { "type": "string" } }),
        "objects" => json!({ "type": "array", "items": { "type": "object" } }),
        "proof" => json!({ "type": ["object", "null"] }),
        "any" => json!(true),
        plain => json!({ "type": plain }),
    }
}

fn document_schema(name: &str, fields: impl Iterator<Item = &'static (&'static str, &'static str)>) -> Value {
    let mut properties = Map::new();
    let mut required = vec!["schema".to_owned()];
    properties.insert("schema".to_owned(), json!({ "const": format!("quorate.{name}.v1") }));
    for (field, kind) in fields {
        let optional = field.ends_with('?');
        let field = field.trim_end_matches('?').to_owned();
        if !optional {
            required.push(field.clone());
        }
        properties.insert(field, fragment(kind));
    }
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": format!("quorate.{name}.v1"),
        "type": "object",
        "properties": properties,
        "required": required,
    })
}

/// The schema of the file that `tx submit` reads.
fn transaction_schema() -> Value {
    let bytes = fragment("bytes");
    let operation = |name: &str, fields: &[&str]| {
        // A number may also be text, because many JSON libraries round large numbers.
        let count = |least| json!({ "type": ["integer", "string"], "minimum": least, "pattern": "^[0-9]+$" });
        let form = |field: &str| match field {
            "lasts-ms" => count(1),
            "fence" => count(0),
            "expect" => json!({ "oneOf": [bytes, { "type": "null" }] }),
            "holder" => json!({ "type": "string", "pattern": "^[0-9a-fA-F]{32}$" }),
            _ => bytes.clone(),
        };
        let properties: Map<String, Value> =
            fields.iter().map(|field| ((*field).to_owned(), form(field))).collect();
        json!({
            "type": "object", "additionalProperties": false, "required": [name],
            "properties": { name: { "type": "object", "additionalProperties": false, "properties": properties,
                "required": fields.iter().filter(|field| !["expect", "about"].contains(field)).collect::<Vec<_>>() } },
        })
    };
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "transaction file",
        "description": "the operations of one transaction: either all take effect or none. If a `cas` \
                        operation has no `expect` field, it succeeds only if the key is not set",
        "type": "object",
        "additionalProperties": false,
        "required": ["operations"],
        "properties": { "operations": { "type": "array", "items": { "oneOf": [
            operation("put", &["key", "value"]),
            operation("put-if-absent", &["key", "value"]),
            operation("get", &["key"]),
            operation("delete", &["key"]),
            operation("cas", &["key", "expect", "value"]),
            operation("append", &["topic", "entry"]),
            operation("acquire", &["name", "holder", "lasts-ms", "about"]),
            operation("release", &["name", "holder"]),
            operation("guard", &["name", "fence"]),
            operation("holds", &["name"]),
            operation("expire", &["key", "lasts-ms"]),
        ] } } },
    })
}

/// The names of all schemas, in alphabetical order. `documents` lists what the commands write.
pub(crate) fn names(documents: &[Document]) -> Vec<&'static str> {
    let mut names: Vec<&str> = documents.iter().chain([&ERROR]).map(|(name, ..)| *name).collect();
    names.push("transaction");
    names.sort_unstable();
    names
}

/// Looks up the schema called `name`. The prefix `quorate.` and the suffix `.v1` are optional.
pub(crate) fn find(documents: &[Document], name: &str) -> Option<Value> {
    let name = name.trim_start_matches("quorate.").trim_end_matches(".v1");
    if name == "transaction" {
        return Some(transaction_schema());
    }
    let (name, shared, own) = documents.iter().chain([&ERROR]).find(|(known, ..)| *known == name)?;
    Some(document_schema(name, shared.iter().chain(own.iter())))
}
