//! The fields that the documents of several commands share.

use quorate_api::json::{Bytes, fail_text, revision};
use quorate_client::{Lease, OperationOutput, ProvenOutcome, TransactionResult};
use quorate_crypto::public_key_to_text;
use quorate_proof::genesis_file::time_text;
use quorate_types::LedgerTime;
use serde::Serialize;
use utoipa::ToSchema;

/// The fields that are only a gateway's word.
pub(crate) type Unproven = &'static [&'static str];

/// The value of `unproven` in a document that is wholly the word of gateways.
pub(crate) const ALL_UNPROVEN: Unproven = &["*"];

#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(pattern = "^[0-9a-f]{64}$")]
pub(crate) struct Hash(String);

impl Hash {
    /// `hash` must print as 64 hex digits.
    pub(crate) fn of(hash: impl ToString) -> Self {
        Self(hash.to_string())
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(format = DateTime)]
pub(crate) struct Time(String);

impl Time {
    pub(crate) fn of(milliseconds: u64) -> Self {
        Self(time_text(LedgerTime(milliseconds)))
    }
}

/// A transaction that has a receipt.
#[derive(Serialize, ToSchema)]
pub(crate) struct Written {
    txid: Hash,
    /// One of: committed, failed, void.
    outcome: &'static str,
    height: u64,
    index: u32,
    block_time: Time,
    signers: Vec<u16>,
    /// What each operation of `kv` has returned.
    outputs: Vec<OutputDocument>,
    /// What another application has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    output: Option<Bytes>,
    #[serde(flatten)]
    failure: Option<FailedOperation>,
}

#[derive(Serialize, ToSchema)]
struct FailedOperation {
    reason: &'static str,
    operation: u32,
}

impl Written {
    pub(crate) fn of(done: &ProvenOutcome) -> Self {
        let verified = &done.verified;
        Self {
            txid: Hash::of(verified.id),
            outcome: match &verified.result {
                TransactionResult::Committed { .. } => "committed",
                TransactionResult::Failed { .. } => "failed",
                TransactionResult::Void { .. } => "void",
            },
            height: verified.height.get(),
            index: verified.index,
            block_time: Time::of(verified.time.0),
            signers: verified.signers.iter().map(|signer| signer.get()).collect(),
            outputs: done.outputs().iter().map(OutputDocument::of).collect(),
            output: done.outputs_of_kv().is_none().then(|| Bytes::of(done.output())),
            failure: done
                .failure()
                .map(|(reason, operation)| FailedOperation { reason: fail_text(reason), operation }),
        }
    }
}

/// What one operation has returned.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum OutputDocument {
    Done {
        done: Existed,
    },
    Value {
        #[schema(required)]
        value: Option<Bytes>,
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        revision: Option<String>,
    },
    Appended {
        appended: AppendedAt,
    },
    Lease {
        #[schema(required)]
        lease: Option<LeaseDocument>,
    },
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Existed {
    existed: bool,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct AppendedAt {
    index: u64,
}

impl OutputDocument {
    pub(crate) fn of(output: &OperationOutput) -> Self {
        match output {
            OperationOutput::Done { existed } => Self::Done { done: Existed { existed: *existed } },
            OperationOutput::Value(found) => Self::Value {
                value: found.as_ref().map(|found| Bytes::of(&found.value)),
                revision: found.as_ref().map(|found| revision(found.height, found.index)),
            },
            OperationOutput::Appended { index } => Self::Appended { appended: AppendedAt { index: *index } },
            OperationOutput::Lease(lease) => Self::Lease { lease: lease.as_ref().map(LeaseDocument::of) },
        }
    }
}

/// Who holds a lease, and until when.
#[derive(Clone, PartialEq, Serialize, ToSchema)]
pub(crate) struct LeaseDocument {
    pub(crate) fence: String,
    pub(crate) about: Bytes,
    pub(crate) sender: String,
    #[schema(format = DateTime)]
    pub(crate) expires: String,
}

impl LeaseDocument {
    pub(crate) fn of(lease: &Lease) -> Self {
        Self {
            fence: lease.fence.to_string(),
            about: Bytes::of(&lease.about),
            sender: public_key_to_text(&lease.sender),
            expires: time_text(lease.expires),
        }
    }
}

/// The client that signed a transaction.
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct Sender {
    pub(crate) sender: String,
    /// Null if the ledger records no name.
    #[schema(required)]
    pub(crate) sender_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    pub(crate) unproven: Option<Unproven>,
}
