//! The part of the state that an application sees: its own keys. The application also sees its
//! earlier writes in the same block and in the same transaction.

mod key;
mod layer;
mod searches;

use crate::error::Refused;
use crate::leaves::Leaves;
use crate::meter::Meter;
use crate::roles::{ClientRights, first_key, role_names};
use crate::trace::{Write, Writes};
use crate::versions::ActiveRules;
use key::Key;
use layer::Found;
pub(crate) use layer::Layer;
use quorate_state::tree::{Changes, Tree};
use quorate_state::{Glimpse, Outline, Tail, Tails};
use quorate_types::roles::{self, Rights};
use quorate_types::{PublicKey, RuleSet, StateKey, TransactionId};
use searches::Searches;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// The full key of a blind put, and the offset of the put's `existed` flag within the transaction's
/// output.
pub(crate) type BlindPut = (Vec<u8>, usize);

/// The state before a block, with the changes that the block has made so far.
#[derive(Debug)]
pub(crate) struct BlockState<'a> {
    /// The keys and values that belong to the ledger itself rather than to an application.
    leaves: &'a Leaves,
    tree: &'a Tree,
    changes: Layer,
    /// The first failure of a read of `tree`, or of the engine for contracts. If it is set, the block
    /// is discarded.
    failure: OnceCell<io::Error>,
    searches: RefCell<Searches>,
    /// One key that is known to be absent from `tree`: the first that a lookup failed to find. This
    /// cache saves one search per write on a ledger without leases. On such a ledger the key
    /// `KV_LEASE_REVIEW` is always absent, yet the built-in application looks it up for every
    /// write.
    absent: OnceCell<Key>,
    /// The cached result of [`BlockState::persons`], computed on first use.
    persons: OnceCell<BTreeMap<PublicKey, i64>>,
    /// The clients that have asked for a new key in this block.
    rotations: BTreeSet<PublicKey>,
    /// The cached refusals of proposals that have enough approvals but cannot be applied to this
    /// state.
    refused: RefCell<BTreeMap<TransactionId, Refused>>,
    /// The operators that have asked for a pruning in this block (W1).
    pub(crate) prunings: BTreeSet<PublicKey>,
    /// How many modules the block has checked (W3).
    pub(crate) checked_modules: Cell<usize>,
    /// What the running transaction has cost so far.
    pub(crate) meter: Meter,
}

impl<'a> BlockState<'a> {
    pub(crate) fn new(leaves: &'a Leaves, tree: &'a Tree) -> Self {
        Self {
            leaves,
            tree,
            failure: OnceCell::new(),
            searches: RefCell::default(),
            absent: OnceCell::new(),
            changes: Layer::default(),
            persons: OnceCell::new(),
            rotations: BTreeSet::new(),
            refused: RefCell::default(),
            prunings: BTreeSet::new(),
            checked_modules: Cell::new(0),
            meter: Meter::default(),
        }
    }

    /// The keys and values that belong to the ledger itself, as they were before this block.
    pub(crate) fn leaves(&self) -> &'a Leaves {
        self.leaves
    }

    /// Looks up `key`, and ignores any new end of its value. Leaves out a large value that is not at
    /// hand, unless `reads_large` is set.
    fn find(&self, key: &Key, reads_large: bool) -> io::Result<Option<Glimpse>> {
        match self.changes.get(key) {
            Some(changed) => Ok(changed.clone().map(Glimpse::of)),
            None if StateKey::is_own(key) => Ok(self.leaves.get(&**key).cloned().map(Glimpse::of)),
            None if self.absent.get().is_some_and(|absent| absent == key) => Ok(None),
            None => {
                let found = if reads_large {
                    self.tree.get(key)?.map(Glimpse::of)
                } else {
                    self.tree.glimpse(key)?
                };
                if found.is_none() {
                    self.absent.get_or_init(|| key.clone());
                }
                Ok(found)
            }
        }
    }

    /// Reads a key on behalf of the ledger itself. If the read fails, returns `None`, and
    /// [`BlockState::into_changes`] later discards the block. Unlike a read by an application, this
    /// method must not panic on failure, because no caller would catch the panic.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        let key = &Key::from(key.to_vec());
        let found = self.find(key, true).unwrap_or_else(|error| {
            self.fail(error);
            None
        });
        Some(with_tail(found?.value?, self.changes.tail(key)))
    }

    /// Discards the block: [`BlockState::into_changes`] will return the first such error.
    pub(crate) fn fail(&self, error: io::Error) {
        self.failure.get_or_init(|| error);
    }

    /// The first application key that is `from` or greater.
    fn first(&self, from: &Key) -> Option<Found> {
        self.changes.first(from, |from| {
            let stored = self.searches.borrow_mut().first(self.tree, from);
            self.or_abort(stored).map(|key| (key, None))
        })
    }

    /// Unwraps the result of a read. If the read has failed, aborts the application's code with a
    /// panic, so that the application cannot mistake the failure for an absent key.
    /// [`BlockState::into_changes`] reports the failure, even if the application catches the panic.
    pub(crate) fn or_abort<T>(&self, read: io::Result<T>) -> T {
        read.unwrap_or_else(|error| {
            self.fail(error);
            std::panic::resume_unwind(Box::new("the state cannot be read"))
        })
    }

    /// The ledger's own keys that begin with `prefix`, with their current values, in order.
    pub(crate) fn prefixed(&self, prefix: &[u8]) -> Changes {
        let before = crate::leaves::prefixed(self.leaves, prefix, &[]);
        let mut found: Changes = before.map(|(key, value)| (key.to_vec(), Some(value.clone()))).collect();
        let changed = self
            .changes
            .written
            .range(Key::from(prefix.to_vec())..)
            .take_while(|(key, _)| key.starts_with(prefix));
        found.extend(changed.map(|(key, value)| (key.to_vec(), value.clone())));
        found.keys().for_each(|key| self.meter.look_up(key));
        found.retain(|_, value| value.is_some());
        found
    }

    pub(crate) fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.changes.set(key.into(), value.map(Arc::from));
    }

    pub(crate) fn merge(&mut self, changes: Layer) {
        self.changes.merge(changes);
    }

    /// Like [`BlockState::merge`], and returns what has changed.
    pub(crate) fn merge_traced(&mut self, changes: Layer) -> Writes {
        let old = |key: &Key| matches!(changes.get(key), Some(None)).then(|| self.get(key)).flatten();
        let keys: Vec<_> = changes.keys().map(|key| (key.to_vec(), old(key))).collect();
        self.merge(changes);
        let write = |(key, old): (Vec<u8>, Option<Arc<[u8]>>)| {
            let write = old.map(Write::Removed).or_else(|| self.get(&key).map(Write::Set))?;
            Some((key, write))
        };
        keys.into_iter().filter_map(write).collect()
    }

    /// Like [`BlockState::merge`], for the ledger's own leaves. If the block adds a leaf and then
    /// removes it, this method drops the change instead of recording a removal. That leaves fewer
    /// changes for [`BlockState::prefixed`] to scan.
    pub(crate) fn merge_own(&mut self, changes: Changes) {
        let proposals = [
            StateKey::PROPOSALS,
            StateKey::ACCESS_PROPOSALS,
            StateKey::OWN_PROPOSALS,
            quorate_types::decisions::PROPOSED,
        ];
        for (key, value) in changes {
            if key.starts_with(&StateKey::OPERATORS) {
                self.persons.take();
            }
            if !proposals.iter().any(|kind| key.starts_with(kind)) {
                self.refused.get_mut().clear();
            }
            // A removal need not be recorded if the key did not exist before the block. But
            // `self.leaves` can tell that only for the ledger's own keys. A lease is stored under
            // an application key, so its removal is always recorded (A8).
            if value.is_some() || !StateKey::is_own(&key) || self.leaves.contains_key(&key) {
                self.changes.set(key.into(), value);
            } else {
                self.changes.written.remove(&key.into());
            }
        }
    }

    /// Returns the number of operator keys that each person holds. Calls `count` only at first, and
    /// after the operators have changed.
    pub(crate) fn persons(
        &self,
        count: impl FnOnce() -> BTreeMap<PublicKey, i64>,
    ) -> &BTreeMap<PublicKey, i64> {
        self.persons.get_or_init(count)
    }

    /// Calls `make` to compute the state changes for `proposal`, which has enough approvals from
    /// operators. If `make` refuses the proposal, the refusal is cached, and later approvals in
    /// this block reuse it. Without the cache, an operator could waste every replica's time by
    /// approving the same proposal many times: an approval is cheap to send, but each would run
    /// `make` again.
    pub(crate) fn make_approved(
        &self,
        proposal: TransactionId,
        make: impl FnOnce() -> Result<Changes, Refused>,
    ) -> Result<Changes, Refused> {
        if let Some(refusal) = self.refused.borrow().get(&proposal) {
            return Err(*refusal);
        }
        let made = make();
        if let Err(refusal) = &made {
            self.refused.borrow_mut().insert(proposal, *refusal);
        }
        made
    }

    /// Records that `client` asks for a new key. Returns `true` for the client's first such request
    /// in this block.
    pub(crate) fn begins_rotation(&mut self, client: PublicKey) -> bool {
        self.rotations.insert(client)
    }

    /// The value that this block has written under `key`, if any.
    pub(crate) fn written(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.changes.get(&key.to_vec().into())?.clone()
    }

    /// The keys whose sweeps transactions have deferred (see `apps/kv/sweeps.rs`).
    pub(crate) fn take_sweeps(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.changes.sweeps)
    }

    /// Returns the changes that the block has made, or the error if a read of the state has failed.
    pub(crate) fn into_changes(self) -> io::Result<(Changes, Tails)> {
        self.failure.into_inner().map_or_else(|| Ok(self.changes.finish()), Err)
    }
}

/// The keys of one application during one transaction. The application sees its own writes at once.
/// The writes are applied to the state only if the transaction commits.
#[derive(Debug)]
pub struct Namespace<'a> {
    block: &'a BlockState<'a>,
    prefix: Vec<u8>,
    changes: Layer,
    rules: ActiveRules,
    /// The blind puts of this transaction so far (see `apps/kv/blind_puts.rs`). `None` if blind
    /// puts are disabled.
    pub(crate) blind_puts: Option<Vec<BlindPut>>,
    /// Whether sweeps wait for the end of the block (see `apps/kv/sweeps.rs`).
    pub(crate) defers_sweeps: bool,
    /// The key that signed the transaction. `None` in [`crate::Application::obligation`].
    pub(crate) sender: Option<PublicKey>,
    /// The rights that a built-in application must check. `None` if everything is allowed.
    pub(crate) rights: Option<ClientRights<'a>>,
    /// What the calls of [`Namespace::put`] cost the sender if the transaction commits (A15).
    pub(crate) put_cost: usize,
    /// How many more bytes of values the transaction may rewrite (A17).
    pub(crate) rewrites_left: usize,
    /// The genesis parameter `max-tx-bytes`.
    pub(crate) max_tx_bytes: u32,
}

impl<'a> Namespace<'a> {
    pub(crate) fn new(block: &'a BlockState<'a>, application: &str, rules: ActiveRules) -> Self {
        Self {
            block,
            prefix: quorate_types::state::namespace(application),
            changes: Layer::default(),
            rules,
            blind_puts: None,
            defers_sweeps: false,
            sender: None,
            rights: None,
            put_cost: 0,
            rewrites_left: usize::MAX,
            max_tx_bytes: quorate_types::limits::MAX_TRANSACTION_BYTES,
        }
    }

    /// The first key of the client that sent the transaction. Unlike
    /// [`crate::TransactionContext::sender`], it stays the same when the client replaces its key. In
    /// [`crate::Application::obligation`], which has no sender, all its bytes are zero.
    pub fn client(&self) -> PublicKey {
        self.sender.map_or(PublicKey([0; 32]), |sender| first_key(self.block.leaves, sender))
    }

    /// Whether the sender had the role `name` before this block. Every sender has the role `default`.
    pub fn has_role(&self, name: &str) -> bool {
        let is_given = || role_names(self.block.leaves, self.client()).any(|held| held == name);
        self.sender.is_some() && (name == roles::DEFAULT || is_given())
    }

    /// Goes on with the keys of another contract, and keeps the writes so far (W8).
    pub(crate) fn move_to(&mut self, contract: &str) {
        self.prefix = quorate_types::state::namespace(contract);
    }

    pub(crate) fn block(&self) -> &'a BlockState<'a> {
        self.block
    }

    /// A13: whether the sender has `rights` on `key`. Always true inside a custom application, for
    /// which the ledger has checked the right to call.
    pub(crate) fn may(&self, rights: Rights, key: &[u8]) -> bool {
        self.rights.as_ref().is_none_or(|held| held.may_key(rights, key))
    }

    /// A17: counts a value that the transaction rewrites. Returns `false` if it may not.
    pub(crate) fn may_rewrite(&mut self, bytes: usize) -> bool {
        self.rewrites_left.checked_sub(bytes).map(|left| self.rewrites_left = left).is_some()
    }

    /// The version of the application's rules that this block follows.
    pub fn rules_version(&self) -> u32 {
        self.rules.application
    }

    /// The ledger's own rules, which also apply to the built-in application.
    pub(crate) fn ledger_rules(&self) -> &'static RuleSet {
        self.rules.ledger
    }

    fn full_key(&self, key: &[u8]) -> Key {
        [&self.prefix, key].concat().into()
    }

    /// Like [`BlockState::find`], but also returns the new end of the value, if it has one.
    fn find(&self, key: &Key, reads_large: bool) -> Option<(Glimpse, Option<&Tail>)> {
        self.block.meter.look_up(key);
        let own_tail = self.changes.tail(key);
        match self.changes.get(key) {
            Some(changed) => Some((Glimpse::of(changed.clone()?), own_tail)),
            None => {
                let found = self.block.or_abort(self.block.find(key, reads_large))?;
                Some((found, own_tail.or_else(|| self.block.changes.tail(key))))
            }
        }
    }

    /// Looks up `key` at a cost that does not depend on the size of its value. Only the outline
    /// shows what [`Namespace::set_tail`] has changed.
    pub(crate) fn glimpse(&self, key: &[u8]) -> Option<Glimpse> {
        let (mut found, tail) = self.find(&self.full_key(key), false)?;
        if let Some(Tail { kept, bytes }) = tail {
            found.outline = Outline { length: kept + bytes.len(), tail: *bytes, ..found.outline };
        }
        Some(found)
    }

    /// The value that `glimpse` of `key` saw, even if the transaction has changed the key since.
    pub(crate) fn value_of(&self, key: &[u8], glimpse: &Glimpse) -> Arc<[u8]> {
        self.block.meter.read(glimpse.outline.length);
        glimpse.value.clone().unwrap_or_else(|| self.stored(&self.full_key(key)))
    }

    /// The value before the block of a key that is known to have had one.
    fn stored(&self, key: &Key) -> Arc<[u8]> {
        let missing = || io::Error::new(io::ErrorKind::InvalidData, "a listed key has no value");
        self.block.or_abort(self.block.tree.get(key).and_then(|value| value.ok_or_else(missing)))
    }

    /// Replaces the end of the value of `key`, without copying the value. The key must exist.
    /// `tail.kept` must cover the head of the value's outline, and must not grow from one call to
    /// the next for the same value.
    pub(crate) fn set_tail(&mut self, key: &[u8], tail: Tail) {
        self.changes.set_tail(self.full_key(key), tail);
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        let (found, tail) = self.find(&self.full_key(key), true)?;
        self.block.meter.read(found.outline.length);
        Some(with_tail(found.value?, tail))
    }

    /// Registers a blind put of `key`, that is, a put that does not read the old value (see
    /// `apps/kv/blind_puts.rs`). Returns `false`, and registers nothing, if blind puts are disabled
    /// or this block has already changed `key`.
    pub(crate) fn add_blind_put(&mut self, key: &[u8], flag_offset: usize) -> bool {
        let key = self.full_key(key);
        let is_unchanged = !self.changes.has_changed(&key) && !self.block.changes.has_changed(&key);
        let Some(puts) = self.blind_puts.as_mut().filter(|_| is_unchanged) else { return false };
        // Whether a put is blind depends on the cache, so it costs the lookup all the same.
        self.block.meter.look_up(&key);
        puts.push((key.into_bytes(), flag_offset));
        true
    }

    /// Leaves the sweep of the lease `key` to the end of the block.
    pub(crate) fn defer_sweep(&mut self, key: &[u8]) {
        self.changes.sweeps.push([&self.prefix, key].concat());
    }

    /// Sets a key. Keep key and value below [`crate::SAFE_LEAF_BYTES`] together, or other replicas
    /// may be unable to fetch the state. Both count against the sender's budget.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        let leaf_cost = self.rules.ledger.roles.map_or(0, |rules| rules.leaf_cost);
        self.put_cost = self.put_cost.saturating_add(key.len() + value.len() + leaf_cost);
        self.put_cursor(key, value);
    }

    /// Like [`Namespace::put`], but free. A cursor of the clean-up does not make the state grow, and
    /// its size depends on the keys of other clients.
    pub(crate) fn put_cursor(&mut self, key: &[u8], value: Vec<u8>) {
        self.changes.set(self.full_key(key), Some(Arc::from(value)));
    }

    /// Removes a key, if it is present.
    pub fn delete(&mut self, key: &[u8]) {
        self.changes.set(self.full_key(key), None);
    }

    /// The first key that is `from` or greater, with its value. The search takes logarithmic time
    /// in the number of keys. It repeats for each key that it must skip because this block has
    /// removed the key, but later searches in the block skip such keys all at once.
    pub fn next(&self, from: &[u8]) -> Option<(Vec<u8>, Arc<[u8]>)> {
        let (key, written) = self.first(from)?;
        // A value that the transaction has written has lost the end that the block gave it.
        let is_own = || self.changes.get(&key).is_some();
        let tail = self.changes.tail(&key).or_else(|| self.block.changes.tail(&key).filter(|_| !is_own()));
        let value = with_tail(written.unwrap_or_else(|| self.stored(&key)), tail);
        self.block.meter.read(value.len());
        Some((self.own_key(key), value))
    }

    /// Like [`Namespace::next`], but does not read the value.
    pub(crate) fn next_key(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.first(from).map(|(key, _)| self.own_key(key))
    }

    fn first(&self, from: &[u8]) -> Option<Found> {
        self.block.meter.look_up(from);
        let found = self.changes.first(&self.full_key(from), |from| self.block.first(from));
        found.filter(|(key, _)| key.starts_with(&self.prefix))
    }

    fn own_key(&self, key: Key) -> Vec<u8> {
        let mut key = key.into_bytes();
        key.drain(..self.prefix.len());
        key
    }

    pub(crate) fn into_changes(self) -> Layer {
        self.changes
    }
}

fn with_tail(value: Arc<[u8]>, tail: Option<&Tail>) -> Arc<[u8]> {
    match tail {
        Some(tail) => tail.joined_to(&value).into(),
        None => value,
    }
}

#[cfg(test)]
mod tests;
