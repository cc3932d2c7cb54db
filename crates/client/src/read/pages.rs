//! Reads the pages of lists, queries and changes as of one block, and checks the members' signatures (X8).

use super::topic::TopicEntry;
use crate::checks::at_most;
use crate::client::Client;
use crate::error::ClientError;
use crate::failures::{Failures, as_unavailable};
use crate::gateways::{Api, Header, HedgeDelay, Pool};
use futures_util::future::BoxFuture;
use quorate_api::{Reason, v1};
use quorate_proof::changes::Row;
use quorate_proof::page::{Anchor, Entries, Page, Question};
use quorate_proof::statement::{self, SignedPage, Statement};
use quorate_types::{Digest, LedgerTime, ReplicaId, Seq, Signature};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

/// How far the client reads ahead of its caller. So a slow caller needs no old state from the members, and a
/// shorter list can begin again if they lose its state.
const AHEAD_BYTES: usize = 64 << 20;
/// What a page counts for apart from its rows.
const PAGE_BYTES: usize = 4 << 10;
const MAX_BEGINNINGS: u32 = 4;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a list or a query must guarantee.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Level {
    /// Members sign it, and it includes every write that was acknowledged before the read.
    #[default]
    Current,
    /// Members sign it, for this block or a later one.
    Since(u64),
    /// One gateway's word.
    Local,
}

/// The pages that answer some questions, in order.
#[derive(Debug)]
pub(crate) struct Pages {
    client: Client,
    questions: Vec<Question>,
    pub(crate) level: Level,
    /// The block in whose state the caller goes on with an earlier list.
    pub(crate) at: Option<u64>,
    /// The access token of a call's sender.
    pub(crate) token: Option<Header>,
    /// Whether to ask again, until the client's timeout, if no gateway has enough signatures.
    pub(crate) retries: bool,
    /// Whether the pages end with the first answer.
    pub(crate) asks_once: bool,
    /// Whether to read on before the caller asks for the next page.
    pub(crate) reads_ahead: bool,
    /// The gateway to ask first.
    pub(crate) first: Option<String>,
    /// How long a gateway may wait for a change.
    pub(crate) wait: Duration,
    /// Whether to keep all pages with their signatures, for [`Pages::whole`].
    pub(crate) saves: bool,
    /// Whether a quorum must sign.
    pub(crate) for_file: bool,
    progress: Progress,
    has_delivered: bool,
}

#[derive(Debug, Default)]
struct Progress {
    /// The latest answer's gateway and block.
    latest: Option<(String, Anchor)>,
    silent: Duration,
    /// What is left of each question, with its index.
    open: Open,
    ahead: VecDeque<(usize, Page)>,
    ahead_bytes: usize,
    saved: Vec<SignedPage>,
}

type Open = VecDeque<(usize, Question)>;

/// One verified answer.
struct Answer {
    anchor: Anchor,
    pages: Vec<(usize, SignedPage)>,
    open: Open,
    silent: Duration,
}

impl Pages {
    pub(crate) fn new(client: Client, questions: Vec<Question>, level: Level) -> Self {
        let progress = Progress::of(&questions);
        Self {
            client,
            questions,
            level,
            at: None,
            token: None,
            retries: true,
            asks_once: false,
            reads_ahead: true,
            first: None,
            wait: Duration::ZERO,
            saves: false,
            for_file: false,
            progress,
            has_delivered: false,
        }
    }

    /// Asks for up to `limit` entries of `topic`, from the index `from` on.
    pub(crate) fn of_entries(client: &Client, (topic, from, limit): (&[u8], u64, u32), level: Level) -> Self {
        let question = Question::Entries(Entries { topic: topic.to_vec(), from, limit });
        Self { asks_once: true, ..Self::new(client.clone(), vec![question], level) }
    }

    fn malformed(&self) -> ClientError {
        ClientError::bad_answer(self.source().map_or("", |(gateway, _)| gateway), "a row is malformed")
    }

    /// The next page of changes or entries, and its [`Page::next`].
    pub(crate) async fn rows(&mut self) -> Result<(Vec<Row>, Vec<u8>), ClientError> {
        let page = self.next().await?.map(|(_, page)| page).unwrap_or_default();
        Ok((page.changes().map_err(|_| self.malformed())?, page.next))
    }

    /// The answer to [`Pages::of_entries`], and its [`Page::next`].
    pub(super) async fn entries(&mut self) -> Result<(Vec<TopicEntry>, Vec<u8>), ClientError> {
        let (rows, next) = self.rows().await?;
        let entries: Option<_> = rows.into_iter().map(TopicEntry::from_row).collect();
        Ok((entries.ok_or_else(|| self.malformed())?, next))
    }

    /// Reads to the end, and returns all pages of the only question. [`Pages::saves`] must be set from the beginning.
    pub(crate) async fn whole(&mut self) -> Result<statement::Answer, ClientError> {
        while self.next().await?.is_some() {}
        let (_, anchor) = self.source().expect("a page must come with its block");
        Ok(statement::Answer {
            question: self.questions[0].clone(),
            anchor: *anchor,
            pages: self.progress.saved.clone(),
        })
    }

    /// The gateway of the latest answer, and the block of all pages. `None` before the first answer.
    pub(crate) fn source(&self) -> Option<&(String, Anchor)> {
        self.progress.latest.as_ref()
    }

    /// How long the gateway of the latest answer claims to have been out of contact with a quorum (X4).
    pub(crate) fn silent(&self) -> Duration {
        self.progress.silent
    }

    /// The next page, with the index of its question. It is safe to retry after an error.
    pub(crate) fn next(&mut self) -> BoxFuture<'_, Result<Option<(usize, Page)>, ClientError>> {
        Box::pin(async move {
            let mut beginnings = 1;
            while !self.progress.open.is_empty()
                && self.progress.ahead_bytes < if self.reads_ahead { AHEAD_BYTES } else { 1 }
            {
                if self.asks_once && self.progress.latest.is_some() {
                    break;
                }
                let may_begin_again = !self.has_delivered && self.at.is_none() && beginnings < MAX_BEGINNINGS;
                match self.ask().await {
                    Ok((endpoint, answer)) => self.progress.add(endpoint, answer, self.saves)?,
                    Err(ClientError::StateGone(_)) if may_begin_again => {
                        (self.progress, beginnings) = (Progress::of(&self.questions), beginnings + 1);
                    }
                    Err(error) => return Err(error),
                }
            }
            self.has_delivered = true;
            let page = self.progress.ahead.pop_front();
            self.progress.ahead_bytes -= page.as_ref().map_or(0, |(_, page)| weight(page));
            Ok(page)
        })
    }

    /// Asks for further pages, until the client's timeout.
    async fn ask(&self) -> Result<(String, Answer), ClientError> {
        let (client, latest) = (&self.client, self.progress.latest.as_ref());
        let deadline = client.deadline();
        let (first, at_least) = match (latest, self.level) {
            (Some((gateway, anchor)), _) => (Some(gateway.clone()), anchor.height.get()),
            (None, Level::Current) => client.current_block().await.map_err(without_quorum)?,
            (None, Level::Since(height)) => (self.first.clone(), height),
            (None, Level::Local) => (None, 0),
        };
        let anchor = latest.map(|(_, anchor)| anchor.height.get()).or(self.at);
        let request = v1::PagesRequest {
            questions: self.progress.open.iter().map(|(_, question)| question.to_bytes()).collect(),
            at_least: anchor.unwrap_or(at_least),
            anchor,
            local: self.level == Level::Local,
            wait_ms: self.wait.as_millis().try_into().unwrap_or(u32::MAX),
            for_file: self.for_file,
        };
        if request.local {
            return client.in_time(self.ask_any(first.as_deref(), &request)).await;
        }
        let mut last = None;
        // An answer that keeps arriving on a slow link is not cut off, unless the caller has set a limit.
        loop {
            let asked = client.in_time(self.ask_any(first.as_deref(), &request));
            let answer =
                if last.is_some() { timeout_at(deadline, asked).await.ok() } else { Some(asked.await) };
            match answer {
                Some(Err(ClientError::Unreachable(why))) => last = Some(why),
                Some(answer) => return answer,
                None => {}
            }
            let is_over = !self.retries || Instant::now() + RETRY_DELAY >= deadline;
            if let Some(why) = last.take_if(|why| is_over || is_lasting(why)) {
                return Err(not_agreed(why));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn ask_any(
        &self,
        first: Option<&str>,
        request: &v1::PagesRequest,
    ) -> Result<(String, Answer), ClientError> {
        let pool = &*self.client.pool;
        let ask = |mut api: Api| async move {
            let mut asked = tonic::Request::new(request.clone());
            if let Some(token) = &self.token {
                asked.metadata_mut().insert("authorization", token.clone());
            }
            let answer = api.read_pages(asked).await;
            let answer = if request.local { answer } else { answer.map_err(without_claim) }?;
            let epoch = answer.get_ref().epoch;
            let is_known = request.local || pool.trust.learn(&mut api, epoch).await;
            let latest = pool.root().members().epoch().get();
            // Former members cannot speak of later blocks, but an honest gateway may be behind.
            match is_known && (request.local || epoch >= latest) {
                true => Ok(answer),
                false => Err(Status::unavailable(format!("it is in epoch {epoch}, not {latest}"))),
            }
        };
        let known = self.progress.latest.as_ref().map(|(_, anchor)| anchor);
        let check = |answer| {
            checked(pool, (request, known), self.progress.open.clone(), answer).map_err(str::to_owned)
        };
        let witnesses = if request.local { 1 } else { pool.witnesses() };
        let waiting =
            (!self.wait.is_zero()).then(|| HedgeDelay::at_least(self.wait + pool.pages_delay.get()));
        pool.first_valid_from(
            (first, witnesses),
            waiting.as_ref().unwrap_or(&pool.pages_delay),
            ask,
            |_| None,
            check,
        )
        .await
    }
}

/// Only signatures can say that something is absent. So a gateway that lacks a contract or a block has just failed to
/// answer, and its refusal must not outrank those of the others.
fn without_claim(status: Status) -> Status {
    match ClientError::of_status("", &status) {
        ClientError::NotFound(_) | ClientError::TooOld(_) => as_unavailable(&status),
        _ => status,
    }
}

impl Progress {
    fn of(questions: &[Question]) -> Self {
        Self { open: questions.iter().cloned().enumerate().collect(), ..Self::default() }
    }

    fn add(
        &mut self,
        endpoint: String,
        Answer { anchor, pages, open, silent }: Answer,
        saves: bool,
    ) -> Result<(), ClientError> {
        if saves {
            let all = self.saved.iter().chain(pages.iter().map(|(_, signed)| signed));
            at_most(
                "the content of a file",
                all.map(|signed| signed.page.rows.len()).sum(),
                Statement::MAX_ROW_BYTES,
            )?;
            self.saved.extend(pages.iter().map(|(_, signed)| signed.clone()));
        }
        self.ahead_bytes += pages.iter().map(|(_, signed)| weight(&signed.page)).sum::<usize>();
        self.ahead.extend(pages.into_iter().map(|(index, signed)| (index, signed.page)));
        (self.latest, self.open, self.silent) = (Some((endpoint, anchor)), open, silent);
        Ok(())
    }
}

fn weight(page: &Page) -> usize {
    PAGE_BYTES + page.rows.len()
}

/// Checks that `answer` continues the `open` questions without a gap, in the `known` block if there is one.
fn checked(
    pool: &Pool,
    (request, known): (&v1::PagesRequest, Option<&Anchor>),
    mut open: Open,
    answer: v1::Pages,
) -> Result<Answer, &'static str> {
    let header_hash = Digest(answer.header_hash.try_into().map_err(|_| "its block's hash is malformed")?);
    let anchor =
        Anchor { height: Seq::new(answer.height), time: LedgerTime(answer.block_time_ms), header_hash };
    let is_asked =
        answer.height >= request.at_least && request.anchor.is_none_or(|height| height == answer.height);
    if !is_asked || known.is_some_and(|known| *known != anchor) {
        return Err("its pages come from another block than was asked for");
    }
    let (trust, mut pages) = (pool.root(), Vec::new());
    if !request.local && answer.epoch != trust.members().epoch().get() {
        return Err("nothing proves the members of its epoch");
    }
    for v1::Page { rows, next, votes } in answer.pages {
        let ((index, question), page) =
            (open.pop_front().ok_or("it sends a page too many")?, Page { rows, next });
        let vote = |vote: &v1::Vote| {
            Some((
                ReplicaId::new(vote.member.try_into().ok()?),
                Signature(vote.signature[..].try_into().ok()?),
            ))
        };
        let votes: Vec<_> =
            votes.iter().map(vote).collect::<Option<_>>().ok_or("a signature is malformed")?;
        let (members, asked) = (trust.members(), (&anchor, &question.to_bytes()[..]));
        let needed = if request.for_file { members.quorums().strong() } else { members.quorums().weak() };
        if !request.local && !page.is_signed((trust.ledger(), members), asked, (&votes, needed)) {
            return Err("too few members have signed its page for this question and block");
        }
        if !is_in_order(&question, &page) {
            return Err("it sends unrequested or unsorted keys");
        }
        question.after(&page).into_iter().for_each(|rest| open.push_front((index, rest)));
        pages.push((index, SignedPage { page, epoch: members.epoch(), votes }));
    }
    let silent = Duration::from_millis(answer.silent_ms);
    if pages.is_empty() { Err("it sends no page") } else { Ok(Answer { anchor, pages, open, silent }) }
}

/// Whether the keys of `page` ascend within the list, and lead to a later page.
fn is_in_order(question: &Question, page: &Page) -> bool {
    let list = match question {
        Question::Leaves(list) => list,
        Question::Changes(asked) => return page.next.is_empty() || asked.after(&page.next).is_some(),
        Question::Entries(_) | Question::Call(_) => return true,
    };
    let next = Some(&page.next[..]).filter(|next| !next.is_empty());
    let mut last = None;
    let mut follows = |key| last.replace(key).map_or(key >= &list.from[..], |last| last < key);
    let mut keys = page.leaves().map(|row| row.ok().map(|(key, _)| key)).chain(next.map(Some));
    keys.all(|key| key.is_some_and(|key| key.starts_with(&list.prefix) && follows(key)))
        && next.is_none_or(|next| next > &list.from[..])
}

/// Whether asking the same gateways again cannot help.
pub(super) fn is_lasting(why: &Failures) -> bool {
    let reasons = [Reason::Unsupported, Reason::OldMembers, Reason::BadRequest, Reason::TooLarge];
    why.all(|error| reasons.iter().any(|reason| error.has_reason(*reason)))
}

fn not_agreed(why: Failures) -> ClientError {
    let is_outdated = |(_, error): &&(String, crate::GatewayError)| error.has_reason(Reason::Unsupported);
    let outdated =
        Vec::from_iter(why.gateways().iter().filter(is_outdated).map(|(url, _)| url.as_str())).join(", ");
    match outdated.is_empty() {
        _ if why.all(|error| error.has_reason(Reason::BadRequest)) => ClientError::Unreachable(why),
        true => ClientError::NotAgreed(why),
        false if why.all(|error| error.has_reason(Reason::Unsupported)) => {
            ClientError::Unreachable(why.worded(|_| format!("those at {outdated} run release 0.4")))
        }
        false => {
            ClientError::NotAgreed(why.worded(|text| format!("upgrade the nodes at {outdated}: {text}")))
        }
    }
}

fn without_quorum(error: ClientError) -> ClientError {
    match error {
        ClientError::NotCurrent(_) | ClientError::TooOld(_) => ClientError::NotAgreed(error.into()),
        other => other,
    }
}
