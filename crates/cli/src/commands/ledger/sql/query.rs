//! `quorate sql query`: brings the copy up to date, and prints its answer.

use super::failures::{Silences, Stop, despite_silence, failure};
use super::start::{Source, Start};
use super::{Db, parsed};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::moment;
use crate::output::time;
use crate::pages::Listing;
use crate::progress::Steps;
use crate::runtime;
use crate::schema::{ListDocument, Time};
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::Moment;
use quorate_sql::{At, Cell, Error, Head, LedgerCopy, Location, Page, Question};
use quorate_types::{ErrorCode, LedgerId, Seq};
use serde::Serialize;
use std::cell::OnceCell;
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::time::{Duration, Instant};
use utoipa::ToSchema;

/// How long a follower may take for its next commit, unless the user gives `--timeout`. At its start it
/// reads the whole state.
const FOLLOWER_PATIENCE: Duration = Duration::from_secs(120);
/// How often a query catches up while other writers get there first. That happens where there is no lock.
const RACES: usize = 5;
const LOOK_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Clone, Debug, Args)]
pub(crate) struct Query {
    /// One SELECT, or - to read it from stdin
    #[arg(value_name = "SQL")]
    sql: String,
    #[command(flatten)]
    db: Db,
    /// Let the view `state` show a past block or time: 812, 2027-01-15, friday, '2h ago'
    ///
    /// A day means its end, and a weekday the last one before today. Days and times are in UTC, unless they have an offset, as in
    /// 2027-01-15T18:00+01:00.
    #[arg(long, value_name = "BLOCK|TIME", value_parser = moment::parse)]
    at: Option<Moment>,
    /// Ask the copy as it is, without any gateway
    #[arg(long)]
    offline: bool,
    /// Accept a copy that begins with a checkpoint, and answers without the earlier history
    ///
    /// A new copy then begins with the last checkpoint if the gateways have removed block 1.
    #[arg(long)]
    from_checkpoint: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Answered {
    columns: Vec<String>,
    height: u64,
    block_time: Time,
    /// The block with whose state the copy begins; 0 if it has the whole history.
    base: u64,
    /// The block that the view `state` shows.
    state_height: u64,
    current: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Row(BTreeMap<String, CellDocument>);

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum CellDocument {
    Bytes(Bytes),
    Int(i64),
    Number(f64),
    Bool(bool),
    Null,
}

pub(super) const SQL_QUERY: ListDocument<Answered, Row, ()> = ListDocument::new("sql.query", "rows");

pub(super) fn run(context: &Context, asked: &Query) -> Result {
    let output = context.output;
    let sql = if asked.sql == "-" { crate::values::read_text(Path::new("-"))? } else { asked.sql.clone() };
    let (ledger, location) = match &asked.db.db {
        _ if !asked.offline => catch_up(context, asked).map(|(ledger, location)| (Some(ledger), location))?,
        // Whoever may only read a database need not know its ledger.
        Some(db) if context.global.genesis.is_none() => (None, parsed(db.clone())?),
        _ => context.ledger().and_then(|ledger| Ok((Some(ledger), asked.db.location(ledger)?)))?,
    };
    let question = Question {
        sql: &sql,
        at: asked.at.map(|moment| match moment {
            Moment::Block(height) => At::Block(quorate_types::Seq::new(height)),
            Moment::Time(time) => At::Time(time),
        }),
        is_current: !asked.offline,
        from_checkpoint: asked.from_checkpoint,
    };
    let (names, headings, mut list) = (OnceCell::new(), OnceCell::new(), None);
    let mut print = |head: &Head, shown: Seq, page: Page<'_>| {
        let names: &Vec<String> = names.get_or_init(|| distinct(page.columns));
        let list = list.get_or_insert_with(|| {
            if asked.offline {
                output.note(format!("the copy ends at block {}, of {}", head.height, time(head.time.0)));
            }
            if let Some(Moment::Time(at)) = asked.at {
                output.note(format!("state shows {}, after block {shown}", time(at.0)));
            }
            let head = Answered {
                columns: names.clone(),
                height: head.height.get(),
                block_time: Time::of(head.time.0),
                base: head.base.get(),
                state_height: shown.get(),
                current: !asked.offline,
            };
            let headings: &Vec<&str> = headings.get_or_init(|| names.iter().map(String::as_str).collect());
            Listing::new(output, &SQL_QUERY, &head, headings)
        });
        let document = |row: &Vec<Cell>| Row(names.iter().cloned().zip(row.iter().map(in_json)).collect());
        list.page(page.rows, document, |row| row.iter().map(in_text).collect());
    };
    let answered = despite_silence(output, || {
        match LedgerCopy::reader(&location, ledger)?.query(question, &mut print) {
            // Another session would print the first rows again.
            Err(Error::Silent(why)) if names.get().is_some() => Err(Error::Away(why)),
            done => done,
        }
    });
    answered.map_err(|error| failure(&location, error))?;
    list.into_iter().for_each(|list| list.end(&()));
    Ok(())
}

/// Returns once the copy has all that was committed before this call.
fn catch_up(context: &Context, asked: &Query) -> Result<(LedgerId, Location)> {
    let start = if asked.from_checkpoint { Start::Earliest } else { Start::Genesis };
    let or_offline = |failure: Failure| match failure.code {
        ErrorCode::Unreachable
        | ErrorCode::NoQuorum
        | ErrorCode::Busy
        | ErrorCode::NotReady
        | ErrorCode::NoEndpoint
        | ErrorCode::MayNotRead => failure.with_default_fix().fix("or ask the copy as it is: --offline"),
        _ => failure,
    };
    let runtime = runtime::new(0)?;
    let done = runtime.block_on(context.client(None)).and_then(|client| {
        let ledger = client.trust().ledger();
        let location = asked.db.location(ledger)?;
        let patience =
            if context.global.has_timeout_option { context.global.timeout } else { FOLLOWER_PATIENCE };
        let source = Source { runtime: &runtime, client: &client, output: context.output };
        let (mut races, mut silences) = (1, Silences::default());
        let reached = loop {
            match reach(&source, &location, start, patience) {
                Err(Stop::Copy(Error::Overtaken)) if races < RACES => races += 1,
                Err(Stop::Copy(error)) if silences.allow(context.output, &error) => {}
                done => break done,
            }
        };
        match reached {
            Ok(()) => Ok((ledger, location)),
            Err(stop) => Err(runtime.block_on(stop.explained(&client, &location))),
        }
    });
    runtime.shutdown_background();
    done.map_err(or_offline)
}

fn reach(source: &Source<'_>, location: &Location, start: Start, patience: Duration) -> Result<(), Stop> {
    let Source { runtime, client, output } = *source;
    let mut copy = LedgerCopy::writer(location, client.trust().ledger())?;
    let (asked_ms, wanted) =
        (quorate_system::wall_ms(), Seq::new(runtime.block_on(client.current_height())?));
    let mut steps = Steps::new(output);
    let (mut seen, mut since) = (None, Instant::now());
    loop {
        let height = copy.head()?.map(|head| head.height);
        if height >= Some(wanted) {
            return Ok(());
        } else if copy.try_lock(0, quorate_system::wall_ms())? {
            break;
        } else if height != seen {
            (seen, since) = (height, Instant::now());
        } else if since.elapsed() > patience {
            let at = height.unwrap_or(Seq::ZERO);
            return Err(Error::Away(format!(
                "its follower stays at block {at}, and the ledger is at {wanted}"
            ))
            .into());
        }
        steps.at("waiting", "blocks", height.unwrap_or(Seq::ZERO).get(), wanted.get());
        std::thread::sleep(LOOK_INTERVAL);
    }
    drop(steps);
    let lacks_lock = copy.lacks_lock();
    let (mut follower, mut steps) = (source.follower(copy, start)?, Steps::new(output));
    let (first, mut blocks) = (follower.height(), source.blocks(&follower));
    while follower.committed() < wanted {
        let block = blocks.blocking_recv().expect("the task ends only with its receiver");
        if block.is_err() {
            follower.commit(&client.trust())?;
        }
        follower.add(block?, &client.trust())?;
        if follower.height() >= wanted {
            follower.commit(&client.trust())?;
        }
        steps.at("copying", "blocks", follower.height().get() - first.get(), wanted.get() - first.get());
    }
    // The next query would take the confirmation for that of a follower, and wait.
    if lacks_lock { Ok(()) } else { Ok(follower.confirm(asked_ms)?) }
}

/// A JSON object would lose one of two columns with the same name.
fn distinct(columns: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    let free = |name: &String| {
        let numbered = (2..).map(|number| format!("{name}:{number}"));
        std::iter::once(name.clone())
            .chain(numbered)
            .find(|name| taken.insert(name.clone()))
            .unwrap_or_default()
    };
    columns.iter().map(free).collect()
}

fn in_text(cell: &Cell) -> String {
    match cell {
        Cell::Int(number) => number.to_string(),
        Cell::Text(text) | Cell::Number(text) => text.clone(),
        Cell::Bytes(bytes) => format!("0x{}", hex::encode(bytes)),
        Cell::Bool(truth) => truth.to_string(),
        _ => String::new(),
    }
}

fn in_json(cell: &Cell) -> CellDocument {
    let as_text = |text: &String| CellDocument::Bytes(Bytes::Text(text.clone()));
    match cell {
        Cell::Int(number) => CellDocument::Int(*number),
        Cell::Text(text) => as_text(text),
        // A number that would lose digits stays text.
        Cell::Number(text) => {
            let digits = |text: &str| {
                let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
                mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
            };
            let is_exact =
                |number: &f64| number.is_finite() && digits(&format!("{number:e}")) == digits(text);
            text.parse().ok().filter(is_exact).map_or_else(|| as_text(text), CellDocument::Number)
        }
        Cell::Bytes(bytes) => CellDocument::Bytes(Bytes::Hex { hex: hex::encode(bytes) }),
        Cell::Bool(truth) => CellDocument::Bool(*truth),
        _ => CellDocument::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_loses_neither_digits_nor_columns() {
        let number = |text: &str| json!(in_json(&Cell::Number(text.to_owned())));
        assert_eq!(
            [number("2.5000"), number("-0.1"), number("1e21")],
            [json!(2.5), json!(-0.1), json!(1e21)]
        );
        for text in ["18446744073709551615", "0.33333333333333333333", "NaN", "inf"] {
            assert_eq!(number(text), json!(text));
        }
        assert!(json!(in_json(&Cell::Null)).is_null());
        assert_eq!(distinct(&["a", "a", "a:2"].map(String::from)), ["a", "a:2", "a:2:2"]);
    }
}
