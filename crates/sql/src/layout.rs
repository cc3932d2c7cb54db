//! The tables and views of a copy. There are no migrations: a copy keeps the layout with which it has begun.

use Kind::{Bytes, Int, Text};

/// Add one whenever a definition changes, or the rows that a block gives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Layout {
    First = 1,
    /// The `request` of a transaction of `kv` has the lifetimes that it has given.
    #[default]
    WithLifetimes = 2,
}

impl Layout {
    pub(crate) fn of(number: i64) -> Option<Self> {
        [Self::First, Self::WithLifetimes].into_iter().find(|layout| *layout as i64 == number)
    }
}

/// The layout of a new copy.
pub(crate) const VERSION: i64 = Layout::WithLifetimes as i64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Int,
    Text,
    Bytes,
}

/// A table with the columns that a follower writes, in the order of a row. The first is its key.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [(&'static str, Kind)],
    /// What a row changes in an older one with its key.
    pub(crate) on_conflict: Option<&'static str>,
}

impl Table {
    pub(crate) fn key(&self) -> &'static str {
        self.columns[0].0
    }

    /// The names of the columns, each after `prefix`.
    pub(crate) fn list(&self, prefix: &str) -> String {
        self.columns.iter().map(|(name, _)| format!("{prefix}{name}")).collect::<Vec<_>>().join(", ")
    }

    /// The statement that inserts the `rows`.
    pub(crate) fn insert(&self, rows: &str) -> String {
        let mut statement = format!("insert into {} ({}) {rows}", self.name, self.list(""));
        if let Some(set) = self.on_conflict {
            statement += &format!(" on conflict ({}) do update set {set}", self.key());
        }
        statement
    }
}

const NEW_NAME: &str = "name = excluded.name, name_bytes = excluded.name_bytes";
/// A leaf with a new lifetime keeps its row.
const NEW_LEAF: &str = "value = excluded.value, seq = coalesce(excluded.seq, leaves.seq)";

#[rustfmt::skip]
pub(crate) const HISTORY: Table = Table { name: "history", on_conflict: None, columns: &[
    ("seq", Int), ("height", Int), ("pos", Int), ("until", Int), ("app", Text), ("app_bytes", Bytes),
    ("key", Text), ("key_bytes", Bytes), ("value", Text), ("value_bytes", Bytes), ("is_json", Int),
    ("expires_ms", Int),
] };
#[rustfmt::skip]
pub(crate) const ENTRIES: Table = Table { name: "entries", on_conflict: None, columns: &[
    ("seq", Int), ("height", Int), ("pos", Int), ("number", Int), ("topic", Text), ("topic_bytes", Bytes),
    ("value", Text), ("value_bytes", Bytes), ("is_json", Int),
] };
#[rustfmt::skip]
pub(crate) const TRANSACTIONS: Table = Table { name: "transactions", on_conflict: None, columns: &[
    ("seq", Int), ("height", Int), ("pos", Int), ("signed", Bytes), ("signature", Bytes), ("result", Bytes),
    ("id", Text), ("sender", Text), ("outcome", Text), ("code", Text), ("app", Text), ("app_bytes", Bytes),
    ("request_text", Text), ("request_is_json", Int), ("output_text", Text), ("output_is_json", Int),
] };
#[rustfmt::skip]
pub(crate) const BLOCKS: Table = Table { name: "blocks", on_conflict: None, columns: &[
    ("height", Int), ("time_ms", Int), ("header", Bytes), ("certificate", Bytes),
] };
#[rustfmt::skip]
pub(crate) const NAMES: Table = Table { name: "names", on_conflict: Some(NEW_NAME), columns: &[
    ("sender", Text), ("name", Text), ("name_bytes", Bytes),
] };
#[rustfmt::skip]
pub(crate) const LEAVES: Table = Table { name: "leaves", on_conflict: Some(NEW_LEAF), columns: &[
    ("hash", Bytes), ("key", Bytes), ("value", Bytes), ("seq", Int),
] };
#[rustfmt::skip]
pub(crate) const HEAD: Table = Table { name: "head", on_conflict: None, columns: &[
    ("layout", Int), ("ledger", Text), ("height", Int), ("time_ms", Int), ("base", Int),
    ("confirmed_ms", Int), ("handovers", Bytes),
] };

/// The tables and views, each before those that depend on it.
pub(crate) const RELATIONS: [&str; 11] = [
    "head",
    "blocks",
    "transactions",
    "history",
    "entries",
    "names",
    "leaves",
    "changes",
    "state",
    "appends",
    "activity",
];

/// How a database spells what SQL's standard leaves open.
pub(crate) struct Dialect {
    /// The type of a key that rises.
    pub(crate) serial: &'static str,
    /// The type of text that sorts by its bytes.
    pub(crate) name: &'static str,
    pub(crate) bytes: &'static str,
    /// The column `time`, computed from `time_ms`.
    pub(crate) time: &'static str,
    /// A column that is computed from a flag and a column of text.
    pub(crate) json: fn(&str, &str) -> String,
    /// What follows a table whose key does not rise.
    pub(crate) unordered: &'static str,
}

const STATE_COLUMNS: &str = "app, key, value, json, time, sender_name, sender, height, pos, expires_ms, seq,
    app_bytes, key_bytes, value_bytes";

/// The query behind `state` at a past block.
pub(crate) fn past_state(height: u64, time_ms: u64) -> String {
    format!(
        "select {STATE_COLUMNS} from changes where height <= {height} and (until is null or until > {height})
         and (expires_ms is null or expires_ms > {time_ms})"
    )
}

/// The statements that make an empty copy.
pub(crate) fn definitions(dialect: &Dialect) -> String {
    let Dialect { serial, name, bytes, time, json, unordered } = dialect;
    let (value, request, output) = (
        json("is_json", "value"),
        json("request_is_json", "request_text"),
        json("output_is_json", "output_text"),
    );
    // A row of the base has no transaction, and the base's time is not that of its write.
    let who = "left join blocks b on b.height = r.height and r.pos is not null
    left join transactions t on t.height = r.height and t.pos = r.pos
    left join names n on n.sender = t.sender";
    format!(
        "create table head (
    layout bigint not null, ledger text not null, height bigint not null, time_ms bigint not null,
    base bigint not null, confirmed_ms bigint, handovers {bytes} not null);
create table blocks (
    height {serial} primary key, time {time}, time_ms bigint not null, header {bytes} not null,
    certificate {bytes});
create index blocks_by_time on blocks (time);
create table transactions (
    seq {serial} primary key, height bigint not null, pos bigint not null, id text not null,
    sender text not null, app {name}, outcome text not null, code text,
    request {request},
    output {output},
    request_text text, output_text text, request_is_json bigint not null, output_is_json bigint not null,
    app_bytes {bytes}, signed {bytes} not null, signature {bytes} not null, result {bytes} not null);
create unique index transactions_by_place on transactions (height, pos);
create table history (
    seq {serial} primary key, app {name}, key {name}, value text,
    json {value},
    expires_ms bigint, height bigint not null, pos bigint, until bigint, is_json bigint not null,
    app_bytes {bytes}, key_bytes {bytes}, value_bytes {bytes});
create index history_by_key on history (key, height);
create index history_by_place on history (height, pos);
create index history_current on history (seq) where until is null;
create table entries (
    seq {serial} primary key, topic {name}, number bigint not null, value text,
    json {value},
    height bigint, pos bigint, is_json bigint not null, topic_bytes {bytes}, value_bytes {bytes});
create index entries_by_topic on entries (topic, number);
create index entries_by_place on entries (height, pos);
create table names (sender text primary key, name text, name_bytes {bytes}){unordered};
create table leaves (hash {bytes} primary key, key {bytes} not null, value {bytes} not null, seq bigint);
create view changes as select r.seq, b.time, n.name as sender_name, r.app, r.key, r.value, r.json,
    r.height, r.pos, r.until, r.expires_ms, t.sender, t.id, r.app_bytes, r.key_bytes, r.value_bytes
    from history r {who};
create view state as select {STATE_COLUMNS} from changes
    where until is null and (expires_ms is null or expires_ms > (select time_ms from head));
create view appends as select r.seq, b.time, n.name as sender_name, r.topic, r.number, r.value, r.json,
    r.height, r.pos, t.sender, t.id, r.topic_bytes, r.value_bytes
    from entries r {who};
create view activity as select t.seq, b.time, n.name as sender_name, t.app, t.outcome, t.code, t.request,
    t.output, t.height, t.pos, t.sender, t.id, t.request_text, t.output_text, t.app_bytes
    from transactions t left join blocks b on b.height = t.height left join names n on n.sender = t.sender;"
    )
}
