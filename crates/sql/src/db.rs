//! What a copy needs of a database. Statements that both understand stand with their callers.

mod postgres;
mod sqlite;

pub(crate) use sqlite::Sqlite;

use crate::cell::{Cell, Row};
use crate::error::{Error, Result};
use crate::layout::{RELATIONS, Table};
use crate::query::Page;
use crate::tokens::Definition;
use std::collections::VecDeque;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long a server may be silent.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// How many bytes of rows a reader holds at once.
const PAGE_BYTES: usize = 2 << 20;
const PAGE_ROWS: usize = 1_000;

/// Where a copy is: a file of SQLite, or a database of PostgreSQL.
#[derive(Clone, Debug)]
pub struct Location(Place);

#[derive(Clone, Debug)]
enum Place {
    File(PathBuf),
    Server(Box<postgres::Target>),
}

/// Whether `path` may be meant for a server. Every notation for a login or a port has one of these signs.
fn may_be_server(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let is_in_directory = path.parent().is_some_and(Path::is_dir) && !text.starts_with("//");
    // A file's existence does not settle it for a login, since 0.4.0 took such texts for new files.
    let signs: &[char] = if path.exists() { &['=', '@'] } else { &['=', '@', ':', ';', '?'] };
    !is_in_directory && text.contains(signs)
}

impl Location {
    /// Takes `text` for a database if it is a URL of PostgreSQL or has words such as `host=`, and for a path if it
    /// cannot be meant for a server. What it leaves open about a database comes from where `psql` takes it.
    ///
    /// # Errors
    /// If it is neither, or if a setting cannot be honoured. The error does not quote `text`.
    pub fn parse(text: PathBuf) -> Result<Self> {
        if !may_be_server(&text) {
            return Ok(Self(Place::File(text)));
        }
        let text = text.to_string_lossy();
        if text.starts_with("postgres://")
            || text.starts_with("postgresql://")
            || postgres::has_keywords(&text)
        {
            return Ok(Self(Place::Server(Box::new(postgres::Target::parse(&text)?))));
        }
        let why = "it may be meant for a server, but is no URL of PostgreSQL, nor settings such as host=db dbname=shop";
        Err(Error::Location(why.to_owned()))
    }

    /// Whether this is a file of SQLite.
    pub fn is_file(&self) -> bool {
        matches!(self.0, Place::File(_))
    }

    pub(crate) fn open(&self, access: Access) -> Result<Box<dyn Database>> {
        Ok(match &self.0 {
            Place::File(path) => Box::new(Sqlite::open(path, access)?),
            Place::Server(target) => Box::new(postgres::Postgres::connect(target, access)?),
        })
    }
}

/// Leaves out the password.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Place::File(path) => path.display().fmt(f),
            Place::Server(target) => target.fmt(f),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

/// A connection. Dropping it rolls back, and frees the follower's lock. Only [`Database::try_lock`] may be
/// called outside a transaction.
pub(crate) trait Database: Send {
    /// Whether the database has nothing where a copy would stand.
    fn is_empty(&mut self) -> Result<bool>;
    /// Whether a table `head` has the columns `layout` and `ledger`. Call this before any table is read.
    fn has_head(&mut self) -> Result<bool>;
    /// Tries to become the only follower. Returns `false` while another one holds the lock.
    fn try_lock(&mut self) -> Result<bool>;
    /// Whether [`Database::try_lock`] has let us pass without the lock, as behind a pooler.
    fn lacks_lock(&self) -> bool {
        false
    }
    /// Begins a transaction. One that reads sees a single snapshot.
    fn begin(&mut self, access: Access) -> Result;
    /// Makes the tables and views.
    fn create(&mut self) -> Result;
    /// Fails unless the tables and views are defined as [`Database::create`] defines them, and all else in
    /// the database is known to change neither their rows nor an answer.
    fn check_definitions(&mut self) -> Result;
    fn run(&mut self, statements: &str) -> Result;
    /// Returns the number of changed rows. `$1`, `$2` and so on must first occur in this order, and no
    /// value may be null.
    fn change(&mut self, statement: &str, values: &[Cell]) -> Result<u64>;
    /// Passes rows to `each` while that returns true.
    fn select(&mut self, query: &str, values: &[Cell], each: &mut dyn FnMut(Row) -> bool) -> Result;
    fn insert(&mut self, table: &Table, rows: &[Row]) -> Result;
    /// Removes the rows with these keys.
    fn remove(&mut self, table: &Table, keys: &[Row]) -> Result;
    /// For each pair of a number and a leaf's hash, sets `column` in that leaf's row of `history`.
    fn update_current(&mut self, column: &str, pairs: &[Row]) -> Result;
    /// The views and functions that users have added.
    fn own_queries(&mut self) -> Result<Vec<Definition>>;
    /// Runs a user's query, so that it can change nothing. `state` replaces the view of this name. `page`
    /// is called at least once. The connection is of no further use.
    fn ask(&mut self, query: &str, state: Option<String>, page: &mut dyn FnMut(Page<'_>)) -> Result;
}

impl dyn Database {
    pub(crate) fn rows(&mut self, query: &str, values: &[Cell]) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        self.select(query, values, &mut |row| {
            rows.push(row);
            true
        })?;
        Ok(rows)
    }

    /// Of the names and definitions that `query` finds, those that are not ours.
    fn own(&mut self, query: &str) -> Result<Vec<Definition>> {
        let own = |row: &Row| {
            let name = row[0].text().filter(|name| !RELATIONS.contains(name))?;
            Some(Definition { name: name.to_owned(), sql: row[1].text()?.to_owned() })
        };
        Ok(self.rows(query, &[])?.iter().filter_map(own).collect())
    }

    /// The result of `select` and `what`, which must be one number. Null counts as 0.
    pub(crate) fn number(&mut self, what: &str) -> Result<u64> {
        Ok(self.rows(&format!("select {what}"), &[])?.first().and_then(|row| row[0].unsigned()).unwrap_or(0))
    }
}

/// Reads a table of any size in the order of its key, beside other scans.
pub(crate) struct Scan {
    query: String,
    key: String,
    /// The key of the last row that was fetched.
    last: Option<Cell>,
    limit: usize,
    rows: VecDeque<Row>,
}

impl Scan {
    pub(crate) fn of(table: &Table) -> Self {
        Self::new(format!("select {} from {}", table.list(""), table.name), table.key())
    }

    /// The first column of `query` must be `key`.
    pub(crate) fn new(query: String, key: &str) -> Self {
        Self { query, key: key.to_owned(), last: None, limit: 16, rows: VecDeque::new() }
    }

    pub(crate) fn peek(&mut self, db: &mut dyn Database) -> Result<Option<&Row>> {
        if self.rows.is_empty() && self.limit > 0 {
            let Self { query, key, last, limit, rows } = self;
            let after = if last.is_some() { format!("where {key} > $1") } else { String::new() };
            let mut bytes = 0;
            db.select(
                &format!("{query} {after} order by {key} limit {limit}"),
                last.as_slice(),
                &mut |row| {
                    bytes += Cell::size_of(&row);
                    rows.push_back(row);
                    bytes < PAGE_BYTES
                },
            )?;
            *last = rows.back().map(|row| row[0].clone());
            // A server sends all rows that were asked for, so ask for few more than fit.
            *limit = rows.len().checked_ilog2().map_or(0, |log| (2 << log).min(PAGE_ROWS));
        }
        Ok(self.rows.front())
    }

    pub(crate) fn next(&mut self, db: &mut dyn Database) -> Result<Option<Row>> {
        self.peek(db)?;
        Ok(self.rows.pop_front())
    }
}
