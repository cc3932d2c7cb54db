//! Lists of keys, topics and leases.

use super::pages::{Level, Pages};
use super::topic::TopicEntry;
use super::watch::CheckName;
use crate::checks::{at_most, invalid};
use crate::client::Client;
use crate::error::ClientError;
use quorate_proof::page::{Leaves, Question};
use quorate_proof::statement::Statement;
use quorate_types::operation::StoredValue;
use quorate_types::{Lease, LedgerTime, StateKey, TopicLeaf};
use std::time::Duration;

/// The longest prefix or cursor of a list.
const MAX_NAME_BYTES: usize = u16::MAX as usize;

/// A key with its value, from [`crate::Kv::list`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The height of the block that set the value.
    pub height: u64,
    /// The zero-based index of the transaction that set the value. That transaction is in block
    /// `height`.
    pub index: u32,
    /// When the key expires, if it does.
    pub expires: Option<LedgerTime>,
}

/// A key of an application or a contract, with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppEntry {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
}

/// A whole list, from [`Pager::all`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing<T = KeyValue> {
    /// The entries, in the order of their keys.
    pub entries: Vec<T>,
    /// The block whose state the list shows. To follow the keys from there, watch from the next block.
    pub height: u64,
    /// The time of that block.
    pub time: LedgerTime,
    /// See [`Pager::rest`].
    pub rest: Option<Vec<u8>>,
    is_local: bool,
}

impl<T> Listing<T> {
    /// What is only a gateway's word: nothing, or `*` for a [`Pager::local`] list.
    pub fn unproven(&self) -> &'static [&'static str] {
        if self.is_local { &["*"] } else { &[] }
    }
}

/// Reads a list page by page. [`crate::Kv::keys`], [`crate::Contract::keys`], [`Client::app_keys`],
/// [`Client::topics`] and [`Client::leases`] make one.
///
/// The list is the state after one block, which includes every write that was acknowledged before the first page
/// was asked for. f + 1 members sign each page, so no entry is false or missing. The pager reads up to 64 MiB ahead.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
/// let mut keys = client.kv().keys("order/");
/// while let Some(page) = keys.next().await? {
///     println!("{} keys at block {}", page.len(), keys.height());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a pager reads nothing until `next` or `all` is called"]
pub struct Pager<T> {
    client: Client,
    /// The bytes with which the state keys begin, or the invalid name of their application with its check.
    space: Result<Vec<u8>, (String, CheckName)>,
    /// Its keys lack `space`.
    list: Leaves,
    level: Level,
    at: Option<u64>,
    asks_once: bool,
    for_file: bool,
    decode: fn(Vec<u8>, &[u8]) -> Option<T>,
    pages: Option<Pages>,
    rest: Option<Vec<u8>>,
}

/// The keys of an application or a contract.
pub type AppKeys = Pager<AppEntry>;

impl Pager<KeyValue> {
    pub(crate) fn of_keys(client: &Client, prefix: Vec<u8>) -> Self {
        Self::new(client, Ok(StateKey::Kv(&[]).to_bytes()), prefix, |key, leaf| {
            let StoredValue { value, height, index, expires } = StoredValue::from_bytes(leaf).ok()?;
            Some(KeyValue { key, value, height, index, expires })
        })
    }

    /// Leaves the values empty, so that the gateway need not send them.
    pub fn without_values(mut self) -> Self {
        self.list.without_values = true;
        self
    }
}

impl Pager<AppEntry> {
    pub(crate) fn of_application(client: &Client, name: &str, check: CheckName, prefix: Vec<u8>) -> Self {
        let space =
            check(name).map(|()| StateKey::Of(name, &[]).to_bytes()).map_err(|_| (name.to_owned(), check));
        Self::new(client, space, prefix, |key, leaf| Some(AppEntry { key, value: leaf.to_vec() }))
    }

    /// Leaves the values empty, so that the gateway need not send them.
    pub fn without_values(mut self) -> Self {
        self.list.without_values = true;
        self
    }
}

impl Client {
    /// Lists the topics whose names start with `prefix`, each with its length and hash.
    pub fn topics(&self, prefix: impl Into<Vec<u8>>) -> Pager<(Vec<u8>, TopicLeaf)> {
        let decode = |name, leaf: &[u8]| Some((name, TopicLeaf::from_bytes(leaf).ok()?));
        Pager::new(self, Ok(StateKey::Topic(&[]).to_bytes()), prefix.into(), decode)
    }

    /// Reads one page of a topic's entries with their authors, from the index `from` on. f + 1 members sign it, so
    /// it needs no receipts. It is current, and has at most `limit` entries. If more follow, [`Listing::rest`] is the
    /// next index, in 8 bytes.
    ///
    /// # Errors
    /// Like [`Pager::next`]. Also if the members have pruned the block with the first entry.
    pub async fn topic_page(
        &self,
        topic: &[u8],
        from: u64,
        limit: u32,
    ) -> Result<Listing<TopicEntry>, ClientError> {
        at_most("the topic", topic.len(), MAX_NAME_BYTES)?;
        let mut pages = Pages::of_entries(self, (topic, from, limit), Level::Current);
        let (entries, next) = pages.entries().await?;
        let (_, anchor) = pages.source().expect("a page must come with its block");
        let rest = Some(next).filter(|next| !next.is_empty());
        Ok(Listing { entries, height: anchor.height.get(), time: anchor.time, rest, is_local: false })
    }

    /// Lists the leases whose names start with `prefix`, and which hold at the time of the list's block.
    pub fn leases(&self, prefix: impl Into<Vec<u8>>) -> Pager<(Vec<u8>, Lease)> {
        let decode = |name, leaf: &[u8]| Some((name, Lease::from_bytes(leaf).ok()?));
        Pager::new(self, Ok(StateKey::Lease(&[]).to_bytes()), prefix.into(), decode)
    }
}

impl<T> Pager<T> {
    fn new(
        client: &Client,
        space: Result<Vec<u8>, (String, CheckName)>,
        prefix: Vec<u8>,
        decode: fn(Vec<u8>, &[u8]) -> Option<T>,
    ) -> Self {
        let list = Leaves { prefix, ..Leaves::default() };
        Self {
            client: client.clone(),
            space,
            list,
            level: Level::Current,
            at: None,
            asks_once: false,
            for_file: false,
            decode,
            pages: None,
            rest: None,
        }
    }

    /// Lists only `key` and the keys that come after it, in byte order.
    pub fn from(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.list.from = key.into();
        self
    }

    /// Lists only the keys that come after `key`, in byte order.
    pub fn after(self, key: impl Into<Vec<u8>>) -> Self {
        self.from([key.into(), vec![0]].concat())
    }

    /// Ends the list after this many entries. 0 stands for no limit.
    pub fn limit(mut self, entries: u32) -> Self {
        self.list.limit = entries;
        self
    }

    /// Goes on with an earlier list, whose [`Pager::height`] was `height`. Members keep its state for a few minutes.
    /// After that, the list fails with [`ClientError::StateGone`].
    pub fn at(self, height: u64) -> Self {
        Self { at: Some(height), ..self }
    }

    /// Accepts any state from block `height` on. The list then needs only f + 1 members, but may be old.
    pub fn since(self, height: u64) -> Self {
        Self { level: Level::Since(height), ..self }
    }

    /// Takes one gateway's word. The list then needs no other member, but **may be old or false**.
    pub fn local(self) -> Self {
        Self { level: Level::Local, ..self }
    }

    /// Lets a quorum sign the pages, and keeps them for [`Pager::statement`]. The list then fails beyond
    /// [`Statement::MAX_ROW_BYTES`].
    pub fn for_file(self) -> Self {
        Self { for_file: true, ..self }
    }

    /// The whole list as a statement, which others can verify with the genesis. This reads any remaining pages.
    ///
    /// # Errors
    /// Like [`Pager::next`]. Also unless the list is [`Pager::for_file`], and not [`Pager::local`].
    pub async fn statement(&mut self) -> Result<Statement, ClientError> {
        if !self.for_file || self.level == Level::Local {
            return Err(invalid(
                "a statement",
                "it needs a list that is `for_file`, and not `local`".to_owned(),
            ));
        }
        while self.next().await?.is_some() {}
        let answer = self.pages.as_mut().expect("a list that has ended must have pages").whole().await?;
        Ok(self.client.statement(vec![answer], false))
    }

    /// The block whose state the list shows. 0 before the first call of [`Pager::next`].
    pub fn height(&self) -> u64 {
        self.pages.as_ref().and_then(Pages::source).map_or(0, |(_, anchor)| anchor.height.get())
    }

    /// The time of that block.
    pub fn time(&self) -> LedgerTime {
        self.pages.as_ref().and_then(Pages::source).map_or(LedgerTime(0), |(_, anchor)| anchor.time)
    }

    /// The gateway of the latest page, and how long it claims to have been out of contact with a quorum.
    pub fn gateway(&self) -> Option<(&str, Duration)> {
        let pages = self.pages.as_ref()?;
        Some((&pages.source()?.0, pages.silent()))
    }

    /// The key with which the list goes on after the pages so far, as when it has reached its [`Pager::limit`].
    /// Pass it to [`Pager::from`], together with [`Pager::at`].
    pub fn rest(&self) -> Option<&[u8]> {
        self.rest.as_deref()
    }

    /// What is only a gateway's word: nothing, or `*` for a [`Pager::local`] list.
    pub fn unproven(&self) -> &'static [&'static str] {
        if self.level == Level::Local { &["*"] } else { &[] }
    }

    /// Reads the next page, which is never empty; `None` after the last one. It is safe to retry after an error.
    ///
    /// # Errors
    /// [`ClientError::NotAgreed`] if too few members answer within the client's timeout, and
    /// [`ClientError::StateGone`] if they no longer keep the list's state. On a private ledger, also if no grant of
    /// the key covers the whole prefix.
    pub async fn next(&mut self) -> Result<Option<Vec<T>>, ClientError> {
        let space = match &self.space {
            Ok(space) => space,
            Err((name, check)) => return check(name).map(|()| None),
        };
        let Leaves { prefix, from, .. } = &self.list;
        at_most("the prefix or key", prefix.len().max(from.len()), MAX_NAME_BYTES)?;
        let pages = self.pages.get_or_insert_with(|| {
            let [prefix, from] = [prefix, from].map(|key| [&space[..], key].concat());
            let question = Question::Leaves(Leaves { prefix, from, ..self.list });
            let mut pages = Pages::new(self.client.clone(), vec![question], self.level);
            (pages.at, pages.asks_once) = (self.at, self.asks_once);
            (pages.saves, pages.for_file) = (self.for_file, self.for_file);
            pages
        });
        while let Some((_, page)) = pages.next().await? {
            self.rest = page.next.get(space.len()..).map(<[u8]>::to_vec);
            let decode = |(key, leaf): (&[u8], &[u8])| (self.decode)(key[space.len()..].to_vec(), leaf);
            let entries = page.leaves().map(|row| row.ok().and_then(decode)).collect::<Option<Vec<T>>>();
            let gateway = pages.source().map_or("", |(gateway, _)| gateway);
            let entries = entries.ok_or_else(|| ClientError::bad_answer(gateway, "an entry is malformed"))?;
            if !entries.is_empty() {
                return Ok(Some(entries));
            }
        }
        Ok(None)
    }

    /// Reads only the pages of one request, which have at most 4 MiB. [`Listing::rest`] says where the list goes on.
    ///
    /// # Errors
    /// Fails in the same cases as [`Pager::next`].
    pub async fn part(self) -> Result<Listing<T>, ClientError> {
        Self { asks_once: true, ..self }.all().await
    }

    /// Reads all remaining pages.
    ///
    /// # Errors
    /// Fails in the same cases as [`Pager::next`].
    pub async fn all(mut self) -> Result<Listing<T>, ClientError> {
        let mut entries = Vec::new();
        while let Some(page) = self.next().await? {
            entries.extend(page);
        }
        let (height, time, is_local) = (self.height(), self.time(), self.level == Level::Local);
        Ok(Listing { entries, height, time, rest: self.rest, is_local })
    }
}
