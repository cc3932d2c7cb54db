//! The tables from which event streams learn which keys expired in each block.
//!
//! Streams at about the same height share a table. The first of them that reaches a block applies
//! it, and the table remembers the expired keys for the others. All tables of a node have one limit
//! in bytes. Applying a block holds a table's lock, so only slow reads may call into this module.

use super::changes::follow;
use crate::api::errors::{Reason, refuse};
use crate::pipeline::channel::lock;
use quorate_api::v1;
use quorate_types::LedgerTime;
use quorate_types::effects::Expiries;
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
/// keys, so the node must learn their expiry times from the earlier blocks that wrote them. If that
/// is not enough, the events say so.
const BLOCKS_BEFORE: u64 = 256;

/// The tables of one node.
pub(crate) struct ExpiryTables {
    max_bytes: usize,
    /// The oldest comes first. A table is `None` once it has had to make room.
    tables: Mutex<Vec<Weak<Mutex<Option<Table>>>>>,
}

/// Lists the expiring keys of one state: returns the page at a cursor, and the next cursor, which
/// is empty after the last page.
pub(super) type Pages = Arc<dyn Fn(Vec<u8>) -> Result<(Vec<v1::KvEntry>, Vec<u8>), Status> + Send + Sync>;

/// What a new table is made from.
pub(super) struct Origin {
    /// The first block that the node has.
    pub(super) oldest: u64,
    /// The height of the state that `pages` lists.
    pub(super) height: u64,
    pub(super) pages: Pages,
    /// Whether a key may have expired in the stream's blocks up to `height`.
    pub(super) may_have_expired: bool,
}

#[derive(Default)]
struct Table {
    expiries: Expiries,
    /// The list of the state's expiring keys, and where it goes on. `None` once it is read.
    unread: Option<(Pages, Vec<u8>)>,
    /// The block to apply next.
    next: u64,
    /// The keys that expired in the blocks from `known_from` on, by height.
    history: BTreeMap<u64, Vec<Vec<u8>>>,
    history_bytes: usize,
    known_from: u64,
    /// The history of earlier blocks may lack keys.
    complete_from: u64,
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
    /// Finds or makes a table for a stream whose first event is for block `first`. Also returns the
    /// first block that the stream must read.
    pub(super) fn follow(self: &Arc<Self>, first: u64, origin: Origin) -> (Follower, u64) {
        let after_state = origin.height + 1;
        let earliest = first.saturating_sub(BLOCKS_BEFORE).max(origin.oldest).max(1).min(after_state);
        // The state knows every key that expires after it. A key that has expired before is known
        // only if the block that set its time to live is read.
        let is_complete = earliest == 1 || !origin.may_have_expired;
        let known_from = first.min(after_state);
        let complete_from = if is_complete { known_from } else { after_state };
        let fits = |table: &&Table| {
            table.known_from <= first
                && table.next >= earliest
                && table.complete_from <= complete_from.max(first)
        };
        let mut tables = lock(&self.tables);
        tables.retain(|table| table.strong_count() > 0);
        let fitting = tables.iter().filter_map(Weak::upgrade).filter_map(|table| {
            let next = lock(&table).as_ref().filter(fits)?.next;
            Some((table, next.min(first)))
        });
        let (table, from) = fitting.min_by_key(|(_, from)| first - from).unwrap_or_else(|| {
            let next = if first < after_state { earliest } else { after_state };
            let unread = Some((origin.pages, Vec::new()));
            let table = Table { unread, next, known_from, complete_from, ..Table::default() };
            let table = Arc::new(Mutex::new(Some(table)));
            tables.push(Arc::downgrade(&table));
            (table, next)
        });
        (Follower { all: self.clone(), table }, from)
    }

    /// Drops the tables that exceed the limit. Older tables come first, so that no new stream can
    /// end those that are running.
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
        let size =
            |keys: &[Vec<u8>]| keys.iter().map(|key| key.len() + Expiries::KEY_OVERHEAD_BYTES).sum::<usize>();
        let expired = follow(&mut self.expiries, block);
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
            refuse(
                Reason::Busy,
                "this node has no memory for the expiring keys of another stream: ask another node, or \
                 ask again later",
            )
        })?;
        if has_grown {
            self.all.trim();
        }
        Ok(found)
    }

    /// Adds the next page of the state's expiring keys. Returns `false` if the table has all pages.
    /// Only then may a stream ask for [`Follower::expired`].
    pub(super) fn load(&self) -> Result<bool, Status> {
        let Some((pages, cursor)) = self.with(|table| table.unread.clone())? else { return Ok(false) };
        let (entries, next) = pages(cursor.clone())?;
        self.with(|table| {
            // Another stream may have added this page meanwhile.
            if table.unread.as_ref().is_some_and(|(_, at)| *at == cursor) {
                for entry in entries {
                    table.expiries.set(entry.key, entry.expires_ms.map(LedgerTime));
                }
                table.unread = (!next.is_empty()).then_some((pages, next));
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

    /// Whether [`Follower::expired`] names every key that expired in the block at `height`.
    pub(super) fn is_complete(&self, height: u64) -> Result<bool, Status> {
        self.with(|table| height >= table.complete_from)
    }
}

#[cfg(test)]
pub(super) mod tests;
