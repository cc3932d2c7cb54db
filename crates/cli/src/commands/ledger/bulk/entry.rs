//! Makes a record of one entry in JSON. Other stores export the same fields `key` and `value` as
//! `kv list`, but in base64.

use super::record::{Record, Span};
use crate::escape::shell_word;
use crate::table::{Column, Fault, Source, excerpt};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::ValueEnum;
use serde_json::{Map, Value};

const FORM: &str = r#"write each entry as kv list does: {"key": "colour", "value": "blue"}"#;
/// The fields of our own entries. The ledger gives each key a new revision.
pub(super) const FIELDS: [&str; 5] = ["key", "value", "expires", "expires_ms", "revision"];
/// The fields that stand for a revision in etcd, and those that announce base64.
const OF_OTHERS: [&str; 5] = ["create_revision", "mod_revision", "version", "base64", "encoding"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Base64 {
    /// Nothing: take the text as it is
    None,
    /// The values, as in `consul kv export`
    Values,
    /// Keys and values, as in `etcdctl get -w json`
    All,
}

/// Reads the entry `number`. `base64` is what the user has said about the input so far.
pub(super) fn record(
    source: &Source,
    number: u64,
    entry: Value,
    base64: &mut Option<Base64>,
    ignored: &[Column],
) -> Result<Record, Fault> {
    let Value::Object(mut fields) = entry else { return Err(Fault::new("it is not an object", FORM)) };
    if base64.is_none() {
        *base64 = settle_base64(source, &fields)?;
    }
    let key = bytes(&mut fields, "key", *base64 == Some(Base64::All))?;
    let value = bytes(&mut fields, "value", matches!(base64, Some(Base64::All | Base64::Values)))?;
    let expires_ms = expiry(&fields)?;
    if base64.is_some() {
        fields.retain(|name, _| !OF_OTHERS.contains(&name.as_str()));
    }
    refuse_others(&fields, &FIELDS, ignored)?;
    Ok(Record { span: Span::of(number), key, value, expires_ms })
}

/// Refuses `fields` that say something, and are neither `known` nor `ignored`. One may be a lifetime.
pub(super) fn refuse_others(
    fields: &Map<String, Value>,
    known: &[&str],
    ignored: &[Column],
) -> Result<(), Fault> {
    let is_lost = |(name, value): &(&String, &Value)| {
        !known.contains(&name.as_str())
            && !value.is_null()
            && value.as_u64() != Some(0)
            && !ignored.iter().any(|one| one.among(std::slice::from_ref(*name), "field").is_ok())
    };
    let lost = Vec::from_iter(fields.iter().filter(is_lost).map(|(name, _)| name.as_str())).join(",");
    if lost.is_empty() {
        return Ok(());
    }
    let fix = format!("to leave them out, pass --ignore {}", shell_word(lost.as_bytes()));
    Err(Fault::new(format!("these fields would be lost: {}", excerpt(&lost)), fix))
}

/// Asks the user if `fields` suggest base64.
fn settle_base64(source: &Source, fields: &Map<String, Value>) -> Result<Option<Base64>, Fault> {
    let field = |name: &str| fields.get(name).unwrap_or(&Value::Null);
    let decodes = |name: &str| field(name).as_str().is_some_and(|text| BASE64_STANDARD.decode(text).is_ok());
    let is_etcd = fields.contains_key("mod_revision") || fields.contains_key("create_revision");
    let (guess, option, why) = if is_etcd && decodes("key") {
        (Base64::All, "all", "looks like an export of etcd, whose keys and values are in base64")
    } else if field("flags").is_number() && decodes("value") {
        (Base64::Values, "values", "looks like an export of Consul, whose values are in base64")
    } else if field("base64") == true || field("encoding") == "base64" {
        (Base64::Values, "values", "says that values are in base64")
    } else {
        return Ok(None);
    };
    let fix = format!("to decode them, pass --base64 {option}; to keep the text, --base64 none");
    let answer = (source.ask)(&format!("{} {why}. Decode them?", source.name));
    let decode = answer.ok_or_else(|| Fault::new(format!("it {why}"), fix))?;
    Ok(Some(if decode { guess } else { Base64::None }))
}

fn bytes(fields: &mut Map<String, Value>, name: &str, is_base64: bool) -> Result<Vec<u8>, Fault> {
    match fields.remove(name) {
        Some(Value::String(text)) if is_base64 => BASE64_STANDARD.decode(text).map_err(|_| {
            Fault::new(format!("its {name} is not base64"), "correct it, or pass another --base64")
        }),
        Some(Value::String(text)) => Ok(text.into_bytes()),
        Some(other) => {
            let digits =
                other.as_object().filter(|object| object.len() == 1).and_then(|_| other["hex"].as_str());
            digits.and_then(|digits| hex::decode(digits).ok()).ok_or_else(|| {
                let fix = r#"write text, also a number or a record, as a string, and other bytes as {"hex": "ff00"}"#;
                Fault::new(format!("its {name} is neither a string nor bytes in hex"), fix)
            })
        }
        None if name == "value" && fields.contains_key("mod_revision") => Err(Fault::new(
            "it has no value: etcd leaves out an empty one, and all with --keys-only",
            r#"if the value is empty, pipe the export through: jq '.kvs[].value //= ""'"#,
        )),
        None if name == "value" => {
            Err(Fault::new("it has no value", format!("list without --keys-only, or {FORM}")))
        }
        None => Err(Fault::new("it has no field `key`", FORM)),
    }
}

/// The command line writes `expires`, and the HTTP API `expires_ms`.
fn expiry(fields: &Map<String, Value>) -> Result<Option<i64>, Fault> {
    let field = |name: &str| fields.get(name).filter(|time| !time.is_null());
    let (time, name, form) = match (field("expires"), field("expires_ms")) {
        (None, None) => return Ok(None),
        (Some(time), _) => {
            let time = time.as_str().and_then(|time| time.parse().ok()).map(jiff::Timestamp::as_millisecond);
            (time, "expires", r#"a time such as "2030-01-31T12:00:00Z""#)
        }
        // A number that lies before 2001 is rather a lifetime, or a time in seconds.
        (None, Some(time)) => {
            (time.as_i64().filter(|ms| *ms >= 1_000_000_000_000), "expires_ms", "the milliseconds since 1970")
        }
    };
    time.map(Some).ok_or_else(|| {
        Fault::new(format!("its field `{name}` is not a time"), format!("write {form}, or null"))
    })
}
