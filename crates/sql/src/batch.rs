//! Gathers the rows of some blocks, so that the database gets few and large statements.

use crate::cell::{Cell, Row};
use crate::db::Database;
use crate::error::Result;
use crate::follower::Included;
use crate::layout::{BLOCKS, ENTRIES, HISTORY, LEAVES, Layout, NAMES, TRANSACTIONS, Table};
use crate::rows::{self, EXPIRES, Entry, Record, UNTIL};
use quorate_crypto::public_key_to_text;
use quorate_crypto::sparse::key_hash;
use quorate_ledger::{Trace, Write};
use quorate_types::{BlockCertificate, Digest, Header, PublicKey};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;

/// How many bytes of rows wait in memory.
const FULL_BYTES: usize = 8 << 20;

/// The new rows of a table whose `seq` counts its rows.
#[derive(Default)]
struct Numbered {
    /// How many rows the database has.
    written: u64,
    rows: Vec<Row>,
}

impl Numbered {
    /// `row` gets its `seq`. Returns its size.
    fn push(&mut self, row: impl FnOnce(u64) -> Row) -> usize {
        self.rows.push(row(self.written + self.rows.len() as u64 + 1));
        self.rows.last().map_or(0, |row| Cell::size_of(row))
    }

    fn write(&mut self, db: &mut dyn Database, table: &Table) -> Result {
        self.written += self.rows.len() as u64;
        db.insert(table, &std::mem::take(&mut self.rows))
    }
}

type Leaf = (Vec<u8>, Arc<[u8]>);

#[derive(Default)]
pub(crate) struct Batch {
    layout: Layout,
    history: Numbered,
    entries: Numbered,
    transactions: Numbered,
    blocks: Vec<Row>,
    /// `None` removes a row, here and in `leaves`.
    pub(crate) names: BTreeMap<PublicKey, Option<Row>>,
    leaves: BTreeMap<Digest, Option<Leaf>>,
    /// For each key that the batch has changed, the index of its current row in `history`.
    current: HashMap<Digest, Option<usize>>,
    /// Where the database's current rows of those keys end.
    ends: Vec<Row>,
    /// The new `expires_ms` of the database's current rows.
    lifetimes: BTreeMap<Digest, Cell>,
    bytes: usize,
}

impl Batch {
    /// Continues the rows in `db`.
    pub(crate) fn after(db: &mut (dyn Database + 'static), layout: Layout) -> Result<Self> {
        let mut numbered = |table: &Table| {
            db.number(&format!("max(seq) from {}", table.name))
                .map(|written| Numbered { written, rows: Vec::new() })
        };
        let (history, entries, transactions) =
            (numbered(&HISTORY)?, numbered(&ENTRIES)?, numbered(&TRANSACTIONS)?);
        Ok(Self { layout, history, entries, transactions, ..Self::default() })
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES
    }

    pub(crate) fn history_rows(&self) -> u64 {
        self.history.written + self.history.rows.len() as u64
    }

    pub(crate) fn block(
        &mut self,
        header: &Header,
        certificate: Option<&BlockCertificate>,
        transactions: &[Included],
    ) {
        let row = rows::block(header, certificate);
        self.bytes += Cell::size_of(&row);
        self.blocks.push(row);
        for (pos, included) in (0..).zip(transactions) {
            let place = (header.height.get(), pos);
            self.bytes += self.transactions.push(|seq| rows::transaction(seq, place, included, self.layout));
            Entry::all_in(included).iter().for_each(|entry| self.entry(entry, Some(place)));
        }
    }

    pub(crate) fn entry(&mut self, entry: &Entry, place: Option<(u64, u64)>) {
        self.bytes += self.entries.push(|seq| entry.row(seq, place));
    }

    /// Adds what the block with `header` has changed.
    pub(crate) fn changes(&mut self, header: &Header, trace: Trace) -> io::Result<()> {
        let height = header.height.get();
        for hash in trace.swept {
            self.end(hash, height);
            self.leaf(hash, None);
        }
        for (pos, writes) in &trace.writes {
            let set = |key: &[u8]| match writes.get(key) {
                Some(Write::Set(value)) => Ok(Some(value.clone())),
                _ => Ok(None),
            };
            for (key, write) in writes {
                let Some(deletion) = Record::deletion(key) else { continue };
                let (hash, pos) = (key_hash(key), u64::from(*pos));
                match write {
                    Write::Set(value) => match Record::of(key, value, set)? {
                        Some(record) if record.revision.is_some_and(|revision| revision != (height, pos)) => {
                            self.set_lifetime(hash, record.expires.map(|time| time.0).into());
                        }
                        record => {
                            self.end(hash, height);
                            record.iter().for_each(|record| self.record(hash, record, (height, Some(pos))));
                        }
                    },
                    Write::Removed(old) => {
                        self.end(hash, height);
                        // To users, a key that has expired is gone already.
                        if Record::of(key, old, set)?.is_none_or(|old| old.holds_at(header.time)) {
                            self.bytes += self.history.push(|seq| deletion.row(seq, height, Some(pos)));
                        }
                    }
                    _ => {}
                }
            }
        }
        for (key, value) in trace.leaves {
            self.leaf(key_hash(&key), value.map(|value| (key, value)));
        }
        Ok(())
    }

    /// Adds the current row of the leaf with `hash`.
    pub(crate) fn record(&mut self, hash: Digest, record: &Record<'_>, (height, pos): (u64, Option<u64>)) {
        self.current.insert(hash, Some(self.history.rows.len()));
        self.bytes += self.history.push(|seq| record.row(seq, height, pos));
    }

    pub(crate) fn leaf(&mut self, hash: Digest, leaf: Option<Leaf>) {
        self.bytes += size_of::<(Digest, Row, Leaf)>()
            + leaf.as_ref().map_or(0, |(key, value)| key.len() + value.len());
        self.leaves.insert(hash, leaf);
    }

    /// A new row would let a few bytes of a client repeat a large value without end. Past states need
    /// none either: only a key that still holds can get a new lifetime. The transaction's row says who
    /// has given it.
    fn set_lifetime(&mut self, hash: Digest, expires: Cell) {
        match self.current.get(&hash) {
            Some(Some(at)) => self.history.rows[*at][EXPIRES] = expires,
            _ => drop(self.lifetimes.insert(hash, expires)),
        }
    }

    fn end(&mut self, hash: Digest, height: u64) {
        match self.current.insert(hash, None) {
            Some(Some(at)) => self.history.rows[at][UNTIL] = height.into(),
            Some(None) => {}
            None => self.ends.push(vec![height.into(), Cell::Bytes(hash.0.to_vec())]),
        }
    }

    /// Sends all rows, within a transaction that the caller has begun.
    pub(crate) fn write(&mut self, db: &mut dyn Database) -> Result {
        let lifetimes = std::mem::take(&mut self.lifetimes).into_iter();
        let lifetimes: Vec<Row> =
            lifetimes.map(|(hash, expires)| vec![expires, Cell::Bytes(hash.0.to_vec())]).collect();
        db.update_current("expires_ms", &lifetimes)?;
        db.update_current("until", &std::mem::take(&mut self.ends))?;
        let (current, first) = (std::mem::take(&mut self.current), self.history.written + 1);
        let leaves = std::mem::take(&mut self.leaves).into_iter().map(|(hash, leaf)| {
            let seq = current.get(&hash).copied().flatten().map(|at| first + at as u64);
            let hash = Cell::Bytes(hash.0.to_vec());
            (
                hash.clone(),
                leaf.map(|(key, value)| {
                    vec![hash, Cell::Bytes(key), Cell::Bytes(value.to_vec()), seq.into()]
                }),
            )
        });
        replace(db, &LEAVES, leaves)?;
        let names = std::mem::take(&mut self.names).into_iter();
        replace(db, &NAMES, names.map(|(key, row)| (Cell::Text(public_key_to_text(&key)), row)))?;
        db.insert(&BLOCKS, &std::mem::take(&mut self.blocks))?;
        self.transactions.write(db, &TRANSACTIONS)?;
        self.history.write(db, &HISTORY)?;
        self.bytes = 0;
        self.entries.write(db, &ENTRIES)
    }
}

fn replace(
    db: &mut dyn Database,
    table: &Table,
    changes: impl Iterator<Item = (Cell, Option<Row>)>,
) -> Result {
    let (mut rows, mut gone) = (Vec::new(), Vec::new());
    for (key, row) in changes {
        match row {
            Some(row) => rows.push(row),
            None => gone.push(vec![key]),
        }
    }
    db.remove(table, &gone)?;
    db.insert(table, &rows)
}
