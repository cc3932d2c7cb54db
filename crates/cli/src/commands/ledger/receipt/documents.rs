//! The JSON of `receipt verify` and `receipt show`, for each kind of proof.

use super::statement::StatedDocument;
use crate::commands::ledger::tx::Contents;
use crate::governance::Rights;
use crate::schema::{ALL_UNPROVEN, Document, Hash, LeaseDocument, Sender, Time, Written};
use quorate_api::json::Bytes;
use quorate_client::Expiry;
use quorate_proof::{StateProof, Subject};
use quorate_types::{LedgerId, operation};
use serde::Serialize;
use utoipa::ToSchema;

/// What `receipt verify` says about every proof.
#[derive(Serialize, ToSchema)]
pub(super) struct Valid {
    pub(super) valid: bool,
    pub(super) signed_by: Vec<String>,
    pub(super) ledger: Hash,
}

/// What `receipt show` says about every proof.
#[derive(Serialize, ToSchema)]
pub(super) struct Unverified {
    verified: bool,
    ledger: Hash,
    unproven: &'static [&'static str],
}

impl Unverified {
    pub(super) fn of(ledger: LedgerId) -> Self {
        Self { verified: false, ledger: Hash::of(ledger), unproven: ALL_UNPROVEN }
    }
}

/// Where the proof holds the hash of the file that `--file` names.
#[derive(Serialize, ToSchema)]
pub(super) struct FileDocument {
    pub(super) sha256: Hash,
    /// Counts from 0. A call and a state have no operations.
    #[schema(required)]
    pub(super) operation: Option<usize>,
    pub(super) kind: &'static str,
    /// The key, the topic or the contract.
    pub(super) name: Bytes,
    pub(super) part: &'static str,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ReceiptVerified {
    #[serde(flatten)]
    pub(super) written: Written,
    #[serde(flatten)]
    pub(super) sender: Sender,
    #[serde(flatten)]
    pub(super) valid: Valid,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) file: Option<FileDocument>,
}

pub(super) const RECEIPT_VERIFY: Document<ReceiptVerified> = Document::new("receipt.verify");

#[derive(Serialize, ToSchema)]
pub(super) struct ReceiptShown {
    #[serde(flatten)]
    pub(super) written: Written,
    #[serde(flatten)]
    pub(super) sender: Sender,
    #[serde(flatten)]
    pub(super) contents: Contents,
    #[serde(flatten)]
    pub(super) unverified: Unverified,
    pub(super) links: usize,
    pub(super) certificate_height: u64,
}

pub(super) const RECEIPT_SHOW: Document<ReceiptShown> = Document::new("receipt.show");

#[derive(Serialize, ToSchema)]
pub(super) struct StateDocument {
    height: u64,
    block_time: Time,
    signers: Vec<u16>,
    #[serde(flatten)]
    subject: SubjectDocument,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum SubjectDocument {
    Key {
        key: Bytes,
        #[schema(required)]
        value: Option<Bytes>,
        /// True for a record that is not what a client has written.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        internal: Option<bool>,
    },
    Lock {
        name: Bytes,
        #[schema(required)]
        lease: Option<LeaseDocument>,
    },
}

impl StateDocument {
    pub(super) fn of(proof: &StateProof, subject: &Subject<'_>) -> Self {
        let of_key = |key: &[u8], value: Option<&[u8]>| SubjectDocument::Key {
            key: Bytes::of(key),
            value: value.map(Bytes::of),
            internal: (*subject == Subject::Record).then_some(true),
        };
        let header = &proof.state.header;
        Self {
            height: header.height.get(),
            block_time: Time::of(header.time.0),
            signers: proof.state.certificate.signatures.iter().map(|(signer, _)| signer.get()).collect(),
            subject: match subject {
                Subject::Lease(name, lease) => SubjectDocument::Lock {
                    name: Bytes::of(name),
                    lease: lease.as_ref().map(LeaseDocument::of),
                },
                Subject::Key { app: operation::APP, key, value } => of_key(key, value.as_deref()),
                // Outside `kv`, a key begins with the name of its application.
                _ => of_key(&proof.key, proof.value()),
            },
        }
    }
}

/// A proof for a key has `key` and `value`. A proof for a lock has `name` and `lease`.
#[derive(Serialize, ToSchema)]
pub(super) struct StateVerified {
    #[serde(flatten)]
    pub(super) state: StateDocument,
    #[serde(flatten)]
    pub(super) valid: Valid,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) file: Option<FileDocument>,
}

pub(super) const STATE_VERIFY: Document<StateVerified> = Document::new("state.verify");

/// A proof for a key has `key` and `value`. A proof for a lock has `name` and `lease`.
#[derive(Serialize, ToSchema)]
pub(super) struct StateShown {
    #[serde(flatten)]
    pub(super) state: StateDocument,
    #[serde(flatten)]
    pub(super) unverified: Unverified,
}

pub(super) const STATE_SHOW: Document<StateShown> = Document::new("state.show");

#[derive(Serialize, ToSchema)]
pub(super) struct ExpiryDocument {
    txid: Hash,
    outcome: &'static str,
    valid_until: Time,
    height: u64,
    block_time: Time,
    signers: Vec<u16>,
}

impl ExpiryDocument {
    pub(super) fn of(expiry: &Expiry) -> Self {
        let (transaction, header) = (&expiry.transaction.transaction, &expiry.state.header);
        Self {
            txid: Hash::of(quorate_crypto::transaction_id(transaction)),
            outcome: "expired",
            valid_until: Time::of(transaction.valid_until.0),
            height: header.height.get(),
            block_time: Time::of(header.time.0),
            signers: expiry.state.certificate.signatures.iter().map(|(signer, _)| signer.get()).collect(),
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct ExpiryVerified {
    #[serde(flatten)]
    pub(super) expiry: ExpiryDocument,
    #[serde(flatten)]
    pub(super) valid: Valid,
}

pub(super) const EXPIRY_VERIFY: Document<ExpiryVerified> = Document::new("expiry.verify");

#[derive(Serialize, ToSchema)]
pub(super) struct ExpiryShown {
    #[serde(flatten)]
    pub(super) expiry: ExpiryDocument,
    #[serde(flatten)]
    pub(super) unverified: Unverified,
}

pub(super) const EXPIRY_SHOW: Document<ExpiryShown> = Document::new("expiry.show");

#[derive(Serialize, ToSchema)]
pub(super) struct RightsVerified {
    #[serde(flatten)]
    pub(super) rights: Rights,
    #[serde(flatten)]
    pub(super) valid: Valid,
}

pub(super) const RIGHTS_VERIFY: Document<RightsVerified> = Document::new("rights.verify");

#[derive(Serialize, ToSchema)]
pub(super) struct RightsShown {
    #[serde(flatten)]
    pub(super) rights: Rights,
    #[serde(flatten)]
    pub(super) unverified: Unverified,
}

pub(super) const RIGHTS_SHOW: Document<RightsShown> = Document::new("rights.show");

#[derive(Serialize, ToSchema)]
pub(super) struct Disclosed {
    pub(super) kind: &'static str,
    pub(super) name: Bytes,
    pub(super) value: Bytes,
    pub(super) author: String,
    #[schema(required)]
    pub(super) author_name: Option<String>,
    pub(super) commitment: Hash,
    /// Whether the transaction has read the value, rather than written it.
    pub(super) read: bool,
    /// For a read: the place of the write that it has found. A read does not prove who sent that.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) revision: Option<String>,
    /// Whether the author has written the value by this transaction. Only that proves that its key was valid.
    pub(super) sent_by_author: bool,
    pub(super) txid: Hash,
    pub(super) height: u64,
    pub(super) block_time: Time,
    /// The ledger for which the value was sealed.
    pub(super) sealed_on: Hash,
    #[serde(flatten)]
    pub(super) sender: Sender,
    #[serde(flatten)]
    pub(super) valid: Valid,
}

pub(super) const DISCLOSURE_VERIFY: Document<Disclosed> = Document::new("disclosure.verify");

#[derive(Serialize, ToSchema)]
pub(super) struct StatementVerified {
    #[serde(flatten)]
    pub(super) stated: StatedDocument,
    #[serde(flatten)]
    pub(super) valid: Valid,
}

pub(super) const STATEMENT_VERIFY: Document<StatementVerified> = Document::new("statement.verify");

#[derive(Serialize, ToSchema)]
pub(super) struct StatementShown {
    #[serde(flatten)]
    pub(super) stated: StatedDocument,
    #[serde(flatten)]
    pub(super) unverified: Unverified,
}

pub(super) const STATEMENT_SHOW: Document<StatementShown> = Document::new("statement.show");
