//! The state after the last executed block. Replicas answer reads from this state.

mod contracts;
mod rights;

use crate::config::LedgerConfig;
use crate::contracts::Modules;
use crate::governance::members;
use crate::kept::KeptState;
use crate::leaves::{Leaves, change, prefixed};
use crate::registry::{self, is_registered, registry_mode};
use crate::roles::RoleIndex;
use crate::sessions;
use crate::snapshot::Snapshot;
use crate::versions::Versions;
use quorate_crypto::header_hash;
use quorate_state::tree::{Changes, Tree};
use quorate_types::roles::{PendingChanges, RoleKey};
use quorate_types::{
    Digest, Epoch, Header, LedgerTime, MemberSet, Pending, PublicKey, RegistryMode, Seq, SessionId,
    SessionLeaf, StateKey, TransactionId, ViewTimeouts, limits,
};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The state after the last executed block. Execution changes this value in place.
#[derive(Debug)]
pub struct State {
    pub(crate) config: Arc<LedgerConfig>,
    height: Seq,
    time: LedgerTime,
    header_hash: Digest,
    pub(crate) tree: Tree,
    /// A copy of the tree's leaves that hold the ledger's own bookkeeping, such as clients and
    /// sessions. Thanks to this copy, queries on `State` never read from disk.
    own: Leaves,
    /// The grants among those leaves, arranged for searching.
    pub(crate) roles: Arc<RoleIndex>,
    pub(crate) modules: Arc<Modules>,
}

/// A shared handle on the state. Many threads can read the state while [`crate::Machine`] executes
/// a block. Readers have to wait only while the block's changes are written to the state.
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

    /// Takes a snapshot of the current state. Use a snapshot for reads that may wait for the disk.
    /// Holding the guard from [`Self::read`] during such a read would stall execution.
    pub fn snapshot(&self) -> Snapshot {
        self.read().snapshot()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Creates the state as of the block that `header` describes. Copies the ledger's bookkeeping
    /// entries, such as clients and sessions, from `tree` into memory.
    pub(crate) fn new(config: Arc<LedgerConfig>, header: &Header, tree: Tree) -> std::io::Result<Self> {
        let own = tree.leaves(&StateKey::OWN, &[]).map(|leaf| leaf.map(|(key, value)| (key, value.into())));
        let own = own.collect::<Result<_, _>>()?;
        Ok(Self {
            roles: RoleIndex::of(&own).into(),
            modules: Arc::default(),
            config,
            height: header.height,
            time: header.time,
            header_hash: header_hash(header),
            tree,
            own,
        })
    }

    /// Advances the state to the next block, and returns that block's header and header hash. The
    /// caller must already have applied the block's changes to the tree. This function applies
    /// `own_changes` to the in-memory copy of the ledger's bookkeeping entries, such as clients and
    /// sessions. It then calls `header` with the new state root and the updated copy, to build the
    /// header.
    pub(crate) fn advance(
        &mut self,
        own_changes: &Changes,
        header: impl FnOnce(Digest, &Leaves) -> Header,
    ) -> (Header, Digest) {
        own_changes.iter().for_each(|(key, value)| change(&mut self.own, key, value.as_ref()));
        self.roles.follow(&self.own, own_changes);
        self.modules.follow(&self.own, own_changes);
        let header = header(self.tree.root(), &self.own);
        (self.height, self.time, self.header_hash) = (header.height, header.time, header_hash(&header));
        (header, self.header_hash)
    }

    /// Simulates a memory fault by flipping a bit in the value of `key`. See
    /// [`crate::Machine::corrupt`].
    pub(crate) fn corrupt(&mut self, key: &[u8]) -> bool {
        let Ok(Some(mut stored)) = self.snapshot().kv_get(key) else { return false };
        let Some(last) = stored.value.last_mut() else { return false };
        *last ^= 1;
        let changes = Changes::from([(StateKey::Kv(key).to_bytes(), Some(stored.to_bytes().into()))]);
        self.tree.apply(&changes).is_ok()
    }

    /// Which versions of the execution rules apply to the next block.
    pub fn versions(&self) -> Versions {
        Versions::in_state(self.leaves(), &self.config.application)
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

    /// Takes a snapshot. Unlike a `State`, a snapshot can read the application's keys.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { height: self.height, time: self.time, tree: self.tree.clone() }
    }

    /// Like [`State::snapshot`], with all that a query needs.
    pub fn keep(&self) -> KeptState {
        KeptState {
            snapshot: self.snapshot(),
            header_hash: self.header_hash,
            config: self.config.clone(),
            modules: self.modules.clone(),
            roles: self.roles.clone(),
            version: self.versions().ledger,
            is_private: self.registry_mode() == RegistryMode::Private,
        }
    }

    /// The entries that the ledger keeps for its own bookkeeping, such as clients and sessions.
    pub(crate) fn leaves(&self) -> &Leaves {
        &self.own
    }

    /// The members of `epoch`, or `None` if that epoch has neither begun nor been scheduled (G1).
    pub fn member_set(&self, epoch: Epoch) -> Option<MemberSet> {
        members::member_set(self.leaves(), epoch)
    }

    /// The proposals to change the members of the ledger. None of them has enough approvals yet,
    /// and some may have expired (G0).
    pub fn proposals(&self) -> impl Iterator<Item = (TransactionId, Pending)> {
        members::proposals(self.leaves())
    }

    /// Looks up one of `sender`'s sessions. Returns `None` if the session is not open.
    pub fn session(&self, sender: PublicKey, session: SessionId) -> Option<SessionLeaf> {
        sessions::session(self.leaves(), sender, session)
    }

    /// How many sessions `sender` has.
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

    /// Yields `(key, name, person)` for each operator. One person may own several operator keys.
    /// `person` identifies the owner of `key` by that owner's original key.
    pub fn operators(&self) -> impl Iterator<Item = (PublicKey, String, PublicKey)> {
        prefixed(self.leaves(), &StateKey::OPERATORS, &[]).filter_map(|(key, name)| {
            let key = PublicKey(key.strip_prefix(&StateKey::OPERATORS)?.try_into().ok()?);
            Some((key, String::from_utf8_lossy(name).into_owned(), self.person(key)))
        })
    }

    /// Returns the original key of the person who owns the key `operator`. An operator may add or
    /// replace keys, so the ledger identifies each person by their original key.
    pub fn person(&self, operator: PublicKey) -> PublicKey {
        registry::person(self.get(&StateKey::OperatorRecord(operator)), operator)
    }

    /// The proposals that still need approvals, including those that have expired, except changes of members.
    pub fn access_proposals(&self) -> impl Iterator<Item = (TransactionId, PendingChanges)> {
        self.of_kind(&StateKey::ACCESS_PROPOSALS, &[]).filter_map(|(id, leaf)| {
            Some((TransactionId(id.try_into().ok()?), PendingChanges::from_bytes(leaf).ok()?))
        })
    }

    /// The application of the genesis, followed by those that operators have added (A10).
    pub fn applications(&self) -> Vec<String> {
        let added =
            self.of_kind(&RoleKey::APPLICATIONS, &[]).map(|(name, _)| String::from_utf8_lossy(name).into());
        std::iter::once(self.config.application.clone()).chain(added).collect()
    }

    /// Lists one kind of the entries that the ledger keeps for itself, such as the registered
    /// clients. `kind` is the prefix of their keys, for example [`StateKey::CLIENTS`]. Yields
    /// key-value pairs sorted by key, and strips the prefix from each key. Yields only keys that
    /// are greater than `after`. Pass `after` without the prefix.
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

    /// Looks up an entry that the ledger keeps for itself, such as a client or a session.
    ///
    /// # Panics
    /// If `key` belongs to an application. Use [`Snapshot::get`] for an application's keys.
    pub fn get(&self, key: &StateKey<'_>) -> Option<&[u8]> {
        let key = key.to_bytes();
        assert!(StateKey::is_own(&key), "only a snapshot can read the keys of an application");
        self.own.get(&key).map(AsRef::as_ref)
    }

    /// Lists the leaves under the key prefix `begin`, and strips that prefix from the returned
    /// keys. If `after` is set, lists only the keys that are greater than it. Pass `after` with the
    /// prefix.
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
