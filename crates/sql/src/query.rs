//! Asks a copy, as it is or as it was.

use crate::cell::Cell;
use crate::copy::{Head, LedgerCopy};
use crate::error::{Error, Result};
use crate::layout::past_state;
use crate::tokens::{has_any, reach};
use quorate_proof::genesis_file::time_text;
use quorate_types::{LedgerTime, Seq};

/// The moment that the view `state` is to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum At {
    /// After this block.
    Block(Seq),
    /// After all blocks up to this time.
    Time(LedgerTime),
}

/// A query, and the answer that its author accepts.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// One statement that only reads.
    pub sql: &'a str,
    /// The moment that the view `state` shows; by default, the copy's last block.
    pub at: Option<At>,
    /// Whether the caller has just brought the copy up to date.
    pub is_current: bool,
    /// Whether the answer may lack what precedes the copy's base.
    pub from_checkpoint: bool,
}

/// The tables and views whose rows begin at the base.
const PAST: [&str; 7] = ["changes", "history", "appends", "entries", "activity", "transactions", "blocks"];
/// The columns of `state` that a row of the base cannot give.
const AUTHORSHIP: [&str; 5] = ["time", "sender", "sender_name", "height", "pos"];

/// Whether a query of these `words` may show the `request` of a transaction of `kv`.
fn reads_lifetimes(words: &[String]) -> bool {
    let has_all_columns =
        words.windows(2).any(|pair| pair[1] == "*" && has_any(&pair[..1], &["select", ",", "."]));
    let names_app =
        words.windows(3).any(|three| three[0] == "app" && three[1] == "=" && three[2].starts_with('\''));
    has_any(words, &["activity", "transactions"])
        && (has_all_columns || has_any(words, &["request", "request_text"]))
        && (!names_app || has_any(words, &["'kv'", "or", "not"]))
}

/// Some rows of an answer.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Page<'a> {
    /// The names of the columns.
    pub columns: &'a [String],
    /// The rows. There may be none.
    pub rows: &'a [Vec<Cell>],
}

/// Which of the two views `state` a query for a past moment reads, by the database's own account.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StatesRead {
    /// The temporary view, which only the query itself can name.
    pub(crate) past: bool,
    /// The stored view, to which the user's views lead.
    pub(crate) present: bool,
}

impl StatesRead {
    /// Refuses a query that reads the present, or neither view.
    pub(crate) fn judge(self) -> Result {
        match self {
            Self { present: true, .. } => Err(Error::Present),
            Self { past: false, .. } => Err(Error::NoState),
            _ => Ok(()),
        }
    }
}

impl LedgerCopy {
    /// Answers `question`. `page` is called at least once. It also gets the copy's head, and the block that `state`
    /// shows.
    ///
    /// # Errors
    /// If the database fails or refuses the query, or if the answer could be wrong or partial.
    pub fn query(mut self, question: Question<'_>, page: &mut dyn FnMut(&Head, Seq, Page<'_>)) -> Result {
        let head = self.snapshot()?;
        let known = LedgerTime(head.confirmed_ms.unwrap_or(0).max(head.time.0));
        if !question.is_current && matches!(question.at, Some(At::Time(time)) if time > known) {
            return Err(Error::Stale(time_text(known)));
        }
        let past = question.at.map(|at| self.moment(&head, at)).transpose()?;
        self.check_gaps(&head, question)?;
        let state = past.map(|(height, time)| past_state(height.get(), time.0));
        let shown = past.map_or(head.height, |(height, _)| height);
        self.db.ask(question.sql, state, &mut |rows| page(&head, shown, rows))
    }

    /// Fails if the answer may need what the copy lacks.
    fn check_gaps(&mut self, head: &Head, question: Question<'_>) -> Result {
        let is_late = head.base != Seq::ZERO && !question.from_checkpoint;
        if !is_late && head.shows_lifetimes() {
            return Ok(());
        }
        let (words, _) = reach(question.sql, self.db.own_queries()?);
        if is_late
            && (has_any(&words, &PAST) || (has_any(&words, &["state"]) && has_any(&words, &AUTHORSHIP)))
        {
            return Err(Error::Late(head.base.get()));
        }
        let lifetimes = "count(*) from history where app = 'kv' and expires_ms is not null";
        if !head.shows_lifetimes() && reads_lifetimes(&words) && self.db.number(lifetimes)? > 0 {
            return Err(Error::NoLifetimes);
        }
        Ok(())
    }

    /// The last block of `at`, and the time that decides which keys have expired.
    fn moment(&mut self, head: &Head, at: At) -> Result<(Seq, LedgerTime)> {
        let mut time_of = |height: u64| match height {
            0 => Ok(LedgerTime(0)),
            _ => self.block(Seq::new(height)).map(|(header, _)| header.time),
        };
        match at {
            At::Block(height) if (head.base..=head.height).contains(&height) => {
                Ok((height, time_of(height.get())?))
            }
            At::Block(_) => Err(Error::Missing(format!(
                "the copy has the states after the blocks {} to {}",
                head.base, head.height
            ))),
            At::Time(time) => {
                let (mut low, mut high) = (head.base.get().max(1).min(head.height.get()), head.height.get());
                let first = time_of(low)?;
                if time < first {
                    return Err(Error::Missing(format!(
                        "the copy begins with block {low}, at {}",
                        time_text(first)
                    )));
                }
                while low < high {
                    let middle = (low + high).div_ceil(2);
                    (low, high) = if time_of(middle)? <= time { (middle, high) } else { (low, middle - 1) };
                }
                Ok((Seq::new(low), time.min(head.time)))
            }
        }
    }
}
