//! Builds the JSON Schemas of all documents that `-o json` writes, and of the file that `tx submit`
//! reads. Each command lists its own documents; the fields that several commands share stand here.
//! Later versions of the program may add fields to a `v1` document, but never remove or change a
//! field. A new document is a struct that implements [`Typed`]; the others have tables of [`Fields`].

mod kinds;
mod typed;

use serde_json::{Map, Value, json};
pub(crate) use typed::{ALL_UNPROVEN, Derived, Typed};

/// Names and types of fields. A field whose name ends in `?` may be missing. [`kinds`] defines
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
    ("outputs", "[output]"),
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
    ("last_height", "integer|null"),
    ("more", "boolean"),
    ("next", "bytes|integer|null"),
];

/// The schema of the file that `tx submit` reads.
fn transaction_schema() -> Value {
    let bytes = kinds::schema("bytes", &|_| None);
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

/// The documents that the commands write.
pub(crate) struct Catalogue {
    pub(crate) tables: Vec<Document>,
    pub(crate) derived: Vec<Derived>,
}

impl Catalogue {
    /// The names of all schemas, in alphabetical order.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        let mut names = vec![ERROR.0, "transaction"];
        names.extend(self.tables.iter().map(|(name, ..)| *name));
        names.extend(self.derived.iter().map(|derived| derived.name));
        names.sort_unstable();
        names
    }

    /// Looks up the schema called `name`. The prefix `quorate.` and the suffix `.v1` are optional.
    pub(crate) fn find(&self, name: &str) -> Option<Value> {
        let name = name.trim_start_matches("quorate.").trim_end_matches(".v1");
        if name == "transaction" {
            return Some(transaction_schema());
        }
        let derived = self.derived.iter().find(|derived| derived.name == name);
        let mut schema = derived.map(|derived| (derived.schemas)().0).or_else(|| self.of_table(name))?;
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        schema["required"] = std::iter::once(json!("schema")).chain(required).collect();
        schema["properties"]["schema"] = json!({ "const": typed::full_name(name) });
        schema["properties"]["unproven"] = json!({
            "description": "the fields that are only a gateway's word; * stands for all",
            "type": "array", "items": { "type": "string" },
        });
        schema["title"] = typed::full_name(name).into();
        schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        Some(schema)
    }

    fn of_table(&self, name: &str) -> Option<Value> {
        let (_, shared, own) = self.tables.iter().chain([&ERROR]).find(|(known, ..)| *known == name)?;
        let of_struct =
            |name: &str| self.derived.iter().find_map(|derived| (derived.schemas)().1.remove(name));
        let lookup = |name: &str| self.of_table(name).or_else(|| of_struct(name));
        let fields = shared.iter().chain(*own);
        Some(kinds::object(fields.map(|(field, kind)| (*field, kinds::schema(kind, &lookup)))))
    }
}
