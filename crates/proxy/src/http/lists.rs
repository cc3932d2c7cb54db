//! `list`.

use super::Service;
use super::body::{Json, Text};
use super::bytes::{join, split};
use super::problem::Problem;
use super::reads::{check_leaf, in_turn, is_local, other_than_kv, unproven};
use axum::extract::State;
use quorate_api::json::revision;
use quorate_client::v1::read_local_request::{Query, TopicRead};
use quorate_client::{
    AppEntry, Client, ClientError, KeyValue, Pager, PublicKey, TopicEntry, public_key_to_text, v1,
};
use quorate_types::limits;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Give `prefix` for keys, or `topic` for the entries of a topic.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListRequest {
    /// List the keys that begin with this. The default is all keys.
    prefix: Option<String>,
    prefix_hex: Option<String>,
    /// The contract or application that has the keys. The default is `kv`.
    app: Option<String>,
    topic: Option<String>,
    topic_hex: Option<String>,
    /// Begin the list with this key.
    from: Option<String>,
    from_hex: Option<String>,
    /// The `next` of the previous page, in place of `from`. For a topic, that is the index of an entry.
    after: Option<String>,
    /// The most entries to return, from 1 to 1,000. The default is 1,000.
    limit: Option<u32>,
    /// With `local`, the proxy takes one gateway's word. That needs no quorum, but may be old or false.
    consistency: Option<String>,
}

/// One page of a list. All pages of keys show the same block. A topic only grows.
#[derive(Serialize, ToSchema)]
pub(super) struct Page {
    entries: Vec<Entry>,
    /// Whether more entries may follow, even if this page is short or empty.
    more: bool,
    /// With `more`: the `after` of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The block whose state the page shows.
    height: u64,
    /// `agreed`: f + 1 members have signed the page, and the list includes every write that was acknowledged
    /// before its first page. Otherwise `local`.
    guarantee: &'static str,
    /// Only with `local`: `*`, since nothing is proven.
    #[serde(skip_serializing_if = "Option::is_none")]
    unproven: Option<Vec<&'static str>>,
}

/// A key with its value, or an entry of a topic with its author.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// In `kv`: the block and the index of the transaction that set the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    /// The entry's place in its topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry_hex: Option<String>,
    /// The transaction that appended the entry, its block, and its sender's key.
    #[serde(skip_serializing_if = "Option::is_none")]
    txid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    height: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sender: Option<String>,
}

impl Entry {
    fn of_key(key: Vec<u8>, value: Vec<u8>) -> Self {
        let ((key, key_hex), (value, value_hex)) = (split(key), split(value));
        Self { key, key_hex, value, value_hex, ..Self::default() }
    }
}

impl From<AppEntry> for Entry {
    fn from(AppEntry { key, value, .. }: AppEntry) -> Self {
        Self::of_key(key, value)
    }
}

impl From<KeyValue> for Entry {
    fn from(KeyValue { key, value, height, index, expires, .. }: KeyValue) -> Self {
        let (revision, expires_ms) =
            ((height > 0).then(|| revision(height, index)), expires.map(|time| time.0));
        Self { revision, expires_ms, ..Self::of_key(key, value) }
    }
}

impl From<TopicEntry> for Entry {
    fn from(TopicEntry { index, entry, id, height, sender, .. }: TopicEntry) -> Self {
        let sender = sender.map(|key| key.0.to_vec()).unwrap_or_default();
        v1::TopicEntry { index, entry, txid: id.0.to_vec(), height, sender }.into()
    }
}

impl From<v1::TopicEntry> for Entry {
    fn from(v1::TopicEntry { index, entry, txid, height, sender }: v1::TopicEntry) -> Self {
        let ((entry, entry_hex), txid) = (split(entry), Some(hex::encode(txid)));
        let sender = sender.try_into().ok().map(|key| public_key_to_text(&PublicKey(key)));
        Self { index: Some(index), entry, entry_hex, txid, height: Some(height), sender, ..Self::default() }
    }
}

/// Reads one page of keys, or of a topic's entries
#[utoipa::path(post, path = "/list", request_body = ListRequest, responses(
    (status = 200, description = "The page", body = Page),
    (status = 410, description = "The members no longer keep the list's state, or have pruned the block with the first entry"),
))]
pub(super) async fn list(State(service): State<Service>, body: Text) -> Result<Json<Page>, Problem> {
    let ListRequest { prefix, prefix_hex, app, topic, topic_hex, from, from_hex, after, limit, consistency } =
        body.parse()?;
    let (prefix, topic) = (join("prefix", prefix, prefix_hex)?, join("topic", topic, topic_hex)?);
    let (from, after) = (join("from", from, from_hex)?, after.filter(|after| !after.is_empty()));
    let (client, is_local) = (&service.0.client, is_local(consistency.as_deref())?);
    let most = u32::try_from(limits::MAX_LIST_ENTRIES).unwrap_or(u32::MAX);
    let limit = limit.unwrap_or(most);
    if !(1..=most).contains(&limit) {
        return Err(Problem::input(format!("`limit` must be from 1 to {most}")));
    }
    let page = match (topic, prefix, from, other_than_kv(app)?) {
        (None, prefix, from, app) => {
            let (at, from) =
                after.as_deref().map_or_else(|| Ok((None, from.unwrap_or_default())), decode_next)?;
            let (prefix, asked) = (prefix.unwrap_or_default(), Keys { at, from, limit, is_local });
            if let Some(app) = app {
                check_leaf(&service, &app, &prefix)?;
                in_turn(&service, asked.page(client.app_keys(&app, prefix))).await
            } else {
                in_turn(&service, asked.page(client.kv().keys(prefix))).await
            }
        }
        (Some(topic), None, None, None) => {
            let from = after.map_or(Some(0), |after| after.parse::<u64>().ok()?.checked_add(1));
            let from =
                from.ok_or_else(|| Problem::input("for a topic, `after` is an index, such as \"41\""))?;
            let asked = TopicRead { topic, from, limit };
            let read = async {
                if is_local { local_entries(client, asked).await } else { entries(client, asked).await }
            };
            in_turn(&service, read).await
        }
        _ => Err(Problem::input("`topic` goes with neither `prefix` nor `app` nor `from`")),
    };
    page.map(Json)
}

/// The block and the key with which a list goes on.
fn decode_next(next: &str) -> Result<(Option<u64>, Vec<u8>), Problem> {
    let parts = next.strip_prefix("at").and_then(|rest| rest.split_once('.'));
    let decoded = parts.and_then(|(height, key)| Some((Some(height.parse().ok()?), hex::decode(key).ok()?)));
    decoded.ok_or_else(|| {
        Problem::input("`after` takes only the `next` of a page; to begin at a key, give `from`")
    })
}

/// Asks for a page of keys.
struct Keys {
    at: Option<u64>,
    from: Vec<u8>,
    limit: u32,
    is_local: bool,
}

impl Keys {
    async fn page<T: Into<Entry>>(self, pager: Pager<T>) -> Result<Page, ClientError> {
        let mut pager = pager.from(self.from).limit(self.limit);
        if let Some(height) = self.at {
            // The first page has shown that the list is current.
            pager = pager.since(height).at(height);
        }
        let found = if self.is_local { pager.local() } else { pager }.part().await?;
        let next = found.rest.map(|key| format!("at{}.{}", found.height, hex::encode(key)));
        let entries = found.entries.into_iter().map(Into::into).collect();
        Ok(Page::new(entries, next, found.height, if self.is_local { "local" } else { "agreed" }))
    }
}

async fn entries(client: &Client, TopicRead { topic, from, limit }: TopicRead) -> Result<Page, ClientError> {
    let found = client.topic_page(&topic, from, limit).await?;
    let last = found.entries.last().map(|last| last.index).filter(|_| found.rest.is_some());
    let entries = found.entries.into_iter().map(Entry::from).collect();
    Ok(Page::new(entries, last.map(|last| last.to_string()), found.height, "agreed"))
}

async fn local_entries(client: &Client, asked: TopicRead) -> Result<Page, ClientError> {
    let found = client.read_local(Query::TopicRead(asked)).await?.answer;
    let last = found.topic_entries.last().map(|last| last.index).filter(|_| found.more == Some(true));
    let entries = found.topic_entries.into_iter().map(Entry::from).collect();
    Ok(Page::new(entries, last.map(|last| last.to_string()), found.height, "local"))
}

impl Page {
    fn new(entries: Vec<Entry>, next: Option<String>, height: u64, guarantee: &'static str) -> Self {
        Self {
            entries,
            more: next.is_some(),
            next,
            height,
            guarantee,
            unproven: unproven(guarantee == "local"),
        }
    }
}
