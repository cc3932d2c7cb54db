//! The write history of keys and topics. A history lists the writes, newest first, each with its
//! author and time.

mod keys;
mod past;
mod predecessor;
mod statements;
mod topics;

pub use keys::KeyHistory;
pub use statements::Moment;
pub use topics::TopicHistory;

use crate::client::Client;
use crate::error::ClientError;
use crate::read::{Freshness, ProvenRead};
use quorate_types::{LedgerTime, PublicKey, StateKey, TransactionId};
use std::fmt;

/// How a key or a topic changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WriteKind {
    /// A client set the key.
    Put,
    /// A client set the key, which was absent.
    PutIfAbsent,
    /// A client set the key by compare-and-set.
    CompareAndSet,
    /// A client deleted the key.
    Delete,
    /// The key expired.
    Expiry,
    /// A client appended an entry to the topic.
    Append,
}

impl fmt::Display for WriteKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Put => "put",
            Self::PutIfAbsent => "put-if-absent",
            Self::CompareAndSet => "cas",
            Self::Delete => "delete",
            Self::Expiry => "expire",
            Self::Append => "append",
        })
    }
}

/// One change to a key or a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastWrite {
    /// The kind of write.
    pub kind: WriteKind,
    /// The new value or entry; `None` if the key was deleted or expired.
    pub value: Option<Vec<u8>>,
    /// The height of the block that made the change. If the key expired, this is the first block
    /// whose state no longer contains the key.
    pub height: u64,
    /// The zero-based position of the transaction in the block at `height`; `None` for an expiry.
    pub index: Option<u32>,
    /// The time of the block at `height`.
    pub time: LedgerTime,
    /// The client that signed the transaction. If the key expired, this is the client that set the
    /// key's expiry time.
    pub sender: PublicKey,
    /// The id of the transaction that made the write. If the key expired, this is the transaction
    /// that set the key's expiry time.
    pub id: TransactionId,
    /// The zero-based position of the entry in the topic; `None` for keys.
    pub entry: Option<u64>,
    /// Whether the key was absent before this transaction. Any older writes belong to a key of the same
    /// name that was deleted or has expired. Stop here unless you need those: the search for them may read
    /// back to block 1. False for an expiry, and for topics and the keys of contracts.
    pub created: bool,
}

impl Client {
    /// Returns the writes to a key of `kv`, of a contract or of a custom application, newest first.
    pub fn app_history(&self, app: &str, key: impl Into<Vec<u8>>) -> KeyHistory {
        KeyHistory::new(self.clone(), app.to_owned(), key.into())
    }

    /// Reads `key` with a linearizable read. If no quorum answers, falls
    /// back to one gateway's latest state. That state is proven too, but may be stale.
    async fn read_newest(&self, key: StateKey<'_>) -> Result<ProvenRead, ClientError> {
        match self.read_current(&[key]).await {
            Err(ClientError::NotCurrent(_)) => self.read_proven(&[key], Freshness::default()).await,
            read => read,
        }
    }
}
