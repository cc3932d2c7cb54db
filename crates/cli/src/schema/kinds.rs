//! Turns the type of a field, as the tables of fields write it, into a JSON Schema.
//!
//! A type is a name such as `hash`, a list `[TYPE]`, an object `{a: TYPE, b?: TYPE}`, or a choice
//! `TYPE|TYPE`. A field with `?` may be missing, and the field `*` stands for any name. A name may also
//! be that of another table, such as `block.show`, or of a struct in a typed document.

use serde_json::{Value, json};

/// The types that several documents share.
const SHARED: &[(&str, &str)] = &[
    ("integers", "[integer]"),
    ("strings", "[string]"),
    ("named-key", "{name: any, key: string}"),
    ("lease", "LeaseDocument"),
    ("seat", "{name: string, vote: string, transport?: string, store?: any, peer: string, api: string}"),
    ("role", "{name: string, budget: integer|null, grants: [GrantDocument]}"),
    (
        "output",
        "{done?: {existed: boolean}, value?: bytes|null, revision?: string, appended?: {index: integer},
          lease?: lease|null}",
    ),
    (
        "operation",
        "{put: {key: bytes, value: bytes}} | {put-if-absent: {key: bytes, value: bytes}}
         | {get: {key: bytes}} | {delete: {key: bytes}} | {expire: {key: bytes, lasts-ms: integer}}
         | {cas: {key: bytes, expect: bytes|null, value: bytes}} | {append: {topic: bytes, entry: bytes}}
         | {acquire: {name: bytes, holder: string, lasts-ms: integer, about: bytes}}
         | {release: {name: bytes, holder: string}} | {guard: {name: bytes, fence: string}}
         | {holds: {name: bytes}}
         | {revision: string, made_revision: any, puts: [{key: bytes, value: bytes|null, pieces?: [string]}], text: string}",
    ),
];

/// Returns the schema of a table or a struct, given its name.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<Value>;

/// The schema of the type `kind`. Panics if that is malformed.
pub(super) fn schema(kind: &str, lookup: Lookup<'_>) -> Value {
    let text: String = kind.split_whitespace().collect();
    let mut parser = Parser { rest: &text, lookup };
    let schema = parser.choice();
    assert!(parser.rest.is_empty(), "malformed type: {kind}");
    schema
}

/// The schema of an object with `fields`.
pub(super) fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
    let (mut object, mut required) = (json!({ "type": "object" }), Vec::new());
    for (field, schema) in fields {
        match field.strip_suffix('?') {
            _ if field == "*" => object["additionalProperties"] = schema,
            Some(optional) => object["properties"][optional] = schema,
            None => {
                object["properties"][field] = schema;
                required.push(field);
            }
        }
    }
    object["required"] = required.into();
    object
}

struct Parser<'a> {
    rest: &'a str,
    lookup: Lookup<'a>,
}

impl<'a> Parser<'a> {
    fn skips(&mut self, sign: char) -> bool {
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn require(&mut self, sign: char) {
        assert!(self.skips(sign), "a type lacks {sign} before {:?}", self.rest);
    }

    fn name(&mut self) -> &'a str {
        let end = self.rest.find([':', ',', '|', ']', '}']).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        name
    }

    fn choice(&mut self) -> Value {
        let mut all = vec![self.single()];
        while self.skips('|') {
            all.push(self.single());
        }
        if all.len() == 1 { all.remove(0) } else { json!({ "anyOf": all }) }
    }

    fn single(&mut self) -> Value {
        if self.skips('[') {
            let items = self.choice();
            self.require(']');
            return json!({ "type": "array", "items": items });
        }
        if !self.skips('{') {
            return named(self.name(), self.lookup);
        }
        let mut fields = Vec::new();
        while fields.is_empty() || self.skips(',') {
            let name = self.name();
            self.require(':');
            fields.push((name, self.choice()));
        }
        self.require('}');
        object(fields)
    }
}

fn named(name: &str, lookup: Lookup<'_>) -> Value {
    match name {
        "string" | "integer" | "number" | "boolean" | "null" => json!({ "type": name }),
        "hash" => json!({ "type": "string", "pattern": "^[0-9a-f]{64}$" }),
        "time" => json!({ "type": "string", "format": "date-time" }),
        "bytes" => json!({
            "description": "text if it is UTF-8, else {\"hex\": ...}",
            "oneOf": [{ "type": "string" }, schema("{hex: string}", lookup)],
        }),
        "any" => json!(true),
        _ => {
            let shared = SHARED.iter().find(|(known, _)| *known == name);
            let found = shared.map(|(_, kind)| schema(kind, lookup)).or_else(|| lookup(name));
            found.unwrap_or_else(|| panic!("there is no type {name:?}"))
        }
    }
}
