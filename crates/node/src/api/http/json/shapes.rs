//! The JSON types of requests and answers. Hashes and keys are in lower-case hex. Times are in
//! milliseconds since 1970.

use super::changes::{Appended, Change, changes, committed};
use super::problem::Problem;
use axum::http::StatusCode;
use quorate_api::v1;
use quorate_proof::TrustRoot;
use quorate_types::{ErrorCode, FailReason, LedgerTime, TransactionResult, operation};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A byte string, shown as text if it is valid UTF-8 and as hex if it is not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum Bytes {
    Text(String),
    Hex { hex: String },
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        String::from_utf8(bytes)
            .map_or_else(|error| Self::Hex { hex: hex::encode(error.as_bytes()) }, Self::Text)
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Entry {
    key: Bytes,
    value: Bytes,
    /// Identifies the transaction that wrote the value: the height of its block, and its index in
    /// that block.
    revision: String,
    /// The ledger time at which the key expires; null if it does not.
    expires_ms: Option<u64>,
}

impl From<v1::KvEntry> for Entry {
    fn from(entry: v1::KvEntry) -> Self {
        let revision = format!("{}.{}", entry.height, entry.index);
        Self { key: entry.key.into(), value: entry.value.into(), revision, expires_ms: entry.expires_ms }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Listed {
    pub(super) height: u64,
    pub(super) entries: Vec<Entry>,
    /// The path of the next page; null if there are no more entries.
    pub(super) next: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Topics {
    pub(super) height: u64,
    pub(super) topics: Vec<Topic>,
    /// The path of the next page; null if there are no more topics.
    pub(super) next: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Topic {
    topic: Bytes,
    /// The number of entries.
    length: u64,
    /// The running hash of all entries.
    running_hash: String,
}

impl From<v1::TopicInfo> for Topic {
    fn from(info: v1::TopicInfo) -> Self {
        Self { topic: info.topic.into(), length: info.length, running_hash: hex::encode(info.hash) }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct TopicEntries {
    pub(super) height: u64,
    topic: Bytes,
    /// The number of entries that the topic has.
    length: u64,
    entries: Vec<TopicEntry>,
    /// The path of the next page; null if there are no more entries.
    next: Option<String>,
}

impl TopicEntries {
    pub(super) fn new(
        height: u64,
        info: v1::TopicInfo,
        entries: Vec<v1::TopicEntry>,
        next: Option<String>,
    ) -> Self {
        let entries = entries.into_iter().map(TopicEntry::from).collect();
        Self { height, topic: info.topic.into(), length: info.length, entries, next }
    }
}

#[derive(Serialize, ToSchema)]
struct TopicEntry {
    index: u64,
    entry: Bytes,
    /// The id of the transaction that appended the entry. The field `height` identifies the block
    /// that contains this transaction.
    txid: String,
    height: u64,
    /// The public key of the client that signed the transaction.
    sender: String,
}

impl From<v1::TopicEntry> for TopicEntry {
    fn from(found: v1::TopicEntry) -> Self {
        let (txid, sender) = (hex::encode(found.txid), hex::encode(found.sender));
        Self { index: found.index, entry: found.entry.into(), txid, height: found.height, sender }
    }
}

/// An error code with its explanation. `quorate explain` prints the same texts.
#[derive(Serialize, ToSchema)]
pub(super) struct Explained {
    code: &'static str,
    what: &'static str,
    why: &'static str,
    fix: &'static str,
}

impl From<ErrorCode> for Explained {
    fn from(code: ErrorCode) -> Self {
        let text = code.text();
        Self { code: text.code, what: text.what, why: text.why, fix: text.fix }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Standing {
    node: String,
    ledger: String,
    name: String,
    version: String,
    /// One of: normal, view-change, catching-up, starting, learner, halted.
    state: String,
    /// What the replica waits for before it can vote. Empty if it is already voting.
    why: String,
    epoch: u64,
    view: u64,
    primary: u32,
    members: u32,
    faults: u32,
    quorum: u32,
    executed: u64,
    certified: u64,
    /// Why this node accepts no transactions. Empty if it accepts them.
    not_ready: String,
    /// The registry mode, which determines who may send transactions and who may read. One of:
    /// closed, private, open. Reads of a private ledger need an access token.
    registry: String,
}

impl From<v1::Status> for Standing {
    fn from(status: v1::Status) -> Self {
        Self {
            node: status.node,
            ledger: hex::encode(status.ledger_id),
            name: status.ledger_name,
            version: status.version,
            state: status.state,
            why: status.why,
            epoch: status.epoch,
            view: status.view,
            primary: status.primary,
            members: status.members,
            faults: status.faults,
            quorum: status.quorum,
            executed: status.executed,
            certified: status.certified,
            not_ready: status.not_ready,
            registry: status.registry,
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Block {
    pub(super) height: u64,
    hash: String,
    parent: String,
    time_ms: u64,
    epoch: u64,
    state_root: String,
    /// The members that signed the certificate of this block. Empty if the block has no certificate
    /// of its own; the certificate of a later block can then prove it.
    signers: Vec<u32>,
    transactions: Vec<Included>,
    /// The keys that have expired since the previous block. This field appears only in the stream
    /// `/v1/events`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    expired: Option<Vec<Bytes>>,
}

impl Block {
    pub(super) fn with_expired(self, expired: Vec<Vec<u8>>) -> Self {
        Self { expired: Some(expired.into_iter().map(Bytes::from).collect()), ..self }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Included {
    txid: String,
    sender: String,
    /// One of: committed, failed, void. A void transaction has no effect, and a later block may
    /// include it again.
    result: &'static str,
    /// Why the transaction failed or was void. `quorate explain CODE` says more.
    code: Option<&'static str>,
    why: Option<String>,
    /// The application that executed the transaction.
    app: String,
    /// The keys that the transaction set or deleted. Empty unless the transaction is committed and
    /// its application is `kv`.
    changes: Vec<Change>,
    /// The entries that the transaction appended to topics.
    appended: Vec<Appended>,
    /// The payload of the transaction; null if the application is `kv`.
    payload: Option<Bytes>,
}

impl Included {
    fn of(included: v1::BlockTransaction, time: LedgerTime) -> Option<Self> {
        let (id, result) = TransactionResult::from_leaf_bytes(&included.result).ok()?;
        let transaction = included.tx?;
        let (changes, appended) = changes(committed(&transaction, &result), time);
        let reason = reason(&result);
        Some(Self {
            txid: id.to_string(),
            sender: hex::encode(transaction.sender),
            result: word(&result),
            code: reason.as_ref().map(|(code, _)| code.code()),
            why: reason.map(|(_, why)| why),
            changes,
            appended,
            payload: (transaction.app != operation::APP).then(|| transaction.payload.into()),
            app: transaction.app,
        })
    }
}

impl From<v1::Block> for Block {
    fn from(block: v1::Block) -> Self {
        let header = block.header.unwrap_or_default();
        let certificate = block.certificate.unwrap_or_default();
        let time = LedgerTime(header.time_ms);
        Self {
            height: header.height,
            hash: hex::encode(block.header_hash),
            parent: hex::encode(header.parent),
            time_ms: header.time_ms,
            epoch: header.epoch,
            state_root: hex::encode(header.state_root),
            signers: certificate.votes.iter().map(|vote| vote.member).collect(),
            transactions: block.txs.into_iter().filter_map(|found| Included::of(found, time)).collect(),
            expired: None,
        }
    }
}

fn word(result: &TransactionResult) -> &'static str {
    match result {
        TransactionResult::Committed { .. } => "committed",
        TransactionResult::Failed { .. } => "failed",
        TransactionResult::Void { .. } => "void",
    }
}

/// Explains why a transaction failed or was void. If the application refused the transaction and
/// wrote an output, the explanation quotes that output instead of the error code's standard reason.
fn reason(result: &TransactionResult) -> Option<(ErrorCode, String)> {
    let code = match result {
        TransactionResult::Committed { .. } => return None,
        TransactionResult::Failed { reason, .. } => ErrorCode::from(*reason),
        TransactionResult::Void { reason } => ErrorCode::from(*reason),
    };
    let text = code.text();
    let why = match result {
        TransactionResult::Failed { reason: FailReason::Application, output, .. } if !output.is_empty() => {
            String::from_utf8_lossy(output).into_owned()
        }
        _ => text.why.to_owned(),
    };
    Some((code, format!("{}: {why}", text.what)))
}

/// A signed transaction to submit. You can send the output of `quorate -o json tx submit --dry-run`
/// unchanged; the node reads only the field `hex`.
#[derive(Deserialize, ToSchema)]
pub(super) struct Submitted {
    /// The transaction in hex: the bytes that the client signed, and the signature.
    pub(super) hex: String,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Outcome {
    pub(super) txid: String,
    /// One of: committed, failed, superseded, unknown. `superseded` means that the ledger executed
    /// another transaction with the same session and sequence number, so this one can never be
    /// executed.
    outcome: &'static str,
    /// Why the transaction did not commit, or why its outcome is unknown. `quorate explain CODE`
    /// says more.
    code: Option<&'static str>,
    why: Option<String>,
    height: Option<u64>,
    /// The contents of a receipt file, which `quorate receipt verify FILE` checks.
    pub(super) receipt: Option<String>,
}

impl Outcome {
    /// A request with `expect=committed` gets an HTTP error unless the transaction has committed.
    /// Returns that error, or `None` if the transaction has committed.
    pub(super) fn not_committed(&self) -> Option<Problem> {
        let code: ErrorCode = self.code?.parse().unwrap_or(ErrorCode::Internal);
        let is_known = self.receipt.is_some();
        let status = if is_known { StatusCode::CONFLICT } else { StatusCode::REQUEST_TIMEOUT };
        Some(Problem::outcome(status, code, self.why.clone().unwrap_or_default()))
    }

    pub(super) fn of(answer: v1::Outcome, trust: &TrustRoot) -> Result<Self, Problem> {
        use v1::outcome::Result as WireResult;
        let txid = hex::encode(&answer.txid);
        let (receipt, superseded) = match answer.result {
            Some(WireResult::Receipt(receipt)) => (receipt, false),
            Some(WireResult::Superseded(receipt)) => (receipt, true),
            Some(WireResult::Refused(refused)) => {
                let code = refused.code.parse().unwrap_or(ErrorCode::Internal);
                return Err(Problem::refused(code, refused.retry_after_ms));
            }
            Some(WireResult::Unknown(unknown)) => {
                let (code, why) = (Some(ErrorCode::Unknown.code()), Some(unknown.why));
                return Ok(Self { txid, outcome: "unknown", code, why, height: None, receipt: None });
            }
            None => return Err(ErrorCode::Internal.into()),
        };
        let mut receipt = quorate_api::receipt_from(receipt).map_err(|_| ErrorCode::Internal)?;
        receipt.handovers = trust.handovers_to(receipt.certificate.epoch);
        let (outcome, reason) = if superseded {
            let text = ErrorCode::Superseded.text();
            ("superseded", Some((ErrorCode::Superseded, format!("{}: {}", text.what, text.why))))
        } else {
            (word(&receipt.result), reason(&receipt.result))
        };
        let (code, why) = reason.map(|(code, why)| (code.code(), why)).unzip();
        let height = Some(receipt.header.height.get());
        Ok(Self { txid, outcome, code, why, height, receipt: Some(receipt.to_json()) })
    }
}
