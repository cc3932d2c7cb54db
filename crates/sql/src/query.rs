//! Asks a copy, as it is or as it was.

use crate::cell::Cell;
use crate::copy::{Head, LedgerCopy};
use crate::error::{Error, Result};
use crate::layout::past_state;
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

/// Some rows of an answer.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Page<'a> {
    /// The names of the columns.
    pub columns: &'a [String],
    /// The rows. There may be none.
    pub rows: &'a [Vec<Cell>],
    /// Why the query may not mean what its author thinks. Only those of the first page count.
    pub warnings: &'a [String],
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
    /// Refuses a query that reads the present, and returns a warning for one that reads neither view.
    pub(crate) fn judge(self) -> Result<Option<String>> {
        if self.present {
            return Err(Error::Present);
        }
        Ok((!self.past).then(|| "--at changes only the view state, which the query does not read".to_owned()))
    }
}

impl LedgerCopy {
    /// Runs one `query` that only reads. `page` is called at least once. It also gets the copy's head,
    /// and the block that `state` shows.
    ///
    /// # Errors
    /// If the database fails or refuses the query, if the copy does not reach `at`, or if the query would
    /// show the present all the same.
    pub fn query(
        mut self,
        query: &str,
        at: Option<At>,
        page: &mut dyn FnMut(&Head, Seq, Page<'_>),
    ) -> Result {
        let head = self.snapshot()?;
        let past = at.map(|at| self.moment(&head, at)).transpose()?;
        let state = past.map(|(height, time)| past_state(height.get(), time.0));
        let shown = past.map_or(head.height, |(height, _)| height);
        self.db.ask(query, state, &mut |rows| page(&head, shown, rows))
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
                let (mut low, mut high) = (head.base.get(), head.height.get());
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
