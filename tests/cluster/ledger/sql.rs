//! Tests `quorate sql` on SQLite and on PostgreSQL. `sqlite3` and `psql` read and edit the copies.

mod answers;
mod contents;
mod crashes;
mod edits;
mod guides;
mod limits;
mod random_edits;
mod settings;
mod silence;
mod stops;
mod times;
mod upkeep;

use crate::tools::commands::check;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use support::harness::{Net, until};
use support::needs::lacks;
use support::postgres::Postgres;
use support::process::Process;

const ONE_MEMBER: [&str; 3] = ["-n", "1", "--allow-crash-only"];

/// `None` skips the test.
pub(crate) fn postgres(options: &[&str]) -> Option<Postgres> {
    if lacks(&["sqlite3"]) { None } else { Postgres::start(options) }
}

/// A copy, or the place for one.
pub(crate) struct Db<'a> {
    net: &'a Net<'a>,
    /// The value of `--db`.
    pub(crate) url: String,
    /// PostgreSQL's directory and the database's name.
    server: Option<(PathBuf, String)>,
    psql: PathBuf,
}

impl<'a> Db<'a> {
    /// An empty place in each database.
    pub(crate) fn both(net: &'a Net<'a>, postgres: &Postgres, name: &str) -> [Self; 2] {
        [Self::file(net, name), Self::database(net, postgres, name, "")]
    }

    fn file(net: &'a Net<'a>, name: &str) -> Self {
        let url = net.place.path(&format!("{name}.sqlite")).display().to_string();
        Self { net, url, server: None, psql: PathBuf::new() }
    }

    fn database(net: &'a Net<'a>, postgres: &Postgres, name: &str, options: &str) -> Self {
        let (server, psql) =
            (Some((postgres.dir.path().to_owned(), name.to_owned())), postgres.psql("", "", ""));
        Self { net, url: postgres.create(name, options), server, psql: psql.get_program().into() }
    }

    pub(crate) fn is_file(&self) -> bool {
        self.server.is_none()
    }

    /// Runs `sql` with the database's own tool. Returns a line for each row, with `|` between its values.
    pub(crate) fn sql(&self, sql: &str) -> String {
        let mut command = Command::new(if self.is_file() { "sqlite3".into() } else { self.psql.clone() });
        match &self.server {
            Some((dir, name)) => command
                .args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-U", "app", "-d", name, "-c", sql, "-h"])
                .arg(dir)
                .env("PGOPTIONS", "-c search_path=quorate"),
            None => command.args(["-bail", "-cmd", ".timeout 60000", &self.url, sql]),
        };
        let output = command.output().unwrap();
        assert!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    fn number(&self, what: &str) -> u64 {
        self.sql(&format!("select {what}")).parse().unwrap()
    }

    /// All that must not depend on how the copy came about. Gateways differ in their certificates.
    fn dump(&self) -> Vec<String> {
        let tables =
            ["history", "entries", "transactions", "names", "leaves"].map(|table| format!("* from {table}"));
        let others = ["height, time_ms, header from blocks", "ledger, height, time_ms, base from head"]
            .map(String::from);
        let dump = |what: &String| match self.is_file() {
            true => {
                let query = format!("select {what} order by 1");
                let output = Command::new("sqlite3").args(["-quote", &self.url, &query]).output().unwrap();
                assert!(output.status.success(), "{output:?}");
                String::from_utf8(output.stdout).unwrap()
            }
            false => self.sql(&format!("select {what} order by 1")),
        };
        tables.iter().chain(&others).map(dump).collect()
    }

    fn arguments<'t>(&'t self, rest: &[&'t str]) -> Vec<&'t str> {
        [&["sql", rest[0], "--db", &self.url], &rest[1..]].concat()
    }

    /// Runs a subcommand of `quorate sql`, whose document must fit its schema.
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let document = self.net.json(&self.arguments(arguments));
        check(self.net.place, &document);
        document
    }

    fn fail(&self, arguments: &[&str], exit: i32) -> String {
        self.net.fail(&[&["--timeout", "60s"], &self.arguments(arguments)[..]].concat(), exit).to_string()
    }

    fn rows(&self, query: &str) -> Vec<Value> {
        self.json(&["query", query])["rows"].as_array().unwrap().clone()
    }

    /// Returns the height.
    fn catch_up(&self) -> u64 {
        self.json(&["query", "select 1"])["height"].as_u64().unwrap()
    }

    fn follow(&self, options: &[&str]) -> Follower {
        let log = tempfile::NamedTempFile::new_in(self.net.place.dir.path()).unwrap();
        let mut command =
            self.net.command(&self.arguments(&[&["follow", "--timeout", "60s"], options].concat()));
        command.stdout(log.as_file().try_clone().unwrap()).stderr(log.as_file().try_clone().unwrap());
        Follower { process: Process(command.spawn().unwrap()), log }
    }
}

/// A running `sql follow`, which is killed when this value is dropped.
struct Follower {
    process: Process,
    log: tempfile::NamedTempFile,
}

impl Follower {
    fn said(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap()
    }

    #[track_caller]
    fn says(mut self, text: &str) -> Self {
        until(text, || {
            let ended = self.process.0.try_wait().unwrap();
            self.said().contains(text) || ended.is_some_and(|_| panic!("not {text:?}: {}", self.said()))
        });
        self
    }

    /// Waits for its end with the code `exit`, and returns all that it has said.
    #[track_caller]
    fn ends(mut self, exit: i32) -> String {
        until("the follower ends", || self.process.0.try_wait().unwrap().is_some());
        assert_eq!(self.process.0.wait().unwrap().code(), Some(exit), "{}", self.said());
        self.said()
    }

    fn stop(self) {
        support::harness::signal(&self.process.0, "-TERM");
        self.ends(0);
    }
}

/// The same numbers in every run.
pub(super) struct Draws(pub(super) u64);

impl Draws {
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.0 += 1;
        u64::from_be_bytes(*quorate_crypto::sha256(&self.0.to_be_bytes()).0.first_chunk().unwrap()) % end
    }
}

/// Reads bytes from a document, where they are text or `{"hex": ...}`.
pub(super) fn bytes_in(value: &Value) -> Option<Vec<u8>> {
    value.as_str().map(Into::into).or_else(|| Some(hex::decode(value["hex"].as_str()?).unwrap()))
}

/// Reads a column of a row from itself or from its twin.
pub(super) fn column(row: &Value, name: &str) -> Vec<u8> {
    bytes_in(&row[name]).or_else(|| bytes_in(&row[format!("{name}_bytes")])).unwrap()
}
