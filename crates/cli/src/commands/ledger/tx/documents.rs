//! The JSON of transactions.

use crate::bundles::{self, Described, RequestDocument};
use crate::schema::{Document, Hash, Sender, Time, Written};
use quorate_api::json::Bytes;
use quorate_types::{Operation, Transaction, TransactionResult};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const TX_SUBMIT: Document<Written> = Document::new("tx.submit");
pub(super) const TX_CANCEL: Document<Written> = Document::new("tx.cancel");

/// A transaction that is signed, but not sent.
#[derive(Serialize, ToSchema)]
pub(super) struct DryRun {
    pub(super) txid: Hash,
    pub(super) session: String,
    pub(super) number: u64,
    pub(super) valid_until: Time,
    /// The input for `tx submit --hex`.
    pub(super) hex: String,
}

pub(super) const TX_DRY_RUN: Document<DryRun> = Document::new("tx.dry-run");

#[derive(Serialize, ToSchema)]
pub(super) struct Status {
    #[serde(flatten)]
    pub(super) written: Written,
    #[serde(flatten)]
    pub(super) sender: Sender,
}

pub(super) const TX_STATUS: Document<Status> = Document::new("tx.status");

#[derive(Serialize, ToSchema)]
pub(super) struct Shown {
    #[serde(flatten)]
    pub(super) written: Written,
    #[serde(flatten)]
    pub(super) sender: Sender,
    pub(super) session: String,
    pub(super) number: u64,
    pub(super) valid_until: Time,
    #[serde(flatten)]
    pub(super) contents: Contents,
}

pub(super) const TX_SHOW: Document<Shown> = Document::new("tx.show");

/// What a transaction asks for.
#[derive(Serialize, ToSchema)]
pub(crate) struct Contents {
    app: String,
    #[schema(required)]
    operations: Option<Asked>,
    /// Missing if it consists of operations of `kv`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    payload: Option<Bytes>,
}

/// The operations of `kv`, or the requests of a bundle.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum Asked {
    Operations(Vec<OperationDocument>),
    Requests(Vec<RequestDocument>),
}

impl Contents {
    pub(crate) fn of(transaction: &Transaction, result: &TransactionResult) -> Self {
        let app = transaction.app.clone();
        if let Some(operations) = transaction.operations() {
            let operations = operations.0.into_iter().map(OperationDocument::of).collect();
            return Self { app, operations: Some(Asked::Operations(operations)), payload: None };
        }
        let requests = Vec::from_iter(bundles::requests(transaction, result).iter().map(Described::document));
        let operations = (!requests.is_empty()).then_some(Asked::Requests(requests));
        Self { app, operations, payload: Some(Bytes::of(&transaction.payload)) }
    }
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
enum OperationDocument {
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
    Cas {
        key: Bytes,
        #[schema(required)]
        expect: Option<Bytes>,
        value: Bytes,
    },
    Append {
        topic: Bytes,
        entry: Bytes,
    },
    Acquire {
        name: Bytes,
        holder: String,
        #[serde(rename = "lasts-ms")]
        lasts_ms: u64,
        about: Bytes,
    },
    Release {
        name: Bytes,
        holder: String,
    },
    Guard {
        name: Bytes,
        fence: String,
    },
    Holds {
        name: Bytes,
    },
    Expire {
        key: Bytes,
        #[serde(rename = "lasts-ms")]
        lasts_ms: u64,
    },
}

impl OperationDocument {
    fn of(operation: Operation) -> Self {
        match operation {
            Operation::Put { key, value } => Self::Put { key: key.into(), value: value.into() },
            Operation::PutIfAbsent { key, value } => {
                Self::PutIfAbsent { key: key.into(), value: value.into() }
            }
            Operation::Get { key } => Self::Get { key: key.into() },
            Operation::Delete { key } => Self::Delete { key: key.into() },
            Operation::Cas { key, expected, value } => {
                Self::Cas { key: key.into(), expect: expected.map(Bytes::from), value: value.into() }
            }
            Operation::Append { topic, entry } => Self::Append { topic: topic.into(), entry: entry.into() },
            Operation::Acquire { name, holder, lasts_ms, about } => Self::Acquire {
                name: name.into(),
                holder: hex::encode(holder),
                lasts_ms,
                about: about.into(),
            },
            Operation::Release { name, holder } => {
                Self::Release { name: name.into(), holder: hex::encode(holder) }
            }
            Operation::Guard { name, fence } => Self::Guard { name: name.into(), fence: fence.to_string() },
            Operation::Holds { name } => Self::Holds { name: name.into() },
            Operation::Expire { key, lasts_ms } => Self::Expire { key: key.into(), lasts_ms },
        }
    }
}
