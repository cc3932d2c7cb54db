//! Documents that are structs, from which both the JSON and its schema derive.

use serde::Serialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

/// The value of `unproven` in a document that is wholly the word of gateways.
pub(crate) const ALL_UNPROVEN: &[&str] = &["*"];

/// The schemas of structs, by name.
type Structs = Map<String, Value>;

/// A document. Doc comments on it and its fields become descriptions in its schema.
pub(crate) trait Typed: Serialize + ToSchema {
    /// Such as `kv.get`.
    const NAME: &'static str;

    /// The JSON, with the field `schema`.
    fn document(&self) -> Value {
        let mut document = json!(self);
        document["schema"] = full_name(Self::NAME).into();
        document
    }
}

pub(super) fn full_name(name: &str) -> String {
    format!("quorate.{name}.v1")
}

/// Stands for a [`Typed`] document in the list of a group of commands.
#[derive(Clone, Copy)]
pub(crate) struct Derived {
    pub(super) name: &'static str,
    /// Returns the document's schema, and those of the structs in it.
    pub(super) schemas: fn() -> (Value, Structs),
}

impl Derived {
    pub(crate) const fn of<T: Typed>() -> Self {
        Self { name: T::NAME, schemas: schemas::<T> }
    }
}

fn schemas<T: ToSchema>() -> (Value, Structs) {
    let mut parts = Vec::new();
    T::schemas(&mut parts);
    let parts: Structs = parts.into_iter().map(|(name, part)| (name, json!(part))).collect();
    let structs = parts.iter().map(|(name, part)| (name.clone(), standalone(part, &parts))).collect();
    (standalone(&json!(T::schema()), &parts), structs)
}

/// Replaces the references in `schema` by the `parts` that they name. Also turns `oneOf` into `anyOf`:
/// objects may gain fields, so a value can fit several variants of an enum.
fn standalone(schema: &Value, parts: &Structs) -> Value {
    if let Some((_, name)) = schema["$ref"].as_str().and_then(|path| path.rsplit_once('/')) {
        return standalone(&parts[name], parts);
    }
    // A struct with a flattened field is still one object.
    if let Some(all) = schema["allOf"].as_array() {
        let (mut properties, mut required) = (Map::new(), Vec::new());
        for part in all.iter().map(|part| standalone(part, parts)) {
            properties.extend(part["properties"].as_object().cloned().unwrap_or_default());
            required.extend(part["required"].as_array().cloned().unwrap_or_default());
        }
        return json!({ "type": "object", "properties": properties, "required": required });
    }
    match schema {
        Value::Array(items) => items.iter().map(|item| standalone(item, parts)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| {
                (if key == "oneOf" { "anyOf" } else { key.as_str() }, standalone(value, parts))
            })
            .collect(),
        plain => plain.clone(),
    }
}
