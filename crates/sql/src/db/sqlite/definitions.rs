//! Checks that the file has our tables and views, and nothing that could change their rows or an answer.

use super::Sqlite;
use crate::cell::Cell;
use crate::db::Database;
use crate::error::{Result, wrong};
use crate::layout::RELATIONS;

const FILE: &str = "the file";

pub(super) fn check(db: &mut (dyn Database + 'static)) -> Result {
    let model: &mut (dyn Database + 'static) = &mut Sqlite::temporary()?;
    model.create()?;
    for name in RELATIONS {
        let (query, values) =
            ("select type, sql from sqlite_schema where name = $1", [Cell::Text(name.to_owned())]);
        if db.rows(query, &values)? != model.rows(query, &values)? {
            return Err(wrong(name, "its definition was changed"));
        }
    }
    // SQLite refuses a schema in which a statement makes something else than its row says.
    for row in db.rows("select type, name from sqlite_schema", &[])? {
        let [kind, name] = [0_usize, 1].map(|at| row[at].text());
        let is_allowed = match kind.zip(name) {
            Some(("index", _)) => true,
            // A name that the model knows too, such as `json_each`, would hide a function of SQLite.
            Some(("table" | "view", name)) => {
                RELATIONS.contains(&name)
                    || model.rows("select 1 from pragma_table_info($1)", &row[1..])?.is_empty()
            }
            _ => false,
        };
        if !is_allowed {
            let (kind, name) = (kind.unwrap_or("object"), name.unwrap_or("?"));
            return Err(wrong(FILE, format!("{kind} {name} could change rows or an answer; drop it")));
        }
    }
    // The encoding decides how text sorts.
    if db.rows("pragma encoding", &[])? != model.rows("pragma encoding", &[])? {
        return Err(wrong(FILE, "its encoding is not UTF-8"));
    }
    // A query may take its answer from an index alone.
    match db.rows("pragma integrity_check(1)", &[])?.first().and_then(|row| row[0].text()) {
        Some("ok") => Ok(()),
        verdict => Err(wrong(FILE, verdict.unwrap_or("it is damaged"))),
    }
}
