//! Protobuf's JSON mapping, for the types of fields that etcd's messages have.

use std::str::FromStr;

use base64::Engine;
use base64::alphabet;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value as Field};
use serde_json::Value;

/// Accepts base64 with or without padding.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Reads a message. A field may have its proto name or its name in camel case. Like etcd, this skips
/// unknown fields. The JSON parser has limited the depth.
pub(super) fn from_json(kind: &MessageDescriptor, json: &Value) -> Result<DynamicMessage, String> {
    let members = json.as_object().ok_or_else(|| format!("a {} must be an object", kind.name()))?;
    let mut message = DynamicMessage::new(kind.clone());
    for (name, json) in members.iter().filter(|(_, json)| !json.is_null()) {
        let Some(field) = kind.get_field_by_name(name).or_else(|| kind.get_field_by_json_name(name)) else {
            continue;
        };
        let value = if field.is_list() {
            let list = json.as_array().ok_or_else(|| format!("`{name}` must be a list"))?;
            Field::List(list.iter().map(|json| read(&field, json)).collect::<Result<_, _>>()?)
        } else {
            read(&field, json)?
        };
        message.try_set_field(&field, value).map_err(|error| error.to_string())?;
    }
    Ok(message)
}

fn read(field: &FieldDescriptor, json: &Value) -> Result<Field, String> {
    let (value, expected) = match field.kind() {
        Kind::Message(kind) => return from_json(&kind, json).map(Field::Message),
        Kind::Bool => (json.as_bool().map(Field::Bool), "true or false"),
        Kind::Int64 => (integer(json).map(Field::I64), "a whole number of 64 bits"),
        Kind::Uint64 => (integer(json).map(Field::U64), "a whole number of 64 bits, without a sign"),
        Kind::String => (json.as_str().map(|text| Field::String(text.into())), "a string"),
        Kind::Bytes => {
            let bytes =
                json.as_str().and_then(|text| LENIENT.decode(text.replace('-', "+").replace('_', "/")).ok());
            (bytes.map(|bytes| Field::Bytes(bytes.into())), "a string in base64")
        }
        Kind::Enum(kind) => {
            let named = json.as_str().and_then(|name| kind.get_value_by_name(name));
            let number = named.map(|value| value.number()).or_else(|| integer(json));
            (number.map(Field::EnumNumber), "the name or number of one of its values")
        }
        _ => (None, "left out"),
    };
    value.ok_or_else(|| format!("`{}` must be {expected}", field.name()))
}

/// A number, or a string that holds one. `30.0` is a whole number too.
fn integer<T: FromStr>(json: &Value) -> Option<T> {
    let text =
        json.as_str().map_or_else(|| json.as_number().map(ToString::to_string), |text| Some(text.into()))?;
    text.strip_suffix(".0").unwrap_or(&text).parse().ok()
}

/// Writes a message as etcd does: with proto names, without default values, and with numbers in strings.
pub(super) fn to_json(message: &DynamicMessage) -> Value {
    Value::Object(
        message.fields().map(|(field, value)| (field.name().into(), write(&field, value))).collect(),
    )
}

fn write(field: &FieldDescriptor, value: &Field) -> Value {
    match value {
        Field::Message(message) => to_json(message),
        Field::List(list) => list.iter().map(|value| write(field, value)).collect(),
        Field::Bool(value) => (*value).into(),
        Field::I64(number) => number.to_string().into(),
        Field::U64(number) => number.to_string().into(),
        Field::String(text) => text.as_str().into(),
        Field::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Field::EnumNumber(number) => {
            let value = field.kind().as_enum().and_then(|kind| kind.get_value(*number));
            value.map_or_else(|| (*number).into(), |value| value.name().into())
        }
        _ => Value::Null,
    }
}
