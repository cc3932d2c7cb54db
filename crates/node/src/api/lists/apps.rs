//! Lists the keys of an application or a contract.
//!
//! `ProveState` knows only the newest state, so it could not prove a long list as of one block. Each
//! page therefore brings its own proof.

use super::goes_on;
use crate::api::errors::{Reason, refuse};
use crate::api::reads::max_entries;
use crate::api::service::Service;
use quorate_api::v1::read_list_request::AppScan;
use quorate_api::{proven_state_to, v1};
use quorate_ledger::Snapshot;
use quorate_proof::{ProvenLeaf, ProvenState};
use quorate_storage::blocks::ProvenHeader;
use quorate_types::{StateKey, limits};
use std::io;
use tonic::Status;

/// The most keys of a page with proofs. Each key costs a walk through the tree, and a Merkle path.
const PROVEN_KEYS: usize = 256;
/// A page ends once its keys and values total this many bytes.
pub(crate) const PAGE_BYTES: usize = 1 << 20;

/// Whether an application can have this name. The empty one stands for the ledger's own records.
pub(crate) fn is_app_name(name: &str) -> bool {
    (1..=limits::MAX_APP_BYTES).contains(&name.len())
}

pub(crate) fn check_scan(scan: &AppScan) -> Result<(), Status> {
    let why = || format!("the name of an application has 1 to {} bytes", limits::MAX_APP_BYTES);
    if is_app_name(&scan.app) { Ok(()) } else { Err(refuse(Reason::BadRequest, why())) }
}

/// One page of an application's keys, with their values.
pub(crate) struct AppPage {
    pub(crate) entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// The key after which the list goes on.
    pub(crate) next: Option<Vec<u8>>,
}

/// Returns up to `most` keys of `app`, and ends once it has `most_bytes`. It reads no value that it does not
/// return.
pub(crate) fn app_page(
    state: &Snapshot,
    app: &str,
    prefix: &[u8],
    after: Option<&[u8]>,
    (most, most_bytes): (usize, usize),
) -> io::Result<AppPage> {
    let space = StateKey::Of(app, &[]).to_bytes();
    let from = after.map(|after| [&space, after, &[0]].concat()).unwrap_or_default();
    let (mut entries, mut bytes) = (Vec::<(Vec<u8>, Vec<u8>)>::new(), 0);
    for full in state.tree.keys(&[&space, prefix].concat(), &from) {
        let full = full?;
        if entries.len() == most || bytes >= most_bytes {
            return Ok(AppPage { next: entries.last().map(|(last, _)| last.clone()), entries });
        }
        let missing = || io::Error::new(io::ErrorKind::InvalidData, "a listed key has no value");
        let (key, value) = (&full[space.len()..], state.tree.get(&full)?.ok_or_else(missing)?);
        bytes += key.len() + value.len();
        entries.push((key.to_vec(), value.to_vec()));
    }
    Ok(AppPage { entries, next: None })
}

impl Service {
    /// Reads one page with its proof. `height` is that of the list's first page, or 0.
    pub(super) async fn app_list(
        &self,
        scan: &AppScan,
        height: u64,
        asked_ms: u64,
    ) -> Result<v1::ListPage, Status> {
        let (mut read, state, response) = self.begin_list(height, asked_ms)?;
        let (signed, scan) = (self.certified(state.height).await?, scan.clone());
        // The values are read last, so that no waiting call holds any.
        let page =
            move |own: &Self| own.read_from(state.height, proven_page(&state, signed, &scan, response));
        let found = self.slowly(page).await?;
        read.goes_on = goes_on(&found);
        Ok(found)
    }
}

fn proven_page(
    state: &Snapshot,
    (header, links, certificate): ProvenHeader,
    AppScan { app, prefix, after, limit }: &AppScan,
    mut page: v1::ReadLocalResponse,
) -> io::Result<v1::ListPage> {
    let found =
        app_page(state, app, prefix, after.as_deref(), (max_entries(*limit).min(PROVEN_KEYS), PAGE_BYTES))?;
    (page.height, page.block_time_ms) = (state.height.get(), state.time.0);
    (page.more, page.next) = (Some(found.next.is_some()), found.next.unwrap_or_default());
    let mut leaves = Vec::new();
    for (key, value) in found.entries {
        let path = state.tree.prove(&StateKey::Of(app, &key).to_bytes())?;
        leaves.push(ProvenLeaf { value: Some(value), path });
        page.entries.push(v1::KvEntry { key, ..v1::KvEntry::default() });
    }
    let proof = proven_state_to(&ProvenState { header, links, certificate, leaves });
    Ok(v1::ListPage { page: Some(page), may_lack: false, proof: Some(proof) })
}
