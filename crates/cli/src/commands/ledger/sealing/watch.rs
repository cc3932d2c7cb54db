//! What a watch with `--open` checks before it delivers the events of a block.

use super::authors::Authors;
use super::open::{Item, Opening};
use crate::failure::{Failure, Result};
use crate::output::Output;
use crate::watch::{self, Feed};
use quorate_client::sealed::{Publication, Reader, SealError};
use quorate_client::{Client, ClientError, ErrorCode, Freshness, PublicKey};
use quorate_types::{KeyRecord, StateKey};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a watch searches the blocks for its client's earlier reader keys.
const SEARCH_LIMIT: Duration = Duration::from_secs(30);

pub(crate) struct Checks<'a> {
    output: Output,
    client: &'a Client,
    opening: &'a Opening,
    authors: Authors,
    /// Up to this block, the watch may pass what is not sealed for its keys.
    passes_to: u64,
    /// Up to this block, the client has published none of the watch's keys.
    searched_to: u64,
    warned: BTreeSet<&'static str>,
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

impl<'a> Checks<'a> {
    pub(crate) fn new(output: Output, client: &'a Client, opening: &'a Opening) -> Self {
        let (authors, warned) = (Authors::default(), BTreeSet::new());
        Self { output, client, opening, authors, passes_to: 0, searched_to: 0, warned }
    }

    /// Judges the authors of the `items` of block `height`. A cursor passes no item for good because of an outage,
    /// or because the client has replaced the watch's reader key.
    pub(crate) async fn block(
        &mut self,
        feed: &mut Feed<'_>,
        height: u64,
        mut items: Vec<&mut Item>,
    ) -> Result {
        let client = self.client;
        if !feed.has_cursor() {
            self.authors.forget_old_failure();
            self.authors.judge(client, Some(height), items).await;
            return Ok(());
        }
        let is_foreign = items.iter().any(|item| matches!(**item, Item::Unopened(SealError::NotAReader)));
        if is_foreign && height > self.passes_to {
            self.need_published_key(feed, height).await?;
        }
        let authors = &mut self.authors;
        feed.wait(async || {
            unless_denied(client, authors.prove(client, Some(height), &mut items).await).await
        })
        .await?;
        Ok(())
    }

    async fn need_published_key(&mut self, feed: &mut Feed<'_>, height: u64) -> Result {
        let client = self.client;
        let Some(own) = client.public_key() else {
            self.passes_to = u64::MAX;
            self.warn("the watch has no --key, so it cannot check its client's published reader key");
            return Ok(());
        };
        let Some(found) =
            feed.wait(async || unless_denied(client, published(client, own, height).await).await).await?
        else {
            self.passes_to = u64::MAX;
            self.warn(
                "the watch may not read readers/*, so it cannot check its client's published reader key",
            );
            return Ok(());
        };
        match (&found.reader, found.written) {
            (Some(reader), Some(written)) if !self.opening.has(reader) => {
                if written > self.searched_to {
                    match tokio::time::timeout(SEARCH_LIMIT, self.was_published(found.place, written)).await {
                        Ok(Ok(Some(false))) => self.searched_to = written,
                        Ok(Ok(Some(true))) => return Err(lacking(reader, height, true)),
                        _ => return Err(lacking(reader, height, false)),
                    }
                }
                self.warn("no --open names the reader key that the watch's client has published");
            }
            (None, Some(_)) => self.warn("the published reader key of the watch's client is not valid"),
            _ => {}
        }
        self.passes_to = found.height;
        Ok(())
    }

    /// Whether the client has put one of the watch's keys in `place` by block `written`. `None` if the history
    /// has a gap.
    async fn was_published(&self, place: Publication, written: u64) -> Result<Option<bool>, ClientError> {
        let ([key, _], from) = (place.keys(), self.searched_to + 1);
        let mut history = self.client.kv().history(key).down_to(from);
        while let Some(write) = history.next().await? {
            let reader = write.value.as_ref().and_then(|value| Reader::from_bytes(value).ok());
            // Others may be able to write there too.
            if reader.is_some_and(|reader| self.opening.has(&reader))
                && first_key(self.client, write.sender, written).await? == place.first
            {
                return Ok(Some(true));
            }
        }
        let is_whole = history.complete_from() <= from && history.stale_at().is_none_or(|at| at >= written);
        Ok(is_whole.then_some(false))
    }

    fn warn(&mut self, text: &'static str) {
        if self.warned.insert(text) {
            self.output.loud().note(format!("warning: {text}; the cursor passes all that does not open"));
        }
    }
}

/// Makes [`Feed::wait`] ask again after any failure but a denial by the watch's own ledger, which gives `None`.
async fn unless_denied<T>(client: &Client, found: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(ClientError::MayNotRead(_)) if !watch::is_replaced(client).await => Ok(None),
        Err(error) => Err(ClientError::Unreachable(error.into())),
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

fn lacking(reader: &Reader, height: u64, is_replaced: bool) -> Failure {
    let earlier = match is_replaced {
        true => "it replaces a key that one does name",
        false => "the watch could not read all blocks to see whether it replaces a key that one does name",
    };
    Failure::new(ErrorCode::BadKey)
        .what(format!("a value in block {height} may be sealed for a reader key that this watch lacks"))
        .why(format!(
            "its client has published the key {}, which no --open names; {earlier}; the cursor stays before \
             the value",
            reader.fingerprint()
        ))
        .only_fix("start the watch again with the published key too: --open OLD --open PUBLISHED")
        .fix("if the watch must not have that key, give it the --key of a client that has published none")
        .fix("if the client has not published it, a thief may have: see docs/operate/theft.md")
}
