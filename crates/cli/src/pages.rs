//! Paginates lists that do not fit into a single gateway response.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::output::List;
use quorate_client::v1::ReadLocalResponse;
use quorate_client::v1::read_local_request::Query;
use quorate_client::{Client, ClientError, LocalRead};
use quorate_types::ErrorCode;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The pages of one list can come from different gateways, and a gateway may not yet have reached
/// the height at which the first page was read. This is how long a command waits for that gateway
/// to catch up.
const BEHIND_LIMIT: Duration = Duration::from_secs(5);
/// The delay before a request is retried because the gateway was behind.
const BEHIND_PAUSE: Duration = Duration::from_millis(50);

/// The largest number of entries that one request asks for. A gateway returns fewer if the response
/// would be too large.
const PAGE: usize = 1_000;

/// A function that returns the list of entries within a response.
type Entries<E> = fn(&mut ReadLocalResponse) -> &mut Vec<E>;

/// A list that a command reads page by page.
pub(crate) struct Pages<E, Q, A> {
    /// The gateway that sent the first page.
    pub(crate) endpoint: String,
    /// The height at which the first page was read. Later pages may be read at greater heights.
    pub(crate) height: u64,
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

impl<E, Q, A> Pages<E, Q, A>
where
    E: Clone + PartialEq,
    Q: Fn(Option<&E>, u32) -> Query,
    A: AsyncFnMut(Query) -> Result<LocalRead>,
{
    /// Requests the first page of a list. `limit` caps the total number of entries. `query` builds
    /// each request; its arguments are the last entry read and the page size. `ask` sends the
    /// request.
    pub(crate) async fn begin(limit: Option<u32>, query: Q, mut ask: A, entries: Entries<E>) -> Result<Self> {
        let left = limit.map_or(usize::MAX, |limit| limit as usize);
        let LocalRead { endpoint, answer } = ask(query(None, page_size(left))).await?;
        let (height, first) = (answer.height, Some(answer));
        Ok(Self {
            endpoint,
            height,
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
                not_before(self.height, &request, &mut self.ask).await?
            }
        };
        let mut page = std::mem::take((self.entries)(&mut answer));
        // Older node versions do not report whether more entries exist, so an empty page marks the
        // end of the list. If the node sends the same page twice, treat the second copy as an empty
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

/// Sends `query`. A scan that meets only expired keys returns an empty page, so this function follows
/// the cursor until it has a key or the list ends. The answer has the lowest height of those pages.
pub(crate) async fn some_keys(client: &Client, mut query: Query) -> Result<LocalRead> {
    let mut height = u64::MAX;
    loop {
        let mut read = client.read_local(query.clone()).await?;
        height = height.min(read.answer.height);
        read.answer.height = height;
        let Query::KvScan(scan) = &mut query else { return Ok(read) };
        if !read.answer.entries.is_empty() || read.answer.more != Some(true) {
            return Ok(read);
        }
        if scan.after.replace(read.answer.next) >= scan.after {
            let why = "it sends the same page again".to_owned();
            return Err(ClientError::BadAnswer { endpoint: read.endpoint, why }.into());
        }
    }
}

/// Returns how many entries to request, at most `PAGE`. `left` is the number of entries that the
/// user still wants. The request asks for one more, to find out whether the list continues beyond
/// them.
fn page_size(left: usize) -> u32 {
    u32::try_from(left.saturating_add(1).min(PAGE)).unwrap_or(u32::MAX)
}

/// Retries `request` until a gateway answers at `height` or above. An older state may lack entries
/// that exist at `height`.
async fn not_before(
    height: u64,
    request: &Query,
    ask: &mut impl AsyncFnMut(Query) -> Result<LocalRead>,
) -> Result<ReadLocalResponse> {
    let begun = Instant::now();
    loop {
        let read = ask(request.clone()).await?;
        if read.answer.height >= height {
            return Ok(read.answer);
        }
        if begun.elapsed() > BEHIND_LIMIT {
            return Err(Failure::new(ErrorCode::TooOld)
                .what("the list is not complete")
                .why(format!("{} has not reached block {height}, at which the list began", read.endpoint))
                .fix("run the command again"));
        }
        tokio::time::sleep(BEHIND_PAUSE).await;
    }
}

/// Finishes printing a list. If entries remain, tells the user how to get them, as [`tell_rest`]
/// does. `list` is `None` if the command prints raw output.
pub(crate) fn end(context: &Context, list: Option<List<'_>>, option: &str, next: Option<(Value, String)>) {
    if let Some(list) = list {
        list.end(&json!({ "more": next.is_some(), "next": next.as_ref().map(|(value, _)| value) }));
    }
    if let Some((_, text)) = next {
        note_rest(context, option, &text);
    }
}

/// Tells the user how to get the rest of a truncated list. The hint goes into `document` and into a
/// note on stderr. `option` is the command-line option that continues the list. `next` holds the
/// value for that option, as JSON and as text, or is `None` if the list is complete.
pub(crate) fn tell_rest(
    context: &Context,
    document: &mut Value,
    option: &str,
    next: Option<(Value, String)>,
) {
    document["more"] = Value::Bool(next.is_some());
    document["next"] = Value::Null;
    if let Some((value, text)) = next {
        note_rest(context, option, &text);
        document["next"] = value;
    }
}

fn note_rest(context: &Context, option: &str, text: &str) {
    context.output.note(format!("the list goes on; to see the next part, add: {option} {text}"));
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
        let (mut asked, mut is_behind) = (0, false);
        let ask = async |query| {
            let Query::TopicRead(TopicRead { from, limit, .. }) = query else { panic!("another query") };
            // Simulate one empty answer from a lagging gateway.
            is_behind = asked == 1 && !is_behind;
            if is_behind {
                return Ok(LocalRead { endpoint: String::new(), answer: ReadLocalResponse::default() });
            }
            asked += 1;
            let until = length.min(from + u64::from(limit.min(400)));
            let topic_entries =
                (from..until).map(|index| TopicEntry { index, ..TopicEntry::default() }).collect();
            let more = says_more.then_some(until < length);
            let answer = ReadLocalResponse { height: 7, topic_entries, more, ..ReadLocalResponse::default() };
            Ok(LocalRead { endpoint: String::new(), answer })
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        let pages = Pages::begin(limit, page, ask, |answer| &mut answer.topic_entries);
        let (mut pages, mut entries) = (runtime.block_on(pages).expect("a list"), Vec::new());
        while let Some(page) = runtime.block_on(pages.next()).expect("a page") {
            assert!(page.len() <= 400, "a page has the entries of only one answer");
            entries.extend(page);
        }
        assert!(entries.iter().zip(0..).all(|(entry, index)| entry.index == index), "in order, without gaps");
        (entries.len(), pages.more, asked)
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
