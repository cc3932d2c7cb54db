//! Turns what utoipa derives from a struct into a JSON Schema that stands alone.

use serde_json::{Map, Value, json};
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

/// The schema of `T`.
pub(super) fn schema<T: ToSchema>() -> Value {
    let mut parts = Vec::new();
    T::schemas(&mut parts);
    whole(&T::schema(), &parts)
}

fn whole(schema: &RefOr<Schema>, parts: &[(String, RefOr<Schema>)]) -> Value {
    let mut named = Map::new();
    for (name, part) in parts {
        let part = json!(part);
        assert!(named.get(name).is_none_or(|other| *other == part), "two types have the name {name}");
        named.insert(name.clone(), part);
    }
    standalone(&json!(schema), &named)
}

/// Replaces the references in `schema` by the `parts` that they name. Also turns `oneOf` into `anyOf`:
/// objects may gain fields, so a value can fit several variants of an enum.
fn standalone(schema: &Value, parts: &Map<String, Value>) -> Value {
    let mut alone = match (schema, schema["$ref"].as_str().and_then(|path| path.rsplit_once('/'))) {
        (_, Some((_, name))) => standalone(&parts[name], parts),
        (Value::Array(items), _) => return items.iter().map(|item| standalone(item, parts)).collect(),
        (Value::Object(fields), _) => match fields.get("allOf") {
            Some(Value::Array(all)) => merged(all.iter().map(|part| standalone(part, parts))),
            _ => fields
                .iter()
                .map(|(key, value)| (if key == "oneOf" { "anyOf" } else { key }, standalone(value, parts)))
                .collect(),
        },
        (plain, _) => return plain.clone(),
    };
    if let Some(description @ Value::String(_)) = schema.get("description") {
        alone["description"] = description.clone();
    }
    alone
}

/// One object with the fields of all `parts`. A part may be a choice, such as a flattened `Option`.
/// Then only the fields that all its variants require are required.
pub(super) fn merged(parts: impl IntoIterator<Item = Value>) -> Value {
    let (mut properties, mut required) = (Map::new(), Vec::new());
    for part in parts {
        let choice =
            part["anyOf"].as_array().map(|all| all.iter().map(|one| merged([one.clone()])).collect());
        let variants: Vec<Value> = choice.unwrap_or_else(|| vec![part]);
        let mut forms = std::collections::BTreeMap::<_, Vec<_>>::new();
        for (name, form) in variants.iter().filter_map(|one| one["properties"].as_object()).flatten() {
            let known = forms.entry(name).or_default();
            if !known.contains(&form) {
                known.push(form);
            }
        }
        for (name, forms) in forms {
            let needs =
                |one: &Value| one["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
            if variants.iter().all(needs) && !required.contains(name) {
                required.push(name.clone());
            }
            let form = if let [only] = forms[..] { only.clone() } else { json!({ "anyOf": forms }) };
            properties.insert(name.clone(), form);
        }
    }
    json!({ "type": "object", "properties": properties, "required": required })
}

#[cfg(test)]
mod tests {
    use serde::Serialize;
    use serde_json::json;
    use utoipa::ToSchema;

    #[test]
    fn flattened_fields_belong_to_the_object() {
        #[derive(Serialize, ToSchema)]
        struct Always {
            height: bool,
        }
        #[derive(Serialize, ToSchema)]
        struct Sometimes {
            sender: bool,
        }
        #[derive(Serialize, ToSchema)]
        struct Whole {
            own: bool,
            #[serde(flatten)]
            always: Always,
            #[serde(flatten)]
            sometimes: Option<Sometimes>,
        }
        let (schema, flag) = (super::schema::<Whole>(), json!({ "type": "boolean" }));
        assert_eq!(schema["properties"], json!({ "own": flag, "height": flag, "sender": flag }));
        assert_eq!(schema["required"], json!(["height", "own"]));
    }
}
