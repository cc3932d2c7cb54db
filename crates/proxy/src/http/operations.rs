//! The operations of `kv` and their outputs, each as one flat object. Generated clients cannot tell the
//! branches of a `oneOf` apart.

use super::bytes::{join, needed, split};
use super::problem::Problem;
use quorate_api::json::revision;
use quorate_client::sealed::is_sealed;
use quorate_client::{Lease, Operation, OperationOutput, public_key_to_text};
use quorate_types::lease::Holder;
use quorate_types::limits::MAX_OPERATIONS;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// One operation of a transaction. Each field of bytes has a twin that ends with `_hex`.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an operation, such as {\"op\": \"get\", \"key\": \"a\"}")]
#[schema(as = Operation)]
pub(super) struct Flat {
    /// `put`, `put-if-absent` (key, value); `cas` (key, expect, value); `get`, `delete` (key); `expire` (key,
    /// lasts_ms); `append` (topic, entry); `acquire` (name, holder, lasts_ms, about); `release` (name,
    /// holder);
    /// `guard` (name, fence); or `holds` (name).
    op: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// The value that `cas` expects. Without it, the key must be absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    expect: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expect_hex: Option<String>,
    /// Lets `cas` replace a sealed value by one that every member can read.
    #[serde(skip_serializing_if = "Option::is_none")]
    plain: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry_hex: Option<String>,
    /// The name of a lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name_hex: Option<String>,
    /// What the holder of a lease says about itself. Optional.
    #[serde(skip_serializing_if = "Option::is_none")]
    about: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    about_hex: Option<String>,
    /// 32 hex digits that tell the holder of a lease from other processes with the same key.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
    /// The fencing token of a lease: a decimal number, which can exceed 2^53.
    #[serde(skip_serializing_if = "Option::is_none")]
    fence: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lasts_ms: Option<u64>,
}

/// Takes the bytes of a field and its twin out of `$flat`.
macro_rules! take {
    ($how:ident $flat:ident . $text:ident / $digits:ident) => {
        $how(stringify!($text), $flat.$text.take(), $flat.$digits.take())?
    };
}

impl Flat {
    /// Fails if a field is missing, or is not one of this operation.
    pub(super) fn read(self) -> Result<Operation, Problem> {
        let mut own = self;
        let operation = match own.op.as_str() {
            "put" => Operation::Put { key: own.key()?, value: own.value()? },
            "put-if-absent" => Operation::PutIfAbsent { key: own.key()?, value: own.value()? },
            "cas" => Operation::Cas {
                key: own.key()?,
                expected: take!(join own.expect / expect_hex),
                value: own.value()?,
            },
            "get" => Operation::Get { key: own.key()? },
            "delete" => Operation::Delete { key: own.key()? },
            "expire" => Operation::Expire { key: own.key()?, lasts_ms: own.lasts_ms()? },
            "append" => Operation::Append {
                topic: take!(needed own.topic / topic_hex),
                entry: take!(needed own.entry / entry_hex),
            },
            "acquire" => Operation::Acquire {
                name: own.name()?,
                holder: own.holder()?,
                lasts_ms: own.lasts_ms()?,
                about: take!(join own.about / about_hex).unwrap_or_default(),
            },
            "release" => Operation::Release { name: own.name()?, holder: own.holder()? },
            "guard" => Operation::Guard { name: own.name()?, fence: own.fence()? },
            "holds" => Operation::Holds { name: own.name()? },
            _ => {
                return Err(Problem::input(
                    "`op` must be put, put-if-absent, cas, get, delete, expire, append, acquire, release, guard or holds",
                ));
            }
        };
        if let Operation::Cas { expected, value, .. } = &operation
            && own.plain.take() != Some(true)
            && expected.as_deref().is_some_and(is_sealed)
            && !is_sealed(value)
        {
            return Err(Problem::input(
                "a plain value would replace a sealed one, and every member could read it",
            )
            .fix("call `seal` first; or publish the value: add `\"plain\": true` to the operation"));
        }
        match own.first_left() {
            Some("lasts_ms") => Err(Problem::input(format!("`{}` takes no `lasts_ms`", own.op))
                .fix("to give a key a lifetime, add the operation `expire` after the one that writes it")),
            Some(field) => Err(Problem::input(format!("`{}` takes no `{field}`", own.op))),
            None => Ok(operation),
        }
    }

    fn first_left(&self) -> Option<&'static str> {
        let either = |text: &Option<String>, digits: &Option<String>| text.is_some() || digits.is_some();
        let given = [
            ("key", either(&self.key, &self.key_hex)),
            ("value", either(&self.value, &self.value_hex)),
            ("expect", either(&self.expect, &self.expect_hex)),
            ("topic", either(&self.topic, &self.topic_hex)),
            ("entry", either(&self.entry, &self.entry_hex)),
            ("name", either(&self.name, &self.name_hex)),
            ("about", either(&self.about, &self.about_hex)),
            ("plain", self.plain.is_some()),
            ("holder", self.holder.is_some()),
            ("fence", self.fence.is_some()),
            ("lasts_ms", self.lasts_ms.is_some()),
        ];
        given.into_iter().find_map(|(name, is_given)| is_given.then_some(name))
    }

    fn key(&mut self) -> Result<Vec<u8>, Problem> {
        Ok(take!(needed self.key / key_hex))
    }

    fn value(&mut self) -> Result<Vec<u8>, Problem> {
        Ok(take!(needed self.value / value_hex))
    }

    fn name(&mut self) -> Result<Vec<u8>, Problem> {
        Ok(take!(needed self.name / name_hex))
    }

    fn lasts_ms(&mut self) -> Result<u64, Problem> {
        self.lasts_ms.take().ok_or_else(|| Problem::input("the field `lasts_ms` is missing"))
    }

    fn fence(&mut self) -> Result<u64, Problem> {
        let fence = self.fence.take().and_then(|fence| fence.parse().ok());
        fence.ok_or_else(|| Problem::input("`fence` must be the decimal number that `acquire` has returned"))
    }

    fn holder(&mut self) -> Result<Holder, Problem> {
        let holder = self.holder.take().and_then(|digits| hex::decode(digits).ok()?.try_into().ok());
        holder.ok_or_else(|| {
            Problem::input("`holder` must be 32 hex digits: choose random ones for each process")
        })
    }
}

impl From<Operation> for Flat {
    fn from(operation: Operation) -> Self {
        let (mut own, mut key, mut value, mut name) = (Self::default(), None, None, None);
        let op = match operation {
            Operation::Put { key: one, value: new } => {
                (key, value) = (Some(one), Some(new));
                "put"
            }
            Operation::PutIfAbsent { key: one, value: new } => {
                (key, value) = (Some(one), Some(new));
                "put-if-absent"
            }
            Operation::Cas { key: one, expected, value: new } => {
                (key, value, (own.expect, own.expect_hex)) = (Some(one), Some(new), split(expected));
                "cas"
            }
            Operation::Get { key: one } => {
                key = Some(one);
                "get"
            }
            Operation::Delete { key: one } => {
                key = Some(one);
                "delete"
            }
            Operation::Expire { key: one, lasts_ms } => {
                (key, own.lasts_ms) = (Some(one), Some(lasts_ms));
                "expire"
            }
            Operation::Append { topic, entry } => {
                ((own.topic, own.topic_hex), (own.entry, own.entry_hex)) = (split(topic), split(entry));
                "append"
            }
            Operation::Acquire { name: one, holder, lasts_ms, about } => {
                (name, own.holder, own.lasts_ms) = (Some(one), Some(hex::encode(holder)), Some(lasts_ms));
                (own.about, own.about_hex) = split(about);
                "acquire"
            }
            Operation::Release { name: one, holder } => {
                (name, own.holder) = (Some(one), Some(hex::encode(holder)));
                "release"
            }
            Operation::Guard { name: one, fence } => {
                (name, own.fence) = (Some(one), Some(fence.to_string()));
                "guard"
            }
            Operation::Holds { name: one } => {
                name = Some(one);
                "holds"
            }
        };
        let ((key, key_hex), (value, value_hex), (name, name_hex)) = (split(key), split(value), split(name));
        Self { op: op.to_owned(), key, key_hex, value, value_hex, name, name_hex, ..own }
    }
}

/// Reads a list of operations, but no more than a transaction can have: each takes far more memory than text.
pub(super) fn limited<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Flat>, D::Error> {
    struct Limited;

    impl<'de> Visitor<'de> for Limited {
        type Value = Vec<Flat>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of operations")
        }

        fn visit_unit<E: Error>(self) -> Result<Vec<Flat>, E> {
            Ok(Vec::new())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<Flat>, A::Error> {
            let mut list = Vec::new();
            while let Some(item) = items.next_element()? {
                if list.len() == MAX_OPERATIONS {
                    return Err(A::Error::custom(format!(
                        "a transaction has at most {MAX_OPERATIONS} operations"
                    )));
                }
                list.push(item);
            }
            Ok(list)
        }
    }

    deserializer.deserialize_any(Limited)
}

/// What one operation has returned.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Output {
    /// From the operations that write a key: whether it was set before. From `release`: whether the holder
    /// had the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    existed: Option<bool>,
    /// From `get`: whether the key is set. From `acquire` and `holds`: whether somebody has the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    found: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// The block and the index of the transaction that set the value, such as `7.0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
    /// From `append`: the index of the new entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<Held>,
}

/// A lease that somebody holds.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Lease)]
pub(super) struct Held {
    /// The fencing token: a decimal number, which can exceed 2^53.
    fence: String,
    /// The key that has acquired the lease.
    sender: String,
    holder: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    about: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    about_hex: Option<String>,
    /// The ledger time at which the lease ends, unless it is renewed.
    expires_ms: u64,
}

impl From<Lease> for Held {
    fn from(Lease { fence, sender, holder, about, expires, .. }: Lease) -> Self {
        let ((about, about_hex), sender) = (split(about), public_key_to_text(&sender));
        Self {
            fence: fence.to_string(),
            sender,
            holder: hex::encode(holder),
            about,
            about_hex,
            expires_ms: expires.0,
        }
    }
}

impl From<OperationOutput> for Output {
    fn from(output: OperationOutput) -> Self {
        match output {
            OperationOutput::Done { existed } => Self { existed: Some(existed), ..Self::default() },
            OperationOutput::Value(stored) => {
                let (found, revision) =
                    (stored.is_some(), stored.as_ref().map(|one| revision(one.height, one.index)));
                let (value, value_hex) = split(stored.map(|stored| stored.value));
                Self { found: Some(found), value, value_hex, revision, ..Self::default() }
            }
            OperationOutput::Appended { index } => Self { index: Some(index), ..Self::default() },
            OperationOutput::Lease(lease) => {
                Self { found: Some(lease.is_some()), lease: lease.map(Held::from), ..Self::default() }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_reads_as_it_is_written() {
        let (key, value, name, holder) = (b"a/../b".to_vec(), vec![255], b"%2F".to_vec(), [7; 16]);
        for operation in [
            Operation::Put { key: key.clone(), value: value.clone() },
            Operation::PutIfAbsent { key: value.clone(), value: Vec::new() },
            Operation::Cas { key: key.clone(), expected: None, value: key.clone() },
            Operation::Cas { key: key.clone(), expected: Some(Vec::new()), value: key.clone() },
            Operation::Get { key: key.clone() },
            Operation::Delete { key: key.clone() },
            Operation::Expire { key: key.clone(), lasts_ms: 5 },
            Operation::Append { topic: value.clone(), entry: key },
            Operation::Acquire { name: name.clone(), holder, lasts_ms: 9, about: value },
            Operation::Release { name: name.clone(), holder },
            Operation::Guard { name: name.clone(), fence: u64::MAX },
            Operation::Holds { name },
        ] {
            let text = serde_json::to_string(&Flat::from(operation.clone())).unwrap();
            assert_eq!(serde_json::from_str::<Flat>(&text).unwrap().read().unwrap(), operation, "{text}");
        }
    }
}
