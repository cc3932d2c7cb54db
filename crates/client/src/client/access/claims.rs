//! Collects what the gateways claim about one list. Nothing here is verified.

use super::survey::{ask_one, caught_up, survey, unreadable, unreadable_from};
use crate::client::Client;
use crate::error::ClientError;
use crate::gateways::{Api, Gateway};
use crate::read::ListHeights;
use quorate_api::v1;
use quorate_api::v1::get_access_request::List;
use quorate_types::rules;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// How many bytes of one list the client takes from a gateway: enough for 3 million clients.
const MAX_BYTES: usize = 512 << 20;
/// What an entry and a page count against `MAX_BYTES`, apart from their contents.
const ENTRY_BYTES: usize = 128;
const PAGE_BYTES: usize = 4_096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Clients,
    FormerClients,
    Operators,
    Proposals,
    /// The applications, among them that of the genesis.
    Applications,
    Roles,
    /// The holders of the role that the list's name stands for.
    Holders,
}

/// An entry of any list.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// The key of a client or operator, the id of a proposal, or an application's name followed by
    /// zeros. All zeros for a role.
    pub(super) id: [u8; 32],
    pub(super) name: String,
    /// A client's record, an operator's person, the proposal, or the message of a role.
    pub(super) data: Vec<u8>,
}

pub(super) struct Claims {
    /// How many gateways have sent their whole list.
    pub(super) gateways: usize,
    /// Each entry, with the indexes of those of these gateways that list it.
    pub(super) entries: BTreeMap<Entry, Vec<usize>>,
    /// The heights of the pages of each of these gateways.
    pub(super) heights: Vec<ListHeights>,
}

/// Reads the entries called `name` of one list from all gateways that have reached `height`, until
/// `enough` of them are done.
pub(super) async fn collect(
    client: &Client,
    list: (Kind, &str),
    height: u64,
    enough: usize,
) -> Result<Claims, ClientError> {
    // The gateways share one map, so that an entry on which they agree is held only once.
    let entries = Mutex::new(BTreeMap::<Entry, Vec<usize>>::new());
    let note = |at: usize, page: Vec<Entry>| {
        let mut entries = entries.lock().unwrap_or_else(PoisonError::into_inner);
        for entry in page {
            let by = entries.entry(entry).or_default();
            if !by.contains(&at) {
                by.push(at);
            }
        }
    };
    let note = &note;
    let gateways = client.pool.gateways();
    let asked = gateways.iter().enumerate().map(|(at, gateway)| async move {
        pages(client, gateway, list, height, |page| note(at, page)).await.map(|heights| (at, heights))
    });
    let (done, heights): (Vec<_>, _) = survey(client, asked.collect(), enough).await?.into_iter().unzip();
    let mut entries = entries.into_inner().unwrap_or_else(PoisonError::into_inner);
    entries.retain(|_, by| {
        by.retain(|at| done.contains(at));
        !by.is_empty()
    });
    Ok(Claims { gateways: done.len(), entries, heights })
}

/// Passes each page of a gateway's list to `take`. The client's timeout applies to each page.
async fn pages(
    client: &Client,
    gateway: &Gateway,
    (kind, name): (Kind, &str),
    height: u64,
    take: impl Fn(Vec<Entry>),
) -> Result<ListHeights, ClientError> {
    let (mut after, mut bytes, mut before) = (Vec::new(), 0, None);
    loop {
        let page = v1::AccessPage { after: after.clone(), limit: 0, name: name.to_owned() };
        let list = match kind {
            Kind::Clients => Some(List::Clients(page)),
            Kind::FormerClients => Some(List::FormerClients(page)),
            Kind::Operators => Some(List::Operators(page)),
            Kind::Proposals => Some(List::Proposals(page)),
            Kind::Roles => Some(List::Roles(page)),
            Kind::Holders => Some(List::Holders(page)),
            Kind::Applications => None,
        };
        let recent = || async {
            let found = ask(gateway, list.clone()).await?;
            Ok((found.height >= height).then_some(found))
        };
        let mut found = client.in_time(caught_up(gateway, height, recent)).await?;
        let heights = ListHeights::at(found.height).with(before);
        let next = std::mem::take(&mut found.next);
        let entries = match kind {
            Kind::Applications => applications_in(found),
            Kind::Roles => Ok(found.roles.iter().map(role_entry).collect()),
            _ => entries_in(found),
        };
        let entries = entries.map_err(|_| unreadable_from(&gateway.url))?;
        let size = |entry: &Entry| ENTRY_BYTES + entry.name.len() + entry.data.len();
        bytes += PAGE_BYTES + entries.iter().map(size).sum::<usize>();
        if bytes > MAX_BYTES || !(next.is_empty() || next > after) {
            gateway.record_invalid_answer();
            let why = "its list does not end".to_owned();
            return Err(ClientError::bad_answer(&gateway.url, why));
        }
        take(entries);
        if next.is_empty() {
            return Ok(heights);
        }
        (after, before) = (next, Some(heights));
    }
}

/// Asks a gateway for the settings, and for one page of `list`.
pub(super) async fn ask(gateway: &Gateway, list: Option<List>) -> Result<v1::Access, ClientError> {
    let request = |mut api: Api| {
        let request = v1::GetAccessRequest { list: list.clone(), rules: rules::NEWEST };
        async move { api.get_access(request).await }
    };
    ask_one(gateway, request).await
}

pub(super) fn entries_in(page: v1::Access) -> Result<Vec<Entry>, ClientError> {
    let clients = page.clients.into_iter().map(|wire| (wire.key, wire.name, wire.record));
    let operators = page.operators.into_iter().map(|wire| (wire.key, wire.name, wire.person));
    let proposals = page.proposals.into_iter().map(|wire| (wire.id, String::new(), wire.pending));
    let entry = |(id, name, data): (Vec<u8>, _, _)| {
        Ok(Entry { id: id.try_into().map_err(|_| unreadable())?, name, data })
    };
    clients.chain(operators).chain(proposals).map(entry).collect()
}

fn applications_in(page: v1::Access) -> Result<Vec<Entry>, ClientError> {
    let entry = |name: String| {
        let mut id = [0; 32];
        id.get_mut(..name.len()).ok_or_else(unreadable)?.copy_from_slice(name.as_bytes());
        Ok(Entry { id, name, data: Vec::new() })
    };
    page.applications.into_iter().map(entry).collect()
}

fn role_entry(role: &v1::AccessRole) -> Entry {
    Entry { id: [0; 32], name: role.name.clone(), data: prost::Message::encode_to_vec(role) }
}
