//! The OpenAPI document. It keeps to version 3.0, which more generators read than 3.1.

use super::body::Json;
use super::problem::{self, Details};
use super::watch::Event;
use serde_json::{Value, json};
use std::sync::LazyLock;
use utoipa::OpenApi;

#[derive(OpenApi)]
#[openapi(components(schemas(Details, Event)))]
struct Unreferenced;

const ABOUT: &str = "A proxy that holds your key, and verifies every answer of a Quorate ledger. Every request is \
    safe to repeat. Bytes are in the field NAME if they are UTF-8, and else in NAME_hex; a request may use either.";

/// What any route can answer.
const ERRORS: [(&str, &str); 5] = [
    ("400", "The request is malformed, or has an unknown field"),
    ("401", "The proxy demands a password"),
    ("403", "The proxy's key lacks a right, or the request seems to come from a web page"),
    ("503", "There is no verified answer now: send the same request again"),
    ("default", "Another error"),
];

pub(super) async fn serve() -> Json<&'static Value> {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(document);
    Json(&DOCUMENT)
}

fn document() -> Value {
    let (_, routes) = super::calls().split_for_parts();
    let mut document = json!(routes.merge_from(Unreferenced::openapi()));
    document["openapi"] = json!("3.0.3");
    document["info"] =
        json!({ "title": "Quorate", "description": ABOUT, "version": env!("CARGO_PKG_VERSION") });
    document["servers"] = json!([{ "url": "http://127.0.0.1:7300" }]);
    document["components"]["securitySchemes"] = json!({ "password": { "type": "http", "scheme": "basic" } });
    document["security"] = json!([{}, { "password": [] }]);
    let paths = document["paths"].as_object_mut().into_iter().flat_map(|paths| paths.values_mut());
    for operation in paths.filter_map(Value::as_object_mut).flat_map(|path| path.values_mut()) {
        operation["tags"] = json!(["ledger"]);
        let Some(responses) = operation["responses"].as_object_mut() else { continue };
        for (status, meaning) in ERRORS {
            responses.entry(status).or_insert_with(|| json!({ "description": meaning }));
        }
        for (_, response) in responses.iter_mut().filter(|(status, _)| *status != "200") {
            response["content"] =
                json!({ problem::TYPE: { "schema": { "$ref": "#/components/schemas/Problem" } } });
        }
    }
    // It is an answer too, and generated clients must tolerate the fields of later versions.
    if let Some(signed) = document["components"]["schemas"]["Signed"].as_object_mut() {
        signed.remove("additionalProperties");
    }
    without_null(&mut document);
    document
}

/// An answer leaves out the fields that it lacks, and no request needs null.
fn without_null(schema: &mut Value) {
    if let Some([kind, null]) = schema.get("type").and_then(Value::as_array).map(Vec::as_slice)
        && null == "null"
    {
        schema["type"] = kind.clone();
    }
    if let Some(kinds) = schema.get("oneOf").and_then(Value::as_array)
        && let Some(other) = kinds.iter().find_map(|kind| kind.get("$ref"))
    {
        *schema = json!({ "$ref": other });
    }
    match schema {
        Value::Object(fields) => fields.values_mut().for_each(without_null),
        Value::Array(items) => items.iter_mut().for_each(without_null),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_description_is_flat_and_whole() {
        let (document, text) = (super::document(), super::document().to_string());
        assert!(!text.contains("oneOf") && !text.contains("\"null\""), "{text}");
        for name in text.split("#/components/schemas/").skip(1).map(|rest| rest.split('"').next().unwrap()) {
            assert!(document["components"]["schemas"][name].is_object(), "{name} is not described");
        }
        assert_eq!(document["paths"].as_object().unwrap().len(), 9);
    }
}
