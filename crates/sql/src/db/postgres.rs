//! A copy in the schema `quorate` of a PostgreSQL database.

mod ask;
mod definitions;
mod url;

pub(super) use url::Url;

use super::{Access, Database};
use crate::cell::{Cell, Row};
use crate::error::{Error, Result};
use crate::layout::{Dialect, Kind, Table, definitions};
use crate::query::Page;
use postgres::fallible_iterator::FallibleIterator;
use postgres::types::{ToSql, Type};
use postgres::{Client, Statement};
use std::collections::HashMap;
use std::error::Error as _;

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

/// The follower's advisory lock: "quorate" in ASCII.
const LOCK: i64 = 0x71_75_6f_72_61_74_65;
/// The first version with the role `pg_read_all_data`.
const OLDEST_SERVER: u64 = 14;

/// Our own statements all go by an index. Statistics that lag behind a growing table would have each of
/// them read the whole table.
const PLANNER: [&str; 4] = ["enable_seqscan", "enable_hashjoin", "enable_mergejoin", "jit"];

pub(super) struct Postgres {
    client: Client,
    prepared: HashMap<String, Statement>,
}

impl From<postgres::Error> for Error {
    fn from(error: postgres::Error) -> Self {
        let Some(refusal) = error.as_db_error() else {
            let text = error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"));
            let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
            // rustls reports a certificate that it refuses as invalid data.
            let is_lost = cause.is_some_and(|cause| cause.kind() != std::io::ErrorKind::InvalidData);
            return if is_lost || error.is_closed() { Self::Away(text) } else { Self::Database(text) };
        };
        let text =
            [Some(refusal.message()), refusal.hint()].into_iter().flatten().collect::<Vec<_>>().join(". ");
        match refusal.code().code() {
            "53100" => Self::Full(text),
            "42501" | "25006" => Self::Denied(text),
            "3D000" => Self::Location(format!("{text}: make it with createdb -E UTF8 -T template0")),
            // Connections, conflicts of transactions, resources, and a server that stops or starts.
            code if ["08", "40", "53", "57P"].iter().any(|class| code.starts_with(class)) => Self::Away(text),
            _ => Self::Database(text),
        }
    }
}

type Value<'a> = Box<dyn ToSql + Sync + 'a>;

fn value(cell: &Cell) -> Value<'_> {
    match cell {
        Cell::Text(text) => Box::new(text),
        Cell::Bytes(bytes) => Box::new(bytes),
        other => Box::new(other.int()),
    }
}

fn cells(row: &postgres::Row) -> std::result::Result<Row, postgres::Error> {
    let cell = |(at, column): (usize, &postgres::Column)| {
        Ok(match *column.type_() {
            Type::BYTEA => row.try_get::<_, Option<_>>(at)?.map(Cell::Bytes).into(),
            Type::TEXT => row.try_get::<_, Option<_>>(at)?.map(Cell::Text).into(),
            _ => row.try_get::<_, Option<_>>(at)?.map(Cell::Int).into(),
        })
    };
    row.columns().iter().enumerate().map(cell).collect()
}

impl Postgres {
    pub(super) fn connect(url: &Url, access: Access) -> Result<Self> {
        let mut client = url.connect()?;
        client.batch_execute("set search_path = pg_catalog")?;
        if access == Access::Read {
            // `check` and past states need temporary tables. A reader never commits.
            client.batch_execute("set default_transaction_read_only = off")?;
        }
        let facts =
            "select current_setting('server_encoding'), current_setting('server_version_num')::bigint";
        let facts = client.query_one(facts, &[])?;
        if facts.get::<_, &str>(0) != "UTF8" {
            return Err(Error::Location(
                "its encoding is not UTF-8: make one with createdb -E UTF8 -T template0".to_owned(),
            ));
        }
        if facts.get::<_, i64>(1).unsigned_abs() / 10_000 < OLDEST_SERVER {
            return Err(Error::Location(format!("the server is older than PostgreSQL {OLDEST_SERVER}")));
        }
        // The server must notice a follower whose machine has died, to free its lock.
        let settings =
            "set search_path = quorate; set tcp_keepalives_idle = 30; set tcp_keepalives_interval = 10;
                        set tcp_keepalives_count = 3; set row_security = off;";
        client.batch_execute(
            &PLANNER.iter().fold(settings.to_owned(), |all, name| format!("{all} set {name} = off;")),
        )?;
        Ok(Self { client, prepared: HashMap::new() })
    }

    fn prepare(&mut self, text: &str) -> Result<Statement> {
        if !self.prepared.contains_key(text) {
            self.prepared.insert(text.to_owned(), self.client.prepare(text)?);
        }
        Ok(self.prepared[text].clone())
    }

    fn execute(&mut self, statement: &str, values: &[Value<'_>]) -> Result<u64> {
        let values: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| &**value as _).collect();
        let statement = self.prepare(statement)?;
        Ok(self.client.execute(&statement, &values)?)
    }

    /// Runs one `statement` for all `rows`. It gets the expression for them.
    fn for_all(&mut self, kinds: &[Kind], rows: &[Row], statement: impl FnOnce(&str) -> String) -> Result {
        if rows.is_empty() {
            return Ok(());
        }
        let array = |(at, kind): (usize, &Kind)| -> (String, Value<'_>) {
            let column = rows.iter().map(|row| &row[at]);
            let (name, values): (_, Value<'_>) = match kind {
                Kind::Int => ("bigint", Box::new(column.map(Cell::int).collect::<Vec<_>>())),
                Kind::Text => ("text", Box::new(column.map(Cell::text).collect::<Vec<_>>())),
                Kind::Bytes => ("bytea", Box::new(column.map(Cell::bytes).collect::<Vec<_>>())),
            };
            (format!("${}::{name}[]", at + 1), values)
        };
        let (arrays, values): (Vec<_>, Vec<_>) = kinds.iter().enumerate().map(array).unzip();
        self.execute(&statement(&format!("unnest({})", arrays.join(", "))), &values).map(drop)
    }

    fn number(&mut self, what: &str) -> Result<u64> {
        (self as &mut dyn Database).number(what)
    }

    /// Like [`Postgres::number`], but nothing in the schema can stand in for a function or an operator.
    fn in_catalogue(&mut self, what: &str) -> Result<u64> {
        self.run("set search_path = pg_catalog")?;
        let number = self.number(what)?;
        self.run("set search_path = quorate").map(|()| number)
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
        let columns = "count(*) from pg_attribute join pg_class c on c.oid = attrelid
            where c.oid = to_regclass('quorate.head') and relkind = 'r' and attname in ('layout', 'ledger')";
        Ok(self.in_catalogue(columns)? == 2)
    }

    fn try_lock(&mut self) -> Result<bool> {
        Ok(self.client.query_one("select pg_try_advisory_lock($1)", &[&LOCK])?.get(0))
    }

    fn begin(&mut self, access: Access) -> Result {
        self.run(if access == Access::Write { "begin" } else { "begin isolation level repeatable read" })
    }

    fn create(&mut self) -> Result {
        // With `if not exists`, even the schema's owner would need the right to make schemas.
        if self.in_catalogue("count(*) from pg_namespace where nspname = 'quorate'")? == 0 {
            self.run("create schema quorate")?;
        }
        self.run(&definitions(&DIALECT))
    }

    fn check_definitions(&mut self) -> Result {
        definitions::check(self)
    }

    fn run(&mut self, statements: &str) -> Result {
        Ok(self.client.batch_execute(statements)?)
    }

    fn change(&mut self, statement: &str, values: &[Cell]) -> Result<u64> {
        self.execute(statement, &values.iter().map(value).collect::<Vec<_>>())
    }

    fn select(&mut self, query: &str, values: &[Cell], each: &mut dyn FnMut(Row) -> bool) -> Result {
        let (statement, values) = (self.prepare(query)?, values.iter().map(value).collect::<Vec<_>>());
        let mut rows =
            self.client.query_raw(&statement, values.iter().map(|value| &**value as &(dyn ToSql + Sync)))?;
        while rows.next()?.as_ref().map(cells).transpose()?.is_some_and(&mut *each) {}
        Ok(())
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

    fn ask(&mut self, query: &str, state: Option<String>, page: &mut dyn FnMut(Page<'_>)) -> Result {
        self.run(&PLANNER.map(|name| format!("reset {name};")).concat())?;
        if let Some(state) = state {
            self.run(&format!("create temp view state as {state}"))?;
        }
        ask::run(&mut self.client, query, page)
    }
}
