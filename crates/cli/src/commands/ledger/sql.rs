//! `quorate sql`: asks SQL of a verified copy of the ledger.

mod check;
mod failures;
mod follow;
mod health;
mod query;
mod start;

use crate::context::{Context, state_dir};
use crate::failure::{Failure, Result};
use crate::runtime::online;
use crate::schema::Schema;
use clap::{Args, Subcommand};
use failures::{despite_silence, failure};
use quorate_client::TrustRoot;
use quorate_sql::{LedgerCopy, Location};
use quorate_types::{LedgerId, Seq};
use serde_json::Value;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum Sql {
    /// Bring the copy up to date, and ask it
    #[command(after_help = "Examples:\n  \
        quorate sql query \"select key, value from state where json->>'status' = 'damaged'\"\n  \
        quorate sql query \"select time, key from changes where sender_name = 'port' and time >= current_date\"\n  \
        quorate sql query --at friday -o csv 'select key, value from state'\n\n\
        Views, each also with time, sender_name, sender, height, pos and seq:\n  \
        state(app, key, value, json): the present value of each key\n  \
        changes(app, key, value, json, until): each value that was set, and each deletion\n  \
        appends(topic, number, value, json): the entries of topics\n  \
        activity(app, outcome, request, output): the transactions, also those that give a key a lifetime\n\n\
        A field of a JSON value is json->>'NAME'. In PostgreSQL that is always text, so cast a number. Times are in UTC.")]
    Query(query::Query),
    /// Keep the copy current, until you stop this command
    Follow(follow::Follow),
    /// Prove that the copy holds what the members signed
    Check(check::Check),
    /// Print the receipt of a row's transaction, without asking any replica
    #[command(after_help = "Example:\n  quorate sql receipt 812.3 | quorate receipt verify -")]
    Receipt {
        /// The row's height and pos, such as 812.3
        #[arg(value_name = "HEIGHT.POS", value_parser = place)]
        place: (u64, u32),
        #[command(flatten)]
        db: Db,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Db {
    /// The copy: a file of SQLite, or postgres://USER@HOST/DATABASE
    ///
    /// The default is a private file for each ledger, in ~/.local/state/quorate/sql. For PostgreSQL, the
    /// settings of psql apply, such as PGPASSWORD and ~/.pgpass. For a server on another machine, add
    /// ?sslrootcert=FILE.
    #[arg(long, env = "QUORATE_DB", hide_env_values = true, value_name = "FILE|URL")]
    db: Option<PathBuf>,
}

impl Db {
    fn location(&self, ledger: LedgerId) -> Result<Location> {
        let path = match &self.db {
            Some(path) => path.clone(),
            None => {
                let dir = state_dir().map(|dir| dir.join("sql")).ok_or_else(|| {
                    Failure::input(
                        "there is no directory for the copy",
                        "neither XDG_STATE_HOME nor HOME is set",
                    )
                    .fix("name a file: --db FILE")
                })?;
                let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir);
                made.map_err(|error| Failure::io(&dir, &error))?;
                dir.join(format!("{ledger}.sqlite"))
            }
        };
        parsed(path)
    }
}

fn parsed(db: PathBuf) -> Result<Location> {
    Location::parse(db).map_err(|error| {
        Failure::input("--db cannot be used", error.to_string())
            .fix("name a database as psql does: --db postgres://USER@HOST/DATABASE, with the password in PGPASSWORD")
            .fix("or name a file with its directory: --db ./FILE")
    })
}

fn place(text: &str) -> Result<(u64, u32), &'static str> {
    let parsed = text.split_once('.').and_then(|(height, pos)| height.parse().ok().zip(pos.parse().ok()));
    parsed.ok_or("it must be the columns height and pos with a dot between them, such as 812.3")
}

/// The genesis. Only if the user has named no more than its hash, a gateway must supply it.
fn trust(context: &Context) -> Result<TrustRoot> {
    let (_, genesis) = (context.ledger()?, context.trust());
    genesis.or_else(|_| online(async { Ok(TrustRoot::clone(&context.client(None).await?.trust())) }))
}

pub(super) fn run(context: &Context, command: Sql) -> Result {
    match command {
        Sql::Query(asked) => query::run(context, &asked),
        Sql::Follow(asked) => follow::run(context, &asked),
        Sql::Check(asked) => check::run(context, &asked),
        Sql::Receipt { place: (height, pos), db } => {
            let trust = trust(context)?;
            let location = db.location(trust.ledger())?;
            let read =
                || LedgerCopy::reader(&location, trust.ledger())?.receipt(&trust, Seq::new(height), pos);
            let receipt = despite_silence(context.output, read).map_err(|error| failure(&location, error))?;
            context
                .output
                .bytes_of(&Value::Null, (receipt.to_json().trim_end().to_owned() + "\n").as_bytes());
            Ok(())
        }
    }
}

pub(super) const DOCUMENTS: &[Schema] =
    &[follow::SQL_FOLLOW.schema(), check::SQL_CHECK.schema(), query::SQL_QUERY.schema()];
