//! The client's API for the built-in application, which offers a key-value store and append-only
//! logs called topics.

use crate::client::Client;
use crate::error::ClientError;
use crate::history::{KeyHistory, TopicHistory};
use crate::read::{Changes, Guarantee, KeyValue, Listing, Pager, ProvenEntries, TopicEntry, Wanted, Watch};
use crate::submit::Outcome;
use quorate_proof::changes::Selector;
use quorate_types::{Operation, Operations, StateKey, TopicLeaf};
use std::time::Duration;

impl Client {
    /// Returns a handle to the ledger's key-value store.
    pub fn kv(&self) -> Kv<'_> {
        Kv { client: self }
    }

    /// Returns a handle to the topic called `name`. The first append creates the topic.
    pub fn topic(&self, name: impl Into<Vec<u8>>) -> Topic<'_> {
        Topic { client: self, name: name.into(), authors: true, since: TopicLeaf::EMPTY, limit: u64::MAX }
    }
}

/// A handle to the ledger's key-value store.
///
/// [`Kv::value`], [`Kv::list`] and [`Kv::watch`] only read. Every other method submits one
/// transaction and returns its outcome. The ledger puts all transactions in a total order.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let kv = client.kv();
/// kv.put("owner", "alice").await?.committed()?;
/// assert_eq!(kv.value("owner").await?.as_deref(), Some(&b"alice"[..]));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Kv<'c> {
    client: &'c Client,
}

impl Kv<'_> {
    async fn execute(&self, operation: Operation) -> Result<Outcome, ClientError> {
        self.client.execute(&Operations(vec![operation])).await
    }

    /// Reads the value of a key; `None` if the key is absent. The read is linearizable and proven.
    /// [`Client::read_current`] reads in the same way, and also tells which block set the value.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_current`].
    pub async fn value(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, ClientError> {
        let read = self.client.read_current(&[StateKey::Kv(key.as_ref())]).await?;
        Ok(read.kv(0).map(|stored| stored.value))
    }

    /// Reads all keys that start with `prefix`, together with their values, in key order. An empty
    /// prefix matches all keys.
    ///
    /// The list is the state after one block, and includes every write that was acknowledged before this call.
    /// f + 1 members sign it, so no key is false or missing.
    ///
    /// # Errors
    /// Fails in the same cases as [`Pager::next`].
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<KeyValue>, ClientError> {
        Ok(self.listing(prefix).await?.entries)
    }

    /// Like [`Kv::list`], but also tells the list's block. To follow the keys from there, start a [`Kv::watch`] at
    /// the block after `height`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Pager::next`].
    pub async fn listing(&self, prefix: impl AsRef<[u8]>) -> Result<Listing, ClientError> {
        self.keys(prefix.as_ref()).all().await
    }

    /// Like [`Kv::list`], but page by page, and with options.
    pub fn keys(&self, prefix: impl Into<Vec<u8>>) -> Pager<KeyValue> {
        Pager::of_keys(self.client, prefix.into())
    }

    /// Streams every change to the keys that start with `prefix`, beginning with the block at
    /// height `from`. The first block has height 1. The stream yields past changes immediately, and
    /// new changes as they are committed.
    ///
    /// The expiry of a key also counts as a change. In that case the value is `None`, and
    /// [`crate::Change::is_expiry`] is true. The stream reports the expiry at the first block whose
    /// state lacks the key. The client needs only the right to read `prefix`.
    pub fn watch(&self, prefix: impl Into<Vec<u8>>, from: u64) -> Changes {
        self.client.watch(Selector::prefix(StateKey::Kv(&prefix.into())), from).into()
    }

    /// Returns the writes to `key`, newest first, each with its author and time.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let mut history = client.kv().history("price");
    /// while let Some(write) = history.next().await? {
    ///     println!("block {}: {} by {:?}", write.height, write.kind, write.sender);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Members read all blocks between two writes, so a write that is a million blocks old takes long to
    /// find. The search goes on past the write that has
    /// [created](crate::PastWrite::created) the key.
    pub fn history(&self, key: impl Into<Vec<u8>>) -> KeyHistory {
        self.client.app_history(quorate_types::operation::APP, key)
    }

    /// Sets a key.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn put(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Outcome, ClientError> {
        self.execute(Operation::Put { key: key.into(), value: value.into() }).await
    }

    /// Sets `key`, and makes it expire after the duration `lasts`. The duration starts at the time
    /// of the block that executes the transaction. When the key expires, [`Kv::watch`] reports a
    /// change.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn put_for(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        lasts: Duration,
    ) -> Result<Outcome, ClientError> {
        self.client.execute(&put_for(key.into(), value.into(), lasts)).await
    }

    /// Sets `key` if it is absent. If the key exists, the transaction fails.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn put_if_absent(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Outcome, ClientError> {
        self.execute(Operation::PutIfAbsent { key: key.into(), value: value.into() }).await
    }

    /// Reads a key in a transaction. The receipt proves the value that the key had when the
    /// transaction was executed. [`Kv::value`] reads without a transaction.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn get(&self, key: impl Into<Vec<u8>>) -> Result<Outcome, ClientError> {
        self.execute(Operation::Get { key: key.into() }).await
    }

    /// Sets `key` if its current value equals `expected`. If the value differs, the transaction
    /// fails. An `expected` of `None` requires the key to be absent.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn cas(
        &self,
        key: impl Into<Vec<u8>>,
        expected: Option<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Outcome, ClientError> {
        self.execute(Operation::Cas { key: key.into(), expected, value: value.into() }).await
    }

    /// Deletes a key. The transaction commits even if the key is absent.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn delete(&self, key: impl Into<Vec<u8>>) -> Result<Outcome, ClientError> {
        self.execute(Operation::Delete { key: key.into() }).await
    }
}

/// The operations that set `key` and make it expire after `lasts`.
pub(crate) fn put_for(key: Vec<u8>, value: Vec<u8>, lasts: Duration) -> Operations {
    let lasts_ms = u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX);
    let expire = Operation::Expire { key: key.clone(), lasts_ms };
    Operations(vec![Operation::Put { key, value }, expire])
}

/// A topic: a replicated, append-only log. The receipt of an append shows the index of the entry.
#[derive(Clone, Debug)]
pub struct Topic<'c> {
    client: &'c Client,
    name: Vec<u8>,
    authors: bool,
    since: TopicLeaf,
    limit: u64,
}

impl Topic<'_> {
    /// Lets reads leave `id`, `height` and `sender` [unproven](TopicEntry::unproven). The topic's hash then proves
    /// the entries, so one gateway with the whole topic is enough. The client first downloads all entries for that.
    /// So a read that must prove less than a quarter of the topic uses receipts.
    #[must_use]
    pub fn without_authors(self) -> Self {
        Self { authors: false, ..self }
    }

    /// Makes reads leave out the entries that the topic had at `leaf`, which is from
    /// [`ProvenEntries::leaf`]. The topic's hash then needs only the later ones. A wrong leaf makes such a
    /// read fail, and proves nothing. A read that proves the authors uses only the leaf's length.
    #[must_use]
    pub fn since(self, leaf: TopicLeaf) -> Self {
        Self { since: leaf, ..self }
    }

    /// Makes each read end after this many entries.
    #[must_use]
    pub fn limit(self, entries: u64) -> Self {
        Self { limit: entries, ..self }
    }

    fn wanted(&self, index: u64) -> Wanted {
        let from = index.max(self.since.length);
        let end = from.saturating_add(self.limit);
        Wanted { topic: self.name.clone(), since: self.since, from, end, authors: self.authors }
    }

    /// Appends an entry.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn append(&self, entry: impl Into<Vec<u8>>) -> Result<Outcome, ClientError> {
        let operation = Operation::Append { topic: self.name.clone(), entry: entry.into() };
        self.client.execute(&Operations(vec![operation])).await
    }

    /// Reads all entries of the topic, in order. Returns an empty list if the topic has no entries.
    /// The list includes every entry that was acknowledged before this call, and is proven to be
    /// complete. So are the authors.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// for found in client.topic("audit").read().await? {
    ///     println!("{}: {}", found.index, String::from_utf8_lossy(&found.entry));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If fewer than a quorum of members respond. Also if no
    /// gateway has all entries. A node lacks old entries if it prunes old blocks or joined the
    /// ledger late.
    pub async fn read(&self) -> Result<Vec<TopicEntry>, ClientError> {
        self.read_from(0).await
    }

    /// Returns the entries, newest first, each with its author and time.
    pub fn history(&self) -> TopicHistory {
        TopicHistory::new(self.client.clone(), self.name.clone())
    }

    /// Streams the entries that the blocks from the height `from` on append, as [`crate::Event::Appended`].
    pub fn watch(&self, from: u64) -> Watch {
        self.client.watch(Selector::key(StateKey::Topic(&self.name)), from)
    }

    /// Reads the entries starting at `index`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Topic::read`].
    pub async fn read_from(&self, index: u64) -> Result<Vec<TopicEntry>, ClientError> {
        self.client.topic_entries(self.wanted(index)).await
    }

    /// Reads the entries starting at `index`, proves them, and needs memory for only one page.
    /// [`Guarantee::Proven`] may give an old length. If it finds no receipt for an entry, the author stays
    /// [unproven](TopicEntry::unproven), and the client downloads the whole topic once, to prove the entry by its hash.
    ///
    /// # Errors
    /// Fails in the same cases as [`Topic::read`]. [`Guarantee::Proven`] needs no quorum.
    pub async fn proven_pages(&self, index: u64, guarantee: Guarantee) -> Result<ProvenEntries, ClientError> {
        self.client.proven_entries(self.wanted(index), guarantee).await
    }

    /// Like [`Topic::read_from`], but page by page.
    ///
    /// # Errors
    /// Fails in the same cases as [`Topic::read_from`].
    pub async fn pages_from(&self, index: u64) -> Result<ProvenEntries, ClientError> {
        self.proven_pages(index, Guarantee::Current).await
    }
}
