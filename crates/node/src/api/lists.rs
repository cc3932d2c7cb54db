//! Answers `ReadList`: pages of keys, topics and leases that all come from one state.

pub(super) mod apps;

use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::errors::{Reason, refuse};
use crate::api::expiring::{expiring, may_lack};
use crate::api::reads::{add_keys, add_topics, max_entries};
use crate::api::service::Service;
use crate::pipeline::pages::asking::Read;
use quorate_api::v1;
use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::KvScan;
use quorate_ledger::Snapshot;
use quorate_types::{Lease, LedgerTime, Seq, StateKey};
use serde_json::{Value, json};
use std::io;
use tonic::Status;

/// How many leases the node examines for one page, including those that have ended.
const EXAMINED_LEASES: usize = 2_048;

impl Service {
    pub(crate) async fn read_list(
        &self,
        reader: &Reader,
        v1::ReadListRequest { list, height, asked_ms }: v1::ReadListRequest,
    ) -> Result<v1::ListPage, Status> {
        let list = list.ok_or_else(|| refuse(Reason::BadRequest, "the request names no list"))?;
        if let List::App(scan) = &list {
            apps::check_scan(scan)?;
        }
        reader.needs([Need::of_list(&list)])?;
        access_log::reads(|| list_text(&list));
        match list {
            List::App(scan) => self.app_list(&scan, height, asked_ms).await,
            list => self.slowly(move |service| service.list_page(&list, height, asked_ms)).await,
        }
    }

    /// Reads one page without a proof. This is a slow read.
    fn list_page(&self, list: &List, height: u64, asked_ms: u64) -> Result<v1::ListPage, Status> {
        let may_keep = !matches!(list, List::Expiring(_));
        let (mut read, state, response) = self.begin_list(if may_keep { height } else { 0 }, asked_ms)?;
        let found = self.read_from(state.height, page(&state, list, response))?;
        read.goes_on = may_keep && goes_on(&found);
        Ok(found)
    }

    /// Takes the state at `height` if it is kept, and otherwise the newest. Also returns an answer without entries.
    fn begin_list(
        &self,
        height: u64,
        asked_ms: u64,
    ) -> Result<(Read, Snapshot, v1::ReadLocalResponse), Status> {
        let (_, response) = self.begin_read()?;
        let height =
            Some(Seq::new(height)).filter(|height| *height > Seq::ZERO && self.kept_state(*height).is_ok());
        let read = Read::local(&self.shared, height);
        let state = self.kept_state(read.anchor)?.snapshot;
        Ok((read, state, v1::ReadLocalResponse { asked_ms, ..response }))
    }
}

fn goes_on(found: &v1::ListPage) -> bool {
    found.page.as_ref().is_some_and(|page| page.more == Some(true))
}

fn page(state: &Snapshot, list: &List, mut page: v1::ReadLocalResponse) -> io::Result<v1::ListPage> {
    (page.height, page.block_time_ms) = (state.height.get(), state.time.0);
    let mut lacks = false;
    match list {
        List::Keys(scan) => add_keys(state, scan, &mut page)?,
        List::Topics(topics) => add_topics(state, topics, &mut page)?,
        List::Leases(scan) => add_leases(state, scan, &mut page)?,
        List::Expiring(since) => {
            let keys = since.keys.clone().unwrap_or_default();
            (page.entries, page.next) = expiring(state, &keys, max_entries(keys.limit))?;
            page.more = Some(!page.next.is_empty());
            lacks = may_lack(state, &keys, &page.next, (since.height, since.block_time_ms))?;
        }
        List::App(_) => unreachable!("this list is answered with proofs"),
    }
    Ok(v1::ListPage { page: Some(page), may_lack: lacks, proof: None })
}

pub(super) fn add_leases(
    state: &Snapshot,
    scan: &KvScan,
    page: &mut v1::ReadLocalResponse,
) -> io::Result<()> {
    let found = leases(state, &scan.prefix, scan.after.as_deref(), max_entries(scan.limit), state.time)?;
    let entry = |(key, lease): (Vec<u8>, Lease)| {
        let (value, expires_ms) = (lease.to_bytes(), Some(lease.expires.0));
        v1::KvEntry { key, value, expires_ms, ..v1::KvEntry::default() }
    };
    page.entries = found.held.into_iter().map(entry).collect();
    (page.more, page.next) = (Some(found.next.is_some()), found.next.unwrap_or_default());
    Ok(())
}

/// One page of leases.
pub(crate) struct LeasePage {
    pub(crate) held: Vec<(Vec<u8>, Lease)>,
    /// The name after which the list goes on.
    pub(crate) next: Option<Vec<u8>>,
}

/// Returns up to `limit` leases that hold at `now`. Ended leases stay in the state until writes sweep
/// them away, so the number of examined leaves has a limit too.
pub(crate) fn leases(
    state: &Snapshot,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
    now: LedgerTime,
) -> io::Result<LeasePage> {
    let kind = StateKey::Lease(&[]).to_bytes();
    let from = after.map(|after| [&kind, after, &[0]].concat()).unwrap_or_default();
    let (mut held, mut last) = (Vec::new(), Vec::new());
    for (examined, leaf) in state.tree.leaves(&[&kind, prefix].concat(), &from).enumerate() {
        let (mut key, leaf) = leaf?;
        let lease = Lease::from_bytes(&leaf).ok().filter(|lease| lease.holds_at(now));
        if examined == EXAMINED_LEASES || (lease.is_some() && held.len() == limit) {
            return Ok(LeasePage { held, next: Some(last) });
        }
        last = key.split_off(kind.len());
        held.extend(lease.map(|lease| (last.clone(), lease)));
    }
    Ok(LeasePage { held, next: None })
}

/// Describes `list` for the access log.
pub(super) fn list_text(list: &List) -> Value {
    let (field, prefix) = match list {
        List::Keys(scan) => ("keys", &scan.prefix[..]),
        List::Topics(topics) => ("topics", &topics.prefix[..]),
        List::Leases(scan) => ("leases", &scan.prefix[..]),
        List::Expiring(since) => ("expiring-keys", since.keys.as_ref().map_or(&[][..], |keys| &keys.prefix)),
        List::App(scan) => return json!({ "app": scan.app, "keys": access_log::text(&scan.prefix) }),
    };
    json!({ field: access_log::text(prefix) })
}
