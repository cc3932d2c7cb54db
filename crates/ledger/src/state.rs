//! The state after the last executed block. Replicas answer reads from this state.

use crate::admission::AdmissionControl;
use crate::config::LedgerConfig;
use crate::governance;
use crate::leaves::{Changes, Leaves, change, prefixed};
use crate::program::Versions;
use crate::registry::{self, is_registered, registry_mode};
use crate::sessions;
use crate::snapshot::Snapshot;
use crate::tree::Tree;
use quorate_crypto::header_hash;
use quorate_types::{
    Digest, Epoch, Header, LedgerTime, MemberSet, Pending, PendingAccess, PublicKey, RegistryMode, Seq,
    SessionId, SessionLeaf, StateKey, TransactionId, ViewTimeouts, limits,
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
    /// A copy of the ledger's own leaves, such as clients and sessions. Thanks to this copy,
    /// queries on `State` never read from disk.
    own: Leaves,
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

    /// Takes a snapshot of the current state. Use it for reads that may block on disk I/O.
    pub fn snapshot(&self) -> Snapshot {
        self.read().snapshot()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Creates the state as of the block that `header` describes. Reads the ledger's own leaves
    /// from `tree`.
    pub(crate) fn new(config: Arc<LedgerConfig>, header: &Header, tree: Tree) -> std::io::Result<Self> {
        let own = tree.leaves(&StateKey::OWN, &[]).map(|leaf| leaf.map(|(key, value)| (key, value.into())));
        let own = own.collect::<Result<_, _>>()?;
        Ok(Self {
            config,
            height: header.height,
            time: header.time,
            header_hash: header_hash(header),
            tree,
            own,
        })
    }

    /// Advances the state to the next block, and returns that block's header and header hash. The
    /// caller must already have applied the block's changes to the tree. `own_changes` holds the
    /// changes to the ledger's own leaves. The closure `header` builds the header from the new
    /// state root and the updated leaves.
    pub(crate) fn advance(
        &mut self,
        own_changes: &Changes,
        header: impl FnOnce(Digest, &Leaves) -> Header,
    ) -> (Header, Digest) {
        own_changes.iter().for_each(|(key, value)| change(&mut self.own, key, value.as_ref()));
        let header = header(self.tree.root(), &self.own);
        (self.height, self.time, self.header_hash) = (header.height, header.time, header_hash(&header));
        (header, self.header_hash)
    }

    /// See [`crate::Machine::corrupt`].
    pub(crate) fn corrupt(&mut self, key: &[u8]) -> bool {
        let Ok(Some(mut stored)) = self.snapshot().kv_get(key) else { return false };
        let Some(last) = stored.value.last_mut() else { return false };
        *last ^= 1;
        let changes = Changes::from([(StateKey::Kv(key).to_bytes(), Some(stored.to_bytes().into()))]);
        self.tree.apply(&changes).is_ok()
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

    /// Takes a snapshot. Unlike a `State`, a snapshot can read the application's keys.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { height: self.height, time: self.time, tree: self.tree.clone() }
    }

    /// The ledger's own leaves.
    pub(crate) fn leaves(&self) -> &Leaves {
        &self.own
    }

    /// The members of `epoch`, or `None` if that epoch has neither begun nor been scheduled (G1).
    pub fn member_set(&self, epoch: Epoch) -> Option<MemberSet> {
        governance::member_set(self.leaves(), epoch)
    }

    /// The proposals to change the members of the ledger. None of them has enough approvals yet,
    /// and some may have expired (G0).
    pub fn proposals(&self) -> impl Iterator<Item = (TransactionId, Pending)> {
        governance::proposals(self.leaves())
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

    /// Yields `(key, name, person)` for each operator. `person` is the owner's first key, which
    /// identifies the owner.
    pub fn operators(&self) -> impl Iterator<Item = (PublicKey, String, PublicKey)> {
        prefixed(self.leaves(), &StateKey::OPERATORS, &[]).filter_map(|(key, name)| {
            let key = PublicKey(key.strip_prefix(&StateKey::OPERATORS)?.try_into().ok()?);
            Some((key, String::from_utf8_lossy(name).into_owned(), self.person(key)))
        })
    }

    /// Identifies the person who owns `operator`, by returning that person's first key.
    pub fn person(&self, operator: PublicKey) -> PublicKey {
        registry::person(self.get(&StateKey::OperatorRecord(operator)), operator)
    }

    /// The access proposals that still need approvals, including expired ones (A). An access
    /// proposal changes clients, operators or settings.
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

    /// Looks up `key` in the ledger's own namespace.
    ///
    /// # Panics
    /// If `key` belongs to an application. [`Snapshot::get`] reads such keys.
    pub fn get(&self, key: &StateKey<'_>) -> Option<&[u8]> {
        let key = key.to_bytes();
        assert!(StateKey::is_own(&key), "only a snapshot can read the keys of an application");
        self.own.get(&key).map(AsRef::as_ref)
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
