//! Reads the input file of `tx submit`: `{"operations":[{"put":{"key":"…","value":"…"}}]}`.

use crate::failure::{Failure, Result};
use crate::schema::Schema;
use quorate_client::{Operation, Operations};
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use utoipa::openapi::schema::{AdditionalProperties, SchemaType};
use utoipa::openapi::{self, ObjectBuilder, RefOr, Type};
use utoipa::{PartialSchema, ToSchema};

pub(crate) const SCHEMA: Schema = Schema::of_input::<File>("transaction");

/// The operations of one transaction: either all take effect or none.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with the list `operations`")]
#[schema(title = "transaction file")]
struct File {
    #[schema(value_type = Vec<ClosedOperation>)]
    operations: Vec<OperationFile>,
}

/// A byte string, written as a JSON string or, for binary data, as `{"hex":"…"}`.
#[derive(ToSchema)]
#[schema(as = GivenBytes, value_type = quorate_api::json::Bytes)]
struct Bytes(Vec<u8>);

/// An integer, written as a JSON number or string. Strings are allowed because many JSON libraries
/// round numbers above 2^53.
struct Count(u64);

impl Count {
    fn schema() -> ObjectBuilder {
        let types = SchemaType::from_iter([Type::Integer, Type::String]);
        ObjectBuilder::new().schema_type(types).minimum(Some(0)).pattern(Some("^[0-9]+$"))
    }

    fn schema_above_zero() -> ObjectBuilder {
        Self::schema().minimum(Some(1))
    }
}

/// The id of a lease's holder, written as 32 hex digits.
#[derive(Deserialize, ToSchema)]
#[serde(try_from = "String")]
#[schema(value_type = String, pattern = "^[0-9a-fA-F]{32}$")]
struct Holder(quorate_types::lease::Holder);

impl TryFrom<String> for Holder {
    type Error = String;

    fn try_from(digits: String) -> Result<Self, String> {
        let mut holder = Self(Default::default());
        match hex::decode_to_slice(&digits, &mut holder.0) {
            Ok(()) => Ok(holder),
            Err(_) => Err(format!(
                "the holder {digits:?} is not 32 hex digits: choose a random one for each process"
            )),
        }
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BytesVisitor)
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text in quotes, such as \"10\", or {\"hex\": \"...\"}")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Bytes, E> {
        Ok(Bytes(text.as_bytes().to_vec()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Bytes, A::Error> {
        let Some((name, digits)) = map.next_entry::<String, String>()? else {
            return Err(A::Error::missing_field("hex"));
        };
        if name != "hex" {
            return Err(A::Error::unknown_field(&name, &["hex"]));
        }
        match map.next_key::<String>()? {
            None => hex::decode(&digits)
                .map(Bytes)
                .map_err(|error| A::Error::custom(format!("{digits:?} is not hexadecimal: {error}"))),
            Some(other) => Err(A::Error::unknown_field(&other, &["hex"])),
        }
    }
}

impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(CountVisitor)
    }
}

struct CountVisitor;

impl Visitor<'_> for CountVisitor {
    type Value = Count;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number, 0 or more")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Count, E> {
        Ok(Count(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Count, E> {
        text.parse().map(Count).map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", expecting = "an operation, such as {\"put\": {...}}")]
enum OperationFile {
    Put {
        key: Bytes,
        value: Bytes,
    },
    PutIfAbsent {
        key: Bytes,
        value: Bytes,
    },
    Get {
        key: Bytes,
    },
    Delete {
        key: Bytes,
    },
    /// Without `expect`, it succeeds only if the key is not set.
    Cas {
        key: Bytes,
        expect: Option<Bytes>,
        value: Bytes,
    },
    Append {
        topic: Bytes,
        entry: Bytes,
    },
    /// Takes or renews a lease.
    Acquire {
        name: Bytes,
        holder: Holder,
        #[serde(rename = "lasts-ms")]
        #[schema(schema_with = Count::schema_above_zero)]
        lasts_ms: Count,
        #[schema(nullable = false)]
        about: Option<Bytes>,
    },
    Release {
        name: Bytes,
        holder: Holder,
    },
    Guard {
        name: Bytes,
        #[schema(schema_with = Count::schema)]
        fence: Count,
    },
    Holds {
        name: Bytes,
    },
    /// Removes `key` after `lasts-ms` milliseconds of ledger time.
    Expire {
        key: Bytes,
        #[serde(rename = "lasts-ms")]
        #[schema(schema_with = Count::schema_above_zero)]
        lasts_ms: Count,
    },
}

/// Stands for [`OperationFile`] in the schema, because utoipa ignores `deny_unknown_fields` on an enum.
struct ClosedOperation;

impl PartialSchema for ClosedOperation {
    fn schema() -> RefOr<openapi::Schema> {
        fn close(schema: &mut RefOr<openapi::Schema>) {
            match schema {
                RefOr::T(openapi::Schema::OneOf(choice)) => choice.items.iter_mut().for_each(close),
                RefOr::T(openapi::Schema::Object(object)) if !object.properties.is_empty() => {
                    object.additional_properties = Some(Box::new(AdditionalProperties::FreeForm(false)));
                    object.properties.values_mut().for_each(close);
                }
                _ => {}
            }
        }
        let mut schema = OperationFile::schema();
        close(&mut schema);
        schema
    }
}

impl ToSchema for ClosedOperation {
    fn schemas(parts: &mut Vec<(String, RefOr<openapi::Schema>)>) {
        OperationFile::schemas(parts);
    }
}

impl From<OperationFile> for Operation {
    fn from(operation: OperationFile) -> Self {
        match operation {
            OperationFile::Put { key, value } => Self::Put { key: key.0, value: value.0 },
            OperationFile::PutIfAbsent { key, value } => Self::PutIfAbsent { key: key.0, value: value.0 },
            OperationFile::Get { key } => Self::Get { key: key.0 },
            OperationFile::Delete { key } => Self::Delete { key: key.0 },
            OperationFile::Cas { key, expect, value } => {
                Self::Cas { key: key.0, expected: expect.map(|expected| expected.0), value: value.0 }
            }
            OperationFile::Append { topic, entry } => Self::Append { topic: topic.0, entry: entry.0 },
            OperationFile::Acquire { name, holder, lasts_ms, about } => {
                let about = about.map(|about| about.0).unwrap_or_default();
                Self::Acquire { name: name.0, holder: holder.0, lasts_ms: lasts_ms.0, about }
            }
            OperationFile::Release { name, holder } => Self::Release { name: name.0, holder: holder.0 },
            OperationFile::Guard { name, fence } => Self::Guard { name: name.0, fence: fence.0 },
            OperationFile::Holds { name } => Self::Holds { name: name.0 },
            OperationFile::Expire { key, lasts_ms } => Self::Expire { key: key.0, lasts_ms: lasts_ms.0 },
        }
    }
}

/// Parses `text`, the contents of a transaction file.
pub(crate) fn parse(text: &str) -> Result<Operations> {
    let refused = |why: String| {
        Failure::input("the transaction file cannot be read", why)
            .fix(r#"write each operation as in {"operations": [{"put": {"key": "a", "value": "1"}}]}"#)
            .fix("see all operations: quorate schema transaction")
    };
    match text.trim_start().chars().next() {
        None => return Err(refused("it is empty".to_owned())),
        Some('[') => {
            return Err(refused("it is a list, not an object with the list `operations`".to_owned()));
        }
        Some(_) => {}
    }
    let file: File = serde_json::from_str(text).map_err(|error| refused(error.to_string()))?;
    Ok(Operations(file.operations.into_iter().map(Operation::from).collect()))
}

#[cfg(test)]
mod tests {
    use super::{SCHEMA, parse};
    use crate::schema::Catalogue;
    use quorate_client::Operation;
    use serde_json::json;

    #[test]
    fn operations_are_read() {
        let text = r#"{"operations": [
            {"put": {"key": "a", "value": {"hex": "00ff"}}},
            {"cas": {"key": "a", "expect": null, "value": "é"}},
            {"guard": {"name": "n", "fence": "18446744073709551615"}},
            {"guard": {"name": "n", "fence": 7}},
            {"expire": {"key": "a", "lasts-ms": 5000}}
        ]}"#;
        let key = b"a".to_vec();
        let guard = |fence| Operation::Guard { name: b"n".to_vec(), fence };
        let expected = vec![
            Operation::Put { key: key.clone(), value: vec![0, 255] },
            Operation::Cas { key: key.clone(), expected: None, value: "é".as_bytes().to_vec() },
            guard(u64::MAX),
            guard(7),
            Operation::Expire { key, lasts_ms: 5_000 },
        ];
        assert_eq!(parse(text).expect("it is valid").0, expected);
    }

    #[test]
    fn the_schema_refuses_mistakes() {
        let schema =
            jsonschema::validator_for(&Catalogue(vec![SCHEMA]).find("transaction").unwrap()).unwrap();
        let holder = "aB".repeat(16);
        for (operation, is_valid) in [
            (json!({ "put-if-absent": { "key": "a", "value": { "hex": "00" } } }), true),
            (json!({ "cas": { "key": "a", "value": "1" } }), true),
            (json!({ "cas": { "key": "a", "expect": null, "value": "1" } }), true),
            (json!({ "acquire": { "name": "n", "holder": holder, "lasts-ms": "1" } }), true),
            (json!({ "guard": { "name": "n", "fence": 0 } }), true),
            (json!({ "put": { "key": "a" } }), false),
            (json!({ "put": { "key": "a", "value": [1] } }), false),
            (json!({ "get": { "key": "a", "value": "1" } }), false),
            (json!({ "get": { "key": "a" }, "delete": { "key": "a" } }), false),
            (json!({ "release": { "name": "n", "holder": "me" } }), false),
            (json!({ "expire": { "key": "a", "lasts-ms": 0 } }), false),
            (json!({ "expire": { "key": "a" } }), false),
        ] {
            assert_eq!(schema.is_valid(&json!({ "operations": [operation] })), is_valid, "{operation}");
        }
        assert!(!schema.is_valid(&json!({ "operations": [], "other": 1 })));
    }

    #[test]
    fn a_mistake_is_named_with_its_place() {
        for (operation, expected) in [
            (
                r#"{"put":{"key":"stock","value":10}}"#,
                r#"integer `10`, expected text in quotes, such as "10""#,
            ),
            (r#"{"put":{"key":null,"value":"1"}}"#, "null, expected text in quotes"),
            (r#"{"put":{"key":"a","value":{"hex":"0g"}}}"#, "\"0g\" is not hexadecimal"),
            (r#"{"put":{"key":"a","value":{"base64":"AA=="}}}"#, "unknown field `base64`, expected `hex`"),
            (r#"{"put":{"key":"a"}}"#, "missing field `value`"),
            (r#"{"set":{"key":"a"}}"#, "unknown variant `set`, expected one of `put`"),
            (r#"{"guard":{"name":"n","fence":"x"}}"#, "expected a whole number"),
            (r#"{"release":{"name":"n","holder":"me"}}"#, "\"me\" is not 32 hex digits"),
            (r#"{"expire":{"key":"a","lasts-ms":0.5}}"#, "expected a whole number"),
        ] {
            let refused =
                parse(&format!("{{\"operations\":[{operation}]}}")).expect_err(operation).sentence();
            assert!(refused.contains(expected) && refused.contains("line 1 column"), "{refused}");
        }
        for (text, expected) in [(" \n", "it is empty"), (r#"[{"put": {}}]"#, "it is a list")] {
            assert!(parse(text).expect_err(text).sentence().contains(expected), "{text}");
        }
    }
}
