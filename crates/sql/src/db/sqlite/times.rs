//! Lets a query compare times as instants, as PostgreSQL does.
//!
//! To SQLite, the column `time` is text, and the file can have no collation that other programs lack. So each use of
//! `time` in a query gets ours, which SQLite carries through functions, subqueries and new names. A constant that is
//! compared with the column itself is written in the column's form instead, so the index still serves. What is no
//! time fails the query.

use super::comparisons::{Comparison, comparisons, levels};
use crate::error::{Error, Result};
use crate::tokens::{Definition, has_any, places, words};
use jiff::SignedDuration;
use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::types::Value;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

const FORM: &[u8] = b"0000-00-00 00:00:00.000";
const FIRST_DAY: &str = "0000-01-01";
const SECOND_BYTES: usize = 19;
const COLLATE: &str = " collate instant ";
/// These give null for a time that they cannot read.
const READERS: [&str; 5] = ["date", "datetime", "julianday", "strftime", "unixepoch"];

/// The collation of a connection. It cannot fail, so it keeps the first text that was compared with a time, and is none.
pub(super) struct Instants(Arc<OnceLock<String>>);

impl Instants {
    pub(super) fn register(connection: &Connection) -> Result<Self> {
        let unread = Arc::new(OnceLock::<String>::new());
        let noted = Arc::clone(&unread);
        connection.create_collation("instant", move |one: &str, other: &str| {
            if one.len() == other.len() && is_in_form(one) && is_in_form(other) {
                return one.cmp(other);
            }
            let (time, text) = match (in_form(one), in_form(other)) {
                (Some(one), Some(other)) => return one.cmp(&other),
                (Some(_), None) => (one, other),
                (None, _) => (other, one),
            };
            // The collation also reaches what is computed from a time, such as its hour.
            if time.len() == FORM.len() && is_in_form(time) {
                noted.get_or_init(|| text.chars().take(60).collect());
            }
            one.cmp(other)
        })?;
        Ok(Self(unread))
    }

    /// Fails if the rows so far may be the wrong ones.
    pub(super) fn check(&self) -> Result {
        self.0.get().map_or(Ok(()), |text| Err(no_time(&format!("{text:?}"))))
    }
}

fn no_time(what: &str) -> Error {
    Error::Time(format!("it compares a time with {what}, which is no date or time of ISO 8601"))
}

/// Whether `text` is a beginning of [`FORM`] that ends with a whole field.
fn is_in_form(text: &str) -> bool {
    let fits = |(byte, form): (u8, &u8)| if *form == b'0' { byte.is_ascii_digit() } else { byte == *form };
    (1..=FORM.len()).contains(&text.len())
        && text.bytes().zip(FORM).all(fits)
        && (text.len() > SECOND_BYTES || FORM[text.len()] != b'0')
}

/// The instant with which `text` begins, written like the column, with more digits if it needs them. Without an
/// offset, it is in UTC. Empty text precedes all times.
fn in_form(text: &str) -> Option<String> {
    if text.is_empty() || (text.len() == FORM.len() && is_in_form(text)) {
        return Some(text.to_owned());
    }
    let text = match text.strip_suffix(" UTC") {
        Some(rest) => format!("{rest}Z"),
        None if is_in_form(text) => format!("{text}{}", FIRST_DAY.get(text.len()..).unwrap_or_default()),
        None => text.to_owned(),
    };
    let pieces = Pieces::parse(&text).ok()?;
    let offset = match pieces.to_numeric_offset() {
        Some(offset) => offset.seconds(),
        None if pieces.time_zone_annotation().is_some() => return None,
        None => 0,
    };
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::MIN));
    let utc = local.checked_sub(SignedDuration::from_secs(offset.into())).ok()?;
    let fraction = format!("{:09}", utc.subsec_nanosecond());
    let (day, fraction) = (utc.date(), fraction.trim_end_matches('0'));
    Some(format!("{day} {:02}:{:02}:{:02}.{fraction:0<3}", utc.hour(), utc.minute(), utc.second()))
}

/// The name of the column that `term` is, without its table.
fn column(term: &str) -> Option<String> {
    let mut words = words(term);
    words.iter().skip(1).step_by(2).all(|word| word == ".").then(|| words.pop()).flatten()
}

/// Whether `term` is a column `time`, or has its form.
fn is_time(term: &str) -> bool {
    let words = words(term);
    let inner = words.iter().map(String::as_str).take_while(|word| *word != "from");
    let inner = inner.filter(|word| !["(", ")", "select", "min", "max", "date", "datetime"].contains(word));
    matches!(Vec::from_iter(inner)[..], ["time"] | [_, ".", "time"] | [_, ".", _, ".", "time"])
}

fn counts_milliseconds(term: &str) -> bool {
    column(term).is_some_and(|name| ["time_ms", "expires_ms", "confirmed_ms"].contains(&name.as_str()))
}

/// Whether `term` is what a client has written, which stays text whatever it looks like.
fn is_data(term: &str) -> bool {
    has_any(&words(term), &["key", "value", "topic", "json", "->", "->>", "json_extract"])
}

/// A database without tables, in which only a constant has a value.
struct Constants(Connection);

impl Constants {
    fn new() -> Result<Self> {
        let empty = Connection::open_in_memory()?;
        empty.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        Ok(Self(empty))
    }

    fn value(&self, term: &str) -> Option<Value> {
        self.0.query_row(&format!("select ({term})"), [], |row| row.get(0)).ok()
    }

    /// Fails for what selects the wrong rows under any collation.
    fn check(&self, sql: &str) -> Result {
        for term in levels(sql).into_iter().flatten().map(|term| &sql[term]) {
            let words = words(term);
            if words.len() > 1 && has_any(&words[..1], &READERS) && self.value(term) == Some(Value::Null) {
                return Err(Error::Time(format!("SQLite cannot read the time in {term}")));
            }
        }
        for Comparison { term, other, .. } in comparisons(sql).into_iter().filter(|it| !it.is_pattern) {
            let (term, other) = (&sql[term], &sql[other]);
            let is_text = |value| matches!(value, Value::Text(text) if text.trim().parse::<f64>().is_err());
            if counts_milliseconds(term) && (is_time(other) || self.value(other).is_some_and(is_text)) {
                return Err(Error::Time(format!(
                    "{term} counts milliseconds, so compare it with unixepoch({other}, 'subsec') * 1000"
                )));
            }
        }
        Ok(())
    }

    /// A stored view runs as it is written.
    fn check_stored(&self, Definition { name, sql }: &Definition) -> Result {
        self.check(sql)?;
        for Comparison { term, other, is_pattern } in comparisons(sql) {
            let (term, other) = (&sql[term], &sql[other]);
            let is_odd = |value| !matches!(value, Value::Text(text) if is_in_form(&text));
            if !is_pattern && is_time(term) && self.value(other).is_some_and(is_odd) {
                return Err(Error::Time(format!(
                    "the view {name} compares {term} with {other} as text: write datetime(...) around the time there"
                )));
            }
        }
        Ok(())
    }
}

/// Returns `query` so that it compares instants. `own` has the user's tables and views that it reads.
pub(super) fn exact(connection: &Connection, query: &str, own: &[Definition]) -> Result<String> {
    let constants = Constants::new()?;
    constants.check(query)?;
    for view in own.iter().filter(|own| has_any(&words(&own.sql), &["select"])) {
        constants.check_stored(view)?;
    }
    let (places, names) = (places(query), words(query));
    let is_named = |at: &usize| names[*at] == "time" && names.get(at + 1).is_none_or(|next| next != "(");
    // Where SQLite takes no collation, the query gives that name to something else.
    let (mut uses, namings): (Vec<usize>, Vec<usize>) = (0..names.len())
        .filter(is_named)
        .map(|at| places[at].end)
        .partition(|end| connection.prepare(&[&query[..*end], COLLATE, &query[*end..]].concat()).is_ok());
    let is_ours = namings.is_empty() && !own.iter().any(|own| has_any(&words(&own.sql), &["time"]));

    let (mut edits, mut settled, mut open) = (Vec::<(Range<usize>, String)>::new(), Vec::new(), Vec::new());
    for Comparison { term: place, other, is_pattern } in comparisons(query) {
        let (term, written) = (&query[place.clone()], &query[other.clone()]);
        let is_ours = is_ours && is_time(term);
        match constants.value(written) {
            Some(Value::Text(text)) if is_pattern => {
                if is_ours && text.contains(|sign: char| sign.is_alphabetic() || "+/".contains(sign)) {
                    return Err(Error::Time(format!(
                        "no time fits {written}: each is like 2027-01-15 18:00:00.000"
                    )));
                }
            }
            Some(Value::Text(text)) => match in_form(&text) {
                Some(time) if is_ours && column(term).is_some() => {
                    edits.push((other, format!(" '{time}' ")));
                    settled.push(place.end);
                }
                // No collation leaves a subquery that gives one value, and a stored view may rename the column.
                Some(_) if is_time(term) || (text.contains(':') && !is_in_form(&text) && !is_data(term)) => {
                    edits.push((other.end..other.end, COLLATE.to_owned()));
                }
                None if is_ours => return Err(no_time(written)),
                _ => {}
            },
            Some(_) if is_ours => return Err(no_time(written)),
            _ => open.push(place.end),
        }
    }
    uses.retain(|end| !settled.contains(end) || open.contains(end));
    edits.extend(uses.into_iter().map(|end| (end..end, COLLATE.to_owned())));
    edits.sort_by_key(|(place, _)| place.start);
    let (mut exact, mut done) = (String::new(), 0);
    for (place, text) in edits {
        // An edit within a constant that was replaced has no place left.
        if place.start >= done {
            exact.extend([&query[done..place.start], text.as_str()]);
            done = place.end;
        }
    }
    Ok(exact + &query[done..])
}
