//! The state after the last executed block, from which replicas answer reads.

use crate::admission::AdmissionControl;
use crate::config::LedgerConfig;
use crate::governance;
use crate::program::Versions;
use crate::registry::{self, is_registered, registry_mode};
use crate::sessions;
use crate::tree::{Changes, Leaves, Tree, prefixed};
use quorate_crypto::{SparsePath, header_hash};
use quorate_types::operation::StoredValue;
use quorate_types::{
    Digest, Epoch, Header, LedgerTime, MemberSet, Pending, PendingAccess, PublicKey, RegistryMode, Seq,
    SessionId, SessionLeaf, StateKey, TopicLeaf, TransactionId, ViewTimeouts, limits,
};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The state after the last executed block. Execution changes this value in place.
#[derive(Debug)]
pub struct State {
    pub(crate) config: Arc<LedgerConfig>,
    height: Seq,
    time: LedgerTime,
    header_hash: Digest,
    tree: Tree,
}

/// A handle on the state. Many threads can read the state while the machine executes blocks.
/// Readers wait only while the machine applies the changes of a block.
#[derive(Clone, Debug)]
pub struct SharedState(Arc<RwLock<State>>);

impl SharedState {
    pub(crate) fn new(state: State) -> Self {
        Self(Arc::new(RwLock::new(state)))
    }

    /// Locks the state for reading. Callers must drop the guard soon, since execution waits while
    /// the guard is held.
    pub fn read(&self) -> RwLockReadGuard<'_, State> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One page of the list that [`State::kv_list`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvPage {
    /// The keys with their values, in order.
    pub entries: Vec<(Vec<u8>, StoredValue)>,
    /// The key after which the next page starts, if there may be more entries. Even an empty page
    /// can have a next page, since a page also ends when the search has stepped over many expired
    /// keys.
    pub rest: Option<Vec<u8>>,
}

impl State {
    pub(crate) fn new(
        config: Arc<LedgerConfig>,
        height: Seq,
        time: LedgerTime,
        header_hash: Digest,
        tree: Tree,
    ) -> Self {
        Self { config, height, time, header_hash, tree }
    }

    /// Applies the changes of the next block. Then calls `header`, which makes the block's header
    /// from the new state root and leaves. Returns the header with its hash.
    pub(crate) fn advance(
        &mut self,
        changes: &Changes,
        header: impl FnOnce(Digest, &Leaves) -> Header,
    ) -> (Header, Digest) {
        self.tree.apply(changes);
        let header = header(self.tree.root(), self.tree.leaves());
        (self.height, self.time, self.header_hash) = (header.height, header.time, header_hash(&header));
        (header, self.header_hash)
    }

    /// See [`crate::Machine::corrupt`].
    pub(crate) fn corrupt(&mut self, key: &[u8]) -> bool {
        let Some(mut stored) = self.kv_get(key) else { return false };
        let Some(last) = stored.value.last_mut() else { return false };
        *last ^= 1;
        let leaf: Arc<[u8]> = stored.to_bytes().into();
        self.tree.apply(&Changes::from([(StateKey::Kv(key).to_bytes(), Some(leaf))]));
        true
    }

    /// The versions of the rules that the next block follows.
    pub fn versions(&self) -> Versions {
        Versions::in_state(self.leaves(), &self.config.application)
    }

    /// Builds an `AdmissionControl` from this state.
    pub fn admission_control(&self) -> AdmissionControl {
        AdmissionControl::of(self)
    }

    /// The height of the last executed block.
    pub fn height(&self) -> Seq {
        self.height
    }

    /// The time of the last executed block.
    pub fn time(&self) -> LedgerTime {
        self.time
    }

    /// The hash of the last executed block's header. The header has the state root, so a
    /// certificate of this block also proves the state.
    pub fn header_hash(&self) -> Digest {
        self.header_hash
    }

    /// The state root.
    pub fn root(&self) -> Digest {
        self.tree.root()
    }

    /// The state tree.
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// All keys with their values.
    pub(crate) fn leaves(&self) -> &Leaves {
        self.tree.leaves()
    }

    /// The members of an epoch, if it has begun or its first slot is known (G1).
    pub fn member_set(&self, epoch: Epoch) -> Option<MemberSet> {
        governance::member_set(self.leaves(), epoch)
    }

    /// The proposals to change the members of the ledger. None of them has enough approvals yet,
    /// and some may have expired (G0).
    pub fn proposals(&self) -> impl Iterator<Item = (TransactionId, Pending)> {
        governance::proposals(self.leaves())
    }

    /// A session, if it is open.
    pub fn session(&self, sender: PublicKey, session: SessionId) -> Option<SessionLeaf> {
        sessions::session(self.leaves(), sender, session)
    }

    /// How many sessions a sender has.
    pub fn session_count(&self, sender: PublicKey) -> u32 {
        sessions::session_count(self.leaves(), sender)
    }

    /// Whether `sender` may send transactions.
    pub fn is_registered(&self, sender: &PublicKey) -> bool {
        is_registered(self.leaves(), &self.config, sender, self.time())
    }

    /// How many operators must approve a change.
    pub fn approvals(&self) -> u16 {
        registry::approvals(self.get(&StateKey::Approvals), &self.config)
    }

    /// For each operator: the key, the name, and the first key of the person who owns the key.
    pub fn operators(&self) -> impl Iterator<Item = (PublicKey, String, PublicKey)> {
        prefixed(self.leaves(), &StateKey::OPERATORS, &[]).filter_map(|(key, name)| {
            let key = PublicKey(key.strip_prefix(&StateKey::OPERATORS)?.try_into().ok()?);
            Some((key, String::from_utf8_lossy(name).into_owned(), self.person(key)))
        })
    }

    /// The first key of the person who owns the key `operator`. The first key identifies the
    /// person.
    pub fn person(&self, operator: PublicKey) -> PublicKey {
        registry::person(self.get(&StateKey::OperatorRecord(operator)), operator)
    }

    /// The proposals to change clients and operators that still need approvals, including expired
    /// proposals (A).
    pub fn access_proposals(&self) -> impl Iterator<Item = (TransactionId, PendingAccess)> {
        prefixed(self.leaves(), &StateKey::ACCESS_PROPOSALS, &[]).filter_map(|(key, leaf)| {
            let id = key.strip_prefix(&StateKey::ACCESS_PROPOSALS)?.try_into().ok()?;
            Some((TransactionId(id), PendingAccess::from_bytes(leaf).ok()?))
        })
    }

    /// The ledger's own leaves of one kind, such as [`StateKey::CLIENTS`], in order. Each item is a
    /// key-value pair, with the prefix `kind` stripped from the key. Iteration starts after the key
    /// `after`, which must also be given without the prefix.
    pub fn of_kind<'a>(
        &'a self,
        kind: &'a [u8; 2],
        after: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let after = Some([kind, after].concat()).filter(|_| !after.is_empty());
        self.list(kind, after.as_deref())
    }

    /// The registry mode, which determines who may read and who may send transactions.
    pub fn registry_mode(&self) -> RegistryMode {
        registry_mode(self.get(&StateKey::Registry), &self.config)
    }

    /// How long replicas wait for a primary (V6).
    pub fn view_timeouts(&self) -> ViewTimeouts {
        registry::view_timeouts(self.leaves(), &self.config)
    }

    /// The key and name of each registered client whose key is greater than `after`, sorted by key.
    /// Returns up to `limit` clients, but never more than [`limits::MAX_LIST_ENTRIES`].
    pub fn clients(&self, after: Option<&PublicKey>, limit: usize) -> Vec<(PublicKey, String)> {
        let after = after.map(|key| StateKey::Client(*key).to_bytes());
        self.list(&StateKey::CLIENTS, after.as_deref())
            .take(limit.min(limits::MAX_LIST_ENTRIES))
            .filter_map(|(key, name)| {
                Some((PublicKey(key.try_into().ok()?), String::from_utf8_lossy(name).into_owned()))
            })
            .collect()
    }

    /// The value that the built-in application stores under `key`.
    pub fn kv_get(&self, key: &[u8]) -> Option<StoredValue> {
        let stored = StoredValue::from_bytes(self.get(&StateKey::Kv(key))?).ok()?;
        stored.holds_at(self.time()).then_some(stored)
    }

    /// Lists the built-in application's key-value pairs in key order. Includes only keys that begin
    /// with `prefix` and are greater than `after`. Returns up to `limit` pairs, but never more than
    /// [`limits::MAX_LIST_ENTRIES`].
    pub fn kv_list(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<(Vec<u8>, StoredValue)> {
        let mut page = self.kv_page(prefix, after, limit);
        while let Some(after) = page.rest {
            let next = self.kv_page(prefix, Some(&after), limit - page.entries.len());
            page.entries.extend(next.entries);
            page.rest = next.rest;
        }
        page.entries
    }

    /// One page of [`State::kv_list`]. This function examines at most a few thousand leaves,
    /// because it blocks execution while it runs. The page also ends when its size exceeds
    /// [`limits::MAX_PAGE_BYTES`].
    pub fn kv_page(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> KvPage {
        const MAX_LEAVES: usize = 4_096;
        let begin = StateKey::Kv(prefix).to_bytes();
        let after = after.map(|key| StateKey::Kv(key).to_bytes());
        let limit = limit.min(limits::MAX_LIST_ENTRIES);
        let (mut entries, mut last, mut bytes) = (Vec::new(), None, 0);
        for (looked, (rest, leaf)) in self.list(&begin, after.as_deref()).enumerate() {
            if entries.len() == limit {
                return KvPage { entries, rest: None };
            }
            if looked == MAX_LEAVES || bytes > limits::MAX_PAGE_BYTES {
                let rest = last.map(|rest: &[u8]| [prefix, rest].concat());
                return KvPage { entries, rest };
            }
            last = Some(rest);
            bytes += rest.len() + leaf.len();
            let stored = StoredValue::from_bytes(leaf).ok().filter(|stored| stored.holds_at(self.time()));
            entries.extend(stored.map(|stored| ([prefix, rest].concat(), stored)));
        }
        KvPage { entries, rest: None }
    }

    /// A log topic; `None` if it has no entries.
    pub fn topic(&self, topic: &[u8]) -> Option<TopicLeaf> {
        self.get(&StateKey::Topic(topic)).and_then(|leaf| TopicLeaf::from_bytes(leaf).ok())
    }

    /// The topics whose names begin with `prefix` and are greater than `after`, in order. Returns
    /// up to `limit` topics, but never more than [`limits::MAX_LIST_ENTRIES`].
    pub fn topics(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<(Vec<u8>, TopicLeaf)> {
        let begin = StateKey::Topic(prefix).to_bytes();
        let after = after.map(|topic| StateKey::Topic(topic).to_bytes());
        self.list(&begin, after.as_deref())
            .take(limit.min(limits::MAX_LIST_ENTRIES))
            .filter_map(|(rest, leaf)| Some(([prefix, rest].concat(), TopicLeaf::from_bytes(leaf).ok()?)))
            .collect()
    }

    /// The bytes of the leaf stored under `key`, if there is one.
    pub fn get(&self, key: &StateKey<'_>) -> Option<&[u8]> {
        self.tree.get(&key.to_bytes()).map(AsRef::as_ref)
    }

    /// A proof of the value stored under `key`, or a proof that `key` is absent (X5).
    /// [`SparsePath::verify`] checks the proof against [`State::root`], the bytes of the key and
    /// the result of [`State::get`].
    pub fn prove(&self, key: &StateKey<'_>) -> SparsePath {
        self.tree.prove(&key.to_bytes())
    }

    /// The leaves whose key begins with `begin` and is greater than `after`. The returned keys omit
    /// the prefix `begin`.
    fn list<'a>(
        &'a self,
        begin: &'a [u8],
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        // Appending a zero byte to `after` gives the smallest key that is greater than `after`.
        let from = after.map(|key| [key, &[0]].concat()).unwrap_or_default();
        prefixed(self.leaves(), begin, &from).map(|(key, leaf)| (&key[begin.len()..], leaf.as_ref()))
    }
}

#[cfg(test)]
mod tests;
