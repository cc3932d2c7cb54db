//! What a watch with `--open` checks before it delivers the events of a block.

use super::failures::does_not_open;
use super::open::{Item, Open, Opening};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::watch::Feed;
use clap::Args;
use quorate_client::sealed::{Authors, Name, Publication, Reader, SealError, Written};
use quorate_client::{Client, ClientError, Error, ErrorCode, Freshness, PublicKey};
use quorate_types::{KeyRecord, StateKey};
use std::time::Duration;

/// How long a watch searches the blocks for its client's earlier reader keys.
const SEARCH_LIMIT: Duration = Duration::from_secs(30);
/// How long writers may go on sealing for a key that its client has replaced. An import looks it up only once.
const IN_USE_FOR_MS: u64 = 24 * 3_600_000;
const SKIP: &str = "or pass it for good: --skip-unopened";

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct WatchOpen {
    #[command(flatten)]
    open: Open,
    /// Go on after every value that does not open
    ///
    /// Without this, a cursor stops at a value that may be sealed for a reader key which its client has
    /// published, but no --open names. And --raw stops at one that is plain, damaged or by a revoked key.
    #[arg(long, requires = "open")]
    skip_unopened: bool,
}

pub(crate) struct Checks<'a> {
    client: &'a Client,
    opening: Opening,
    authors: Authors,
    skips: bool,
    raw: bool,
    /// Up to this block, the watch may pass what is not sealed for its keys.
    passes_to: u64,
    /// The write of the published key from which the watch has searched back.
    searched: Option<u64>,
}

/// What a state says about the reader key of the watch's client.
struct Published {
    place: Publication,
    /// The block of that state.
    height: u64,
    /// The block that has written the key, if there is one.
    written: Option<u64>,
    /// The key, if it is valid.
    reader: Option<Reader>,
}

/// What a search has found among the client's publications.
#[derive(Default)]
struct Search {
    /// Those that the watch has.
    had: Vec<Reader>,
    lacking: Option<Reader>,
    /// Whether a recent publication has replaced a key that the search has yet to find.
    is_open: bool,
}

impl<'a> Checks<'a> {
    pub(crate) fn new(context: &Context, client: &'a Client, asked: &WatchOpen, raw: bool) -> Result<Self> {
        let (opening, authors) = (asked.open.read(context, client.trust().ledger())?, client.authors());
        Ok(Self { client, opening, authors, skips: asked.skip_unopened, raw, passes_to: 0, searched: None })
    }

    /// Opens what `sender` has written in block `height`. A watch passes no item for good because of an outage,
    /// or because it lacks a reader key of its client.
    pub(crate) async fn item(
        &mut self,
        feed: &mut Feed<'_>,
        value: (&Name, &[u8]),
        (height, sender): (u64, Option<PublicKey>),
    ) -> Result<Item> {
        let (opening, authors) = (&self.opening, &mut self.authors);
        let open =
            async || opening.item(authors, value, Written::Block { height, sender }).await.map_err(passing);
        let item = feed.wait(open).await?;
        if self.skips {
            return Ok(item);
        }
        if let Some(why) = item.fault().filter(|_| self.raw) {
            let failure = does_not_open(&format!("a value in block {height}"), why);
            return Err(failure.fix("or leave out --raw, which marks such a value").fix(SKIP));
        }
        if matches!(item, Item::Unopened(SealError::NotAReader))
            && feed.has_cursor()
            && height > self.passes_to
        {
            self.need_published_keys(feed, height).await?;
        }
        Ok(item)
    }

    /// A sealed value does not name its readers. So it may be for any published key that the watch lacks.
    async fn need_published_keys(&mut self, feed: &mut Feed<'_>, height: u64) -> Result {
        let client = self.client;
        let Some(own) = client.public_key() else { return Ok(()) };
        let found = feed.wait(async || published(client, own, height).await.map_err(passing)).await?;
        if let Some(reader) = found.reader.as_ref().filter(|reader| !self.opening.1.contains(reader)) {
            return Err(lacking(Some(reader), height));
        }
        if found.written.is_none() || found.written != self.searched {
            let search = feed.wait(async || self.search(&found, height).await.map_err(passing)).await?;
            // If the blocks are pruned or too many, a further key of the watch counts as the replaced one.
            if search.lacking.is_some() || (search.is_open && search.had.len() >= self.opening.1.len()) {
                return Err(lacking(search.lacking.as_ref(), height));
            }
        }
        (self.passes_to, self.searched) = (found.height, found.written);
        Ok(())
    }

    async fn search(&self, found: &Published, height: u64) -> Result<Search, ClientError> {
        let mut search = Search::default();
        let walked = tokio::time::timeout(SEARCH_LIMIT, self.walk(found, height, &mut search)).await;
        walked.unwrap_or(Ok(())).map(|()| search)
    }

    /// Walks back through the keys that writers may have used in block `height` or later.
    async fn walk(&self, found: &Published, height: u64, search: &mut Search) -> Result<(), ClientError> {
        let (client, [key, _]) = (self.client, found.place.keys());
        let (time, whole) = (client.block(height).await?.header.time, || client.kv().history(key.as_str()));
        // While the key is absent, only a withdrawal that the cursor has yet to pass shows an earlier one.
        let mut history = if found.written.is_some() { whole() } else { whole().down_to(height) };
        while let Some(write) = history.next().await? {
            let reader = write.value.as_ref().and_then(|value| Reader::from_bytes(value).ok());
            // Others may be able to write there too.
            if let Some(reader) = reader
                && first_key(client, write.sender, found.height).await? == found.place.first
            {
                if !self.opening.1.contains(&reader) {
                    search.lacking = Some(reader);
                    break;
                }
                if !search.had.contains(&reader) {
                    search.had.push(reader);
                }
            }
            let is_recent = write.time.plus_millis(IN_USE_FOR_MS) > time;
            search.is_open = is_recent && !write.created;
            if !is_recent || (write.created && write.height <= height) {
                break;
            }
            if write.created {
                history = whole().before(write.height, write.index).down_to(height);
            } else if write.value.is_none() {
                history = whole().before(write.height, write.index);
            }
        }
        Ok(())
    }
}

/// Makes [`Feed::wait`] ask again after any failure but a denial, or a pruned block.
fn passing(error: impl Into<Error>) -> ClientError {
    match error.into() {
        Error::Client(error @ (ClientError::MayNotRead(_) | ClientError::Pruned(_))) => error,
        Error::Client(error) => ClientError::Unreachable(error.into()),
        other => ClientError::Unreachable(other.to_string().into()),
    }
}

fn record(leaf: Option<&[u8]>, key: PublicKey) -> KeyRecord {
    leaf.and_then(|leaf| KeyRecord::from_bytes(leaf).ok()).unwrap_or_else(|| KeyRecord::of_first(key))
}

async fn first_key(client: &Client, key: PublicKey, height: u64) -> Result<PublicKey, ClientError> {
    let read = client.read_proven(&[StateKey::KeyRecord(key)], Freshness { height, max_age: None }).await?;
    Ok(record(read.leaf(0), key).first)
}

/// Reads a state from block `height` on. [`Client::reader`] would not do: it needs a quorum, and its answer may be
/// a minute older than the block.
async fn published(client: &Client, own: PublicKey, height: u64) -> Result<Published, ClientError> {
    let first = first_key(client, own, height).await?;
    let place = Publication { ledger: client.trust().ledger(), first };
    let [key, signature] = place.keys();
    let leaves =
        [StateKey::Kv(key.as_bytes()), StateKey::Kv(signature.as_bytes()), StateKey::KeyRecord(first)];
    let read = client.read_proven(&leaves, Freshness { height, max_age: None }).await?;
    // A rotation voids the signature of `own`, but not what was sealed before it.
    let signers = [own, record(read.leaf(2), first).newest];
    let signed = read.kv(0).zip(read.kv(1)).filter(|(key, signature)| {
        signers.iter().any(|signer| place.is_signed(key.height, &key.value, *signer, &signature.value))
    });
    let reader = signed.and_then(|(key, _)| Reader::from_bytes(&key.value).ok());
    let written = read.kv(0).map(|key| key.height);
    Ok(Published { place, height: read.state.header.height.get(), written, reader })
}

fn lacking(reader: Option<&Reader>, height: u64) -> Failure {
    let which = reader.map_or_else(
        || "has replaced a reader key, and the watch could not read back to the earlier one".to_owned(),
        |reader| format!("has published the key {}, which no --open names", reader.fingerprint()),
    );
    Failure::new(ErrorCode::BadKey)
        .what(format!("a value in block {height} may be sealed for a reader key that this watch lacks"))
        .why(format!("its client {which}; the cursor stays before the value"))
        .only_fix("start the watch again with that key too: --open OLD --open NEW")
        .fix(SKIP)
        .fix("if the client has not published that key, a thief may have: see docs/operate/theft.md")
}
