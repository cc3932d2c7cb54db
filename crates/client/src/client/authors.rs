//! Proves that the author of a sealed value could send at the block that wrote it. The ledger checks a sender,
//! but a seal has no time, and a revoked key can go on making them. "Authors" in `docs/reference/formats.md`
//! has the rule.

use super::Client;
use crate::error::{ClientError, Error};
use crate::read::{Freshness, TopicEntry, read_header};
use quorate_api::v1::read_local_request::{Query, TopicRead};
use quorate_proof::KeyRights;
use quorate_proof::sealed::Stored;
use quorate_sealed::{Name, Opened, Opener, SealError};
use quorate_types::decisions::{Subject, height_in};
use quorate_types::{PublicKey, RegistryMode, StateKey, TransactionResult};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_KEPT: usize = 1024;
/// How many entries of a topic are proven, or searched, at once.
const PAGE: u32 = 64;

/// What the caller knows about the write of a sealed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Written {
    /// A proven read, a watch, a history or a receipt has named its block.
    Block {
        /// The height of that block.
        height: u64,
        /// Who has sent the write, if that is proven too.
        sender: Option<PublicKey>,
    },
    /// It is an entry of a topic, whose block is not proven.
    Entry {
        /// Its index.
        index: u64,
        /// The height that the gateway has named, or 0.
        height: u64,
    },
    /// Nothing, as after a list. Unless it is the key's present value, it counts if its author may still send,
    /// or if a search of the key's history or of the topic finds a valid write.
    Unknown,
}

/// Opens the values of lists, topics, watches and histories, and keeps what it has proven of their authors.
/// [`Client::authors`] makes one.
#[derive(Debug)]
pub struct Authors {
    client: Client,
    since: Option<u64>,
    known: BTreeMap<PublicKey, Arc<Author>>,
    /// A topic, and some of its proven entries.
    page: (Vec<u8>, Vec<TopicEntry>),
    /// Where the last search of a topic has ended.
    found_at: u64,
}

/// What one state says about a key.
#[derive(Debug)]
struct Author {
    rights: KeyRights,
    /// See [`Authors::check`].
    standing: KeyRights,
    /// The last block that has frozen or unfrozen the key. Only newer rules record it.
    freeze: Option<u64>,
    /// If the key was never registered: up to this block, the ledger has been open to all.
    open_to: Option<u64>,
}

/// What a state says about an earlier block, apart from the expiry of a replaced key.
enum Verdict {
    Could,
    CouldNot,
    /// The state does not tell, but a transaction of the key in that block would. If the block cannot be read,
    /// the value opens only if it `is_presumed` valid.
    Doubt {
        is_presumed: bool,
    },
}

enum Date {
    /// The proven block of the write, and perhaps its sender.
    Write(u64, Option<PublicKey>),
    /// This author is valid whenever the write was.
    Needless(Arc<Author>),
}

impl Author {
    fn is_known(&self) -> bool {
        self.rights.name().is_some()
    }

    /// A1: the state before a block decides, so a change does not affect its own block.
    fn at(&self, height: u64) -> Verdict {
        let rights = &self.rights;
        let is_client =
            rights.client.is_some() || rights.record.as_ref().is_some_and(|its| !its.name.is_empty());
        let left = rights.operator_record.as_ref().and_then(|its| its.left);
        let is_admitted = is_client || rights.registry == RegistryMode::Open;
        if !is_admitted && left.is_some_and(|left| height > left.get()) {
            return Verdict::CouldNot;
        }
        if let Some(record) = &rights.record {
            let changed = record.changed.get();
            if (record.removed || record.frozen) && height > changed {
                return Verdict::CouldNot;
            }
            // A removal overwrites the height of the freeze in the record.
            if record.removed && record.frozen && self.freeze.is_none_or(|freeze| height > freeze) {
                return Verdict::Doubt { is_presumed: false };
            }
            // The state does not say when a lifted freeze began.
            let lifted = self.freeze.or((!record.removed && record.ends.is_none()).then_some(changed));
            if !record.frozen && lifted >= Some(height) {
                return Verdict::Doubt { is_presumed: true };
            }
        }
        if is_admitted || self.is_known() {
            return Verdict::Could;
        }
        Verdict::Doubt { is_presumed: self.open_to >= Some(height) }
    }
}

impl Client {
    /// Returns a handle that opens values which you have read already.
    pub fn authors(&self) -> Authors {
        let (known, page) = (BTreeMap::new(), Default::default());
        Authors { client: self.clone(), since: None, known, page, found_at: 0 }
    }
}

impl Authors {
    /// Says that all values were written by block `height`. Without this, each value whose block is not proven
    /// costs a current read.
    #[must_use]
    pub fn since(mut self, height: u64) -> Self {
        self.since = Some(height);
        self
    }

    /// Opens what the ledger has `stored` under `name`, if its author could send when it was `written`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Opener::open`] and [`Authors::check`].
    pub async fn open(
        &mut self,
        opener: &Opener,
        stored: &[u8],
        name: &Name,
        written: Written,
    ) -> Result<Opened, Error> {
        let opened = opener.open(stored, name)?;
        self.check(stored, name, written).await?;
        Ok(opened)
    }

    /// The second half of [`Authors::open`], for a value whose signature is verified. Returns how the author's key
    /// stands after the write or later; for an earlier key of a frozen or removed client, how its newest key does.
    ///
    /// # Errors
    /// [`SealError::Revoked`] or [`SealError::Undated`] if the value must not open. Also if a read fails.
    pub async fn check(&mut self, stored: &[u8], name: &Name, written: Written) -> Result<KeyRights, Error> {
        let key = Stored::parse(stored)?.author;
        let (height, sender) = match Box::pin(self.date(key, stored, name, written)).await? {
            Date::Write(height, sender) => (height, sender),
            Date::Needless(valid) => return Ok(valid.standing.clone()),
        };
        let author = Box::pin(self.author(key, height)).await?;
        if sender != Some(key) {
            Box::pin(self.judge(&author, height, sender.is_some())).await?;
        }
        Ok(author.standing.clone())
    }

    async fn date(
        &mut self,
        key: PublicKey,
        stored: &[u8],
        name: &Name,
        written: Written,
    ) -> Result<Date, Error> {
        if let Written::Block { height, sender } = written {
            return Ok(Date::Write(height, sender));
        }
        if let Name::Key(own) = name {
            let freshness = Freshness { height: self.since.unwrap_or(0), max_age: None };
            let read = self.client.read_proven(&[StateKey::Kv(own)], freshness).await?;
            if let Some(present) = read.kv(0).filter(|present| present.value == stored) {
                return Ok(Date::Write(present.height, None));
            }
        }
        let floor = match self.since {
            Some(height) => height,
            None => self.client.current_height().await?,
        };
        let author = self.author(key, floor).await?;
        let index = if let Written::Entry { index, .. } = written { Some(index) } else { None };
        // A false height could only hide a freeze that is lifted.
        let is_clear =
            !matches!(written, Written::Entry { height, .. } if !matches!(author.at(height), Verdict::Could));
        if author.rights.may_send() && is_clear {
            return Ok(Date::Needless(author));
        }
        // Anybody can make a key, so a stranger's value must not cost a search.
        let found = match (name, index) {
            (Name::Topic(topic), Some(index)) => self.entry(topic, index, stored).await?,
            _ if !author.is_known() => None,
            (Name::Topic(topic), None) => self.search(topic, stored).await?,
            _ => self.past_write(name.bytes(), stored).await?,
        };
        let (height, sender) = found.ok_or(SealError::Undated)?;
        Ok(Date::Write(height, sender))
    }

    async fn judge(&self, author: &Author, height: u64, is_relayed: bool) -> Result<(), Error> {
        let (client, rights, verdict) = (&self.client, &author.rights, author.at(height));
        if matches!(verdict, Verdict::CouldNot) {
            return Err(SealError::Revoked.into());
        }
        let record = rights.record.as_ref().filter(|record| height > record.changed.get());
        if let Some(ends) = record.and_then(|record| record.ends).filter(|ends| *ends <= rights.time) {
            let header = unless_missing(client.in_time(read_header(&client.pool, height)).await)?;
            if header.ok_or(SealError::Undated)?.time >= ends {
                return Err(SealError::Revoked.into());
            }
        }
        let Verdict::Doubt { is_presumed } = verdict else { return Ok(()) };
        let could = match unless_missing(client.block(height).await)? {
            Some(block) => block.transactions.iter().any(|(_, signed, result)| {
                signed.transaction.sender == rights.key
                    && matches!(result, TransactionResult::Committed { .. })
            }),
            None => is_presumed && !is_relayed,
        };
        if could { Ok(()) } else { Err(SealError::Undated.into()) }
    }

    /// Reads a state from block `height` on. Any such state has every revocation before that block.
    async fn author(&mut self, key: PublicKey, height: u64) -> Result<Arc<Author>, ClientError> {
        if let Some(known) = self.known.get(&key).filter(|known| known.rights.height.get() >= height) {
            return Ok(known.clone());
        }
        let rights = self.rights(key, height).await?;
        let height = rights.height.get();
        let mut author = Author { standing: rights.clone(), rights, freeze: None, open_to: None };
        if let Some(record) = author.rights.record.clone() {
            // A decision is recorded under the key that its proposal has named, which is any of the client's.
            let mut named = vec![key, record.first, record.previous.unwrap_or(key)];
            if record.ends.is_some() {
                let newest =
                    self.rights(record.first, height).await?.record.map_or(key, |first| first.newest);
                let newest = self.rights(newest, height).await?;
                named.push(newest.key);
                if newest.record.as_ref().is_some_and(|its| its.removed || its.frozen) {
                    author.standing = newest;
                }
            }
            let subjects = Vec::from_iter(named.into_iter().map(Subject::Freeze));
            let decided = self.decided(&subjects, height).await?;
            author.freeze = decided.into_iter().filter(|at| *at <= record.changed.get()).max();
        }
        if !author.is_known() && self.client.trust().genesis().registry == RegistryMode::Open {
            author.open_to = self.decided(&[Subject::Registry], height).await?.pop();
        }
        if self.known.len() >= MAX_KEPT {
            self.known.clear();
        }
        let author = Arc::new(author);
        self.known.insert(key, author.clone());
        Ok(author)
    }

    async fn rights(&self, key: PublicKey, height: u64) -> Result<KeyRights, ClientError> {
        Ok(self.client.access().since(height).rights_of(&[key]).await?.swap_remove(0))
    }

    /// The heights of the last decisions on those `subjects` that have one.
    async fn decided(&self, subjects: &[Subject<'_>], height: u64) -> Result<Vec<u64>, ClientError> {
        let encoded = Vec::from_iter(subjects.iter().map(Subject::key));
        let keys = Vec::from_iter(encoded.iter().map(|key| StateKey::Of("", &key[1..])));
        let read = self.client.read_proven(&keys, Freshness { height, max_age: None }).await?;
        Ok(Vec::from_iter((0..keys.len()).filter_map(|at| height_in(read.leaf(at)))))
    }

    /// The block and sender of the entry at `index`, if that is `stored`.
    async fn entry(
        &mut self,
        topic: &[u8],
        index: u64,
        stored: &[u8],
    ) -> Result<Option<(u64, Option<PublicKey>)>, Error> {
        if self.page.0 != topic || !self.page.1.iter().any(|entry| entry.index == index) {
            self.page = (topic.to_vec(), self.client.topic(topic).limit(PAGE.into()).read_from(index).await?);
        }
        let entry = self.page.1.iter().find(|entry| entry.index == index && entry.entry == stored);
        Ok(entry.map(|entry| (entry.height, entry.sender)))
    }

    /// Finds `stored` in `topic`. Begins at the last find, since programs open entries in order.
    async fn search(
        &mut self,
        topic: &[u8],
        stored: &[u8],
    ) -> Result<Option<(u64, Option<PublicKey>)>, Error> {
        for (mut from, end) in [(self.found_at, u64::MAX), (0, self.found_at)] {
            while from < end {
                let query = Query::TopicRead(TopicRead { topic: topic.to_vec(), from, limit: PAGE });
                let entries = self.client.read_local(query).await?.answer.topic_entries;
                if let Some(at) = entries.iter().position(|entry| entry.entry == stored) {
                    self.found_at = from + at as u64;
                    return self.entry(topic, self.found_at, stored).await;
                }
                from = if entries.is_empty() { end } else { from + entries.len() as u64 };
            }
        }
        Ok(None)
    }

    /// The newest write of `stored` to `key`.
    async fn past_write(&self, key: &[u8], stored: &[u8]) -> Result<Option<(u64, Option<PublicKey>)>, Error> {
        let mut history = self.client.kv().history(key);
        while let Some(write) = unless_missing(history.next().await)?.flatten() {
            if write.value.as_deref() == Some(stored) {
                return Ok(Some((write.height, Some(write.sender))));
            }
        }
        Ok(None)
    }
}

/// `None` if the blocks are pruned, or the client may not read them.
fn unless_missing<T>(read: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match read {
        Err(ClientError::Pruned(_) | ClientError::NotFound(_) | ClientError::MayNotRead(_)) => Ok(None),
        read => read.map(Some),
    }
}
