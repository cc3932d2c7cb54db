//! Runs the operations of a transaction on a snapshot, and sums them up as one [`Txn`].

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::coord::{self, Compare, LeaseId, Put, RULES, Relation, Revision, Target, Txn};
use quorate_types::roles::KeyRange;
use serde::Serialize;

use super::ops::{Op, Verb};
use crate::consul::delays::Delays;
use crate::consul::failure::Failure;
use crate::consul::kv::Entry;
use crate::consul::listing::Listing;
use crate::consul::record::{self, Session, Stored};
use crate::{Item, Snapshot};

/// Stands for the revision of the transaction, which is not known yet. No client can name it.
const PENDING: Revision = -1;

/// What the operations so far have done.
#[derive(Clone, Default)]
struct Changes {
    /// The keys that were written, and not deleted since.
    written: BTreeMap<Vec<u8>, Item>,
    deleted: Vec<KeyRange>,
}

impl Changes {
    fn hides(&self, key: &[u8]) -> bool {
        self.written.contains_key(key) || self.deleted.iter().any(|range| range.contains(key))
    }
}

/// What one operation adds to the answer.
enum Shown {
    Key {
        item: Item,
        with_value: bool,
    },
    /// The keys of a range, after these changes.
    Tree(KeyRange, Changes),
}

pub(super) struct Draft {
    base: Snapshot,
    changes: Changes,
    /// What must still be true of each key of `base` that an operation has relied on.
    guards: BTreeMap<Vec<u8>, Target>,
    shown: Vec<Shown>,
}

impl Draft {
    pub(super) fn new(base: Snapshot) -> Self {
        Self { base, changes: Changes::default(), guards: BTreeMap::new(), shown: Vec::new() }
    }

    /// Returns why the operation fails, if it does. Clients match on these texts.
    pub(super) fn run(&mut self, op: &Op, delays: &Delays) -> Result<Option<String>, Failure> {
        let Op { verb, name, key, index, session, .. } = op;
        match verb {
            Verb::Delete => self.delete(KeyRange::key(key)),
            Verb::DeleteTree => self.delete(KeyRange::prefix(key)),
            Verb::GetTree => self.shown.push(Shown::Tree(KeyRange::prefix(key), self.changes.clone())),
            Verb::Set => self.set(op),
            _ => {
                let item = self.look(key);
                let is_at_index = item.as_ref().map_or(0, |item| item.modified.into()) == i128::from(*index);
                match (verb, item) {
                    (Verb::Cas, _) if is_at_index => self.set(op),
                    (Verb::Cas, _) => return Ok(Some(format!("failed to set key {name:?}, index is stale"))),
                    (Verb::DeleteCas, Some(_)) if is_at_index => self.delete(KeyRange::key(key)),
                    (Verb::DeleteCas, Some(_)) => {
                        return Ok(Some(format!("failed to delete key {name:?}, index is stale")));
                    }
                    (Verb::Lock, _) if delays.holds(key) => {
                        return Ok(Some(format!("failed to lock key {name:?} due to lock delay")));
                    }
                    (Verb::Lock | Verb::Unlock, _) if session.is_empty() => {
                        return Ok(Some("missing session".into()));
                    }
                    (Verb::Lock, item) => return self.lock(op, item.as_ref()),
                    (Verb::Unlock, item) => return self.unlock(op, item.as_ref()),
                    (Verb::Get | Verb::GetOrEmpty, Some(item)) => self.show(item, true),
                    (Verb::Get, None) => return Ok(Some(format!("key {name:?} doesn't exist"))),
                    (Verb::GetOrEmpty, None) => self.show(absent(key), true),
                    (Verb::CheckIndex, Some(item)) if is_at_index => self.show(item, false),
                    (Verb::CheckIndex, Some(item)) => {
                        let current =
                            if item.modified == PENDING { self.base.revision() + 1 } else { item.modified };
                        let why = format!("current modify index {current} != {index}");
                        return Ok(Some(format!("failed index check for key {name:?}, {why}")));
                    }
                    (Verb::CheckIndex, None) => {
                        return Ok(Some(format!("failed to check index, key {name:?} doesn't exist")));
                    }
                    (Verb::CheckSession, Some(item)) => return self.check_session(op, item),
                    (Verb::CheckSession, None) => {
                        return Ok(Some(format!("failed to check session, key {name:?} doesn't exist")));
                    }
                    (Verb::CheckNotExists, Some(_)) => return Ok(Some(format!("key {name:?} exists"))),
                    // The key is absent, as it should be.
                    _ => {}
                }
            }
        }
        Ok(None)
    }

    fn item(&self, key: &[u8]) -> Option<Item> {
        if self.changes.hides(key) { self.changes.written.get(key).cloned() } else { self.base.item(key) }
    }

    /// Like [`Draft::item`], and the transaction relies on all of the answer.
    fn look(&mut self, key: &[u8]) -> Option<Item> {
        if !self.changes.hides(key) {
            let modified = self.base.item(key).map_or(0, |item| item.modified);
            self.guards.insert(key.to_vec(), Target::Modified(modified));
        }
        self.item(key)
    }

    fn show(&mut self, item: Item, with_value: bool) {
        self.shown.push(Shown::Key { item, with_value });
    }

    fn delete(&mut self, range: KeyRange) {
        self.changes.written.retain(|key, _| !range.contains(key));
        self.changes.deleted.push(range);
    }

    /// Keeps the holder, and relies on nothing else. So writers of one key do not make each other
    /// start again.
    fn set(&mut self, op: &Op) {
        let old = self.item(&op.key);
        let lease = old.as_ref().map_or(0, |item| item.lease);
        if !self.changes.hides(&op.key) {
            self.guards.entry(op.key.clone()).or_insert(Target::Lease(lease));
        }
        // Clients do not see the mark of a release, so a value with the mark is the same value.
        let marked = Stored { flags: op.flags, lock_index: 0, released: true, value: &op.value }.to_bytes();
        self.write(op, (0, old.is_some_and(|item| item.value == marked)), lease);
    }

    /// As in Consul, a write that changes nothing keeps the key's index.
    fn write(&mut self, op: &Op, (lock_index, released): (u64, bool), lease: LeaseId) {
        let value =
            Bytes::from(Stored { flags: op.flags, lock_index, released, value: &op.value }.to_bytes());
        let item = match self.item(&op.key) {
            Some(same) if same.value == value && same.lease == lease => self.look(&op.key).unwrap_or(same),
            old => {
                let created = old.map_or(PENDING, |old| old.created);
                let item = Item { created, modified: PENDING, lease, value, ..absent(&op.key) };
                self.changes.written.insert(op.key.clone(), item.clone());
                item
            }
        };
        self.show(item, false);
    }

    fn lock(&mut self, op: &Op, item: Option<&Item>) -> Result<Option<String>, Failure> {
        let Some((lease, _)) = Session::find(&self.base, &op.session)? else {
            return Ok(Some(format!("invalid session {:?}", op.session)));
        };
        let count = item.map(Stored::of).transpose()?.map_or(0, |old| old.lock_index);
        match item.map_or(0, |item| item.lease) {
            0 => self.write(op, (count.saturating_add(1), false), lease),
            holder if holder == lease => self.write(op, (count, false), lease),
            _ => return Ok(Some(format!("failed to lock key {:?}, lock is already held", op.name))),
        }
        Ok(None)
    }

    fn unlock(&mut self, op: &Op, item: Option<&Item>) -> Result<Option<String>, Failure> {
        match (item, Session::find(&self.base, &op.session)?) {
            (Some(item), Some((lease, _))) if item.lease == lease => {
                self.write(op, (Stored::of(item)?.lock_index, true), 0);
                Ok(None)
            }
            _ => {
                let why = "lock isn't held, or is held by another session";
                Ok(Some(format!("failed to unlock key {:?}, {why}", op.name)))
            }
        }
    }

    fn check_session(&mut self, op: &Op, item: Item) -> Result<Option<String>, Failure> {
        let holder = record::holder(&self.base, &item)?.map(|session| session.id).unwrap_or_default();
        if holder == op.session {
            self.show(item, false);
            return Ok(None);
        }
        let Op { name, session, .. } = op;
        Ok(Some(format!("failed session check for key {name:?}, current session {holder:?} != {session:?}")))
    }

    /// The request that makes the changes, if there are any, and the results to answer with.
    pub(super) fn finish(self) -> (Option<Txn>, Results) {
        let Self { base, changes: Changes { written, mut deleted }, guards, shown } = self;
        // A request may not change a key twice, so the deletions go around the keys that it writes.
        let mut ops = Vec::new();
        deleted.sort_by(|a, b| a.from.cmp(&b.from).then(b.covers(a).cmp(&a.covers(b))));
        deleted.dedup_by(|later, earlier| earlier.covers(later));
        for mut rest in deleted {
            for key in written.keys() {
                if rest.contains(key) {
                    let from = std::mem::replace(&mut rest.from, [key, &[0][..]].concat());
                    ops.push(KeyRange { from, to: Some(key.clone()) });
                }
            }
            ops.push(rest);
        }
        let deletes = ops.into_iter().filter(|range| !range.is_empty()).map(coord::Op::Delete);
        let puts = written.into_iter().map(|(key, item)| {
            coord::Op::Put(Put { key, value: Some(item.value.to_vec()), lease: Some(item.lease) })
        });
        let mut success: Vec<_> = deletes.chain(puts).collect();
        if success.len() > RULES.max_list {
            let part = |ops: &[coord::Op]| coord::Op::Txn(Txn { success: ops.to_vec(), ..Txn::default() });
            success = success.chunks(RULES.max_list).map(part).collect();
        }
        let guard = |(key, target): (Vec<u8>, _)| Compare {
            range: KeyRange::key(&key),
            relation: Relation::Equal,
            target,
        };
        let txn = Txn { compare: guards.into_iter().map(guard).collect(), success, failure: Vec::new() };
        (Some(txn).filter(|txn| !txn.success.is_empty()), Results { base, shown })
    }
}

/// How Consul shows a key that does not exist.
fn absent(key: &[u8]) -> Item {
    let value = Stored { flags: 0, lock_index: 0, released: false, value: &[] }.to_bytes().into();
    Item { key: Bytes::copy_from_slice(key), created: 0, modified: 0, version: 0, lease: 0, value }
}

pub(super) struct Results {
    /// Has the sessions that the operations have found.
    base: Snapshot,
    shown: Vec<Shown>,
}

#[derive(Serialize)]
struct Listed {
    #[serde(rename = "KV")]
    kv: Entry,
}

impl Results {
    /// Lists the results, given the states around the request.
    pub(super) fn list(
        &self,
        before: &Snapshot,
        after: &Snapshot,
        listing: &mut Listing,
    ) -> Result<(), Failure> {
        let push = |listing: &mut Listing, sessions: &Snapshot, mut item: Item, with_value: bool| {
            if item.modified == PENDING {
                item.modified = after.revision();
                item.created = before.item(&item.key).map_or(item.modified, |old| old.created);
            }
            let mut kv = Entry::new(sessions, &item)?;
            kv.value = kv.value.filter(|_| with_value);
            listing.push(&Listed { kv })
        };
        for shown in &self.shown {
            match shown {
                Shown::Key { item, with_value } => push(listing, &self.base, item.clone(), *with_value)?,
                Shown::Tree(range, changes) => {
                    let mut new =
                        changes.written.values().filter(|item| range.contains(&item.key)).peekable();
                    for old in before.range(range) {
                        listing.step()?;
                        while let Some(item) = new.next_if(|item| item.key < old.key) {
                            push(listing, &self.base, item.clone(), true)?;
                        }
                        if !changes.hides(&old.key) {
                            push(listing, before, old, true)?;
                        }
                    }
                    new.try_for_each(|item| push(listing, &self.base, item.clone(), true))?;
                }
            }
        }
        Ok(())
    }
}
