//! Collects the members' statements about a history, and about a key's value at a past block (X10).

use crate::checks::{check_keys, invalid};
use crate::client::Client;
use crate::error::ClientError;
use crate::read::{Level, Pages};
use quorate_proof::changes::{Changes, Selector};
use quorate_proof::page::{Entries, Leaves, Question};
use quorate_proof::statement::{Answer, Statement};
use quorate_types::{Epoch, LedgerTime, StateKey};

/// The search for a key's last write reads this many blocks at first, and then up to the longest run at a time.
const FIRST_RUN: u64 = 16;
const LONGEST_RUN: u64 = 1_024;
/// By how much the clock that has named a time may be ahead of the client's.
const CLOCK_SLACK_MS: u64 = 60_000;

/// A past state of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// After the block with this height.
    Block(u64),
    /// After all blocks up to this time.
    Time(LedgerTime),
}

fn changes(selectors: &[&Selector], from: u64, to: u64) -> Question {
    Question::Changes(Changes { selectors: selectors.iter().copied().cloned().collect(), from, skip: 0, to })
}

fn no_such_block(newest: u64) -> ClientError {
    ClientError::NotFound(format!("the ledger has only the blocks 1 to {newest}").into())
}

/// Gathers answers until they show a key's value after the block `height`.
struct Search<'s> {
    client: &'s Client,
    key: StateKey<'s>,
    for_file: bool,
    height: u64,
    newest: u64,
    statement: Statement,
}

impl Search<'_> {
    fn pages(&self, question: Question, anchor: Option<u64>) -> Pages {
        let mut pages = Pages::new(self.client.clone(), vec![question], Level::Since(self.newest));
        (pages.at, pages.saves, pages.for_file) = (anchor, true, self.for_file);
        pages
    }

    /// Adds the answer to `question`. Returns whether the statement now shows the value.
    async fn add(&mut self, question: Question, anchor: Option<u64>) -> Result<bool, ClientError> {
        let answer = self.pages(question, anchor).whole().await?;
        self.statement.answers.push(answer);
        Ok(self.statement.stated().is_ok())
    }

    /// Reads back to the key's last write, or to the first block.
    async fn backwards(&mut self) -> Result<bool, ClientError> {
        let (history, mut top, mut run) = (Selector::history(self.key), self.height, FIRST_RUN);
        while top > 0 {
            let low = top.saturating_sub(run) + 1;
            match self.add(changes(&[&history], low, top), Some(self.height)).await {
                Ok(true) => return Ok(true),
                Ok(false) => (top, run) = (low - 1, LONGEST_RUN.min(2 * run)),
                // The write may lie in the part that members keep.
                Err(error) if error.is_pruned() && low < top => run = (top - low).div_ceil(2),
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Shows that nothing has changed the key between the block and `later`, at which the statement has its leaf.
    async fn forwards(&mut self, later: u64) -> Result<bool, ClientError> {
        let mut pages = self.pages(changes(&[&Selector::key(self.key)], self.height + 1, later), Some(later));
        pages.reads_ahead = false;
        while let Some((_, page)) = pages.next().await? {
            if !page.rows.is_empty() {
                return Ok(false);
            }
        }
        self.statement.answers.push(pages.whole().await?);
        Ok(true)
    }

    async fn run(&mut self) -> Result<(), ClientError> {
        let height = self.height;
        self.add(changes(&[&Selector::history(self.key)], height + 1, height), Some(height)).await?;
        if height < self.newest {
            self.add(changes(&[], height + 2, height + 1), Some(height + 1)).await?;
        }
        let frame = self.statement.answers.len();
        if self.add(Question::Leaves(Leaves::exactly(self.key.to_bytes())), None).await? {
            return Ok(());
        }
        let leaf = self.statement.answers.split_off(frame);
        let (later, mut pruned) = (leaf[0].anchor.height.get(), None);
        // The shorter way comes first.
        for goes_back in [height <= later - height, height > later - height] {
            self.statement.answers.truncate(frame);
            // A file shows no more than it must.
            self.statement.answers.extend(leaf.iter().filter(|_| !goes_back).cloned());
            match if goes_back { self.backwards().await } else { self.forwards(later).await } {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) if error.is_pruned() => pruned = Some(error),
                Err(error) => return Err(error),
            }
        }
        Err(pruned
            .unwrap_or_else(|| ClientError::bad_answer("a gateway", "its answers contradict each other")))
    }
}

impl Client {
    /// Wraps `answers`, and adds the handovers that lead to their signers.
    pub(crate) fn statement(&self, answers: Vec<Answer>, is_past_value: bool) -> Statement {
        let (trust, pages) = (self.trust(), answers.iter().flat_map(|answer| &answer.pages));
        let handovers = trust.handovers_to(pages.map(|page| page.epoch).max().unwrap_or(Epoch::ZERO));
        Statement { ledger: trust.ledger(), is_past_value, answers, handovers }
    }

    pub(crate) async fn statement_of(&self, question: Question) -> Result<Statement, ClientError> {
        let mut pages = Pages::new(self.clone(), vec![question], Level::Current);
        (pages.saves, pages.for_file) = (true, true);
        Ok(self.statement(vec![pages.whole().await?], false))
    }

    /// A statement of all writes of a key of `kv` or of a contract, from the block `first` to the newest.
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if the ledger has no block `first`. Another if fewer than a quorum of members answer, or
    /// keep those blocks. Also if the rows exceed
    /// [`Statement::MAX_ROW_BYTES`].
    pub async fn history_statement(&self, key: StateKey<'_>, first: u64) -> Result<Statement, ClientError> {
        check_keys(&[key])?;
        let statement =
            self.statement_of(changes(&[&Selector::history(key)], first.max(1), u64::MAX)).await?;
        let newest = statement.answers[0].anchor.height.get();
        if first.max(1) > newest { Err(no_such_block(newest)) } else { Ok(statement) }
    }

    /// A statement of all entries of a topic from the index `first` on, with their authors.
    ///
    /// # Errors
    /// Like [`Client::history_statement`].
    pub async fn topic_statement(&self, topic: &[u8], first: u64) -> Result<Statement, ClientError> {
        check_keys(&[StateKey::Topic(topic)])?;
        self.statement_of(Question::Entries(Entries { topic: topic.to_vec(), from: first, limit: 0 })).await
    }

    /// A statement of what a key of `kv` or of a contract held at a past `moment`. [`Statement::stated`] tells the value.
    /// If it is `for_file`, a quorum signs it, so that others can verify it. Otherwise f + 1 members do.
    ///
    /// Members read all blocks back to the key's last write before that moment, or else all blocks since.
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if the ledger has no such block, and [`ClientError::Pruned`] if the members lack blocks
    /// in both directions.
    pub async fn value_at(
        &self,
        key: StateKey<'_>,
        moment: Moment,
        for_file: bool,
    ) -> Result<Statement, ClientError> {
        check_keys(&[key])?;
        if !matches!(key, StateKey::Kv(_) | StateKey::Of(..)) || !Selector::history(key).is_answerable() {
            return Err(invalid(
                "the key",
                "members keep only the past of the keys of kv and of contracts".to_owned(),
            ));
        }
        let newest = self.current_height().await?;
        let height = match moment {
            Moment::Block(height) => height,
            Moment::Time(time) if time.0 > self.now_ms() + CLOCK_SLACK_MS => {
                return Err(ClientError::NotFound("that time has not come yet".to_owned().into()));
            }
            Moment::Time(time) => {
                let later = self.first_block_at(time.plus_millis(1), 1..=newest, true).await?;
                later.map_or(newest, |(later, _)| later - 1)
            }
        };
        if !(1..=newest).contains(&height) {
            return Err(no_such_block(newest));
        }
        let statement = self.statement(Vec::new(), true);
        let mut search = Search { client: self, key, for_file, height, newest, statement };
        Box::pin(search.run()).await?;
        let answers = search.statement.answers;
        if matches!(moment, Moment::Time(time) if answers[0].anchor.time > time) {
            return Err(ClientError::Pruned("no gateway proves the blocks of that time".into()));
        }
        Ok(self.statement(answers, true))
    }
}
