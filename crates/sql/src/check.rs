//! Proves a copy against the genesis, in one snapshot.

mod blocks;
mod history;
mod lives;
mod state;
mod topics;

use crate::base::Base;
use crate::cell::Cell;
use crate::copy::{Head, LedgerCopy};
use crate::db::{Scan, Sqlite};
use crate::error::{Result, wrong};
use crate::layout::{HISTORY, Table};
use crate::scratch::Scratch;
use quorate_proof::TrustRoot;
use quorate_types::{Header, Seq};

type Progress<'a> = &'a mut dyn FnMut(&'static str, u64, u64);

/// What a check has proven.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// How far the copy reaches.
    pub head: Head,
    /// The last header.
    pub header: Header,
    /// The rows of `state`.
    pub keys: u64,
    /// The rows of `history`. Only a replay proves the past ones of other applications than `kv`.
    pub history: u64,
    /// The rows of `transactions`.
    pub transactions: u64,
    /// The rows of `entries`.
    pub entries: u64,
    /// How many topics lack their entries from before the base.
    pub incomplete_topics: u64,
    /// The first of these topics.
    pub first_incomplete: Vec<Vec<u8>>,
}

impl LedgerCopy {
    /// Proves the copy. If it begins with block 1, this also executes all blocks again, which proves the past values
    /// of other applications than `kv`, and which transaction has written each. `progress` gets the name of the
    /// table that is being read, the number of rows so far, and that of all.
    ///
    /// # Errors
    /// [`Error::Wrong`](crate::Error::Wrong) names the first table that is wrong.
    pub fn check(
        mut self,
        trust: &TrustRoot,
        progress: &mut dyn FnMut(&'static str, u64, u64),
    ) -> Result<Report> {
        let head = self.snapshot()?;
        self.db.check_definitions()?;
        let trust = &head.extend(trust)?;
        let header = self.last_header(&head, trust)?;
        let tree = self.tree(&Scratch::new().1, &header, &mut |done, all| progress("leaves", done, all))?;
        let keys = state::check_current(&mut *self.db, &tree, &head, progress)?;
        state::check_names(&mut *self.db, &tree, trust.genesis())?;

        let mut twin = None;
        if head.base == Seq::ZERO {
            twin = Some(
                Base::genesis(Self::of(Box::new(Sqlite::temporary()?), trust.ledger()), trust)?.finish()?,
            );
        }
        let mut chain = blocks::Chain::begin(&mut *self.db, &head, trust)?;
        let mut history = history::History::begin(&mut *self.db, &head, progress)?;
        while let Some(block) = chain.next(&mut *self.db)? {
            history.block(&mut *self.db, &block)?;
            progress(
                "blocks",
                block.header.height.get() - head.base.get(),
                head.height.get() - head.base.get(),
            );
            twin.iter_mut().try_for_each(|twin| twin.add(block.clone(), trust))?;
        }
        let (transactions, entries, topics) = chain.finish(&mut *self.db, &header)?;
        let history = history.finish(&mut *self.db)?;
        let (incomplete_topics, first_incomplete) = topics.compare(&tree)?;

        if let Some(mut twin) = twin {
            twin.commit(trust)?;
            let (mut found, mut replayed) = (Scan::of(&HISTORY), Scan::of(&HISTORY));
            for seq in 1..=history.max(twin.history_rows()) {
                let expected = replayed.next(&mut *twin.copy.db)?;
                same(&HISTORY, found.next(&mut *self.db)?.as_deref(), expected.as_deref())?;
                progress("history", seq, history);
            }
        }
        Ok(Report { head, header, keys, history, transactions, entries, incomplete_topics, first_incomplete })
    }
}

/// Fails with the first column in which a row differs from what it should be.
fn same(table: &Table, found: Option<&[Cell]>, expected: Option<&[Cell]>) -> Result {
    let named = |row: &[Cell]| match &row[0] {
        Cell::Int(number) => format!("the row with {} {number}", table.key()),
        other => format!("the row with {} {}", table.key(), other.text().unwrap_or("?")),
    };
    let why = match (found, expected) {
        _ if found == expected => return Ok(()),
        (Some(found), Some(expected)) if found[0] == expected[0] => {
            let column = table.columns.iter().zip(found.iter().zip(expected)).find(|(_, (a, b))| a != b);
            format!("{} has a wrong {}", named(found), column.map_or("length", |((name, _), _)| name))
        }
        (Some(found), Some(expected)) => format!("{} stands where {} belongs", named(found), named(expected)),
        (Some(found), None) => format!("{} was added", named(found)),
        (None, expected) => format!("{} is missing", expected.map(named).unwrap_or_default()),
    };
    Err(wrong(table.name, why))
}
