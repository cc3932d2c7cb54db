//! The JSON types of requests and answers. Hashes and keys are in lower-case hex. Times are in
//! milliseconds since 1970.

use super::changes::{Appended, Change, changes};
use super::outputs::{Decoded, Output};
use super::problem::Problem;
use quorate_api::json::{Bytes, revision};
use quorate_api::v1;
use quorate_crypto::transaction_id;
use quorate_proof::TrustRoot;
use quorate_types::effects::effects;
use quorate_types::operation::StoredValue;
use quorate_types::{Epoch, ErrorCode, LedgerTime, Transaction, TransactionResult, operation};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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

impl From<(Vec<u8>, StoredValue)> for Entry {
    fn from((key, StoredValue { value, height, index, expires }): (Vec<u8>, StoredValue)) -> Self {
        let expires_ms = expires.map(|expires| expires.0);
        Self { key: key.into(), value: value.into(), revision: revision(height, index), expires_ms }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct ApplicationEntry {
    /// The application or contract.
    pub(super) app: String,
    pub(super) key: Bytes,
    /// Null if the key is not set.
    pub(super) value: Option<Bytes>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Listed {
    /// The block whose state this page shows.
    pub(super) height: u64,
    pub(super) entries: Vec<Entry>,
    /// The path of the next page; null if there are no more entries.
    pub(super) next: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Topics {
    /// The block whose state this page shows.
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

impl From<(Vec<u8>, quorate_types::TopicLeaf)> for Topic {
    fn from((topic, leaf): (Vec<u8>, quorate_types::TopicLeaf)) -> Self {
        Self { topic: topic.into(), length: leaf.length, running_hash: hex::encode(leaf.running_hash.0) }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct TopicEntries {
    /// The block whose state this page shows.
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
        (topic, length): (Vec<u8>, u64),
        entries: Vec<v1::TopicEntry>,
        next: Option<String>,
    ) -> Self {
        let entries = entries.into_iter().map(TopicEntry::from).collect();
        Self { height, topic: topic.into(), length, entries, next }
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
    /// One of: normal, view-change, catching-up, starting, learner, halted, standby, no-signer.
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
    /// Whether the data directory is sealed, so that this node is only an archive.
    sealed: bool,
    /// The id of the ledger from whose last state this one was reopened. Absent if there is none, or
    /// if this node does not know it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    predecessor: Option<String>,
    /// Why this node accepts no transactions. Empty if it accepts them.
    not_ready: String,
    /// The registry mode, which determines who may send transactions and who may read. One of:
    /// closed, private, open. Reads of a private ledger need an access token.
    registry: String,
    /// What needs an operator's attention, such as a disk that is nearly full.
    alarms: Vec<String>,
    /// Present if the members are a primary and a standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pair: Option<Pair>,
}

#[derive(Serialize, ToSchema)]
struct Pair {
    /// A primary says one of: in-step, alone, handing-over. A standby says one of: following,
    /// primary-away.
    state: String,
    /// The standby's last block, as far as this node knows.
    stored: u64,
    /// How many certified blocks only the primary has.
    unreplicated_blocks: u64,
    /// The oldest block that this node has.
    first_block: u64,
}

impl From<v1::PairStatus> for Pair {
    fn from(v1::PairStatus { state, stored, unreplicated_blocks, first_block }: v1::PairStatus) -> Self {
        Self { state, stored, unreplicated_blocks, first_block }
    }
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
            sealed: status.sealed,
            predecessor: status.predecessor.map(|old| hex::encode(old.ledger_id)),
            not_ready: status.not_ready,
            registry: status.registry,
            alarms: status.alarms,
            pair: status.pair.map(Pair::from),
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
    /// What each operation returned, in order. A failed transaction has at most one output: the
    /// value or lease that made it fail. Empty unless the application is `kv`.
    outputs: Vec<Output>,
    /// What an application other than `kv` returned.
    output: Option<Bytes>,
    /// Why the transaction failed, in a few words.
    reason: Option<&'static str>,
    /// Which operation failed, counted from 0.
    operation: Option<u32>,
}

impl Included {
    fn of(included: v1::BlockTransaction, time: LedgerTime) -> Option<Self> {
        let (id, result) = TransactionResult::from_leaf_bytes(&included.result).ok()?;
        let transaction = included.tx?;
        let (changes, appended) = changes(effects(&transaction.app, &transaction.payload, &result), time);
        let Decoded { word, code, why, outputs, output, reason, operation } =
            Decoded::of(&transaction.app, &transaction.payload, &result);
        Some(Self {
            txid: id.to_string(),
            sender: hex::encode(transaction.sender),
            result: word,
            code: code.map(ErrorCode::code),
            why,
            changes,
            appended,
            payload: (transaction.app != operation::APP).then(|| transaction.payload.into()),
            app: transaction.app,
            outputs,
            output,
            reason,
            operation,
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

/// A signed transaction to submit. You can send the output of `quorate -o json tx submit --dry-run`
/// unchanged; the node reads only the field `hex`.
#[derive(Deserialize, ToSchema)]
pub(super) struct Submitted {
    /// The transaction in hex: the bytes that the client signed, and the signature.
    pub(super) hex: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Outcome {
    pub(super) txid: String,
    /// One of: committed, failed, superseded, unknown. `superseded` means that the ledger executed
    /// another transaction with the same session and sequence number, so this one can never be
    /// executed. A transaction whose sender lacks a right has `failed` without a block or a receipt:
    /// the gateway has not passed it on, and its number is still unused.
    outcome: &'static str,
    /// Why the transaction did not commit, or why its outcome is unknown. `quorate explain CODE`
    /// says more.
    pub(super) code: Option<&'static str>,
    pub(super) why: Option<String>,
    height: Option<u64>,
    /// The transaction's index in its block. The keys that it has set have the revision
    /// `height.index`.
    index: Option<u32>,
    /// The ledger time of the block.
    time_ms: Option<u64>,
    /// What each operation returned, in order. A failed transaction has at most one output: the
    /// value or lease that made it fail. Empty unless the application is `kv`.
    outputs: Vec<Output>,
    /// What an application other than `kv` returned.
    output: Option<Bytes>,
    /// Why the transaction failed, in a few words.
    reason: Option<&'static str>,
    /// Which operation failed, counted from 0.
    operation: Option<u32>,
    /// If the outcome is `superseded`, the id of the other transaction. `height`, `index`,
    /// `time_ms` and `receipt` then belong to that transaction.
    superseded_by: Option<String>,
    /// The contents of a receipt file, which `quorate receipt verify FILE` checks.
    pub(super) receipt: Option<String>,
}

impl Outcome {
    /// `sent` is the transaction, if the request has submitted it.
    pub(super) fn of(
        answer: v1::Outcome,
        sent: Option<&Transaction>,
        trust: &TrustRoot,
        from_epoch: u64,
    ) -> Result<Self, Problem> {
        use v1::outcome::Result as WireResult;
        let txid = hex::encode(&answer.txid);
        let (receipt, is_superseded) = match answer.result {
            Some(WireResult::Receipt(receipt)) => (receipt, false),
            Some(WireResult::Superseded(receipt)) => (receipt, true),
            Some(WireResult::Refused(refused)) => {
                let forbidden = sent.zip(TransactionResult::from_leaf_bytes(&refused.result).ok());
                let (sent, (_, result)) = forbidden.ok_or_else(|| Problem::refused(refused))?;
                return Ok(Self::without_block(txid, Decoded::of(&sent.app, &sent.payload, &result)));
            }
            Some(WireResult::Unknown(unknown)) => {
                let (code, why) = (Some(ErrorCode::Unknown), Some(unknown.why));
                return Ok(Self::without_block(
                    txid,
                    Decoded { word: "unknown", code, why, ..Decoded::default() },
                ));
            }
            None => return Err(ErrorCode::Internal.into()),
        };
        let mut receipt = quorate_api::receipt_from(receipt).map_err(|_| ErrorCode::Internal)?;
        receipt.handovers = trust.handovers_between(Epoch::new(from_epoch), receipt.certificate.epoch);
        let transaction = &receipt.transaction.transaction;
        let decoded = if is_superseded {
            Decoded::because("superseded", ErrorCode::Superseded, None)
        } else {
            Decoded::of(&transaction.app, &transaction.payload, &receipt.result)
        };
        Ok(Self {
            height: Some(receipt.header.height.get()),
            index: Some(receipt.transaction_path.index),
            time_ms: Some(receipt.header.time.0),
            superseded_by: is_superseded.then(|| transaction_id(transaction).to_string()),
            receipt: Some(receipt.to_json()),
            ..Self::without_block(txid, decoded)
        })
    }

    pub(super) fn is_known(&self) -> bool {
        self.code != Some(ErrorCode::Unknown.code())
    }

    fn without_block(txid: String, decoded: Decoded) -> Self {
        let Decoded { word, code, why, outputs, output, reason, operation } = decoded;
        Self {
            txid,
            outcome: word,
            code: code.map(ErrorCode::code),
            why,
            height: None,
            index: None,
            time_ms: None,
            outputs,
            output,
            reason,
            operation,
            superseded_by: None,
            receipt: None,
        }
    }
}
