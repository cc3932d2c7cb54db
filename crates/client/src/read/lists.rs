//! Reads all keys with a given prefix, or all entries of a topic.
//!
//! The client reads each list page by page from a single gateway. The client first asks a quorum
//! for the height of the ledger, and then refuses answers from any state below that height. Nothing
//! proves that a list of keys is complete. The entries of a topic are proven by the topic's hash in
//! the certified state.

use super::proven::{Freshness, read_keys, read_local};
use super::scan::ask_local;
use crate::checks::MAX_KEYS;
use crate::error::ClientError;
use crate::gateways::{Api, Gateway, Limit, Pool, READ_TIMEOUT, wall_ms};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1::read_local_request::{KvExpiring, KvScan, Query, TopicRead};
use quorate_api::v1::{self, ReadLocalResponse};
use quorate_crypto::sha256;
use quorate_types::operation::StoredValue;
use quorate_types::{PublicKey, StateKey, TopicLeaf, TransactionId, limits};
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// The pause before the client asks a gateway again that had not yet reached the required height.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// How many entries the client asks for at once.
#[expect(clippy::cast_possible_truncation, reason = "the limit is 1,000")]
const LIMIT: u32 = limits::MAX_LIST_ENTRIES as u32;
/// The maximum number of pages that the client reads when it lists the keys with an expiry time.
/// Only a lying gateway sends more.
const MAX_EXPIRING_PAGES: usize = 100_000;

/// A key with its value, from [`crate::Kv::list`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The height of the block that set the value.
    pub height: u64,
    /// The zero-based index of the transaction that set the value. That transaction is in block
    /// `height`.
    pub index: u32,
}

/// An entry of a topic, from [`crate::Topic::read`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicEntry {
    /// The zero-based position of the entry in the topic.
    pub index: u64,
    /// The entry.
    pub entry: Vec<u8>,
    /// The transaction that appended the entry. The gateway reports it without a proof.
    pub id: TransactionId,
    /// The height of the block that contains transaction `id`. The gateway reports the height
    /// without a proof.
    pub height: u64,
    /// The client that signed transaction `id`, or `None` if the gateway's software is too old to
    /// report senders. This field is not proven. Use [`crate::Topic::history`] to get a proven
    /// sender.
    pub sender: Option<PublicKey>,
}

/// What the client reads from one gateway.
enum List<'a> {
    /// All keys with this prefix.
    Keys(&'a [u8]),
    /// A range of a topic's entries. The fields are the topic's name, the index of the first entry,
    /// and the topic's leaf in the state tree. The leaf records the topic's length, which is where
    /// the range ends.
    Topic(&'a [u8], u64, TopicLeaf),
}

/// Why a gateway did not send a list.
enum Lack {
    /// The gateway's state is older than the client needs.
    Behind,
    Other(String),
}

/// All keys with `prefix`, in order, from a state at `height` or later.
pub(crate) async fn read_all_keys(
    pool: &Pool,
    prefix: &[u8],
    height: u64,
) -> Result<Vec<KeyValue>, ClientError> {
    let answer = read_list(pool, &List::Keys(prefix), height).await?;
    let key_value = |found: v1::KvEntry| KeyValue {
        key: found.key,
        value: found.value,
        height: found.height,
        index: found.index,
    };
    Ok(answer.entries.into_iter().map(key_value).collect())
}

/// Returns the keys that start with `prefix` and have an expiry time, each with its proven value.
/// The answers may come from states at different heights, so this function also returns the lowest
/// of those heights.
pub(super) async fn read_expiring(
    pool: &Pool,
    prefix: &[u8],
) -> Result<(u64, Vec<(Vec<u8>, StoredValue)>), ClientError> {
    let (mut height, mut after, mut keys) = (u64::MAX, Vec::new(), BTreeSet::new());
    for _ in 0..MAX_EXPIRING_PAGES {
        let page = KvExpiring { prefix: prefix.to_vec(), after, limit: LIMIT };
        let answer = read_local(pool, Query::KvExpiring(page)).await?.answer;
        height = height.min(answer.height);
        keys.extend(answer.entries.into_iter().map(|found| found.key));
        after = answer.next;
        if after.is_empty() {
            break;
        }
    }
    let keys = Vec::from_iter(keys);
    let mut found = Vec::new();
    for some in keys.chunks(MAX_KEYS) {
        let encoded = some.iter().map(|key| StateKey::Kv(key).to_bytes()).collect();
        let read = read_keys(pool, encoded, Freshness::default()).await?;
        height = height.min(read.state.header.height.get());
        found.extend(some.iter().enumerate().filter_map(|(at, key)| Some((key.clone(), read.kv(at)?))));
    }
    Ok((height, found))
}

/// The entries of `topic`, beginning at index `from`. They come from a state at `height` or later.
/// If `from` is 0, all entries are proven.
pub(crate) async fn read_topic(
    pool: &Pool,
    (topic, from): (&[u8], u64),
    height: u64,
) -> Result<Vec<TopicEntry>, ClientError> {
    let key = StateKey::Topic(topic).to_bytes();
    let read = read_keys(pool, vec![key], Freshness { height, max_age: None }).await?;
    let leaf = read.state.leaves.first().and_then(|leaf| leaf.value.as_deref());
    let Some(leaf) = leaf.and_then(|leaf| TopicLeaf::from_bytes(leaf).ok()) else { return Ok(Vec::new()) };
    if from >= leaf.length {
        return Ok(Vec::new());
    }
    let height = read.state.header.height.get();
    let answer = read_list(pool, &List::Topic(topic, from, leaf), height).await?;
    let entry = |found: v1::TopicEntry| TopicEntry {
        index: found.index,
        entry: found.entry,
        id: TransactionId(found.txid.try_into().unwrap_or_default()),
        height: found.height,
        sender: found.sender.try_into().ok().map(PublicKey),
    };
    Ok(answer.topic_entries.into_iter().map(entry).collect())
}

/// Reads a whole list from the first gateway that can serve it. The gateway's state must be at
/// `height` or later.
///
/// A list may take long, so the client does not interrupt a gateway that is sending one. It asks
/// another gateway too, after waits that double.
async fn read_list(pool: &Pool, list: &List<'_>, height: u64) -> Result<ReadLocalResponse, ClientError> {
    let mut waiting: VecDeque<_> = pool.in_order().map(|gateway| (gateway, Duration::ZERO)).collect();
    let (mut asked, mut patience) = (FuturesUnordered::new(), READ_TIMEOUT);
    let (mut behind_since, mut is_behind, mut whys) = (None, false, Vec::new());
    loop {
        if let Some((gateway, pause)) = waiting.pop_front() {
            asked.push(async move {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                (gateway, read_from(gateway, list, height).await)
            });
        }
        match tokio::time::timeout(patience, asked.next()).await {
            Ok(Some((_, Ok(answer)))) => return Ok(answer),
            Ok(Some((gateway, Err(Lack::Behind)))) => {
                if behind_since.get_or_insert_with(Instant::now).elapsed() > READ_TIMEOUT {
                    is_behind = true;
                } else {
                    waiting.push_back((gateway, RETRY_DELAY));
                }
            }
            Ok(Some((gateway, Err(Lack::Other(why))))) => whys.push(format!("{}: {why}", gateway.url)),
            Ok(None) => break,
            Err(_) => patience *= 2,
        }
    }
    if is_behind {
        return Err(ClientError::TooOld(format!("no gateway that answers has reached block {height}")));
    }
    let why = whys.join("; ");
    Err(match list {
        List::Keys(_) => ClientError::Unreachable(why),
        List::Topic(..) => ClientError::NotFound(format!("no gateway sends the whole topic: {why}")),
    })
}

async fn read_from(gateway: &Gateway, list: &List<'_>, height: u64) -> Result<ReadLocalResponse, Lack> {
    let (mut whole, mut after) = (ReadLocalResponse::default(), None);
    loop {
        let query = next_page(list, &whole, after.clone());
        let ask = |api: Api| ask_local(api, query.clone(), wall_ms());
        let mut page = gateway.ask(Limit::Stall(READ_TIMEOUT), ask).await.map_err(Lack::Other)?;
        if page.height < height {
            return Err(Lack::Behind);
        }
        let is_last = match list {
            List::Keys(_) => {
                let before = after.replace(std::mem::take(&mut page.next));
                if page.more == Some(true) && after <= before {
                    gateway.record_invalid_answer();
                    return Err(Lack::Other("it sends the same keys again".to_owned()));
                }
                page.more != Some(true)
            }
            List::Topic(_, from, leaf) => {
                let count = whole.topic_entries.len() + page.topic_entries.len();
                if page.topic_entries.is_empty() {
                    return Err(Lack::Other(format!("it lacks entry {}", from + count as u64)));
                }
                count as u64 >= leaf.length - from
            }
        };
        whole.entries.append(&mut page.entries);
        whole.topic_entries.append(&mut page.topic_entries);
        if is_last {
            break;
        }
    }
    match check(list, &mut whole) {
        Ok(()) => Ok(whole),
        Err(why) => {
            gateway.record_invalid_answer();
            Err(Lack::Other(why.to_owned()))
        }
    }
}

/// Builds the request for the next page. `whole` holds the entries received so far, and `after` is
/// the cursor in a list of keys.
fn next_page(list: &List<'_>, whole: &ReadLocalResponse, after: Option<Vec<u8>>) -> Query {
    match list {
        List::Keys(prefix) => {
            Query::KvScan(KvScan { prefix: prefix.to_vec(), after, limit: LIMIT, without_values: false })
        }
        List::Topic(topic, from, _) => {
            let from = from + whole.topic_entries.len() as u64;
            Query::TopicRead(TopicRead { topic: topic.to_vec(), from, limit: LIMIT })
        }
    }
}

/// Checks the list `whole`, which the client has assembled from pages. A list of keys must be
/// sorted and match the prefix, but nothing proves that it is complete. A topic's entries must have
/// the requested indexes. If they begin at index 0, they must also match the hash in the topic's
/// leaf. For a topic, this function also drops from `whole` any entries that were appended after
/// the client read the topic's leaf.
fn check(list: &List<'_>, whole: &mut ReadLocalResponse) -> Result<(), &'static str> {
    match list {
        List::Keys(prefix) => {
            let in_order = whole.entries.is_sorted_by(|one, next| one.key < next.key);
            let is_asked = whole.entries.iter().all(|found| found.key.starts_with(prefix));
            if in_order && is_asked { Ok(()) } else { Err("it sends unrequested or unsorted keys") }
        }
        List::Topic(_, from, leaf) => {
            whole.topic_entries.truncate(usize::try_from(leaf.length - from).unwrap_or(usize::MAX));
            if !(*from..).zip(&whole.topic_entries).all(|(index, found)| found.index == index) {
                return Err("it sends other entries than requested");
            }
            let next = |before: TopicLeaf, found: &v1::TopicEntry| TopicLeaf {
                length: before.length + 1,
                running_hash: sha256(&before.entry_bytes(&sha256(&found.entry))),
            };
            let is_proven = *from > 0 || whole.topic_entries.iter().fold(TopicLeaf::EMPTY, next) == *leaf;
            if is_proven { Ok(()) } else { Err("its entries do not match the certified state") }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(texts: &[&str]) -> ReadLocalResponse {
        let entry = |(index, text): (u64, &&str)| v1::TopicEntry {
            index,
            entry: text.as_bytes().to_vec(),
            ..v1::TopicEntry::default()
        };
        ReadLocalResponse {
            topic_entries: (0..).zip(texts).map(entry).collect(),
            ..ReadLocalResponse::default()
        }
    }

    /// The certified state holds a running hash over all entries of a topic, so no gateway can
    /// change an entry or leave one out.
    #[test]
    fn a_changed_entry_of_a_topic_is_noticed() {
        let mut leaf = TopicLeaf::EMPTY;
        for entry in ["a", "b"] {
            let running_hash = sha256(&leaf.entry_bytes(&sha256(entry.as_bytes())));
            leaf = TopicLeaf { length: leaf.length + 1, running_hash };
        }
        let topic = List::Topic(b"log", 0, leaf);
        let mut whole = entries(&["a", "b", "appended later"]);
        assert_eq!(check(&topic, &mut whole), Ok(()));
        assert_eq!(whole, entries(&["a", "b"]));
        for wrong in [&["a", "c"][..], &["b", "a"], &["a"]] {
            assert!(check(&topic, &mut entries(wrong)).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn keys_outside_of_the_prefix_or_out_of_order_are_noticed() {
        let list = |keys: &[&str]| {
            let entry = |key: &&str| v1::KvEntry { key: key.as_bytes().to_vec(), ..v1::KvEntry::default() };
            let entries = keys.iter().map(entry).collect();
            check(&List::Keys(b"k"), &mut ReadLocalResponse { entries, ..ReadLocalResponse::default() })
        };
        assert!(list(&["k", "k1", "k2"]).is_ok());
        assert!(list(&["k2", "k1"]).is_err() && list(&["k1", "k1"]).is_err() && list(&["a"]).is_err());
    }
}
