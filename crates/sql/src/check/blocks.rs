//! Reads the copy's blocks, and checks each with its transactions and entries.

use super::same;
use super::topics::Topics;
use crate::cell::Cell;
use crate::copy::{Head, verify};
use crate::db::{Database, Scan};
use crate::error::{Result, wrong};
use crate::follower::Block;
use crate::layout::{BLOCKS, ENTRIES, Layout, TRANSACTIONS, Table};
use crate::receipt::trees;
use crate::rows::{self, Entry};
use quorate_crypto::header_hash;
use quorate_ledger::genesis_header;
use quorate_proof::TrustRoot;
use quorate_types::{BlockCertificate, Header, Seq};

/// Walks from the base to the last block. Only [`Chain::finish`] proves the blocks that it has returned.
pub(super) struct Chain<'a> {
    trust: &'a TrustRoot,
    layout: Layout,
    blocks: Scan,
    transactions: Scan,
    entries: Scan,
    last: Header,
    transaction_count: u64,
    entry_count: u64,
    topics: Topics,
}

impl<'a> Chain<'a> {
    pub(super) fn begin(db: &mut dyn Database, head: &Head, trust: &'a TrustRoot) -> Result<Self> {
        let mut chain = Self {
            trust,
            layout: head.layout,
            blocks: Scan::of(&BLOCKS),
            transactions: Scan::of(&TRANSACTIONS),
            entries: Scan::of(&ENTRIES),
            last: genesis_header(trust.genesis())?,
            transaction_count: 0,
            entry_count: 0,
            topics: Topics::new(head.base != Seq::ZERO),
        };
        let first = chain.blocks.peek(db)?.and_then(|row| row[0].unsigned());
        if first.is_some_and(|first| first != head.base.get().max(1)) {
            return Err(wrong("head and blocks", "they begin at different blocks"));
        }
        if chain.transactions.peek(db)?.is_some_and(|row| row[1].unsigned() <= Some(head.base.get())) {
            return Err(wrong("head and transactions", "a transaction is not after the base"));
        }
        if head.base != Seq::ZERO {
            chain.last = chain.header(db)?.ok_or_else(|| wrong(BLOCKS.name, "the base is missing"))?.0;
            let mut topic = Vec::new();
            while chain.entries.peek(db)?.is_some_and(|row| row[1] == Cell::Null) {
                let entry = chain.entries.peek(db)?.and_then(|row| Entry::from_row(row));
                let entry = entry.ok_or_else(|| wrong(ENTRIES.name, "a row is malformed"))?;
                if entry.topic < topic {
                    return Err(wrong(ENTRIES.name, "those of the base are out of order"));
                }
                chain.entry(db, &entry, None)?;
                topic = entry.topic;
            }
        }
        Ok(chain)
    }

    fn header(&mut self, db: &mut dyn Database) -> Result<Option<(Header, Option<BlockCertificate>)>> {
        let Some(row) = self.blocks.next(db)? else { return Ok(None) };
        let changed = || wrong(BLOCKS.name, format!("block {} was changed", row[0].int().unwrap_or(0)));
        let (header, certificate) = rows::signed_header(&row).ok_or_else(changed)?;
        certificate.iter().try_for_each(|certificate| verify(self.trust, &header, certificate))?;
        Ok(Some((header, certificate)))
    }

    fn entry(&mut self, db: &mut dyn Database, entry: &Entry, place: Option<(u64, u64)>) -> Result {
        self.entry_count += 1;
        same(&ENTRIES, self.entries.next(db)?.as_deref(), Some(&entry.row(self.entry_count, place)))?;
        self.topics.add(entry, place.is_some())
    }

    pub(super) fn next(&mut self, db: &mut dyn Database) -> Result<Option<Block>> {
        let Some((header, certificate)) = self.header(db)? else { return Ok(None) };
        if header.height != self.last.height.next() || header.parent != header_hash(&self.last) {
            return Err(wrong(
                BLOCKS.name,
                format!("block {} does not follow block {}", header.height, self.last.height),
            ));
        }
        let height = header.height.get();
        let changed =
            || wrong(TRANSACTIONS.name, format!("those of block {height} do not match its header in blocks"));
        let mut transactions = Vec::new();
        for pos in 0..u64::from(header.transaction_count) {
            let row = self.transactions.next(db)?.ok_or_else(changed)?;
            let included = rows::included(&row).ok_or_else(changed)?;
            self.transaction_count += 1;
            same(
                &TRANSACTIONS,
                Some(&row),
                Some(&rows::transaction(self.transaction_count, (height, pos), &included, self.layout)),
            )?;
            transactions.push(included);
        }
        let (signed, results) = trees(&transactions);
        if (signed.root(), results.root()) != (header.transactions_root, header.results_root) {
            return Err(changed());
        }
        for (pos, included) in (0..).zip(&transactions) {
            Entry::all_in(included)
                .iter()
                .try_for_each(|entry| self.entry(db, entry, Some((height, pos))))?;
        }
        self.last = header.clone();
        Ok(Some(Block { header, certificate, transactions }))
    }

    /// Checks that the walk has ended at the proven header `last`, and that no rows are left. Returns the
    /// numbers of transactions and entries.
    pub(super) fn finish(mut self, db: &mut dyn Database, last: &Header) -> Result<(u64, u64, Topics)> {
        if self.last != *last {
            return Err(wrong(BLOCKS.name, "they do not lead to the last block"));
        }
        let mut is_over = |table: &Table, scan: &mut Scan| same(table, scan.next(db)?.as_deref(), None);
        is_over(&TRANSACTIONS, &mut self.transactions)?;
        is_over(&ENTRIES, &mut self.entries)?;
        Ok((self.transaction_count, self.entry_count, self.topics))
    }
}
