//! After any edit, `check` fails, or the copy answers as before, also after further blocks. Edits, checks and queries
//! run in this process.

use super::edits::columns;
use super::{Db, Draws, ONE_MEMBER, postgres};
use crate::ledger::contracts::{connect, deploy_counter};
use ::postgres::NoTls;
use quorate_client::{Client, Operation, Operations, TrustRoot, VerifiedBlock};
use quorate_sql::{At, Block, Error, Follower, LedgerCopy, Location};
use quorate_types::Seq;
use std::sync::Arc;
use support::harness::{Place, same_in_all, until};
use support::pages::blocks_in;
use support::postgres::url;

/// Each paragraph is one edit. Its first line calls it harmless, or has words of the complaint.
const SQLITE_EDITS: &str = include_str!("random_edits/sqlite.sql");
const POSTGRES_EDITS: &str = include_str!("random_edits/postgres.sql");
const MANUAL: [&str; 2] =
    [include_str!("../../../../docs/develop/sql.md"), include_str!("../../../../docs/reference/sql.md")];

/// What `check` proves of every copy.
const PROVEN: [&str; 4] = [
    "select app, key, key_bytes, value, value_bytes, json->>'kg', expires_ms from state",
    "select row_number() over (order by seq), time, sender_name, id, height, pos, key, key_bytes, value, json,
        expires_ms, case when expires_ms is null then until end from changes where app = 'kv' and pos is not null",
    "select time, sender_name, id, topic, number, value, json from appends where pos is not null",
    "select * from activity",
];
/// The rows that have what the manual lists as unproven. A replay leaves only the first query.
const UNPROVEN: [&str; 3] = [
    "select confirmed_ms from head",
    "select * from history where app is distinct from 'kv' or pos is null or expires_ms is not null",
    "select * from entries where pos is null",
];

/// Each table with its key. Most edits go to `history`.
const TABLES: [(&str, &str); 7] = [
    ("history", "seq"),
    ("entries", "seq"),
    ("transactions", "seq"),
    ("blocks", "height"),
    ("names", "sender"),
    ("leaves", "hash"),
    ("head", "layout"),
];

/// Writes, overwrites, deletes, and lets keys expire. Returns the last block.
async fn write_round(client: &Client, round: u32) -> u64 {
    let record = format!(r#"{{"to":"port {round}","status":"damaged","kg":{round}.5}}"#);
    let put = |key: &[u8]| Operation::Put { key: key.to_vec(), value: record.clone().into_bytes() };
    let delete = |key: &[u8]| Operation::Delete { key: key.to_vec() };
    let expire = |key: &[u8], lasts_ms| Operation::Expire { key: key.to_vec(), lasts_ms };
    let append =
        |topic: &[u8]| Operation::Append { topic: topic.to_vec(), entry: record.clone().into_bytes() };
    for operations in [
        vec![
            put(b"shipment/0072"),
            put(format!("shipment/{round}").as_bytes()),
            append(b"log"),
            append(b"audit"),
        ],
        vec![put(b"brief"), expire(b"brief", 1), put(b"long"), put(b"\xff")],
        vec![put(b"never"), delete(b"never"), delete(b"gone"), expire(b"long", 86_400_000)],
        vec![expire(b"\xff", 1), put(b"\xff"), put(b"gone"), put(b"shipment/0072")],
    ] {
        client.execute(&Operations(operations)).await.unwrap().committed().unwrap();
    }
    for request in ["a", "d", "r", "{}"] {
        let _ = client.contract("count").call(request).await.unwrap();
    }
    client.current_height().await.unwrap()
}

/// The blocks from the first to a certified one at or after `last`.
async fn blocks_to(client: &Client, last: u64) -> Vec<Block> {
    let (mut stream, mut blocks) = (client.blocks(1), Vec::new());
    loop {
        let VerifiedBlock { header, certificate, transactions, .. } = stream.next().await.unwrap();
        let is_last = header.height.get() >= last && certificate.is_some();
        blocks.push(Block {
            header,
            certificate: certificate.map(|(certificate, _)| certificate),
            transactions,
        });
        if is_last {
            return blocks;
        }
    }
}

#[derive(Debug, PartialEq)]
struct Answers {
    proven: Vec<Vec<String>>,
    unproven: Vec<Vec<String>>,
    manual: Vec<Vec<String>>,
}

/// Edits copies of one copy.
struct Bench<'a> {
    original: &'a Db<'a>,
    /// Whether the copy begins with block 1, so that `check` can replay it.
    is_whole: bool,
    trust: Arc<TrustRoot>,
    blocks: &'a [Block],
    /// A block between the copy's first and last.
    past: u64,
    /// The place of the edited copy.
    url: String,
}

impl Bench<'_> {
    fn location(&self) -> Location {
        Location::parse(self.url.clone().into()).unwrap()
    }

    fn reader(&self) -> Result<LedgerCopy, Error> {
        LedgerCopy::reader(&self.location(), self.trust.ledger())
    }

    /// Makes a new copy, and edits it. A superuser does that in PostgreSQL.
    fn edit(&self, edit: &str) -> Result<(), Box<dyn std::error::Error>> {
        let Some((dir, name)) = &self.original.server else {
            std::fs::copy(format!("{}.whole", self.original.url), &self.url).unwrap();
            let connection = rusqlite::Connection::open(&self.url).unwrap();
            return Ok(connection.execute_batch(&format!("pragma synchronous = off; {edit}"))?);
        };
        let admin =
            |database: &str| ::postgres::Client::connect(&url(dir, "admin", database), NoTls).unwrap();
        let mut server = admin("postgres");
        server.batch_execute("drop database if exists edited with (force)").unwrap();
        server
            .batch_execute(&format!("create database edited owner app template {name} strategy file_copy"))
            .unwrap();
        Ok(admin("edited").batch_execute(&format!("set search_path = quorate, public; {edit}"))?)
    }

    fn check(&self) -> Result<(), Error> {
        self.reader()?.check(&self.trust, &mut |_, _, _| {}).map(drop)
    }

    /// The sorted rows.
    fn ask(&self, query: &str, at: Option<At>) -> Result<Vec<String>, Error> {
        let mut rows: Vec<String> = Vec::new();
        let question = quorate_sql::Question { sql: query, at, is_current: true, from_checkpoint: true };
        self.reader()?
            .query(question, &mut |_, _, page| rows.extend(page.rows.iter().map(|row| format!("{row:?}"))))?;
        rows.sort();
        Ok(rows)
    }

    fn answers(&self) -> Answers {
        let ask = |query: &&str| match self.ask(query, None) {
            Err(error @ Error::NoLifetimes) => vec![error.to_string()],
            answer => answer.unwrap(),
        };
        let all = |queries: &[&str]| Vec::from_iter(queries.iter().map(ask));
        let mut manual = all(&["select * from changes", "select * from appends"]);
        manual.push(self.ask("select * from state", Some(At::Block(Seq::new(self.past)))).unwrap());
        // Some queries are for the other database.
        for query in MANUAL.iter().flat_map(|page| blocks_in(page, "sql")) {
            let answer = self.ask(&query.replace("812", &self.past.to_string()), None);
            manual.push(answer.unwrap_or_else(|error| vec![error.to_string()]));
        }
        let unproven = if self.is_whole { all(&UNPROVEN[..1]) } else { all(&UNPROVEN) };
        Answers { proven: all(&PROVEN), unproven, manual }
    }

    /// The answers now, and after further blocks.
    fn both_answers(&self) -> [Answers; 2] {
        let now = self.answers();
        let writer = LedgerCopy::writer(&self.location(), self.trust.ledger()).unwrap();
        let mut follower = Follower::resume(writer, &self.trust, &mut |_, _| {}).unwrap();
        let height = follower.height();
        for block in self.blocks.iter().filter(|block| block.header.height > height) {
            follower.add(block.clone(), &self.trust).unwrap();
        }
        follower.commit(&self.trust).unwrap();
        assert!(follower.committed() > height);
        drop(follower);
        [now, self.answers()]
    }

    /// Returns the complaint of `check`. If it has none, the answers must be the `expected` ones.
    fn judge(&self, edit: &str, expected: &[Answers; 2]) -> Option<Error> {
        let complaint = self.check().err();
        if complaint.is_none() {
            let found = self.both_answers();
            let is_excused = found[0].unproven != expected[0].unproven;
            for (found, expected) in found.iter().zip(expected) {
                assert_eq!(found.proven, expected.proven, "{}: {edit}", self.original.url);
                if !is_excused {
                    assert_eq!(found, expected, "{}: {edit}", self.original.url);
                }
            }
        }
        complaint
    }

    /// Each edit of the schema, with words of the complaint unless it is harmless.
    fn schema_edits(&self) -> Vec<(Option<&'static str>, &'static str)> {
        let all = if self.original.is_file() { SQLITE_EDITS } else { POSTGRES_EDITS };
        let edits = all.split("\n\n").map(|paragraph| paragraph.split_once('\n').unwrap());
        edits.map(|(verdict, edit)| (verdict.strip_prefix("-- found: "), edit.trim())).collect()
    }

    fn try_schema_edits(&self, expected: &[Answers; 2]) {
        for (words, edit) in self.schema_edits() {
            self.edit(edit).unwrap_or_else(|error| panic!("{edit}: {error:?}"));
            match (words, self.judge(edit, expected)) {
                (None, None) => {}
                (Some(words), Some(error @ Error::Wrong { .. })) if error.to_string().contains(words) => {}
                (_, complaint) => panic!("{edit}: expected {words:?}, and check says {complaint:?}"),
            }
        }
    }

    /// The owner can turn a copy into one of layout 1, but only as a whole, and only `activity` changes.
    fn try_first_layout(&self, expected: &[Answers; 2]) {
        let claim = "update head set layout = 1";
        let blank = "update transactions set request_text = null, request_is_json = 0 where app = 'kv'";
        for half in [claim, blank] {
            self.edit(half).unwrap();
            assert!(matches!(self.check(), Err(Error::Wrong { .. })), "{half}");
        }
        self.edit(&format!("{claim}; {blank}")).unwrap();
        self.check().unwrap();
        for (found, expected) in self.both_answers().iter().zip(expected) {
            assert_eq!(found.proven[..3], expected.proven[..3]);
            assert_ne!(found.proven[3], expected.proven[3]);
        }
        self.check().unwrap();
    }

    fn try_random_edits(&self, expected: &[Answers; 2], count: u32, draws: &mut Draws) {
        let (tables, schema_edits) =
            (TABLES.map(|table| Table::of(self.original, table)), self.schema_edits());
        let (mut done, mut passed) = (0, 0);
        while done < count {
            let one = |draws: &mut Draws| match draws.below(10) {
                0 | 1 => pick(&schema_edits, draws).1.to_owned(),
                2..=5 => pick(&tables, draws).edit(draws),
                _ => tables[0].edit(draws),
            };
            let edit =
                if draws.below(4) == 0 { format!("{}; {}", one(draws), one(draws)) } else { one(draws) };
            // The database refuses some edits, such as a second row with the same key.
            if self.edit(&edit).is_ok() {
                done += 1;
                passed += u32::from(self.judge(&edit, expected).is_none());
            }
        }
        println!("{}: {passed} of {count} edited copies pass", self.original.url);
        assert!(passed < count);
    }
}

fn pick<'t, T>(all: &'t [T], draws: &mut Draws) -> &'t T {
    &all[usize::try_from(draws.below(all.len() as u64)).unwrap()]
}

struct Table {
    name: &'static str,
    key: &'static str,
    /// The names and types of those that a follower writes.
    columns: Vec<(String, String)>,
    rows: u64,
}

impl Table {
    fn of(db: &Db<'_>, (name, key): (&'static str, &'static str)) -> Self {
        Self { name, key, columns: columns(db, name), rows: db.number(&format!("count(*) from {name}")) }
    }

    /// Where it can, an edit keeps `seq` without gaps, as a forger would.
    fn edit(&self, draws: &mut Draws) -> String {
        let Self { name, key, columns, rows } = self;
        let (seq, other, (column, kind)) =
            (draws.below(*rows) + 1, draws.below(*rows) + 1, pick(columns, draws));
        let of = |column: &str, number: u64| {
            format!("(select {column} from {name} order by {key} limit 1 offset {})", number - 1)
        };
        let set =
            |value: &str| format!("update {name} set {column} = {value} where {key} = {}", of(key, seq));
        // Keys must stay unique while they change.
        let renumber = |new: &str| {
            let leaves =
                if *name == "history" { format!("; update leaves set seq = {new}") } else { String::new() };
            format!("update {name} set seq = -({new}); update {name} set seq = -seq{leaves}")
        };
        match (draws.below(9), *key == "seq") {
            (0, true) => format!(
                "delete from {name} where seq = {seq}; {}",
                renumber(&format!("case when seq > {seq} then seq - 1 else seq end"))
            ),
            (1, true) => {
                renumber(&format!("case seq when {seq} then {other} when {other} then {seq} else seq end"))
            }
            (2, true) => {
                let others =
                    Vec::from_iter(columns.iter().map(|(name, _)| name.as_str()).filter(|name| name != key));
                let others = others.join(", ");
                format!(
                    "{}; insert into {name} (seq, {others}) select seq + 1, {others} from {name} where seq = {seq}",
                    renumber(&format!("case when seq > {seq} then seq + 1 else seq end"))
                )
            }
            (0, false) => format!("delete from {name} where {key} = {}", of(key, seq)),
            (3, _) => set("null"),
            (4 | 5, _) => set(&of(column, other)),
            (way, _) => match kind.as_str() {
                "text" => set(r#"'{"status":"fine"}'"#),
                "blob" | "bytea" => set(&format!("substr({column}, 2)")),
                _ => set(&format!("coalesce({column} {} 1, {other})", if way < 7 { '-' } else { '+' })),
            },
        }
    }
}

/// Makes `count` random edits to a whole copy and to one that begins late, in each database.
fn try_edits(count: u32) {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&[&ONE_MEMBER[..], &["--checkpoint-every", "16"]].concat());
    deploy_counter(&net);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(connect(&net, "client"));
    let write = |round| runtime.block_on(write_round(&client, round));
    write(1);
    let past = write(2);
    until("a checkpoint is stable", || same_in_all(&net, "stable").is_some_and(|stable| stable > 0));
    let (whole, late) = (Db::both(&net, &postgres, "whole"), Db::both(&net, &postgres, "late"));
    late.iter().for_each(|db| db.follow(&["--from-checkpoint"]).says("current at block").stop());
    write(3);
    for db in whole.iter().chain(&late) {
        db.catch_up();
    }
    let blocks = runtime.block_on(blocks_to(&client, write(4)));

    let draws = &mut Draws(0);
    for (original, is_whole) in whole.iter().map(|db| (db, true)).chain(late.iter().map(|db| (db, false))) {
        let base = original.number("base from head");
        assert_eq!(base == 0, is_whole);
        let url = if original.is_file() {
            original.sql(&format!("vacuum into '{}.whole'", original.url));
            format!("{}.edited", original.url)
        } else {
            url(postgres.dir.path(), "app", "edited")
        };
        let bench =
            Bench { original, is_whole, trust: client.trust(), blocks: &blocks, past: past.max(base), url };
        bench.edit("").unwrap();
        bench.check().unwrap();
        let expected = bench.both_answers();
        bench.check().unwrap();
        assert!(
            expected[0]
                .proven
                .iter()
                .zip(&expected[1].proven)
                .all(|(now, later)| !now.is_empty() && now != later)
        );
        if !is_whole {
            bench.try_schema_edits(&expected);
            bench.try_first_layout(&expected);
        }
        bench.try_random_edits(&expected, count, draws);
    }
}

#[test]
fn an_edit_is_found_or_changes_no_answer() {
    try_edits(8);
}

#[test]
#[ignore = "takes minutes: `.ci/full sql` runs it"]
fn five_hundred_edits_are_found_or_change_no_answer() {
    try_edits(500);
}
