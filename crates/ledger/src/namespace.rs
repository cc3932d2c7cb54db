//! The part of the state that an application sees: its own keys. The application also sees its
//! earlier writes in the same block and in the same transaction.

use crate::kv::BlindPut;
use crate::leaves::{Changes, Leaves};
use crate::program::ActiveRules;
use crate::registry;
use crate::tree::Tree;
use quorate_types::{PublicKey, Refusal, RuleSet, StateKey, TransactionId};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

/// How many results of [`BlockState::first_stored`] are cached while a block executes. The cache
/// helps because the built-in application repeats the same few searches, for expiries and leases,
/// on every write.
const REMEMBERED_SEARCHES: usize = 16;

/// The state before a block, with the changes that the block has made so far.
#[derive(Debug)]
pub(crate) struct BlockState<'a> {
    /// The keys and values that belong to the ledger itself rather than to an application.
    leaves: &'a Leaves,
    tree: &'a Tree,
    changes: Changes,
    /// The error from the first failed read of `tree`. If it is set, the block is discarded.
    failure: OnceCell<io::Error>,
    /// Recent results of [`BlockState::first_stored`].
    searches: RefCell<BTreeMap<Vec<u8>, Option<Vec<u8>>>>,
    /// One key that is known to be absent from `tree`: the first that a lookup failed to find. This
    /// cache saves one search per write on a ledger without leases. On such a ledger the key
    /// `KV_LEASE_REVIEW` is always absent, yet the built-in application looks it up for every
    /// write.
    absent: OnceCell<Vec<u8>>,
    /// The cached result of [`BlockState::persons`], computed on first use.
    persons: OnceCell<BTreeMap<PublicKey, i64>>,
    /// The clients that have asked for a new key in this block.
    rotations: BTreeSet<PublicKey>,
    /// The cached refusals of proposals that have enough approvals but cannot be applied to this
    /// state.
    refused: RefCell<BTreeMap<TransactionId, Refusal>>,
}

impl<'a> BlockState<'a> {
    pub(crate) fn new(leaves: &'a Leaves, tree: &'a Tree) -> Self {
        Self {
            leaves,
            tree,
            failure: OnceCell::new(),
            searches: RefCell::default(),
            absent: OnceCell::new(),
            changes: Changes::new(),
            persons: OnceCell::new(),
            rotations: BTreeSet::new(),
            refused: RefCell::default(),
        }
    }

    /// The keys and values that belong to the ledger itself, as they were before this block.
    pub(crate) fn leaves(&self) -> &'a Leaves {
        self.leaves
    }

    fn try_get(&self, key: &[u8]) -> io::Result<Option<Arc<[u8]>>> {
        match self.changes.get(key) {
            Some(changed) => Ok(changed.clone()),
            None if StateKey::is_own(key) => Ok(self.leaves.get(key).cloned()),
            None if self.absent.get().is_some_and(|absent| absent == key) => Ok(None),
            None => self.tree.get(key).inspect(|value| {
                if value.is_none() {
                    self.absent.get_or_init(|| key.to_vec());
                }
            }),
        }
    }

    /// Reads a key on behalf of the ledger itself. If the read fails, returns `None`, and
    /// [`BlockState::into_changes`] later discards the block. Unlike a read by an application, this
    /// method must not panic on failure, because no caller would catch the panic.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.try_get(key).unwrap_or_else(|error| {
            self.failure.get_or_init(|| error);
            None
        })
    }

    /// The first key that is `from` or greater in the state before the block.
    fn first_stored(&self, from: &[u8]) -> Option<Vec<u8>> {
        if let Some(found) = self.searches.borrow().get(from) {
            return found.clone();
        }
        let found = self.or_abort(self.tree.keys(&[], from).next().transpose());
        let mut searches = self.searches.borrow_mut();
        if searches.len() == REMEMBERED_SEARCHES {
            searches.clear();
        }
        searches.insert(from.to_vec(), found.clone());
        found
    }

    /// Unwraps the result of a read. If the read has failed, aborts the application's code with a
    /// panic, so that the application cannot mistake the failure for an absent key.
    /// [`BlockState::into_changes`] reports the failure, even if the application catches the panic.
    fn or_abort<T>(&self, read: io::Result<T>) -> T {
        read.unwrap_or_else(|error| {
            self.failure.get_or_init(|| error);
            std::panic::resume_unwind(Box::new("the state cannot be read"))
        })
    }

    /// The ledger's own keys that begin with `prefix`, with their current values, in order.
    pub(crate) fn prefixed(&self, prefix: &[u8]) -> Changes {
        let before = crate::leaves::prefixed(self.leaves, prefix, &[]);
        let mut found: Changes = before.map(|(key, value)| (key.to_vec(), Some(value.clone()))).collect();
        let changed = self.changes.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        found.extend(changed.map(|(key, value)| (key.clone(), value.clone())));
        found.retain(|_, value| value.is_some());
        found
    }

    pub(crate) fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.changes.insert(key, value.map(Arc::from));
    }

    pub(crate) fn merge(&mut self, changes: Changes) {
        self.changes.extend(changes);
    }

    /// Like [`BlockState::merge`], for the ledger's own leaves. If the block adds a leaf and then
    /// removes it, this method drops the change instead of recording a removal. That leaves fewer
    /// changes for [`BlockState::prefixed`] to scan.
    pub(crate) fn merge_own(&mut self, changes: Changes) {
        let proposals = [StateKey::PROPOSALS, StateKey::ACCESS_PROPOSALS, StateKey::OWN_PROPOSALS];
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
                self.changes.insert(key, value);
            } else {
                self.changes.remove(&key);
            }
        }
    }

    /// Counts the operator keys that each person holds: one person may have spare keys. The map
    /// identifies a person by that person's first key.
    pub(crate) fn persons(&self) -> &BTreeMap<PublicKey, i64> {
        self.persons.get_or_init(|| {
            let mut persons = BTreeMap::new();
            for key in self.prefixed(&StateKey::OPERATORS).keys() {
                if let Ok(operator) = key[StateKey::OPERATORS.len()..].try_into().map(PublicKey) {
                    let record = self.get(&StateKey::OperatorRecord(operator).to_bytes());
                    *persons.entry(registry::person(record.as_deref(), operator)).or_default() += 1;
                }
            }
            persons
        })
    }

    /// Calls `make` to compute the state changes for `proposal`, which has enough approvals from
    /// operators. If `make` refuses the proposal, the refusal is cached, and later approvals in
    /// this block reuse it. Without the cache, an operator could waste every replica's time by
    /// approving the same proposal many times: an approval is cheap to send, but each would run
    /// `make` again.
    pub(crate) fn make_approved(
        &self,
        proposal: TransactionId,
        make: impl FnOnce() -> Result<Changes, Refusal>,
    ) -> Result<Changes, Refusal> {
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

    /// Returns the changes that the block has made, or the error if a read of the state has failed.
    pub(crate) fn into_changes(self) -> io::Result<Changes> {
        self.failure.into_inner().map_or(Ok(self.changes), Err)
    }
}

/// The keys of one application during one transaction. The application sees its own writes at once.
/// The writes are applied to the state only if the transaction commits.
#[derive(Debug)]
pub struct Namespace<'a> {
    block: &'a BlockState<'a>,
    prefix: Vec<u8>,
    changes: Changes,
    rules: ActiveRules,
    /// The blind puts of this transaction so far (see `kv/blind_puts.rs`). `None` if blind puts are
    /// disabled.
    pub(crate) blind_puts: Option<Vec<BlindPut>>,
}

impl<'a> Namespace<'a> {
    pub(crate) fn new(block: &'a BlockState<'a>, application: &str, rules: ActiveRules) -> Self {
        Self {
            block,
            prefix: quorate_types::state::namespace(application),
            changes: Changes::new(),
            rules,
            blind_puts: None,
        }
    }

    /// The version of the application's rules that this block follows.
    pub fn rules_version(&self) -> u32 {
        self.rules.application
    }

    /// The ledger's own rules, which also apply to the built-in application.
    pub(crate) fn ledger_rules(&self) -> &'static RuleSet {
        self.rules.ledger
    }

    fn full_key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, key].concat()
    }

    fn get_full(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        match self.changes.get(key) {
            Some(changed) => changed.clone(),
            None => self.block.or_abort(self.block.try_get(key)),
        }
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.get_full(&self.full_key(key))
    }

    /// Registers a blind put of `key`, that is, a put that does not read the old value (see
    /// `kv/blind_puts.rs`). Returns `false`, and registers nothing, if blind puts are disabled or
    /// this block has already changed `key`.
    pub(crate) fn add_blind_put(&mut self, key: &[u8], flag_offset: usize) -> bool {
        let key = self.full_key(key);
        let is_unchanged = !self.changes.contains_key(&key) && !self.block.changes.contains_key(&key);
        let Some(puts) = self.blind_puts.as_mut().filter(|_| is_unchanged) else { return false };
        puts.push((key, flag_offset));
        true
    }

    /// Sets a key.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.changes.insert(self.full_key(key), Some(Arc::from(value)));
    }

    /// Removes a key, if it is present.
    pub fn delete(&mut self, key: &[u8]) {
        self.changes.insert(self.full_key(key), None);
    }

    /// The first key that is `from` or greater, with its value. The search takes logarithmic time
    /// in the number of keys. It repeats for each key that it must skip because this block has
    /// removed the key.
    pub fn next(&self, from: &[u8]) -> Option<(Vec<u8>, Arc<[u8]>)> {
        let mut from = self.full_key(from);
        loop {
            let stored = self.block.first_stored(&from);
            let candidates =
                [stored.as_deref(), first_from(&self.block.changes, &from), first_from(&self.changes, &from)];
            let key = candidates.into_iter().flatten().min()?;
            let own = key.strip_prefix(self.prefix.as_slice())?;
            if let Some(value) = self.get_full(key) {
                return Some((own.to_vec(), value));
            }
            // The block or the transaction has removed this key. Continue from its successor, which
            // is `key` with a zero byte appended.
            from = [key, &[0]].concat();
        }
    }

    pub(crate) fn into_changes(self) -> Changes {
        self.changes
    }
}

fn first_from<'a, T>(map: &'a BTreeMap<Vec<u8>, T>, from: &[u8]) -> Option<&'a [u8]> {
    // Fast path: skip the search if all keys in the map are less than `from`. This is the usual
    // case, because the map usually holds only a few changed keys.
    map.last_key_value().filter(|(last, _)| last.as_slice() >= from)?;
    let range = (Bound::Included(from), Bound::Unbounded);
    map.range::<[u8], _>(range).next().map(|(key, _)| key.as_slice())
}

#[cfg(test)]
mod tests;
