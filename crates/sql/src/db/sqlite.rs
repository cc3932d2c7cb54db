//! A copy in a file of SQLite.

mod comparisons;
mod definitions;
mod math;
mod numbers;
mod times;

use super::{Access, Database, PAGE_BYTES, PAGE_ROWS};
use crate::cell::{Cell, Row};
use crate::error::{Error, Result, wrong};
use crate::layout::{Dialect, Table, definitions};
use crate::query::{Page, StatesRead};
use crate::tokens::{Definition, reach};
use numbers::Rounding;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use quorate_crypto::keys::owner_only;
use quorate_types::text_file::beside;
use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::types::{Assign, ValueRef};
use rusqlite::{Connection, ErrorCode, OpenFlags, ToSql, params_from_iter};
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use times::Instants;

const DIALECT: Dialect = Dialect {
    serial: "integer",
    name: "text",
    bytes: "blob",
    time: "text generated always as (strftime('%Y-%m-%d %H:%M:%f', time_ms / 1000.0, 'unixepoch'))",
    json: |flag, text| format!("text generated always as (case when {flag} = 1 then {text} end)"),
    unordered: " without rowid",
};

/// The pragmas that only describe tables.
const DESCRIBING: [&str; 6] =
    ["table_list", "table_info", "table_xinfo", "index_list", "index_info", "function_list"];

pub(crate) struct Sqlite {
    connection: Connection,
    path: PathBuf,
    /// The file that `path` named when it was opened.
    file: Option<(u64, u64)>,
    lock: Option<File>,
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        let text = match &error {
            rusqlite::Error::SqlInputError { msg, .. } => msg.clone(),
            other => other.to_string(),
        };
        match error.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => Self::Full(text),
            // SQLite has no other word for a full disk while it enlarges the index of its log.
            _ if error.sqlite_extended_error_code() == Some(rusqlite::ffi::SQLITE_IOERR_SHMSIZE) => {
                Self::Full(text)
            }
            Some(ErrorCode::DatabaseBusy | ErrorCode::FileLockingProtocolFailed) => Self::Away(text),
            Some(ErrorCode::ReadOnly) => Self::Denied(text),
            Some(ErrorCode::NotADatabase) => Self::Foreign("the file is no database of SQLite".to_owned()),
            Some(ErrorCode::DatabaseCorrupt) => wrong("the file", text),
            _ => Self::Database(text),
        }
    }
}

impl ToSql for Cell {
    fn to_sql(&self, parameter: Assign<'_>) -> rusqlite::Result<()> {
        let value = match self {
            Self::Null => ValueRef::Null,
            Self::Int(number) => ValueRef::Integer(*number),
            Self::Bool(truth) => ValueRef::Integer((*truth).into()),
            Self::Text(text) | Self::Number(text) => ValueRef::Text(text.as_bytes()),
            Self::Bytes(bytes) => ValueRef::Blob(bytes),
        };
        value.to_sql(parameter)
    }
}

fn cells(row: &rusqlite::Row<'_>) -> Row {
    let cell = |column| match row.get_ref_unwrap(column) {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(number) => Cell::Int(number),
        ValueRef::Real(number) => Cell::Number(format!("{number:?}")),
        ValueRef::Text(text) => {
            String::from_utf8(text.to_vec()).map_or_else(|_| Cell::Bytes(text.to_vec()), Cell::Text)
        }
        ValueRef::Blob(bytes) => Cell::Bytes(bytes.to_vec()),
    };
    (0..row.as_ref().column_count()).map(cell).collect()
}

fn unusable(error: &io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::Full(error.to_string()),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            Error::Denied(error.to_string())
        }
        _ => Error::Location(error.to_string()),
    }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|about| (about.dev(), about.ino()))
}

impl Sqlite {
    pub(super) fn open(path: &Path, access: Access) -> Result<Self> {
        // Whoever reads a copy reads everything, so only its owner may.
        // Closing an existing file here would free the locks of this process's other connections.
        match (access == Access::Write).then(|| owner_only().create_new(true).open(path)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::AlreadyExists => return Err(unusable(&error)),
            _ => {}
        }
        let path = path.canonicalize().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::Empty,
            _ => unusable(&error),
        })?;
        if !path.is_file() {
            return Err(Error::Location("it is not a regular file".to_owned()));
        }
        let connect = |parameters: &str| {
            let uri = format!(
                "file:{}?{parameters}",
                percent_encode(path.as_os_str().as_bytes(), NON_ALPHANUMERIC)
            );
            let flags = OpenFlags::SQLITE_OPEN_URI
                | OpenFlags::SQLITE_OPEN_NO_MUTEX
                | OpenFlags::SQLITE_OPEN_READ_WRITE;
            let connection = Connection::open_with_flags(uri, flags)?;
            math::register(&connection)?;
            connection.busy_timeout(Duration::from_secs(10))?;
            connection.execute_batch(
                "pragma cache_size = -24000; pragma trusted_schema = off; select 1 from sqlite_schema",
            )?;
            Ok::<_, rusqlite::Error>(connection)
        };
        let lacks_log = |error: &rusqlite::Error| {
            use ErrorCode::{CannotOpen, DiskFull, ReadOnly, SystemIoFailure};
            matches!(error.sqlite_error_code(), Some(CannotOpen | ReadOnly | DiskFull | SystemIoFailure))
                && beside(&path, "-wal").metadata().ok().is_none_or(|log| log.len() == 0)
        };
        let connection = match access {
            Access::Write => connect("mode=rw")?,
            // SQLite wants to make a log even to read, which a full or write-protected disk forbids.
            Access::Read => connect("mode=ro").or_else(|error| {
                if lacks_log(&error) { connect("mode=ro&immutable=1") } else { Err(error) }
            })?,
        };
        Ok(Self { connection, file: identity(&path), path, lock: None })
    }

    /// A database in a temporary file without a name.
    pub(crate) fn temporary() -> Result<Self> {
        let connection = Connection::open("")?;
        connection.execute_batch("pragma cache_size = -24000; pragma journal_mode = off")?;
        Ok(Self { connection, path: PathBuf::new(), file: None, lock: None })
    }

    fn for_each(&mut self, statement: &str, rows: &[Row]) -> Result {
        let mut statement = self.connection.prepare_cached(statement)?;
        Ok(rows.iter().try_for_each(|row| statement.execute(params_from_iter(row)).map(drop))?)
    }
}

impl Database for Sqlite {
    fn is_empty(&mut self) -> Result<bool> {
        Ok((self as &mut dyn Database).number("count(*) from sqlite_schema")? == 0)
    }

    fn has_head(&mut self) -> Result<bool> {
        Ok((self as &mut dyn Database)
            .number("count(*) from pragma_table_info('head') where name in ('layout', 'ledger')")?
            == 2)
    }

    fn try_lock(&mut self) -> Result<bool> {
        let file =
            owner_only().create(true).open(beside(&self.path, "-lock")).map_err(|error| unusable(&error))?;
        match file.try_lock() {
            Ok(()) => self.lock = Some(file),
            Err(TryLockError::WouldBlock) => return Ok(false),
            Err(TryLockError::Error(error)) => return Err(unusable(&error)),
        }
        // With a log, readers never wait. A power cut may undo the last commits, which then come again.
        self.run(
            "pragma journal_mode = wal; pragma synchronous = normal; pragma journal_size_limit = 67108864",
        )?;
        Ok(true)
    }

    fn begin(&mut self, access: Access) -> Result {
        self.run(if access == Access::Write { "begin immediate" } else { "begin" })
    }

    fn create(&mut self) -> Result {
        self.run(&definitions(&DIALECT))
    }

    fn check_definitions(&mut self) -> Result {
        definitions::check(self)
    }

    fn run(&mut self, statements: &str) -> Result {
        Ok(self.connection.execute_batch(statements)?)
    }

    fn change(&mut self, statement: &str, values: &[Cell]) -> Result<u64> {
        // SQLite would go on writing to a file that nobody can open.
        if identity(&self.path) != self.file {
            return Err(Error::Away("the file was removed or replaced".to_owned()));
        }
        Ok(self.connection.prepare_cached(statement)?.execute(params_from_iter(values))? as u64)
    }

    fn select(&mut self, query: &str, values: &[Cell], each: &mut dyn FnMut(Row) -> bool) -> Result {
        let mut statement = self.connection.prepare_cached(query)?;
        let mut rows = statement.query(params_from_iter(values))?;
        while let Some(row) = rows.next()? {
            let cells = cells(row);
            // A query would not take such text for the same bytes.
            let is_text = |at: usize| matches!(row.get_ref_unwrap(at), ValueRef::Text(_));
            if let Some(at) = (0..cells.len()).find(|at| matches!(cells[*at], Cell::Bytes(_)) && is_text(*at))
            {
                return Err(wrong(
                    "the file",
                    format!("a column {} has text that is not UTF-8", row.as_ref().column_name(at)?),
                ));
            }
            if !each(cells) {
                break;
            }
        }
        Ok(())
    }

    fn insert(&mut self, table: &Table, rows: &[Row]) -> Result {
        self.for_each(&table.insert(&format!("values ({})", vec!["?"; table.columns.len()].join(", "))), rows)
    }

    fn remove(&mut self, table: &Table, keys: &[Row]) -> Result {
        self.for_each(&format!("delete from {} where {} = ?", table.name, table.key()), keys)
    }

    fn update_current(&mut self, column: &str, pairs: &[Row]) -> Result {
        self.for_each(
            &format!("update history set {column} = ? where seq = (select seq from leaves where hash = ?)"),
            pairs,
        )
    }

    fn own_queries(&mut self) -> Result<Vec<Definition>> {
        (self as &mut dyn Database).own("select name, sql from sqlite_schema where type = 'view'")
    }

    fn ask(&mut self, query: &str, state: Option<String>, page: &mut dyn FnMut(Page<'_>)) -> Result {
        let own = "select name, sql from sqlite_schema where type in ('table', 'view')";
        let (words, own) = reach(query, (self as &mut dyn Database).own(own)?);
        let (instants, rounding) =
            (Instants::register(&self.connection)?, Rounding::watch(&self.connection, &words)?);
        if let Some(state) = &state {
            // The inner view has a name by which the authorizer tells it from the stored one.
            self.run(&format!(
                "create temp view state_at_moment as {state};
                 create temp view state as select * from state_at_moment"
            ))?;
        }
        // The file is open for reading only. What remains is to keep the query from other files, and from
        // pragmas, which act while they are parsed.
        self.connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
        // A misspelt column in double quotes would otherwise count as text.
        self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        let read = Arc::new(Mutex::new(StatesRead::default()));
        let noted = Arc::clone(&read);
        self.connection.authorizer(Some(move |context: AuthContext<'_>| match context.action {
            AuthAction::Pragma { pragma_name, .. } if !DESCRIBING.contains(&&*pragma_name.to_lowercase()) => {
                Authorization::Deny
            }
            // SQLite reports what a view reads even if the query uses none of the view's columns.
            AuthAction::Read { table_name, .. } => {
                let is_by = |view: &str| context.accessor.is_some_and(|name| name.eq_ignore_ascii_case(view));
                let mut noted = noted.lock().expect("no holder panics");
                noted.past |= is_by("state_at_moment");
                noted.present |= is_by("state") && table_name == "head";
                Authorization::Allow
            }
            _ => Authorization::Allow,
        }))?;
        let refused = |error: rusqlite::Error| {
            let is_denied = error.sqlite_error_code() == Some(ErrorCode::AuthorizationForStatementDenied);
            if is_denied || matches!(error, rusqlite::Error::MultipleStatement) {
                return Error::NotAQuery;
            }
            match error.into() {
                Error::Database(why) => Error::Query(why),
                other => other,
            }
        };
        let statement = self.connection.prepare(query).map_err(refused)?;
        if statement.column_count() == 0 || !statement.readonly() {
            return Err(Error::NotAQuery);
        }
        let read = *read.lock().expect("no holder panics");
        if state.is_some() {
            read.judge()?;
        }
        let columns: Vec<String> = statement.column_names().map(str::to_owned).collect();
        let stored: Vec<bool> = statement.columns().map(|column| column.decl_type().is_some()).collect();
        let exact = times::exact(&self.connection, query, &own)?;
        let mut statement = self.connection.prepare(&exact).map_err(refused)?;
        let mut found = statement.query([]).map_err(refused)?;
        let mut pass_on = |rows: &[Row]| -> Result {
            instants.check()?;
            rounding.check()?;
            for (at, cell) in rows.iter().flat_map(|row| row.iter().enumerate()) {
                rounding.check_cell(cell, &columns[at], stored[at])?;
            }
            page(Page { columns: &columns, rows });
            Ok(())
        };
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(row) = found.next().map_err(refused)?.map(cells) {
            bytes += Cell::size_of(&row);
            rows.push(row);
            if rows.len() == PAGE_ROWS || bytes >= PAGE_BYTES {
                pass_on(&std::mem::take(&mut rows))?;
                bytes = 0;
            }
        }
        pass_on(&rows)?;
        Ok(())
    }
}
