//! `quorate lease list` and `quorate lease end`.

use crate::checks::has_keys;
use crate::context::Context;
use crate::failure::Result;
use crate::governance;
use crate::key_names::KeyNames;
use crate::output::time;
use crate::pages::{Consistency, Lister, Listing, Pages, Prefix, Source, Tail, next_after, some_keys};
use crate::schema::{LeaseDocument, ListDocument, Schema, Sender};
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::v1::question::What;
use quorate_client::v1::read_local_request::KvScan;
use quorate_client::{AccessChange, Lease, v1};
use quorate_system::wall_ms;
use quorate_types::Refusal;
use serde::Serialize;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use utoipa::ToSchema;

#[derive(Clone, Debug, Args)]
pub(crate) struct Asked {
    #[command(flatten)]
    prefix: Prefix,
    /// List only locks that come after this one, in byte order
    #[arg(long, value_name = "NAME")]
    after: Option<OsString>,
    /// List at most this many locks; without this option, all are listed
    #[arg(long)]
    limit: Option<u32>,
    #[command(flatten)]
    consistency: Consistency,
}

#[derive(Serialize, ToSchema)]
struct ListedLease {
    name: Bytes,
    #[serde(flatten)]
    lease: LeaseDocument,
    #[serde(flatten)]
    sender: Sender,
}

const LEASE_LIST: ListDocument<Source, ListedLease, Tail> = ListDocument::new("lease.list", "leases");

pub(super) async fn list(context: &Context, Asked { prefix, after, limit, consistency }: Asked) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let (prefix, after) = (prefix.into_vec(), after.map(OsString::into_vec));
    let page = |last: Option<&v1::KvEntry>, limit| {
        let after = last.map(|last| last.key.clone()).or_else(|| after.clone());
        KvScan { prefix: prefix.clone(), after, limit, without_values: false }
    };
    // An idle ledger makes no blocks, so its state may still have leases that have expired.
    let now = wall_ms();
    let ask = async |lister: &mut Lister, scan| {
        let held = async |scan| {
            let mut read = lister.page(What::Leases(scan)).await?;
            read.answer.entries.retain(|entry| entry.expires_ms > Some(now));
            Ok(read)
        };
        some_keys(scan, held).await
    };
    let lister = Lister::new(&client, consistency.is_agreed()).await?;
    let mut pages = Pages::begin(lister, limit, page, ask, |answer| &mut answer.entries).await?;
    let head = pages.pager.source(context, &pages.endpoint);
    let mut list =
        Listing::new(context.output, &LEASE_LIST, &head, &["NAME", "FENCE", "UNTIL", "CLIENT", "HOLDER"]);
    let mut names = KeyNames::default();
    while let Some(entries) = pages.next().await? {
        let decoded = |entry: v1::KvEntry| Some((entry.key, Lease::from_bytes(&entry.value).ok()?));
        let leases: Vec<_> = entries.into_iter().filter_map(decoded).collect();
        names.add(&client, leases.iter().map(|(_, lease)| lease.sender)).await;
        let document = |(name, lease): &(Vec<u8>, Lease)| ListedLease {
            name: Bytes::of(name),
            lease: LeaseDocument::of(lease),
            sender: names.sender(&lease.sender),
        };
        list.page(&leases, document, |(name, lease)| {
            let (fence, until) = (lease.fence.to_string(), time(lease.expires.0));
            let [name, about] = [name, &lease.about].map(|text| context.output.cell(text));
            vec![name, fence, until, names.author(&lease.sender), about]
        });
    }
    let next = pages.last.filter(|_| pages.more).map(|last| next_after(&last.key));
    list.end(&pages.pager.tail(context, next));
    Ok(())
}

/// Revokes the lock `name`.
pub(super) async fn revoke(context: &Context, name: String) -> Result {
    governance::decide(context, AccessChange::EndLease(name.into_bytes())).await.map_err(|failure| {
        match failure.is_refusal(Refusal::NotAnOperator) {
            true => failure
                .what("only an operator can end a lease")
                .fix("or stop the process that holds the lock; to find it: quorate lease list"),
            false if failure.is_refusal(Refusal::NoSuchLease) => {
                failure.only_fix("check the name; to list the locks that are held: quorate lease list")
            }
            false => failure,
        }
    })
}

pub(super) const DOCUMENTS: &[Schema] = &[LEASE_LIST.schema()];
