//! A copy in the schema `quorate` of a PostgreSQL database.
//!
//! A pooler may give each transaction another session. So every statement runs in a transaction, every setting
//! is local to that, and no statement has a name. Only `ask` names some, in a transaction that never commits.

mod ask;
mod connect;
mod definitions;
mod files;
mod lock;
mod session;
mod settings;
mod syntax;
mod tls;
mod trouble;
mod verifier;

pub(super) use connect::Target;
pub(super) use settings::has_keywords;

use super::{Access, Database};
use crate::cell::{Cell, Row};
use crate::error::{Error, Result, wrong};
use crate::layout::{Dialect, Kind, Table, definitions};
use crate::query::Page;
use crate::tokens::Definition;
use futures_util::TryStreamExt;
use lock::Lock;
use session::Session;
use std::error::Error as _;
use std::pin::pin;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

const DIALECT: Dialect = Dialect {
    serial: "bigint",
    name: "text collate \"C\"",
    bytes: "bytea",
    time: "timestamptz generated always as (to_timestamp(time_ms / 1000.0)) stored",
    json: |flag, text| format!("jsonb generated always as ({}) stored", parsed(flag, text)),
    unordered: "",
};

fn parsed(flag: &str, text: &str) -> String {
    format!("case when {flag} = 1 then {text}::jsonb end")
}

/// The first version with the role `pg_read_all_data`.
const OLDEST_SERVER: u64 = 14;

/// The last column says whether this very client has begun the session. A pooler sets the name afterwards.
const FACTS: &str = "
    select current_setting('server_encoding'), current_setting('server_version_num')::bigint, pg_is_in_recovery(),
        exists (select from pg_show_all_settings()
            where name = 'application_name' and source = 'client' and setting = left($1, 63))";

/// A publication refuses updates to a table without a key, unless the table has this.
const IDENTIFY_HEAD: &str = "alter table quorate.head replica identity full";

/// Our own statements all go by an index. Statistics that lag behind a growing table would have each of
/// them read the whole table.
const PLANNER: [&str; 4] = ["enable_seqscan", "enable_hashjoin", "enable_mergejoin", "jit"];

pub(super) struct Postgres {
    session: Session,
    is_standby: bool,
    /// Whether the session is ours alone, and ends with the connection.
    is_direct: bool,
    has_lock: bool,
}

/// The kind of an error chooses the advice. A follower outlasts them all.
impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Self {
        let Some(refusal) = error.as_db_error() else {
            let text = error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"));
            let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
            // rustls puts these words before the verdicts of our verifier.
            let text = text.replace("unexpected error: ", "");
            // rustls reports a certificate that it refuses as invalid data.
            let is_lost = cause.is_some_and(|cause| cause.kind() != std::io::ErrorKind::InvalidData);
            return if is_lost || error.is_closed() { Self::Away(text) } else { Self::Database(text) };
        };
        let text =
            [Some(refusal.message()), refusal.hint()].into_iter().flatten().collect::<Vec<_>>().join(". ");
        match refusal.code().code() {
            "53100" => Self::Full(text),
            "42501" => Self::Denied(text),
            "25006" => Self::ReadOnly(text),
            "3D000" => Self::Location(format!("{text}: make it with createdb -E UTF8 -T template0")),
            // Connections, conflicts of transactions, resources, and a server that stops or starts.
            code if ["08", "40", "53", "57P"].iter().any(|class| code.starts_with(class)) => Self::Away(text),
            _ => Self::Database(text),
        }
    }
}

/// A statement without a name needs the types of its values, and then takes one round trip.
type Value<'a> = (Box<dyn ToSql + Sync + 'a>, Type);

fn typed<'a>(value: impl ToSql + Sync + 'a, kind: Type) -> Value<'a> {
    (Box::new(value), kind)
}

fn value(cell: &Cell) -> Value<'_> {
    match cell {
        Cell::Text(text) => typed(text, Type::TEXT),
        Cell::Bytes(bytes) => typed(bytes, Type::BYTEA),
        other => typed(other.int(), Type::INT8),
    }
}

fn borrowed<'a>(values: &'a [Value<'_>]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    values.iter().map(|(value, kind)| (&**value as &(dyn ToSql + Sync), kind.clone())).collect()
}

fn cells(row: &tokio_postgres::Row) -> std::result::Result<Row, tokio_postgres::Error> {
    let cell = |(at, column): (usize, &tokio_postgres::Column)| {
        Ok(match *column.type_() {
            Type::BYTEA => row.try_get::<_, Option<_>>(at)?.map(Cell::Bytes).into(),
            Type::TEXT => row.try_get::<_, Option<_>>(at)?.map(Cell::Text).into(),
            _ => row.try_get::<_, Option<_>>(at)?.map(Cell::Int).into(),
        })
    };
    row.columns().iter().enumerate().map(cell).collect()
}

impl Postgres {
    pub(super) fn connect(target: &Target, access: Access) -> Result<Self> {
        let mut session = target.connect()?;
        session.begin("", "")?;
        let facts = session.row(FACTS, &[(&target.application_name(), Type::TEXT)])?;
        session.run("commit")?;
        if facts.get::<_, &str>(0) != "UTF8" {
            return Err(Error::Location(
                "its encoding is not UTF-8: make one with createdb -E UTF8 -T template0".to_owned(),
            ));
        }
        if facts.get::<_, i64>(1).unsigned_abs() / 10_000 < OLDEST_SERVER {
            return Err(Error::Location(format!("the server is older than PostgreSQL {OLDEST_SERVER}")));
        }
        let is_direct = facts.get(3);
        if is_direct {
            session.own_backend();
        }
        lock::free(&mut session)?;
        session.is_reader = access == Access::Read;
        Ok(Self { session, is_standby: facts.get(2), is_direct, has_lock: false })
    }

    /// Gives the `head` of an older copy what a new one has.
    fn identify_head(&mut self) -> Result {
        self.begin(Access::Write)?;
        let lacking = "count(*) from pg_class
            where oid = to_regclass('quorate.head') and relreplident = 'd' and pg_has_role(relowner, 'usage')";
        if self.in_catalogue(lacking)? > 0 {
            // New readers queue behind this statement, so it soon gives up. The commit then rolls back. If a
            // publication needs the change, the next write fails, and the follower comes here again.
            let identified = self.run(&format!("set local lock_timeout = '200ms'; {IDENTIFY_HEAD}"));
            if matches!(identified, Err(Error::Silent(_))) {
                return identified;
            }
        }
        self.run("commit")
    }

    fn execute(&mut self, statement: &str, values: &[Value<'_>]) -> Result<u64> {
        Ok(self.session.call(async |client| client.execute_typed(statement, &borrowed(values)).await)?)
    }

    /// Runs one `statement` for all `rows`. It gets the expression for them.
    fn for_all(&mut self, kinds: &[Kind], rows: &[Row], statement: impl FnOnce(&str) -> String) -> Result {
        if rows.is_empty() {
            return Ok(());
        }
        let array = |(at, kind): (usize, &Kind)| -> (String, Value<'_>) {
            let column = rows.iter().map(|row| &row[at]);
            let values = match kind {
                Kind::Int => typed(column.map(Cell::int).collect::<Vec<_>>(), Type::INT8_ARRAY),
                Kind::Text => typed(column.map(Cell::text).collect::<Vec<_>>(), Type::TEXT_ARRAY),
                Kind::Bytes => typed(column.map(Cell::bytes).collect::<Vec<_>>(), Type::BYTEA_ARRAY),
            };
            (format!("${}", at + 1), values)
        };
        let (arrays, values): (Vec<_>, Vec<_>) = kinds.iter().enumerate().map(array).unzip();
        self.execute(&statement(&format!("unnest({})", arrays.join(", "))), &values).map(drop)
    }

    fn number(&mut self, what: &str) -> Result<u64> {
        (self as &mut dyn Database).number(what)
    }

    /// Like [`Postgres::number`], but nothing in the schema can stand in for a function or an operator.
    fn in_catalogue(&mut self, what: &str) -> Result<u64> {
        self.run("set local search_path = pg_catalog")?;
        let number = self.number(what)?;
        self.run("set local search_path = quorate").map(|()| number)
    }
}

impl Database for Postgres {
    fn is_empty(&mut self) -> Result<bool> {
        if self.in_catalogue("count(*) from pg_class where relnamespace = to_regnamespace('quorate')")? == 0 {
            return Ok(true);
        }
        // Without this right the tables would seem to be missing.
        match self.in_catalogue("count(*) where has_schema_privilege('quorate', 'usage')")? {
            0 => Err(Error::Denied("this role lacks the right USAGE on the schema quorate".to_owned())),
            _ => Ok(false),
        }
    }

    fn has_head(&mut self) -> Result<bool> {
        let columns = "count(*) from pg_attribute
            where attrelid = to_regclass('quorate.head') and attname in ('layout', 'ledger')";
        if self.in_catalogue(columns)? != 2 {
            return Ok(false);
        }
        // To read anything but a plain table could run a stranger's code, or fail as if we lacked a right.
        let plain = "count(*) from pg_class
            where oid = to_regclass('quorate.head') and relkind = 'r' and not row_security_active(oid)";
        match self.in_catalogue(plain)? {
            0 => Err(wrong("head", "its definition was changed")),
            _ => Ok(true),
        }
    }

    fn try_lock(&mut self) -> Result<bool> {
        // A pooler would pass the lock on to other clients, and a standby's keeps no writer away.
        let lock = lock::take(&mut self.session, self.is_direct && !self.is_standby)?;
        self.has_lock = lock == Lock::Held;
        if lock == Lock::Busy { Ok(false) } else { self.identify_head().map(|()| true) }
    }

    fn lacks_lock(&self) -> bool {
        !self.has_lock
    }

    fn begin(&mut self, access: Access) -> Result {
        let mode = match access {
            Access::Write => "read committed",
            Access::Read if self.is_standby => "repeatable read",
            // `check` and past states need temporary tables, even for a role that is read-only by default.
            Access::Read => "repeatable read, read write",
        };
        let planner = PLANNER.map(|name| format!("set local {name} = off;")).concat();
        let settings = format!("set local search_path = quorate; set local row_security = off; {planner}");
        Ok(self.session.begin(&format!("isolation level {mode}"), &settings)?)
    }

    fn create(&mut self) -> Result {
        // With `if not exists`, even the schema's owner would need the right to make schemas.
        let has_schema = self.in_catalogue("count(*) from pg_namespace where nspname = 'quorate'")? > 0;
        let schema = if has_schema { "" } else { "create schema quorate;" };
        let made = self.session.run(&format!("{schema} {} {IDENTIFY_HEAD}", definitions(&DIALECT)));
        // Without the lock, another writer can make the copy at the same time.
        let taken = [SqlState::UNIQUE_VIOLATION, SqlState::DUPLICATE_SCHEMA, SqlState::DUPLICATE_TABLE];
        made.map_err(|error| {
            if error.code().is_some_and(|code| taken.contains(code)) {
                Error::Overtaken
            } else {
                error.into()
            }
        })
    }

    fn check_definitions(&mut self) -> Result {
        if self.is_standby {
            return Err(Error::Standby("check needs temporary tables"));
        }
        definitions::check(self)
    }

    fn run(&mut self, statements: &str) -> Result {
        Ok(self.session.run(statements)?)
    }

    fn change(&mut self, statement: &str, values: &[Cell]) -> Result<u64> {
        self.execute(statement, &values.iter().map(value).collect::<Vec<_>>())
    }

    fn select(&mut self, query: &str, values: &[Cell], each: &mut dyn FnMut(Row) -> bool) -> Result {
        let values: Vec<Value<'_>> = values.iter().map(value).collect();
        Ok(self.session.call(async |client| {
            let mut rows = pin!(client.query_typed_raw(query, borrowed(&values)).await?);
            while rows.try_next().await?.as_ref().map(cells).transpose()?.is_some_and(&mut *each) {}
            Ok(())
        })?)
    }

    fn insert(&mut self, table: &Table, rows: &[Row]) -> Result {
        let kinds: Vec<Kind> = table.columns.iter().map(|(_, kind)| *kind).collect();
        self.for_all(&kinds, rows, |rows| table.insert(&format!("select * from {rows}")))
    }

    fn remove(&mut self, table: &Table, keys: &[Row]) -> Result {
        let (name, (key, kind)) = (table.name, table.columns[0]);
        self.for_all(&[kind], keys, |keys| {
            format!("delete from {name} using {keys} gone(it) where {key} = gone.it")
        })
    }

    fn update_current(&mut self, column: &str, pairs: &[Row]) -> Result {
        self.for_all(&[Kind::Int, Kind::Bytes], pairs, |pairs| {
            format!(
                "update history set {column} = given.number from {pairs} given(number, hash)
                 where history.seq = (select seq from leaves where leaves.hash = given.hash)"
            )
        })
    }

    fn own_queries(&mut self) -> Result<Vec<Definition>> {
        // Printing a view locks what it reads, which `ask` would put down to the user's query.
        self.run("savepoint own")?;
        // The server's own objects have numbers below 16384.
        let own = (self as &mut dyn Database).own(
            "select relname::text, pg_get_viewdef(oid) from pg_class where relkind in ('v', 'm') and oid >= '16384'
             union all select proname::text, coalesce(pg_get_function_sqlbody(oid), prosrc) from pg_proc
             where oid >= '16384'",
        )?;
        self.run("rollback to own; release own").map(|()| own)
    }

    fn ask(&mut self, query: &str, state: Option<String>, page: &mut dyn FnMut(Page<'_>)) -> Result {
        self.run(&PLANNER.map(|name| format!("reset {name};")).concat())?;
        if let Some(state) = state {
            if self.is_standby {
                return Err(Error::Standby("--at needs a temporary view"));
            }
            self.run(&format!("create temp view state as {state}"))?;
        }
        ask::run(&self.session, self.is_standby, query, page)
    }
}
