//! Follows each key from row to row, which checks `until` and `expires_ms`.
//!
//! The blocks give the steps of all keys in the order of time. A temporary database sorts them by key, so that memory
//! does not grow with the number of keys.

use crate::cell::{Cell, Row};
use crate::db::{Access, Database, Sqlite};
use crate::error::{Error, Result, wrong};
use crate::layout::Kind::{Bytes, Int};
use crate::layout::{HISTORY, Table};
use quorate_crypto::sha256;

#[rustfmt::skip]
const STEPS: Table = Table { name: "steps", on_conflict: None, columns: &[
    ("key", Bytes), ("height", Int), ("time_ms", Int), ("existed", Int), ("expires_ms", Int),
    ("seq", Int), ("is_deletion", Int), ("until", Int), ("until_ms", Int), ("claimed_ms", Int),
] };
/// How many steps wait in memory.
const WAITING_STEPS: usize = 1_000;

/// What a row of `history` claims about its end.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) seq: u64,
    pub(super) is_deletion: bool,
    /// `until`, and the time of that block.
    pub(super) end: Option<(u64, u64)>,
    pub(super) expires: Option<u64>,
}

/// What the base, or a transaction of the block `height`, has done to a key.
pub(super) struct Step {
    pub(super) height: u64,
    /// The block's time, and whether the transaction has found the key, if that is known.
    pub(super) found: Option<(u64, bool)>,
    /// The key's new row.
    pub(super) row: Option<Span>,
    /// The key's new time of expiry.
    pub(super) expires: Option<u64>,
}

impl Step {
    /// The columns of [`STEPS`] after the key.
    fn cells(&self) -> [Cell; 9] {
        let (time, existed) = self.found.unzip();
        let (seq, is_deletion) = self.row.map(|row| (row.seq, row.is_deletion)).unzip();
        let (until, until_ms) = self.row.and_then(|row| row.end).unzip();
        let claimed = self.row.and_then(|row| row.expires);
        let [existed, is_deletion] = [existed, is_deletion].map(|flag| flag.map(u64::from));
        [Some(self.height), time, existed, self.expires, seq, is_deletion, until, until_ms, claimed]
            .map(Cell::from)
    }

    fn from_cells(cells: &[Cell]) -> Self {
        let [height, time, existed, expires, seq, is_deletion, until, until_ms, claimed]: [Option<u64>; 9] =
            std::array::from_fn(|at| cells[at].unsigned());
        let span = |seq| Span {
            seq,
            is_deletion: is_deletion == Some(1),
            end: until.zip(until_ms),
            expires: claimed,
        };
        let found = time.map(|time| (time, existed == Some(1)));
        Self { height: height.unwrap_or(0), found, row: seq.map(span), expires }
    }
}

/// One key after its steps so far.
#[derive(Default)]
struct Life {
    row: Option<Span>,
    /// When that row expires, according to the transactions.
    expires: Option<u64>,
}

impl Life {
    fn step(&mut self, step: &Step) -> Result {
        if let Some((time, existed)) = step.found {
            let is_set = self.row.is_some_and(|row| !row.is_deletion);
            if existed != (is_set && self.expires.is_none_or(|expires| time < expires)) {
                let (found, shown) = if existed { ("has", "lack") } else { ("has not", "have") };
                let why =
                    format!("block {} {found} found a key that the rows before it {shown}", step.height);
                return Err(wrong(HISTORY.name, why));
            }
        }
        if step.row.is_some() {
            self.end(Some(step.height))?;
            self.row = step.row;
        }
        self.expires = step.expires.or(self.expires);
        Ok(())
    }

    /// Checks and forgets the row. `next` is the block of the key's next row.
    fn end(&mut self, next: Option<u64>) -> Result {
        let Self { row: Some(row), expires } = std::mem::take(self) else { return Ok(()) };
        // Any block may remove a key that has expired, and leaves no row for that.
        let was_removed = row.end.zip(expires).is_some_and(|((until, until_ms), expires)| {
            expires <= until_ms && next.is_none_or(|next| until <= next)
        });
        let column = if row.expires != expires {
            "expires_ms"
        } else if row.is_deletion || was_removed || row.end.map(|(until, _)| until) == next {
            return Ok(());
        } else {
            "until"
        };
        Err(wrong(HISTORY.name, format!("the row with seq {} has a wrong {column}", row.seq)))
    }
}

/// An error of the temporary database is none of the copy.
fn temporary(error: Error) -> Error {
    Error::Temporary(std::io::Error::other(error.to_string()))
}

pub(super) struct Lives {
    db: Sqlite,
    waiting: Vec<Row>,
}

impl Lives {
    pub(super) fn new() -> Result<Self> {
        let mut db = Sqlite::temporary().map_err(temporary)?;
        db.begin(Access::Write).map_err(temporary)?;
        db.run(&format!("create table steps ({})", STEPS.list(""))).map_err(temporary)?;
        Ok(Self { db, waiting: Vec::new() })
    }

    pub(super) fn add(&mut self, app: &[u8], key: &[u8], step: &Step) -> Result {
        let hash = sha256(&[&app.len().to_be_bytes()[..], app, key].concat());
        self.waiting.push([Cell::Bytes(hash.0.to_vec())].into_iter().chain(step.cells()).collect());
        if self.waiting.len() < WAITING_STEPS { Ok(()) } else { self.write() }
    }

    fn write(&mut self) -> Result {
        self.db.insert(&STEPS, &std::mem::take(&mut self.waiting)).map_err(temporary)
    }

    pub(super) fn check(mut self) -> Result {
        self.write()?;
        self.db.run("commit").map_err(temporary)?;
        let (mut key, mut life) = (Cell::Null, Life::default());
        let mut follow = |row: Row| -> Result {
            if row[0] != key {
                life.end(None)?;
                key = row[0].clone();
            }
            life.step(&Step::from_cells(&row[1..]))
        };
        let mut verdict = Ok(());
        let query = format!("select {} from steps order by key, rowid", STEPS.list(""));
        let read = self.db.select(&query, &[], &mut |row| {
            verdict = follow(row);
            verdict.is_ok()
        });
        read.map_err(temporary).and(verdict)?;
        life.end(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each block has ten times its height as its time.
    fn put(height: u64, existed: bool, until: Option<u64>, claimed: Option<u64>) -> Step {
        let end = until.map(|until| (until, until * 10));
        let row = Some(Span { seq: height, is_deletion: false, end, expires: claimed });
        Step { height, found: Some((height * 10, existed)), row, expires: None }
    }

    /// Block 2 lets the key expire with block 4.
    fn expire() -> Step {
        Step { height: 2, found: Some((20, true)), row: None, expires: Some(40) }
    }

    /// Gives the `steps` to one key, between those of another.
    fn complaint(steps: &[Step]) -> String {
        let mut lives = Lives::new().unwrap();
        lives.add(b"k", b"va", &put(1, false, Some(9), None)).unwrap();
        for step in steps {
            lives.add(b"kv", b"a", step).unwrap();
        }
        lives.add(b"k", b"va", &put(9, true, None, None)).unwrap();
        lives.check().err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_row_ends_with_the_next_or_after_its_expiry() {
        for until in [None, Some(2), Some(3), Some(4), Some(5), Some(6), Some(7)] {
            let passes = |steps: &[Step]| complaint(steps).is_empty();
            assert_eq!(passes(&[put(1, false, until, None)]), until.is_none());
            assert_eq!(passes(&[put(1, false, until, None), put(6, true, None, None)]), until == Some(6));
            assert_eq!(
                passes(&[put(1, false, until, Some(40)), expire()]),
                until.is_none_or(|until| until >= 4)
            );
            assert_eq!(
                passes(&[put(1, false, until, Some(40)), expire(), put(6, false, None, None)]),
                matches!(until, Some(4..=6))
            );
        }
    }

    #[test]
    fn a_row_has_the_lifetime_and_the_presence_that_transactions_give_it() {
        for (steps, expected) in [
            (vec![put(1, false, None, Some(40))], "seq 1 has a wrong expires_ms"),
            (vec![put(1, false, None, None), expire()], "seq 1 has a wrong expires_ms"),
            (vec![put(1, false, None, Some(41)), expire()], "seq 1 has a wrong expires_ms"),
            (vec![put(3, true, None, None)], "block 3 has found a key"),
            (vec![put(1, false, Some(3), None), put(3, false, None, None)], "block 3 has not found a key"),
            (
                vec![put(1, false, Some(4), Some(40)), expire(), put(4, true, None, None)],
                "block 4 has found a key",
            ),
        ] {
            let complaint = complaint(&steps);
            assert!(complaint.contains(expected), "{expected}: {complaint}");
        }
    }
}
