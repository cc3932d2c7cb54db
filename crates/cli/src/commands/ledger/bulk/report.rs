//! Keeps count of what is written, and tells the user how to go on if the command stops early.

use super::documents::{AppendedLines, Imported, InDoubt, KV_IMPORT, TOPIC_APPEND_LINES, Totals};
use super::input::Content;
use super::record::{Span, Unit};
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::outcome::{committed, with_sender};
use crate::schema::Hash;
use crate::table::Source;
use quorate_api::json::Bytes;
use quorate_client::{Client, Outcome, WriteError, Written};
use quorate_types::{ErrorCode, TransactionId};
use serde_json::Value;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Instant;

/// Why the command ends before the input does.
pub(super) enum Stop {
    /// With the exit code.
    Signal(u8),
    Input(Failure),
    Write(Span, WriteError),
}

impl Stop {
    /// Of several reasons, the user hears the weightiest.
    fn weight(&self) -> u8 {
        match self {
            Self::Signal(_) => 0,
            Self::Input(_) => 1,
            Self::Write(_, WriteError::NotSent(_)) => 2,
            Self::Write(..) => 3,
        }
    }
}

/// The text names at most so many transactions in doubt. The JSON names all.
const MOST_NAMED: usize = 3;

/// Records that may still be written.
#[derive(Clone, Copy)]
struct Doubt {
    span: Span,
    /// Their transaction, unless the command has not waited to learn it.
    id: Option<TransactionId>,
}

/// The doubts to tell in words. Many become one, since nobody would look up each transaction.
fn told(doubts: &[Doubt]) -> Vec<Doubt> {
    if doubts.len() <= MOST_NAMED {
        return doubts.to_vec();
    }
    let mut all = None;
    doubts
        .iter()
        .flat_map(|doubt| [doubt.span.first, doubt.span.last])
        .for_each(|at| Span::include(&mut all, at));
    Vec::from_iter(all.map(|span| Doubt { span, id: None }))
}

/// What a report puts aside while it counts parts.
struct Parts {
    unit: Unit,
    next: u64,
    /// Whether the parts hold the input to its end. If not, the user will mend the input, which adds
    /// keys to the parts that are done.
    is_whole: bool,
}

pub(super) struct Report {
    pub(super) unit: Unit,
    /// How many records are written; in a dry run, checked.
    pub(super) written: u64,
    pub(super) expired: u64,
    /// How many of the written records have the key of an earlier one.
    repeated: u64,
    pub(super) notes: Vec<String>,
    /// Whether the input was read to its end.
    pub(super) is_read: bool,
    topic: Option<Vec<u8>>,
    is_dry: bool,
    is_pipe: bool,
    start: Instant,
    /// Everything before this line or entry is done.
    next: u64,
    /// Whether a record has not been written. Transactions overlap, so some later keys may have been.
    has_gap: bool,
    after_gap: u64,
    parts: Option<Parts>,
    was_sorted: bool,
    heights: Option<Span>,
    indices: Option<Span>,
    last_id: Option<TransactionId>,
    doubts: Vec<Doubt>,
    stop: Option<Stop>,
}

impl Report {
    pub(super) fn new(source: &Source, content: &Content, is_dry: bool) -> Self {
        Self {
            unit: Unit::Line,
            written: 0,
            expired: 0,
            repeated: 0,
            notes: Vec::new(),
            is_read: false,
            topic: match content {
                Content::Lines { topic, .. } => Some(topic.clone()),
                Content::Keys(_) => None,
            },
            is_dry,
            is_pipe: source.size.is_none() || source.is_stdin,
            start: Instant::now(),
            next: content.from(),
            has_gap: false,
            after_gap: 0,
            parts: None,
            was_sorted: false,
            heights: None,
            indices: None,
            last_id: None,
            doubts: Vec::new(),
            stop: None,
        }
    }

    pub(super) fn noun(&self) -> &'static str {
        if self.topic.is_some() { "lines" } else { "keys" }
    }

    fn counted(&self, count: u64) -> String {
        format!("{count} {}", if count == 1 { self.noun().trim_end_matches('s') } else { self.noun() })
    }

    pub(super) fn count(&mut self, span: Span) {
        self.written += 1;
        match &self.parts {
            _ if self.has_gap => self.after_gap += 1,
            None => self.next = span.last + 1,
            // The part may have further keys.
            Some(Parts { is_whole: true, .. }) => self.next = span.first,
            Some(_) => {}
        }
    }

    pub(super) fn repeat(&mut self) {
        self.repeated += u64::from(!self.has_gap);
    }

    pub(super) fn begin_parts(&mut self, from: u64, is_whole: bool) {
        self.parts = Some(Parts { unit: self.unit, next: self.next, is_whole });
        (self.unit, self.next, self.was_sorted) = (Unit::Part, from, true);
    }

    /// If all parts are written, so is the input up to the line or entry `last`.
    pub(super) fn end_parts(&mut self, last: Option<u64>) {
        if let Some(Parts { unit, next, .. }) = self.parts.take_if(|_| !self.has_gap) {
            (self.unit, self.next) = (unit, last.map_or(next, |last| last + 1));
        }
    }

    pub(super) fn wrote(&mut self, span: Span, written: &Written) {
        self.count(span);
        Span::include(&mut self.heights, written.proven.verified.height.get());
        self.last_id = Some(written.proven.verified.id);
        if let Some(index) = written.index() {
            Span::include(&mut self.indices, index);
        }
    }

    pub(super) fn failed(&mut self, span: Span, error: WriteError) {
        self.has_gap = true;
        if error.may_still_commit() {
            self.doubt(span, transaction_of(&error));
        }
        self.stop_for(Stop::Write(span, error));
    }

    /// Notes a write for whose outcome the command does not wait.
    pub(super) fn abandon(&mut self, span: Span) {
        self.has_gap = true;
        self.doubt(span, None);
    }

    fn doubt(&mut self, span: Span, id: Option<TransactionId>) {
        match self.doubts.iter_mut().find(|doubt| doubt.id == id) {
            Some(doubt) => doubt.span.last = span.last,
            None => self.doubts.push(Doubt { span, id }),
        }
    }

    pub(super) fn stop_for(&mut self, stop: Stop) {
        if self.stop.as_ref().is_none_or(|earlier| earlier.weight() < stop.weight()) {
            self.stop = Some(stop);
        }
    }

    /// Stops before the first write, for the reason for which the dry run `trial` has stopped.
    pub(super) fn stop_as(&mut self, trial: Self) {
        (self.unit, self.stop) = (trial.unit, trial.stop);
    }

    /// Prints the summary. Fails unless all of the input is written.
    pub(super) async fn finish(mut self, context: &Context, client: Option<&Client>) -> Result {
        let output = context.output;
        // What an import writes stays in the blocks, so --quiet only delays its warnings. JSON has them anyway.
        let warnings = if output.is_json() { output } else { output.loud() };
        for warning in self.notes.iter().filter(|note| output.quiet && note.starts_with("warning:")) {
            warnings.note(warning);
        }
        if self.expired > 0 {
            output.note(format!("left out {} whose time has passed", self.counted(self.expired)));
        }
        let is_complete = self.is_read && !self.has_gap;
        // If the first record is at fault, the same command would only fail again.
        let is_futile = self.written == 0 && !self.has_gap && matches!(self.stop, Some(Stop::Input(_)));
        let failure = match self.stop.take() {
            None if is_complete => {
                output.data(&self.document(true), || self.summary());
                return Ok(());
            }
            None => Failure::new(ErrorCode::Io).what("the input was not read to its end"),
            Some(Stop::Input(failure)) => failure,
            Some(Stop::Signal(exit)) => {
                let code = if self.doubts.is_empty() { ErrorCode::NotApplied } else { ErrorCode::Unknown };
                Failure::new(code)
                    .what("the command was interrupted")
                    .why("it got a signal, such as Ctrl-C")
                    .exiting(exit)
            }
            Some(Stop::Write(span, error)) => {
                let failure = failure_of(&error, client).await;
                let what = format!("stopped at {} {}: {}", self.unit.name(), span.first, failure.headline());
                failure.what(what)
            }
        };
        if output.is_json() {
            output.data(&self.document(false), String::new);
        } else if !self.is_dry {
            output.loud().note(self.progress());
        }
        if self.is_dry || is_futile || failure.code == ErrorCode::BadKey {
            return Err(failure);
        }
        let is_refused = failure.code != ErrorCode::Unknown;
        Err(self.ways_on(std::env::args_os().collect(), is_refused).into_iter().fold(failure, Failure::fix))
    }

    fn summary(&self) -> String {
        let count = self.counted(self.written - self.repeated);
        if self.is_dry {
            return format!("checked  {count}  nothing is written");
        }
        let verb = if self.topic.is_some() { "appended" } else { "imported" };
        let entries = self.indices.map(|indices| format!("  {}", Unit::Entry.range(indices)));
        let block = self.heights.map(|heights| format!("  last block {}", heights.last));
        let [entries, block] = [entries, block].map(Option::unwrap_or_default);
        format!("{verb}  {count}{entries}{block}  {} ms", self.start.elapsed().as_millis())
    }

    /// What is written, after an early stop.
    fn progress(&self) -> String {
        let mut text = match self.written - self.repeated - self.after_gap {
            0 => "written: nothing".to_owned(),
            count if self.parts.is_some() => {
                format!("written: {}, from all over the input", self.counted(count))
            }
            count => {
                format!("written: {}, up to {} {}", self.counted(count), self.unit.name(), self.next - 1)
            }
        };
        if let Some(Span { last, .. }) = self.indices {
            text += &format!(", which is entry {last} of the topic");
        }
        if self.after_gap > 0 {
            text += &format!("; also {} further on", self.counted(self.after_gap));
        }
        for doubt in told(&self.doubts) {
            text += &format!("\nin doubt: {}", self.unit.range(doubt.span));
        }
        text
    }

    /// The advice on how to go on. `arguments` is this command's own command line.
    fn ways_on(&self, arguments: Vec<OsString>, is_refused: bool) -> Vec<String> {
        let from = |next| resuming(&arguments, self.unit, next, self.was_sorted);
        let go_on = if self.is_pipe { "go on, with the same input from its beginning" } else { "go on" };
        let (mut ways, doubts) = (Vec::new(), told(&self.doubts));
        for Doubt { span, id } in &doubts {
            let range = self.unit.range(*span);
            ways.push(match (id, &self.topic) {
                (Some(id), _) => format!(
                    "{range} may still be written, so first wait for the outcome: quorate tx status {id} --wait"
                ),
                (None, None) => format!("{range} may still be written, so first wait for the time of --valid-for"),
                (None, Some(topic)) => format!(
                    "some of {range} may still be written, so first wait for the time of --valid-for, and count \
                     them: quorate topic read {} --from-index {} --consistency current",
                    shell_word(topic),
                    self.indices.map_or(0, |indices| indices.last + 1)
                ),
            });
        }
        if let Some(Doubt { id: Some(id), .. }) = doubts.first().filter(|_| is_refused) {
            ways.push(format!(
                "that wait ends only once the cause of the refusal is gone; or rule the transaction out: \
                 quorate tx cancel {id}"
            ));
        }
        // Writing a key again does no harm, but appending a line again does.
        match (&self.topic, &doubts[..]) {
            (None, _) | (_, []) => ways.push(format!("{go_on}: {}", from(self.next))),
            (_, [Doubt { span, id: Some(_) }]) => {
                ways.push(format!("if it has committed, {go_on}: {}", from(span.last + 1)));
                ways.push(format!(
                    "if it has failed, has expired or is cancelled, {go_on}: {}",
                    from(self.next)
                ));
            }
            _ => ways.push(format!("add their count to --from-line, and {go_on}: {}", from(self.next))),
        }
        ways
    }

    fn document(&self, is_complete: bool) -> Value {
        let doubt = |Doubt { span, id }: &Doubt| InDoubt {
            first: span.first,
            last: span.last,
            txid: id.map(Hash::of),
        };
        let totals = Totals {
            complete: is_complete,
            dry_run: self.is_dry,
            count: self.written,
            notes: self.notes.clone(),
            unit: self.unit.name(),
            resume_from: (!is_complete && !self.is_dry).then_some(self.next),
            in_doubt: self.doubts.iter().map(doubt).collect(),
            first_height: self.heights.map(|heights| heights.first),
            last_height: self.heights.map(|heights| heights.last),
            last_txid: self.last_id.map(Hash::of),
        };
        match &self.topic {
            Some(topic) => TOPIC_APPEND_LINES.of(&AppendedLines {
                totals,
                topic: Bytes::of(topic),
                first_index: self.indices.map(|indices| indices.first),
                last_index: self.indices.map(|indices| indices.last),
            }),
            None => KV_IMPORT.of(&Imported { totals, expired: self.expired, repeated: self.repeated }),
        }
    }
}

/// Explains why a write has not committed.
pub(crate) async fn failure_of(mut error: &WriteError, client: Option<&Client>) -> Failure {
    while let WriteError::NotSent(cause) = error {
        error = cause;
    }
    let plain = Failure::new(error.code());
    let failure = match error {
        WriteError::NotCommitted(not) => match not.outcome() {
            Outcome::Unknown { id, why } => {
                let what = "no certificate came in time";
                plain.what(what).why(why).txid(id).fix("find the cause: quorate why")
            }
            outcome => committed(outcome.clone()).err().unwrap_or(plain),
        },
        WriteError::Client(error) if matches!(**error, quorate_client::ClientError::NoKey) => {
            quorate_client::ClientError::NoKey.into()
        }
        other => plain.why(other.to_string()),
    };
    let failure = match client {
        Some(client) => with_sender(client, failure).await,
        None => failure,
    };
    failure.with_default_fix()
}

fn transaction_of(error: &WriteError) -> Option<TransactionId> {
    let WriteError::NotCommitted(not) = error else { return None };
    match not.outcome() {
        Outcome::Unknown { id, .. } | Outcome::Refused { id, .. } => Some(*id),
        _ => None,
    }
}

/// The command line `arguments`, changed so that it begins at the line, entry or part `next`.
pub(super) fn resuming(arguments: &[OsString], unit: Unit, next: u64, was_sorted: bool) -> String {
    let end = arguments.iter().position(|argument| argument == "--").unwrap_or(arguments.len());
    let word = |argument: &OsString| shell_word(argument.as_bytes());
    let (mut words, mut before, mut is_placed) = (Vec::new(), arguments[..end].iter(), false);
    while let Some(argument) = before.next() {
        let mut parts = argument.as_bytes().splitn(2, |byte| *byte == b'=');
        match parts.next() {
            // Either a later part takes its place, or the rest begins at a bad line, and all its
            // parts are still to do.
            Some(b"--from-part") if was_sorted => {
                parts.next().map(drop).or_else(|| before.next().map(drop));
            }
            // The option keeps its name, since the command may have stopped before it knew the format.
            Some(name @ (b"--from-line" | b"--from-entry")) if unit != Unit::Part => {
                parts.next().map(drop).or_else(|| before.next().map(drop));
                words.push(format!("{} {next}", shell_word(name)));
                is_placed = true;
            }
            _ => words.push(word(argument)),
        }
    }
    if !is_placed && next > 1 {
        words.push(format!("--from-{} {next}", unit.name()));
    }
    words.extend(arguments[end..].iter().map(word));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_transactions_in_doubt_get_one_piece_of_advice() {
        let source = Source::new("keys.csv".to_owned(), Some(0), Box::new(std::io::empty()));
        let mut report =
            Report::new(&source, &Content::Lines { topic: Vec::new(), from: 1, is_verbatim: false }, false);
        report.topic = None;
        for number in 1..=20 {
            let id = format!("{number:064}").parse().unwrap();
            report.doubt(Span { first: 10 * number, last: 10 * number + 5 }, Some(id));
            let advice = report.ways_on(vec!["quorate".into()], false);
            assert_eq!(advice.len() as u64, if number <= 3 { number + 1 } else { 2 });
        }
        assert_eq!(report.progress(), "written: nothing\nin doubt: lines 10 to 205");
        assert_eq!(report.document(false)["in_doubt"].as_array().unwrap().len(), 20);
    }
}
