//! Paginates lists that do not fit into a single gateway response.

mod documents;
mod lister;
mod listing;

pub(crate) use documents::{Next, Source, Tail};
pub(crate) use lister::{Consistency, Lister};
pub(crate) use listing::Listing;

use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::Result;
use crate::schema::ALL_UNPROVEN;
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::v1::ReadLocalResponse;
use quorate_client::v1::read_local_request::KvScan;
use quorate_client::{ClientError, ListHeights, LocalRead, Pager};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// The largest number of entries that one request asks for. A gateway returns fewer if the response
/// would be too large.
const PAGE: usize = 1_000;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Prefix {
    /// List only names with this prefix
    #[arg(value_name = "PREFIX")]
    begins_with: Option<OsString>,
    /// The same as PREFIX
    #[arg(long, conflicts_with = "begins_with")]
    prefix: Option<OsString>,
}

impl Prefix {
    pub(crate) fn into_vec(self) -> Vec<u8> {
        self.begins_with.or(self.prefix).unwrap_or_default().into_vec()
    }
}

/// A function that returns the list of entries within a response.
type Entries<E> = fn(&mut ReadLocalResponse) -> &mut Vec<E>;

/// A list that a command reads page by page.
pub(crate) struct Pages<E, S, Q, A> {
    /// What `ask` reads from.
    pub(crate) pager: S,
    /// The gateway that sent the first page.
    pub(crate) endpoint: String,
    /// The last entry that [`Pages::next`] has returned.
    pub(crate) last: Option<E>,
    /// Whether the list has more entries than the user's limit allows the command to print.
    pub(crate) more: bool,
    /// The first response. `None` once [`Pages::next`] has consumed it.
    first: Option<ReadLocalResponse>,
    /// How many more entries may be returned before the user's limit is reached.
    left: usize,
    has_ended: bool,
    query: Q,
    ask: A,
    entries: Entries<E>,
}

impl<E, S, R, Q, A> Pages<E, S, Q, A>
where
    E: Clone + PartialEq,
    Q: Fn(Option<&E>, u32) -> R,
    A: AsyncFnMut(&mut S, R) -> Result<LocalRead>,
{
    /// Requests the first page of a list. `limit` caps the total number of entries. `query` builds
    /// each request; its arguments are the last entry read and the page size. `ask` sends the
    /// request.
    pub(crate) async fn begin(
        mut pager: S,
        limit: Option<u32>,
        query: Q,
        mut ask: A,
        entries: Entries<E>,
    ) -> Result<Self> {
        let left = limit.map_or(usize::MAX, |limit| limit as usize);
        let LocalRead { endpoint, answer } = ask(&mut pager, query(None, page_size(left))).await?;
        let first = Some(answer);
        Ok(Self {
            pager,
            endpoint,
            last: None,
            more: false,
            first,
            left,
            has_ended: false,
            query,
            ask,
            entries,
        })
    }

    /// The next page, which may be empty; `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<E>>> {
        let mut answer = match self.first.take() {
            Some(first) => first,
            None if self.has_ended => return Ok(None),
            None => {
                let request = (self.query)(self.last.as_ref(), page_size(self.left));
                match (self.ask)(&mut self.pager, request).await {
                    // The next entry may be pruned or damaged, but nobody has asked for it.
                    Err(_) if self.left == 0 => {
                        (self.more, self.has_ended) = (true, true);
                        return Ok(None);
                    }
                    read => read?.answer,
                }
            }
        };
        let mut page = std::mem::take((self.entries)(&mut answer));
        // An empty page marks the end of the list, whatever the node claims.
        // If the node sends the same page twice, treat the second copy as an empty
        // page. That happens if the list's only entry has an empty key. The client then asks for
        // the entries after the empty key, which the node takes to mean "start from the beginning".
        if page.last() == self.last.as_ref() {
            page.clear();
        }
        self.more = page.len() > self.left;
        self.has_ended = self.more || page.is_empty() || answer.more == Some(false);
        page.truncate(self.left);
        self.left -= page.len();
        self.last = page.last().cloned().or(self.last.take());
        Ok(Some(page))
    }
}

/// Sends `scan` with `ask`. A scan that meets only expired keys or leases returns an empty page, so
/// this function follows the cursor until it has an entry or the list ends.
pub(crate) async fn some_keys(
    mut scan: KvScan,
    mut ask: impl AsyncFnMut(KvScan) -> Result<LocalRead>,
) -> Result<LocalRead> {
    loop {
        let read = ask(scan.clone()).await?;
        if !read.answer.entries.is_empty() || read.answer.more != Some(true) {
            return Ok(read);
        }
        if scan.after.replace(read.answer.next) >= scan.after {
            let why = "it sends the same page again".to_owned();
            return Err(ClientError::bad_answer(read.endpoint, why).into());
        }
    }
}

/// Returns how many entries to request, at most `PAGE`. `left` is the number of entries that the
/// user still wants. The request asks for one more, to find out whether the list continues beyond
/// them.
fn page_size(left: usize) -> u32 {
    u32::try_from(left.saturating_add(1).min(PAGE)).unwrap_or(u32::MAX)
}

/// Says where a list without a proof comes from, and returns the JSON fields that say the same.
pub(crate) fn source(context: &Context, endpoint: &str, pager: &Pager) -> Source {
    let height = pager.heights().first;
    let worth =
        if pager.is_current() { "current, but not proven" } else { "not proven, and perhaps not current" };
    context.output.note(format!("local: state of {endpoint} at block {height}; {worth}"));
    Source { height, consistency: "local", current: pager.is_current(), unproven: Some(ALL_UNPROVEN) }
}

/// Says that an answer is agreed.
pub(crate) fn note_agreed(context: &Context, height: u64) {
    context.output.note(format!("agreed: f + 1 members have signed this for block {height} or a later one"));
}

/// Warns if a list comes from several blocks.
pub(crate) fn note_heights(context: &Context, heights: ListHeights) {
    let ListHeights { first, last, .. } = heights;
    if !heights.is_snapshot() {
        context.output.loud().note(format!(
            "warning: the list is not one moment: its parts come from blocks {first} to {last}, so it may \
             show a transaction only in part. To get one moment, run the command again, or while no \
             client writes"
        ));
    }
}

/// Tells the user how to get the rest of a truncated list: by giving `value` to `option`.
pub(crate) fn note_rest(context: &Context, option: &str, value: &str) {
    context.output.note(format!("the list goes on; to see the next part, add: {option} {value}"));
}

/// Writes the notes at the end of a list that comes from the blocks `heights`, and returns the JSON fields
/// that say the same. `option` is the command-line option that continues the list. `next` holds the value
/// for that option, as JSON and as text, or is `None` if the list is complete.
pub(crate) fn tail(
    context: &Context,
    heights: ListHeights,
    option: &str,
    next: Option<(Next, String)>,
) -> Tail {
    note_heights(context, heights);
    let next = next.inspect(|(_, text)| note_rest(context, option, text)).map(|(next, _)| next);
    Tail {
        snapshot: heights.is_snapshot(),
        first_height: heights.first,
        last_height: Some(heights.last),
        more: next.is_some(),
        next,
    }
}

/// The value of `--after` that continues a list after the name `last`, as JSON and as text.
pub(crate) fn next_after(last: &[u8]) -> (Next, String) {
    (Next::After(Bytes::of(last)), shell_word(last))
}

#[cfg(test)]
mod tests {
    use super::Pages;
    use quorate_client::LocalRead;
    use quorate_client::v1::read_local_request::{Query, TopicRead};
    use quorate_client::v1::{ReadLocalResponse, TopicEntry};

    /// Reads a topic of `length` entries from a gateway that sends at most 400 of them in one
    /// answer. Returns how many entries were read, whether more remain, and how many requests were
    /// sent.
    fn list(length: u64, limit: Option<u32>, says_more: bool) -> (usize, bool, usize) {
        let page = |last: Option<&TopicEntry>, limit| {
            Query::TopicRead(TopicRead {
                from: last.map_or(0, |last| last.index + 1),
                limit,
                topic: Vec::new(),
            })
        };
        let ask = async |asked: &mut usize, query| {
            let Query::TopicRead(TopicRead { from, limit, .. }) = query else { panic!("another query") };
            *asked += 1;
            let until = length.min(from + u64::from(limit.min(400)));
            let topic_entries =
                (from..until).map(|index| TopicEntry { index, ..TopicEntry::default() }).collect();
            let more = says_more.then_some(until < length);
            let answer = ReadLocalResponse { height: 7, topic_entries, more, ..ReadLocalResponse::default() };
            Ok(LocalRead { endpoint: String::new(), answer })
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        let pages = Pages::begin(0, limit, page, ask, |answer| &mut answer.topic_entries);
        let (mut pages, mut entries) = (runtime.block_on(pages).expect("a list"), Vec::new());
        while let Some(page) = runtime.block_on(pages.next()).expect("a page") {
            assert!(page.len() <= 400, "a page has the entries of only one answer");
            entries.extend(page);
        }
        assert!(entries.iter().zip(0..).all(|(entry, index)| entry.index == index), "in order, without gaps");
        (entries.len(), pages.more, pages.pager)
    }

    #[test]
    fn a_list_is_whole_or_says_that_there_is_more() {
        assert_eq!(list(1_000, None, true), (1_000, false, 3));
        assert_eq!(list(1_000, None, false), (1_000, false, 4));
        assert_eq!(list(0, None, false), (0, false, 1));
        for says_more in [true, false] {
            assert_eq!(list(1_000, Some(150), says_more), (150, true, 1));
            assert!(list(1_000, Some(999), says_more).1);
            assert!(!list(1_000, Some(1_000), says_more).1);
            assert_eq!(list(1_000, Some(0), says_more).0, 0);
        }
    }
}
