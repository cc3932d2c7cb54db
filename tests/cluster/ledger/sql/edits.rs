//! `check` finds what anyone changes in a copy.

use super::{Db, ONE_MEMBER, postgres};
use crate::ledger::contracts::deploy_counter;
use crate::operate::proposals::has;
use support::harness::Place;

/// Each table, and a row of it.
const ROWS: [(&str, &str); 9] = [
    ("head", "true"),
    ("blocks", "height = (select height from head)"),
    ("transactions", "app = 'count'"),
    ("history", "value = '{\"n\":2}'"),
    ("history", "value = '{\"n\":1}'"),
    ("history", "app = 'count' and until is not null"),
    ("entries", "number = 0"),
    ("names", "name = 'client'"),
    ("leaves", "seq = (select seq from state where key = 'a')"),
];
/// The columns that the database computes.
const COMPUTED: [&str; 4] = ["time", "json", "request", "output"];

/// The names and types of the columns that a follower writes.
pub(super) fn columns(db: &Db<'_>, table: &str) -> Vec<(String, String)> {
    let columns = db.sql(&match db.is_file() {
        true => format!("select name, lower(type) from pragma_table_xinfo('{table}')"),
        false => format!(
            "select column_name, data_type from information_schema.columns where table_name = '{table}'
             order by ordinal_position"
        ),
    });
    let pairs = columns.lines().map(|line| line.split_once('|').unwrap());
    pairs
        .filter(|(name, _)| !COMPUTED.contains(name))
        .map(|(name, kind)| (name.to_owned(), kind.to_owned()))
        .collect()
}

/// Each edit with the table that it changes.
fn edits(db: &Db<'_>) -> Vec<(String, &'static str)> {
    let mut edits = Vec::new();
    for (table, row) in ROWS {
        for (name, kind) in columns(db, table) {
            let (name, kind) = (name.as_str(), kind.as_str());
            let value = match kind {
                // Nothing proves it.
                _ if name == "confirmed_ms" => continue,
                // Block 1 is empty, so a copy that claims to begin there is still true.
                _ if name == "base" => "2".to_owned(),
                "text" => "'{\"n\":3}'".to_owned(),
                "blob" => {
                    format!("coalesce(cast(substr({name}, 1, length({name}) - 1) || x'77' as blob), x'77')")
                }
                "bytea" => format!(
                    "coalesce(set_byte({name}, length({name}) - 1, get_byte({name}, length({name}) - 1) # 1), 'w')"
                ),
                _ if ["seq", "height"].contains(&name) && table != "head" && table != "history" => {
                    format!("{name} + 1000")
                }
                _ if name == "seq" => "seq + 1000".to_owned(),
                _ if name.ends_with("is_json") => format!("2 - {name} * 2"),
                _ => format!("coalesce({name} + 1, (select height from head))"),
            };
            // SQLite cannot flip a bit, and the last byte may be that one already.
            let value =
                if kind == "blob" { format!("coalesce(nullif({value}, {name}), x'78')") } else { value };
            edits.push((format!("update {table} set {name} = {value} where {row}"), table));
        }
        edits.push((format!("delete from {table} where {row}"), table));
    }
    let (hash, bytes) = if db.is_file() { ("x'01'", "x'02'") } else { ("sha256('w')", "'w'") };
    let others = [
        ("insert into head select * from head", "head"),
        ("insert into names values ('qpk1', 'port', null)", "names"),
        (&format!("insert into leaves values ({hash}, {bytes}, {bytes}, null)"), "leaves"),
        ("insert into blocks (height, time_ms, header) select height + 1000, time_ms, header from blocks", "blocks"),
        ("delete from blocks where height = 2", "blocks"),
        ("update blocks set time_ms = time_ms - 1 where height = 2", "blocks"),
        (
            "insert into history (seq, app, key, value, height, pos, is_json)
             select max(seq) + 1, 'kv', 'new', 'x', max(height), 0, 0 from history",
            "history",
        ),
        ("insert into entries (seq, topic, number, value, height, pos, is_json) values (3, 'log', 2, 'x', 1, 0, 0)", "entries"),
        (
            "insert into transactions (seq, height, pos, id, sender, outcome, request_is_json, output_is_json, signed, signature, result)
             select seq + 1000, height, pos + 1000, id, sender, outcome, 0, 0, signed, signature, result from transactions",
            "transactions",
        ),
        ("drop view state; create view state as select * from changes where until is null and key <> 'a'", "state"),
        ("drop view state; create view state as select * from changes where until is null", "state"),
        ("drop view activity; create view activity as select * from transactions", "activity"),
        ("drop view appends", "appends"),
    ];
    edits.extend(others.map(|(edit, table)| (edit.to_owned(), table)));
    let past = "insert into history (seq, app, key, value, height, pos, until, is_json)
                select max(seq) + 1, 'kv', 'new', 'x', max(height), 0, max(height), 0 from history";
    edits.push((past.to_owned(), "history"));
    let own = match db.is_file() {
        true => [
            ("update history set key_bytes = cast(key_bytes as text)", "key_bytes"),
            ("create virtual table json_each using fts5(value)", "json_each"),
            (
                "pragma writable_schema = on; update sqlite_schema set sql = replace(sql, 'then value', 'then key') where name = 'history'",
                "history",
            ),
            (
                "pragma writable_schema = on; update sqlite_schema set sql = replace(sql, '(key,', '(value,') where name = 'history_by_key'",
                "history_by_key",
            ),
        ],
        false => [
            (
                "create function concat_ws(text, \"char\", bool, bool, text, text, text) returns text return ''",
                "function quorate.concat_ws",
            ),
            (
                "create operator = (leftarg = text, rightarg = name, function = textnename)",
                "operator quorate.=",
            ),
            ("alter table history alter json drop expression; update history set json = '1'", "history"),
            ("create table more () inherits (history)", "history"),
        ],
    };
    edits.extend(own.map(|(edit, table)| (edit.to_owned(), table)));
    edits
}

#[test]
fn every_edit_is_found() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    deploy_counter(&net);
    for line in [
        r#"kv put a {"n":1}"#,
        "topic append log 1",
        r#"kv put a {"n":2}"#,
        "contract call count {}",
        "contract call count a",
        "topic append log 2",
        "kv put b 1",
    ] {
        net.json(&Vec::from_iter(line.split(' ')));
    }
    for original in Db::both(&net, &postgres, "original") {
        original.catch_up();
        // What users may add is no edit.
        original.sql("create index mine on transactions (id); create table notes (note text)");
        original.json(&["check", "--replay"]);
        let edits = edits(&original);
        assert!(edits.len() > 80, "{}", edits.len());
        for (edit, table) in edits {
            let db = match original.is_file() {
                true => Db::file(&net, "edited"),
                false => Db::database(&net, &postgres, "edited", "template original strategy file_copy"),
            };
            if db.is_file() {
                original.sql(&format!("vacuum into '{}'", db.url));
            }
            db.sql(&edit);
            let output = net.run(&db.arguments(&["check", "--offline"]));
            let said = String::from_utf8(output.stderr).unwrap();
            assert_eq!(output.status.code(), Some(6), "{edit}: {said}");
            assert!(
                said.lines().any(|line| line.starts_with("  why:") && line.contains(table)),
                "{edit}: {said}"
            );
            match db.is_file() {
                true => std::fs::remove_file(&db.url).unwrap(),
                false => drop(postgres.sql("admin", "postgres", "drop database edited with (force)")),
            }
        }
        // A follower does not build on a wrong state either.
        original.sql("update leaves set value = key where seq is not null");
        net.json(&["kv", "put", "b", "2"]);
        has(&original.fail(&["query", "select 1"], 6), &["leaves: they are not the state"]);
    }
}
