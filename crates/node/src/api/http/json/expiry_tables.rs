//! The tables from which event streams learn which keys expired in each block.
//!
//! Streams at about the same height share a table. The first of them that reaches a block applies
//! it, and the table remembers the expired keys for the others. All tables of a node have one limit
//! in bytes. Applying a block holds a table's lock, so only slow reads may call into this module.

use super::changes::{Expiries, KEY_OVERHEAD_BYTES};
use crate::pipeline::channel::lock;
use quorate_api::v1;
use quorate_types::LedgerTime;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use tonic::Status;

/// The limit on all tables. The oldest table may exceed it, so that a ledger with any number of
/// expiring keys has events.
const MAX_BYTES: usize = 128 << 20;
/// A table forgets the expired keys of a block once it has this many bytes of later ones.
const HISTORY_BYTES: usize = 16 << 20;
/// How many extra blocks the node reads before the first block of an event stream that starts in
/// the past. Each event lists the keys that expired in its block. The state no longer holds expired
/// keys, so the node must learn their expiry times from the earlier blocks that wrote them.
const BLOCKS_BEFORE: u64 = 256;

/// The tables of one node.
pub(crate) struct ExpiryTables {
    max_bytes: usize,
    /// The oldest comes first. A table is `None` once it has had to make room.
    tables: Mutex<Vec<Weak<Mutex<Option<Table>>>>>,
}

#[derive(Default)]
struct Table {
    expiries: Expiries,
    /// Where the list of the state's expiring keys goes on. `None` once it is read.
    cursor: Option<Vec<u8>>,
    /// The block to apply next.
    next: u64,
    /// The keys that expired in the blocks from `known_from` on, by height.
    history: BTreeMap<u64, Vec<Vec<u8>>>,
    history_bytes: usize,
    known_from: u64,
    /// Whether the table began in the future, and so has missed blocks.
    has_gap: bool,
}

/// A stream's hold on its table.
#[derive(Clone)]
pub(super) struct Follower {
    all: Arc<ExpiryTables>,
    table: Arc<Mutex<Option<Table>>>,
}

impl Default for ExpiryTables {
    fn default() -> Self {
        Self { max_bytes: MAX_BYTES, tables: Mutex::default() }
    }
}

impl ExpiryTables {
    /// Finds or makes a table for a stream whose first event is for block `first`, on a node that has
    /// the blocks from `oldest` to `newest`. Also returns the first block that the stream must read.
    pub(super) fn follow(self: &Arc<Self>, first: u64, oldest: u64, newest: u64) -> (Follower, u64) {
        let earliest = first.saturating_sub(BLOCKS_BEFORE).max(oldest).max(1);
        let fits = |table: &&Table| !table.has_gap && table.known_from <= first && table.next >= earliest;
        let mut tables = lock(&self.tables);
        tables.retain(|table| table.strong_count() > 0);
        let fitting = tables.iter().filter_map(Weak::upgrade).filter_map(|table| {
            let next = lock(&table).as_ref().filter(fits)?.next;
            Some((table, next.min(first)))
        });
        let (table, from) = fitting.min_by_key(|(_, from)| first - from).unwrap_or_else(|| {
            let next = if first <= newest { earliest } else { first };
            let (cursor, has_gap) = (Some(Vec::new()), first > newest + 1);
            let table = Table { cursor, next, known_from: first, has_gap, ..Table::default() };
            let table = Arc::new(Mutex::new(Some(table)));
            tables.push(Arc::downgrade(&table));
            (table, next)
        });
        (Follower { all: self.clone(), table }, from)
    }

    /// Drops the tables that exceed the limit. Older tables come first, so that no new stream can end
    /// those that are running.
    fn trim(&self) {
        let mut total = 0;
        for table in lock(&self.tables).iter().filter_map(Weak::upgrade) {
            let mut table = lock(&table);
            let bytes = table.as_ref().map_or(0, Table::bytes);
            if total > 0 && bytes > 0 && total + bytes > self.max_bytes {
                *table = None;
            } else {
                total += bytes;
            }
        }
    }
}

impl Table {
    fn bytes(&self) -> usize {
        self.expiries.bytes() + self.history_bytes
    }

    fn apply(&mut self, block: &v1::Block) {
        let size = |keys: &[Vec<u8>]| keys.iter().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum::<usize>();
        let expired = self.expiries.take(block);
        if !expired.is_empty() && self.next >= self.known_from {
            self.history_bytes += size(&expired);
            self.history.insert(self.next, expired);
        }
        self.next += 1;
        while self.history_bytes > HISTORY_BYTES
            && let Some(oldest) = self.history.first_entry()
            && self.history_bytes - size(oldest.get()) > HISTORY_BYTES
        {
            self.known_from = oldest.key() + 1;
            self.history_bytes -= size(&oldest.remove());
        }
    }
}

impl Follower {
    /// Runs `change` on the table, and then enforces the node's limit.
    fn with<T>(&self, change: impl FnOnce(&mut Table) -> T) -> Result<T, Status> {
        let changed = lock(&self.table).as_mut().map(|table| {
            let before = table.bytes();
            (change(table), table.bytes() > before)
        });
        let (found, has_grown) = changed.ok_or_else(|| {
            Status::resource_exhausted(
                "this node has no memory for the expiring keys of another stream: ask another node, or \
                 ask again later",
            )
        })?;
        if has_grown {
            self.all.trim();
        }
        Ok(found)
    }

    /// Adds the next page of the state's expiring keys, which `read` returns for a cursor. Returns
    /// `false` if the table has all pages. Only then may a stream ask for [`Follower::expired`].
    pub(super) fn load(
        &self,
        read: impl FnOnce(Vec<u8>) -> Result<v1::ReadLocalResponse, Status>,
    ) -> Result<bool, Status> {
        let Some(cursor) = self.with(|table| table.cursor.clone())? else { return Ok(false) };
        let page = read(cursor.clone())?;
        self.with(|table| {
            // Another stream may have added this page meanwhile.
            if table.cursor == Some(cursor) {
                for entry in page.entries {
                    table.expiries.set(entry.key, entry.expires_ms.map(LedgerTime));
                }
                table.cursor = Some(page.next).filter(|next| !next.is_empty());
            }
            true
        })
    }

    /// The keys that expired in `block`, or `None` if the table does not reach back that far. A
    /// stream must ask for each of its blocks in order, and may ask for one again.
    pub(super) fn expired(&self, height: u64, block: &v1::Block) -> Result<Option<Vec<Vec<u8>>>, Status> {
        self.with(|table| {
            if height == table.next {
                table.apply(block);
            }
            (height >= table.known_from).then(|| table.history.get(&height).cloned().unwrap_or_default())
        })
    }
}

#[cfg(test)]
pub(super) mod tests;
