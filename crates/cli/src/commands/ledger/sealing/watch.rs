//! What a watch with `--open` checks before it delivers the events of a block.

use super::authors::Authors;
use super::open::{Item, Opening, judge_authors};
use crate::failure::{Failure, Result};
use crate::output::Output;
use crate::watch::Feed;
use quorate_client::sealed::{Publication, Reader, SealError};
use quorate_client::{Client, ClientError, ErrorCode, Freshness, PublicKey};
use quorate_types::{KeyRecord, StateKey};

pub(crate) struct Checks<'a> {
    output: Output,
    client: &'a Client,
    opening: &'a Opening,
    authors: Authors,
    /// Up to this block, the watch may pass what is not sealed for its keys.
    passes_to: u64,
}

/// What a state says about the reader key of the watch's client.
enum Published {
    /// The block of that state, and the key if it is valid.
    At(u64, Option<Reader>),
    Denied,
}

impl<'a> Checks<'a> {
    pub(crate) fn new(output: Output, client: &'a Client, opening: &'a Opening) -> Self {
        Self { output, client, opening, authors: Authors::default(), passes_to: 0 }
    }

    /// Judges the authors of the `items` of block `height`. Fails rather than let a cursor pass an item that may
    /// be sealed for the client's published key.
    pub(crate) async fn block(&mut self, feed: &mut Feed<'_>, height: u64, items: Vec<&mut Item>) -> Result {
        let is_foreign = items.iter().any(|item| matches!(**item, Item::Unopened(SealError::NotAReader)));
        if is_foreign && feed.has_cursor() && height > self.passes_to {
            self.need_published_key(feed, height).await?;
        }
        judge_authors(&mut self.authors, self.client, Some(height), items).await;
        Ok(())
    }

    async fn need_published_key(&mut self, feed: &mut Feed<'_>, height: u64) -> Result {
        let client = self.client;
        let Some(own) = client.public_key() else {
            self.give_up("it has no --key");
            return Ok(());
        };
        let ask = async || match published(client, own, height).await {
            Err(ClientError::MayNotRead(_)) => Ok(Published::Denied),
            // The feed then asks again.
            found => found.map_err(|error| ClientError::Unreachable(error.to_string())),
        };
        match feed.wait(ask).await? {
            Published::At(_, Some(reader)) if !self.opening.has(&reader) => {
                return Err(lacking(&reader, height));
            }
            Published::At(state, _) => self.passes_to = state,
            Published::Denied => self.give_up("its key may not read readers/*"),
        }
        Ok(())
    }

    fn give_up(&mut self, why: &str) {
        self.passes_to = u64::MAX;
        self.output.loud().note(format!(
            "warning: the watch cannot check that --open names its client's published reader key, because {why}; \
             the cursor passes all that does not open"
        ));
    }
}

/// Reads a state from block `height` on. [`Client::reader`] would not do: it needs a quorum, and its answer may be
/// a minute older than the block.
async fn published(client: &Client, own: PublicKey, height: u64) -> Result<Published, ClientError> {
    let record = |leaf: Option<&[u8]>, key: PublicKey| {
        leaf.and_then(|leaf| KeyRecord::from_bytes(leaf).ok()).unwrap_or_else(|| KeyRecord::of_first(key))
    };
    let read = client.read_proven(&[StateKey::KeyRecord(own)], Freshness { height, max_age: None }).await?;
    let first = record(read.leaf(0), own).first;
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
    Ok(Published::At(read.state.header.height.get(), reader))
}

fn lacking(reader: &Reader, height: u64) -> Failure {
    Failure::new(ErrorCode::BadKey)
        .what(format!("a value in block {height} may be sealed for a reader key that this watch lacks"))
        .why(format!(
            "its client has published the key {}, which no --open names; the cursor stays before the value",
            reader.fingerprint()
        ))
        .only_fix("start the watch again with that key too: --open OLD --open NEW")
        .fix("if the client has not published it, a thief may have: see docs/operate/theft.md")
}
