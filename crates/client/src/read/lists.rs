//! Reads all keys with a given prefix.
//!
//! The client reads the list page by page from a single gateway. The client first asks a quorum
//! for the height of the ledger, and then refuses answers from any state below that height. Nothing
//! proves the list. The gateway holds the state of the first page for the others, if it can.

use super::pager::ListHeights;
use super::scan::ask_page;
use super::sources::{Lack, Progress, ask, forged, from_any};
use crate::error::ClientError;
use crate::gateways::{Gateway, Pool, wall_ms};
use quorate_api::v1;
use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::KvScan;
use quorate_types::limits;

/// A gateway could invent keys without end. So one that has sent this much gets rivals, even while
/// it delivers.
const UNRIVALLED_BYTES: usize = 256 << 20;

/// How many entries the client asks for at once.
#[expect(clippy::cast_possible_truncation, reason = "the limit is 1,000")]
pub(super) const LIMIT: u32 = limits::MAX_LIST_ENTRIES as u32;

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

impl KeyValue {
    /// The fields that are only a gateway's word: `*`, which stands for all.
    pub fn unproven(&self) -> &'static [&'static str] {
        &["*"]
    }
}

/// All keys with a prefix, from [`crate::Kv::listing`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The keys with their values, in key order.
    pub entries: Vec<KeyValue>,
    /// The blocks from whose states the keys were read.
    pub heights: ListHeights,
}

impl Listing {
    /// The fields that are only a gateway's word: `*`, which stands for all.
    pub fn unproven(&self) -> &'static [&'static str] {
        &["*"]
    }
}

/// Whether so many entries, of so many bytes, are about what an honest gateway sends at once.
pub(super) fn is_full(entries: usize, bytes: usize) -> bool {
    entries >= limits::MAX_LIST_ENTRIES || bytes >= limits::MAX_PAGE_BYTES / 2
}

/// All keys with `prefix`, in order, from a state at `height` or later. If the pages come from
/// several states, reads the list a second time.
pub(crate) async fn read_all_keys(
    pool: &Pool,
    prefix: &[u8],
    without_values: bool,
    height: u64,
) -> Result<Listing, ClientError> {
    let (gateways, progress) = (pool.gateways(), &Progress::default());
    let scan = KvScan { prefix: prefix.to_vec(), after: None, limit: LIMIT, without_values };
    let read_at = |gateway| read_from(gateway, scan.clone(), height, progress);
    let read = || from_any(pool, pool.in_order(&gateways), progress, read_at);
    let first = Some(read().await.map_err(Lack::into_error)?).filter(|first| first.heights.is_snapshot());
    match first {
        Some(first) => Ok(first),
        None => read().await.map_err(Lack::into_error),
    }
}

async fn read_from(
    gateway: &Gateway,
    mut scan: KvScan,
    height: u64,
    progress: &Progress,
) -> Result<Listing, Lack> {
    let (mut entries, mut before, mut bytes, mut noted) = (Vec::new(), None::<ListHeights>, 0, (0, 0));
    loop {
        let first = before.map_or(0, |heights| heights.first);
        let (page, _) = ask(gateway, |api| ask_page(api, List::Keys(scan.clone()), first, wall_ms())).await?;
        if page.height < height {
            return Err(ClientError::TooOld(
                format!("no gateway that answers has reached block {height}").into(),
            )
            .into());
        }
        let heights = ListHeights::at(page.height).with(before);
        before = Some(heights);
        for v1::KvEntry { key, value, height, index, .. } in page.entries {
            bytes += size_of::<KeyValue>() + key.len() + value.len();
            entries.push(KeyValue { key, value, height, index });
        }
        if page.more != Some(true) {
            check(&scan.prefix, &entries).map_err(|why| forged(gateway, why))?;
            return Ok(Listing { entries, heights });
        }
        if scan.after.replace(page.next) >= scan.after {
            return Err(forged(gateway, "it sends the same keys again").into());
        }
        if bytes < UNRIVALLED_BYTES && is_full(entries.len() - noted.0, bytes - noted.1) {
            noted = (entries.len(), bytes);
            progress.note();
        }
    }
}

fn check(prefix: &[u8], entries: &[KeyValue]) -> Result<(), &'static str> {
    let in_order = entries.is_sorted_by(|one, next| one.key < next.key);
    let is_asked = entries.iter().all(|found| found.key.starts_with(prefix));
    if in_order && is_asked { Ok(()) } else { Err("it sends unrequested or unsorted keys") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_outside_of_the_prefix_or_out_of_order_are_noticed() {
        let list = |keys: &[&str]| {
            let entry = |key: &&str| KeyValue {
                key: key.as_bytes().to_vec(),
                value: Vec::new(),
                height: 0,
                index: 0,
            };
            check(b"k", &Vec::from_iter(keys.iter().map(entry)))
        };
        assert!(list(&["k", "k1", "k2"]).is_ok());
        assert!(list(&["k2", "k1"]).is_err() && list(&["k1", "k1"]).is_err() && list(&["a"]).is_err());
    }
}
