//! Runs a user's query on PostgreSQL.

use super::session::{Fault, Session};
use crate::cell::Cell;
use crate::db::{PAGE_BYTES, PAGE_ROWS};
use crate::error::{Error, Result};
use crate::query::{Page, StatesRead};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Column, SimpleQueryMessage};

/// A transaction that only reads still lets a superuser write files, as with `lo_export`. A plain change
/// of the role would not help, since a query can change it back. Inside this function it cannot.
const AS_READER: &str = "
    create function pg_temp.as_reader(query text) returns setof record security definer language plpgsql
        as 'begin return query execute query; end';
    alter function pg_temp.as_reader owner to pg_read_all_data";

/// A transaction keeps a lock on each view that it has read, by whatever way.
const STATES_READ: &str = "
    select relation = pg_catalog.to_regclass('pg_temp.state') from pg_catalog.pg_locks
    where pid = pg_catalog.pg_backend_pid() and mode = 'AccessShareLock'
    and relation in (pg_catalog.to_regclass('pg_temp.state'), pg_catalog.to_regclass('quorate.state'))";

pub(super) fn run(
    session: &Session,
    is_standby: bool,
    query: &str,
    page: &mut dyn FnMut(Page<'_>),
) -> Result {
    let privileged = "select rolsuper from pg_roles where rolname = session_user";
    let is_superuser: bool = session.row(privileged, &[])?.get(0);
    if is_superuser && is_standby {
        return Err(Error::Standby(
            "to keep a superuser's query from writing files takes a temporary function",
        ));
    } else if is_superuser {
        session.run(AS_READER)?;
    }
    session.run(
        "set transaction read only; set local timezone = 'UTC';
         set local datestyle = 'ISO'; set local bytea_output = 'hex'",
    )?;
    // Only one statement can be prepared. One without columns, such as COPY or DO, is no query.
    let statement = session.call(async |client| client.prepare(query).await).map_err(refused)?;
    let columns = statement.columns();
    if columns.is_empty() {
        return Err(Error::NotAQuery);
    }
    let names: Vec<String> = columns.iter().map(|column| column.name().to_owned()).collect();
    let is_past = truths(session, "select pg_catalog.to_regclass('pg_temp.state') is not null")? == [true];
    // The simple protocol has the server print every type.
    let mut fetch = |statement: &str| {
        let messages = session.call(async |client| client.simple_query(statement).await).map_err(refused)?;
        let cells = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => Some(
                columns.iter().enumerate().map(|(at, column)| cell(column.type_(), row.get(at))).collect(),
            ),
            _ => None,
        };
        let rows: Vec<Vec<Cell>> = messages.iter().filter_map(cells).collect();
        // A function takes its locks only when it runs, so ask before each page.
        if is_past {
            states_read(session)?.judge()?;
        }
        page(Page { columns: &names, rows: &rows });
        Ok::<_, Error>((rows.len(), rows.iter().map(|row| Cell::size_of(row)).sum::<usize>()))
    };
    if is_superuser {
        let typed: Vec<String> = columns.iter().enumerate().map(definition).collect();
        let rows = format!("select * from pg_temp.as_reader($1) as answer({})", typed.join(", "));
        let declare = format!("declare answer no scroll cursor for {rows}");
        session.call(async |client| client.execute(&declare, &[&query]).await).map_err(refused)?;
    } else if names == ["QUERY PLAN"] {
        return fetch(query).map(drop);
    } else {
        let declare = format!("declare answer no scroll cursor for {query}");
        let declared = session.call(async |client| client.execute(&declare, &[]).await);
        // The statement was well-formed by itself.
        declared.map_err(|error| {
            if error.code() == Some(&SqlState::SYNTAX_ERROR) { Error::NotAQuery } else { refused(error) }
        })?;
    }
    let mut wanted = PAGE_ROWS / 10;
    loop {
        let (rows, bytes) = fetch(&format!("fetch {wanted} from answer"))?;
        if rows < wanted {
            return Ok(());
        }
        wanted = (rows * PAGE_BYTES / bytes).clamp(1, PAGE_ROWS);
    }
}

fn states_read(session: &Session) -> Result<StatesRead> {
    let locks = truths(session, STATES_READ)?;
    Ok(StatesRead { past: locks.contains(&true), present: locks.contains(&false) })
}

/// The rows of a `query` whose one column is a truth value.
fn truths(session: &Session, query: &str) -> Result<Vec<bool>> {
    let truth = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => Some(row.get(0) == Some("t")),
        _ => None,
    };
    Ok(session.call(async |client| client.simple_query(query).await)?.iter().filter_map(truth).collect())
}

fn definition((at, column): (usize, &Column)) -> String {
    let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    format!("c{at} {}.{}", quoted(column.type_().schema()), quoted(column.type_().name()))
}

fn cell(kind: &Type, text: Option<&str>) -> Cell {
    let Some(text) = text else { return Cell::Null };
    match *kind {
        Type::BOOL => Cell::Bool(text == "t"),
        Type::BYTEA => text.get(2..).and_then(|digits| hex::decode(digits).ok()).map(Cell::Bytes).into(),
        Type::INT2 | Type::INT4 | Type::INT8 | Type::NUMERIC | Type::FLOAT4 | Type::FLOAT8 => {
            text.parse().map_or_else(|_| Cell::Number(text.to_owned()), Cell::Int)
        }
        _ => Cell::Text(text.to_owned()),
    }
}

fn refused(fault: Fault) -> Error {
    let Fault::Server(error) = fault else { return fault.into() };
    let routine = error.as_db_error().and_then(|error| error.routine());
    let has_several = error.code() == Some(&SqlState::SYNTAX_ERROR) && routine == Some("exec_parse_message");
    if has_several || error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) {
        return Error::NotAQuery;
    }
    match error.into() {
        Error::Database(why) | Error::Denied(why) => Error::Query(why),
        other => other,
    }
}
