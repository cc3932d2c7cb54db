//! Lists the keys of an application or a contract, page by page. Each page brings its own proof.

use super::pager::ListHeights;
use super::proven::{OTHER_REQUEST, verified_state};
use super::sources::{Lack, Progress, ask, forged, from_any};
use crate::checks::{check_contract, named};
use crate::client::Client;
use crate::error::ClientError;
use crate::gateways::{Api, Gateway, Pool, wall_ms};
use futures_util::future::BoxFuture;
use quorate_api::v1;
use quorate_api::v1::read_list_request::{AppScan, List};
use quorate_types::{StateKey, limits};

/// A key of an application or a contract, with its value. Both are proven.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppEntry {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
}

/// All keys with a prefix, from [`AppKeys::all`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppListing {
    /// The keys with their values, in key order.
    pub entries: Vec<AppEntry>,
    /// The blocks whose states prove the entries.
    pub heights: ListHeights,
}

impl AppListing {
    /// What is only a gateway's word: `completeness`, because it can leave a key out.
    pub fn unproven(&self) -> &'static [&'static str] {
        &["completeness"]
    }
}

/// Reads the keys of an application or a contract in order, with memory for only one page.
/// [`crate::Contract::keys`] and [`Client::app_keys`] make one.
///
/// Each entry is proven, in a state that includes every write that was acknowledged before the first
/// page was asked for. **A gateway can leave a key out.**
///
/// The gateway that sends the first page holds its state for the others. If it fails or cannot hold
/// the state, the list goes on in a newer one, and [`AppKeys::heights`] shows that.
#[derive(Debug)]
pub struct AppKeys {
    client: Client,
    /// Says whether the name in `scan` is valid.
    check_name: fn(&str) -> Result<(), ClientError>,
    /// The request for the next page.
    scan: AppScan,
    /// The lowest height to accept. `None` until a quorum has told it.
    least: Option<u64>,
    /// The gateway that sent the latest page, and the heights so far.
    begun: Option<(String, ListHeights)>,
    has_ended: bool,
}

struct Page {
    endpoint: String,
    height: u64,
    entries: Vec<AppEntry>,
    more: bool,
}

impl AppKeys {
    pub(crate) fn of_application(client: Client, app: String, prefix: Vec<u8>) -> Self {
        let scan = AppScan { app, prefix, after: None, limit: 0 };
        let check_name = |name: &str| named("the application's name", name.as_bytes(), limits::MAX_APP_BYTES);
        Self { client, check_name, scan, least: None, begun: None, has_ended: false }
    }

    pub(crate) fn of_contract(client: Client, name: String, prefix: Vec<u8>) -> Self {
        Self { check_name: check_contract, ..Self::of_application(client, name, prefix) }
    }

    /// Lists only the keys that come after `key`, in byte order.
    #[must_use]
    pub fn after(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.scan.after = Some(key.into());
        self
    }

    /// Accepts any state from block `height` on, so that the list needs no quorum of gateways.
    #[must_use]
    pub fn since(self, height: u64) -> Self {
        Self { least: Some(height), ..self }
    }

    /// The blocks of the pages so far.
    pub fn heights(&self) -> ListHeights {
        self.begun.as_ref().map_or_else(ListHeights::default, |(_, heights)| *heights)
    }

    /// What is only a gateway's word: `completeness`, because it can leave a key out.
    pub fn unproven(&self) -> &'static [&'static str] {
        &["completeness"]
    }

    /// Reads the next page, which is never empty; `None` after the last one. It is safe to retry after
    /// an error.
    ///
    /// # Errors
    /// If fewer than a quorum of members respond, or none sends a valid page, as when all are too old
    /// to have this list. On a private ledger, also if no grant of the key covers the whole prefix.
    pub async fn next(&mut self) -> Result<Option<Vec<AppEntry>>, ClientError> {
        if self.has_ended {
            return Ok(None);
        }
        let Page { endpoint, height, entries, more } = self.page().await?;
        let heights = ListHeights::at(height).with(self.begun.take().map(|(_, heights)| heights));
        (self.begun, self.least, self.has_ended) = (Some((endpoint, heights)), Some(heights.first), !more);
        self.scan.after = entries.last().map(|last| last.key.clone());
        Ok(Some(entries).filter(|entries| !entries.is_empty()))
    }

    /// Reads all remaining pages.
    ///
    /// # Errors
    /// Fails in the same cases as [`AppKeys::next`].
    pub async fn all(mut self) -> Result<AppListing, ClientError> {
        let mut entries = Vec::new();
        while let Some(page) = self.next().await? {
            entries.extend(page);
        }
        Ok(AppListing { entries, heights: self.heights() })
    }

    fn page(&self) -> BoxFuture<'_, Result<Page, ClientError>> {
        Box::pin(async move {
            (self.check_name)(&self.scan.app)?;
            let least = match self.least {
                Some(height) => height,
                None => self.client.read_index().await?,
            };
            let (pool, progress) = (&self.client.pool, Progress::default());
            let gateways = pool.gateways();
            let mut order = Vec::from_iter(pool.in_order(&gateways));
            // Only the gateway of the latest page holds its state.
            order.sort_by_key(|gateway| self.begun.as_ref().is_none_or(|(url, _)| *url != gateway.url));
            let read = from_any(pool, order, &progress, |gateway| self.page_of(gateway, least));
            self.client.in_time(async { read.await.map_err(Lack::into_error) }).await
        })
    }

    async fn page_of(&self, gateway: &Gateway, least: u64) -> Result<Page, Lack> {
        let (pool, list) = (&self.client.pool, Some(List::App(self.scan.clone())));
        let request = v1::ReadListRequest { list, height: self.heights().first, asked_ms: wall_ms() };
        let request = &request;
        let answer = ask(gateway, |mut api: Api| async move { api.read_list(request.clone()).await }).await?;
        let header = answer.proof.as_ref().and_then(|proof| proof.header.as_ref());
        pool.trust.learn(&mut gateway.api(), header.map_or(0, |header| header.epoch)).await;
        let (height, entries, more) =
            verified(pool, &self.scan, request.asked_ms, answer).map_err(|why| forged(gateway, why))?;
        if height < least {
            let why = format!("no gateway that answers has reached block {least}");
            return Err(ClientError::TooOld(why.into()).into());
        }
        Ok(Page { endpoint: gateway.url.clone(), height, entries, more })
    }
}

/// Returns the height and the entries of `answer`, and whether more follow.
fn verified(
    pool: &Pool,
    scan: &AppScan,
    asked_ms: u64,
    answer: v1::ListPage,
) -> Result<(u64, Vec<AppEntry>, bool), String> {
    let page = answer.page.filter(|page| page.asked_ms == asked_ms).ok_or(OTHER_REQUEST)?;
    let more = page.more == Some(true);
    let keys: Vec<_> = page.entries.into_iter().map(|entry| entry.key).collect();
    check_order(scan, &keys, more)?;
    let encoded: Vec<_> = keys.iter().map(|key| StateKey::Of(&scan.app, key).to_bytes()).collect();
    let state = verified_state(pool, answer.proof.ok_or("its list has no proof")?, &encoded)?;
    let entries =
        keys.into_iter().zip(state.leaves).map(|(key, leaf)| Some(AppEntry { key, value: leaf.value? }));
    let entries = entries.collect::<Option<_>>().ok_or("it lists a key that the certified state lacks")?;
    Ok((state.header.height.get(), entries, more))
}

fn check_order(scan: &AppScan, keys: &[Vec<u8>], more: bool) -> Result<(), &'static str> {
    if more && keys.is_empty() {
        return Err("its list does not advance");
    }
    let in_order = scan.after.iter().chain(keys).is_sorted_by(|one, next| one < next);
    let is_asked = keys.iter().all(|key| key.starts_with(&scan.prefix));
    if in_order && is_asked { Ok(()) } else { Err("it sends unrequested or unsorted keys") }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A liar has true proofs for all of these keys.
    #[test]
    fn a_page_must_advance_within_its_prefix() {
        let scan = AppScan { prefix: b"k".to_vec(), after: Some(b"k1".to_vec()), ..AppScan::default() };
        let is_ok = |keys: &[&str], more| {
            check_order(&scan, &Vec::from_iter(keys.iter().map(|key| key.as_bytes().to_vec())), more).is_ok()
        };
        assert!(is_ok(&["k2", "k3"], true) && is_ok(&[], false));
        for keys in [&["k1", "k2"][..], &["k3", "k2"], &["k2", "k2"], &["k2", "l"], &[]] {
            assert!(!is_ok(keys, true), "{keys:?}");
        }
    }
}
