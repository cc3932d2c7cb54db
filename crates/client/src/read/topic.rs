//! The entries of a topic, as one gateway lists them.

use super::scan::LIMIT;
use super::scan::ask_local;
use super::sources::{ask, forged};
use crate::error::ClientError;
use crate::failures::Failures;
use crate::gateways::{Gateway, wall_ms};
use quorate_api::v1;
use quorate_api::v1::read_local_request::{Query, TopicRead};
use quorate_proof::changes::{By, Event, Row};
use quorate_types::{PublicKey, TransactionId};
use std::ops::Range;

/// An entry of a topic, from [`crate::Topic::read`]. Each field is proven, unless
/// [`TopicEntry::unproven`] names it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicEntry {
    /// The zero-based position of the entry in the topic.
    pub index: u64,
    /// The entry.
    pub entry: Vec<u8>,
    /// The transaction that appended the entry.
    pub id: TransactionId,
    /// The height of the block that contains transaction `id`.
    pub height: u64,
    /// The client that signed transaction `id`. `None` if it is unproven, and the gateway has not
    /// named it.
    pub sender: Option<PublicKey>,
    pub(super) unproven: &'static [&'static str],
}

impl TopicEntry {
    /// The fields that are only a gateway's word. By default there are none. They are `id`, `height` and
    /// `sender` after [`crate::Topic::without_authors`], or if a [`crate::Guarantee::Proven`] read finds no receipt.
    pub fn unproven(&self) -> &'static [&'static str] {
        self.unproven
    }

    /// The entry in a row that members have signed.
    pub(super) fn from_row(Row { height, by, event, .. }: Row) -> Option<Self> {
        let (By { id, sender, .. }, Event::Appended { index, entry }) = (by?, event) else { return None };
        Some(Self { index, entry, id, height, sender: Some(sender), unproven: &[] })
    }

    fn from_wire(found: v1::TopicEntry) -> Self {
        Self {
            index: found.index,
            entry: found.entry,
            id: TransactionId(found.txid.try_into().unwrap_or_default()),
            height: found.height,
            sender: found.sender.try_into().ok().map(PublicKey),
            unproven: &["id", "height", "sender"],
        }
    }
}

/// Asks for the entries at `indexes`, which exist, and returns the first of them: at least one.
pub(super) async fn listed(
    gateway: &Gateway,
    topic: &[u8],
    indexes: Range<u64>,
) -> Result<Vec<TopicEntry>, ClientError> {
    let from = indexes.start;
    let limit = u32::try_from(indexes.end - from).unwrap_or(LIMIT).min(LIMIT);
    let query = Query::TopicRead(TopicRead { topic: topic.to_vec(), from, limit });
    let entries = ask(gateway, |api| ask_local(api, query.clone(), wall_ms())).await?.topic_entries;
    if entries.is_empty() {
        return Err(ClientError::TooOld(Failures::of(
            &gateway.url,
            format!("it does not have entry {from} yet"),
        )));
    }
    if entries.len() > limit as usize || !indexes.zip(&entries).all(|(index, entry)| entry.index == index) {
        return Err(forged(gateway, "it sends other entries than requested"));
    }
    Ok(entries.into_iter().map(TopicEntry::from_wire).collect())
}
