//! Cuts lists into pages that all show the state after one block.

use super::escaped::Json;
use super::freshness::Freshness;
use super::input::first_page;
use super::problem::Problem;
use crate::api::reads::max_entries;
use crate::api::service::Service;
use axum::response::{IntoResponse, Response};
use quorate_ledger::{KvScan, Snapshot};
use quorate_types::{LedgerTime, Seq};
use serde::Serialize;
use std::sync::Arc;

/// A request for one page.
pub(super) struct Paging {
    pub(super) prefix: Vec<u8>,
    pub(super) start: Start,
    pub(super) limit: u32,
    pub(super) freshness: Freshness,
}

/// Where a page begins.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Start {
    key: Vec<u8>,
    /// The block of the list's first page, and the time at which it was read. `None` for that page itself.
    moment: Option<(Seq, LedgerTime)>,
}

impl Start {
    /// Decodes the parameters `from` and `after`.
    pub(super) fn of(from: Vec<u8>, after: &str) -> Result<Self, Problem> {
        if after.is_empty() {
            return Ok(Self { key: from, moment: None });
        }
        let decode = || {
            let (height, rest) = after.strip_prefix("at")?.split_once('.')?;
            let (time, key) = rest.split_once('.')?;
            let moment = (Seq::new(height.parse().ok()?), LedgerTime(time.parse().ok()?));
            Some(Self { key: hex::decode(key).ok()?, moment: Some(moment) })
        };
        decode().ok_or_else(|| {
            Problem::input("`after` takes only its value in a page's `next`; to begin at a key, pass `from`")
        })
    }
}

impl Paging {
    /// Answers with what `read` makes of the page. If the list goes on, the node keeps its state.
    pub(super) async fn answer<A: Serialize>(
        self,
        service: &Service,
        read: impl FnOnce(&mut Page<'_>) -> Result<A, Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        let (freshness, moment) = (self.freshness, self.start.moment);
        let read = move |service: &Service, state: &Snapshot| {
            let now = moment.map_or_else(|| now(service, state), |(_, time)| time);
            let mut page = Page { service, state, now, asked: self, rest: None };
            let answer = read(&mut page)?;
            Ok((page.rest.is_some(), Json(answer).into_response()))
        };
        freshness.page(service, moment.map(|(height, _)| height), read).await
    }
}

/// The time by which leases count as ended. No block marks the end of a lease (K6), so the time of
/// an idle ledger would keep a lease for ever.
pub(super) fn now(service: &Service, state: &Snapshot) -> LedgerTime {
    state.time.max(LedgerTime(service.shared.clock.now_ms()))
}

/// A page that is being read.
pub(super) struct Page<'a> {
    pub(super) service: &'a Service,
    pub(super) state: &'a Snapshot,
    /// The [`now`] of the list's first page.
    pub(super) now: LedgerTime,
    asked: Paging,
    /// The key with which the list goes on.
    pub(super) rest: Option<Vec<u8>>,
}

impl Page<'_> {
    pub(super) fn height(&self) -> u64 {
        self.state.height.get()
    }

    pub(super) fn is_first(&self) -> bool {
        self.asked.start.moment.is_none()
    }

    /// The least key of the page, and the most entries.
    pub(super) fn bounds(&self) -> (&[u8], usize) {
        (&self.asked.start.key, max_entries(self.asked.limit))
    }

    /// The leaf of a state key.
    pub(super) fn leaf(&self, key: &[u8]) -> Result<Option<Arc<[u8]>>, Problem> {
        self.checked(self.state.tree.get(key))
    }

    pub(super) fn checked<T>(&self, read: std::io::Result<T>) -> Result<T, Problem> {
        Ok(self.service.read_from(self.state.height, read)?)
    }

    /// Makes the page's entries of the live leaves whose state keys begin with `space`. `take` gets the rest of each
    /// key, and may skip it. Skipped leaves count for the bounds on work, so a page can be empty and still go on.
    pub(super) fn scan<T>(
        &mut self,
        space: &[u8],
        most_bytes: usize,
        take: impl Fn(&Self, &[u8], &[u8]) -> Result<Option<T>, Problem>,
    ) -> Result<Vec<T>, Problem> {
        let ((from, most), mut entries, mut bytes) = (self.bounds(), Vec::new(), 0);
        let keys = self.state.tree.keys(&[space, &self.asked.prefix].concat(), &[space, from].concat());
        for (examined, key) in keys.enumerate() {
            let key = self.checked(key)?;
            let name = &key[space.len()..];
            if examined < KvScan::KEYS && bytes < most_bytes {
                let (length, leaf) = self.checked(self.state.live_leaf(&key, false))?;
                bytes += name.len() + length;
                let Some(entry) = leaf.map_or(Ok(None), |leaf| take(self, name, &leaf))? else { continue };
                if entries.len() < most {
                    entries.push(entry);
                    continue;
                }
            }
            self.rest = Some(name.to_vec());
            break;
        }
        Ok(entries)
    }

    /// The address of the next page of the list at `path`.
    pub(super) fn next(&self, path: &str) -> Option<String> {
        let Paging { prefix, limit, freshness, .. } = &self.asked;
        let (first, key) = (first_page(path, prefix, *limit), hex::encode(self.rest.as_ref()?));
        Some(freshness.next(&format!("{first}&after=at{}.{}.{key}", self.height(), self.now.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_takes_no_key() {
        let start = Start::of(b"ignored".to_vec(), "at9.17.61ff").unwrap();
        assert_eq!(start, Start { key: b"a\xff".to_vec(), moment: Some((Seq::new(9), LedgerTime(17))) });
        assert_eq!(Start::of(b"a".to_vec(), "").unwrap(), Start { key: b"a".to_vec(), moment: None });
        for key in ["a", "atom", "1.2.30", "at9.61", "at9.17.6", &"ab".repeat(32)] {
            assert!(Start::of(Vec::new(), key).is_err(), "{key}");
        }
    }
}
