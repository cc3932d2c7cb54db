//! The objects that clients send, in JSON and in protobuf. Fields that are not listed are dropped.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use axum::http::StatusCode;
use jiff::Timestamp;
use prost::Message;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::status::Status;

pub(super) const API_VERSION: &str = "coordination.k8s.io/v1";
pub(super) const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// Precedes the envelope of a body in protobuf.
const MAGIC: &[u8] = b"k8s\0";

/// What a body can hold.
pub(super) trait Object: Message + Default + DeserializeOwned {
    const KIND: &str;
    /// `None` if every API group has this kind.
    const VERSION: Option<&str>;
}

pub(super) fn decode<T: Object>(content_type: &str, bytes: &[u8]) -> Result<T, Status> {
    let decoded = match content_type.split(';').next().unwrap_or_default().trim() {
        PROTOBUF => from_protobuf(bytes),
        "" | "application/json" => from_json(bytes),
        other => {
            let message = format!("the content type {other} is unknown: send application/json or {PROTOBUF}");
            return Err(Status::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UnsupportedMediaType", message));
        }
    };
    decoded.map_err(|why| Status::bad(format!("the body is no {}: {why}", T::KIND)))
}

type Malformed = Box<dyn std::error::Error>;

fn from_protobuf<T: Object>(bytes: &[u8]) -> Result<T, Malformed> {
    let envelope = Envelope::decode(bytes.strip_prefix(MAGIC).ok_or("it does not begin with k8s\\0")?)?;
    envelope.type_meta.check::<T>()?;
    if !envelope.content_encoding.is_empty() {
        return Err("it is compressed".into());
    }
    Ok(T::decode(envelope.raw.as_slice())?)
}

fn from_json<T: Object>(bytes: &[u8]) -> Result<T, Malformed> {
    let mut json = Value::Object(serde_json::from_slice(bytes)?);
    drop_nulls(&mut json);
    TypeMeta::deserialize(&json)?.check::<T>()?;
    Ok(serde_json::from_value(json)?)
}

/// To Kubernetes, a field that is null is absent. The parser has bounded the depth.
fn drop_nulls(json: &mut Value) {
    match json {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(values) => values.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

#[derive(Message)]
struct Envelope {
    #[prost(message, required, tag = "1")]
    type_meta: TypeMeta,
    #[prost(bytes = "vec", tag = "2")]
    raw: Vec<u8>,
    #[prost(string, tag = "3")]
    content_encoding: String,
}

#[derive(Message, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TypeMeta {
    #[prost(string, tag = "1")]
    api_version: String,
    #[prost(string, tag = "2")]
    kind: String,
}

impl TypeMeta {
    fn check<T: Object>(&self) -> Result<(), String> {
        let Self { api_version, kind } = self;
        let right_version = api_version.is_empty() || T::VERSION.is_none_or(|version| version == api_version);
        if right_version && (kind.is_empty() || kind == T::KIND) {
            return Ok(());
        }
        Err(format!("it has the kind {kind:?} and the apiVersion {api_version:?}"))
    }
}

#[derive(PartialEq, Message, Serialize, Deserialize)]
pub(super) struct Lease {
    #[prost(message, required, tag = "1")]
    pub(super) metadata: Metadata,
    #[prost(message, required, tag = "2")]
    #[serde(default)]
    spec: Spec,
}

impl Object for Lease {
    const KIND: &str = "Lease";
    const VERSION: Option<&str> = Some(API_VERSION);
}

impl Lease {
    /// Names the first field that is wrong. Removes times that are empty, as Go encodes its zero time.
    pub(super) fn check(&mut self) -> Result<(), &'static str> {
        let spec = &mut self.spec;
        for time in [&mut spec.acquire_time, &mut spec.renew_time] {
            *time = time.filter(|time| time.seconds.is_some());
            if time.is_some_and(|time| time.timestamp().is_none()) {
                return Err("spec: acquireTime and renewTime must lie in the years 1 to 9999");
            }
        }
        if spec.lease_duration_seconds.is_some_and(|seconds| seconds <= 0) {
            return Err("spec.leaseDurationSeconds: must be greater than 0");
        }
        if spec.lease_transitions.is_some_and(|count| count < 0) {
            return Err("spec.leaseTransitions: must not be negative");
        }
        if !self.metadata.finalizers.is_empty() {
            return Err("metadata.finalizers: quorate proxy does not support finalizers");
        }
        Ok(())
    }
}

#[derive(PartialEq, Message, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) generate_name: String,
    #[prost(string, tag = "3")]
    pub(super) namespace: String,
    #[prost(string, tag = "5")]
    pub(super) uid: String,
    #[prost(string, tag = "6")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) resource_version: String,
    #[prost(message, optional, tag = "8")]
    #[serde(serialize_with = "whole_seconds")]
    pub(super) creation_timestamp: Option<Time>,
    #[prost(btree_map = "string, string", tag = "11")]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
    #[prost(btree_map = "string, string", tag = "12")]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    annotations: BTreeMap<String, String>,
    /// Only stored: nothing collects garbage.
    #[prost(message, repeated, tag = "13")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    owner_references: Vec<Owner>,
    #[prost(string, repeated, tag = "14")]
    #[serde(skip_serializing)]
    finalizers: Vec<String>,
}

#[derive(PartialEq, Message, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Owner {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    uid: String,
    #[prost(string, tag = "5")]
    api_version: String,
    #[prost(bool, optional, tag = "6")]
    #[serde(skip_serializing_if = "Option::is_none")]
    controller: Option<bool>,
    #[prost(bool, optional, tag = "7")]
    #[serde(skip_serializing_if = "Option::is_none")]
    block_owner_deletion: Option<bool>,
}

#[derive(PartialEq, Message, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[prost(string, optional, tag = "1")]
    #[serde(skip_serializing_if = "Option::is_none")]
    holder_identity: Option<String>,
    #[prost(int32, optional, tag = "2")]
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_duration_seconds: Option<i32>,
    #[prost(message, optional, tag = "3")]
    #[serde(skip_serializing_if = "Option::is_none")]
    acquire_time: Option<Time>,
    #[prost(message, optional, tag = "4")]
    #[serde(skip_serializing_if = "Option::is_none")]
    renew_time: Option<Time>,
    #[prost(int32, optional, tag = "5")]
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_transitions: Option<i32>,
    #[prost(string, optional, tag = "6")]
    #[serde(skip_serializing_if = "Option::is_none")]
    strategy: Option<String>,
    #[prost(string, optional, tag = "7")]
    #[serde(skip_serializing_if = "Option::is_none")]
    preferred_holder: Option<String>,
}

#[derive(Message, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct DeleteOptions {
    #[prost(message, optional, tag = "2")]
    pub(super) preconditions: Option<Preconditions>,
    #[prost(string, repeated, tag = "5")]
    pub(super) dry_run: Vec<String>,
}

impl Object for DeleteOptions {
    const KIND: &str = "DeleteOptions";
    const VERSION: Option<&str> = None;
}

#[derive(Message, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Preconditions {
    #[prost(string, optional, tag = "1")]
    pub(super) uid: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) resource_version: Option<String>,
}

/// A time since 1970. In JSON it has exactly six decimals, since Go's client reads no other number.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Time {
    #[prost(int64, optional, tag = "1")]
    seconds: Option<i64>,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

impl Time {
    /// From the year 1, before which Go reads no time, to the last second that `jiff` knows.
    const SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_207_200;

    pub(super) fn this_second() -> Self {
        Self { seconds: Some(Timestamp::now().as_second()), nanos: 0 }
    }

    fn timestamp(self) -> Option<Timestamp> {
        let seconds = self.seconds.filter(|seconds| Self::SECONDS.contains(seconds))?;
        (0..1_000_000_000).contains(&self.nanos).then(|| Timestamp::new(seconds, self.nanos).ok())?
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let timestamp = self.timestamp().ok_or_else(|| S::Error::custom("a time is out of range"))?;
        serializer.collect_str(&format_args!("{timestamp:.6}"))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let timestamp: Timestamp = String::deserialize(deserializer)?.parse().map_err(D::Error::custom)?;
        // `jiff` counts the fraction backwards before 1970, and protobuf always forwards.
        let nanos = timestamp.subsec_nanosecond();
        let seconds = Some(timestamp.as_second() - i64::from(nanos < 0));
        Ok(Self { seconds, nanos: nanos.rem_euclid(1_000_000_000) })
    }
}

fn whole_seconds<S: Serializer>(time: &Option<Time>, serializer: S) -> Result<S::Ok, S::Error> {
    time.and_then(Time::timestamp).map(|timestamp| format!("{timestamp:.0}")).serialize(serializer)
}
