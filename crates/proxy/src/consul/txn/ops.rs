//! Reads the operations of a transaction.

use std::fmt::Display;

use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_types::coord::RULES;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use crate::consul::failure::Failure;
use crate::consul::kv::key_named;

/// As in Consul. Each operation may need one comparison.
const MAX_OPS: usize = RULES.max_list;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verb {
    Set,
    Cas,
    Lock,
    Unlock,
    Delete,
    DeleteCas,
    DeleteTree,
    Get,
    GetOrEmpty,
    GetTree,
    CheckIndex,
    CheckSession,
    CheckNotExists,
}

impl Verb {
    pub(super) fn only_reads(self) -> bool {
        use Verb::{CheckIndex, CheckNotExists, CheckSession, Get, GetOrEmpty, GetTree};
        matches!(self, Get | GetOrEmpty | GetTree | CheckIndex | CheckSession | CheckNotExists)
    }
}

pub(super) struct Op {
    pub(super) verb: Verb,
    /// The key as the client knows it, and in `coord`.
    pub(super) name: String,
    pub(super) key: Vec<u8>,
    pub(super) value: Bytes,
    pub(super) flags: u64,
    pub(super) index: u64,
    pub(super) session: String,
}

/// The fields of an operation on a key, with their names in lower case.
#[derive(Deserialize)]
struct Fields {
    verb: Verb,
    key: Option<String>,
    value: Option<String>,
    flags: Option<u64>,
    index: Option<u64>,
    session: Option<String>,
}

pub(super) fn read(body: &[u8]) -> Result<Vec<Op>, Failure> {
    // Counting first keeps a long list of empty objects from filling the memory.
    let count = serde_json::from_slice::<Option<Vec<IgnoredAny>>>(body)
        .map_err(malformed)?
        .map_or(0, |ops| ops.len());
    if count > MAX_OPS {
        let text = format!("Transaction contains too many operations ({count} > {MAX_OPS})");
        return Err(Failure(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    let ops: Option<Vec<Map<String, Value>>> = serde_json::from_slice(body).map_err(malformed)?;
    ops.into_iter().flatten().map(op).collect()
}

fn op(kinds: Map<String, Value>) -> Result<Op, Failure> {
    let mut kinds = lower(kinds);
    if ["node", "service", "check"].iter().any(|kind| kinds.contains_key(*kind)) {
        return Err(Failure::missing("transactions on nodes, services and checks"));
    }
    let Some(Value::Object(fields)) = kinds.remove("kv") else {
        return Err(malformed(r#"write each operation like {"KV": {"Verb": "get", "Key": "a"}}"#));
    };
    let fields = lower(fields);
    // Ignoring these would merge keys that the client takes for separate.
    let differs = |name| fields.get(name).is_some_and(|text: &Value| text != "" && text != "default");
    if differs("namespace") || differs("partition") {
        return Err(Failure::missing("namespaces and partitions"));
    }
    let Fields { verb, key, value, flags, index, session } =
        serde_json::from_value(fields.into()).map_err(malformed)?;
    let name = key.unwrap_or_default();
    let value = STANDARD.decode(value.unwrap_or_default()).map_err(|_| malformed("a Value is not base64"))?;
    Ok(Op {
        verb,
        key: key_named(&name, matches!(verb, Verb::GetTree | Verb::DeleteTree))?,
        name,
        value: value.into(),
        flags: flags.unwrap_or(0),
        index: index.unwrap_or(0),
        session: session.unwrap_or_default(),
    })
}

/// Consul ignores the case of field names, and fields that are null.
fn lower(fields: Map<String, Value>) -> Map<String, Value> {
    fields
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name.to_lowercase(), value))
        .collect()
}

fn malformed(why: impl Display) -> Failure {
    Failure::bad(format!("Failed to parse body: {:.300}", why.to_string()))
}
