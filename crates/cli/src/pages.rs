//! Paginates lists that do not fit into a single gateway response.

mod lister;

pub(crate) use lister::{Consistency, Lister, agreed};

use crate::context::Context;
use crate::failure::Result;
use crate::output::List;
use clap::Args;
use quorate_client::v1::ReadLocalResponse;
use quorate_client::v1::read_local_request::KvScan;
use quorate_client::{ClientError, ListHeights, LocalRead, Pager};
use serde_json::{Value, json};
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

/// Says where a list without a proof comes from, and returns the JSON fields that say the same.
pub(crate) fn source(context: &Context, schema: &str, endpoint: &str, pager: &Pager) -> Value {
    let height = pager.heights().first;
    let worth =
        if pager.is_current() { "current, but not proven" } else { "not proven, and perhaps not current" };
    context.output.note(format!("local: state of {endpoint} at block {height}; {worth}"));
    json!({
        "schema": schema, "height": height, "consistency": "local", "current": pager.is_current(),
        "unproven": ["*"],
    })
}

/// Adds to `document` from which blocks its list comes, and warns if they are several.
pub(crate) fn tell_heights(context: &Context, document: &mut Value, heights: ListHeights) {
    let ListHeights { first, last, .. } = heights;
    document["snapshot"] = json!(heights.is_snapshot());
    (document["first_height"], document["last_height"]) = (json!(first), json!(last));
    if !heights.is_snapshot() {
        context.output.loud().note(format!(
            "warning: the list is not one moment: its parts come from blocks {first} to {last}, so it may \
             show a transaction only in part. To get one moment, run the command again, or while no \
             client writes"
        ));
    }
}

/// Finishes printing a list that comes from the blocks `heights`. If entries remain, tells the user how
/// to get them, as [`tell_rest`] does. `list` is `None` if the command prints raw output.
pub(crate) fn end(
    context: &Context,
    (list, heights): (Option<List<'_>>, ListHeights),
    option: &str,
    next: Option<(Value, String)>,
) {
    let mut tail = json!({});
    tell_heights(context, &mut tail, heights);
    tell_rest(context, &mut tail, option, next);
    if let Some(list) = list {
        list.end(&tail);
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
        context.output.note(format!("the list goes on; to see the next part, add: {option} {text}"));
        document["next"] = value;
    }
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
