//! `quorate lease list` and `quorate lease end`.

use crate::checks::has_keys;
use crate::context::Context;
use crate::failure::Result;
use crate::governance;
use crate::key_names::KeyNames;
use crate::output::time;
use crate::pages::{Listing, Pages, Part, Prefix, Source, Tail};
use crate::schema::{LeaseDocument, ListDocument, Schema, Sender};
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::{AccessChange, Lease};
use quorate_system::wall_ms;
use quorate_types::Refusal;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Clone, Debug, Args)]
pub(crate) struct Asked {
    #[command(flatten)]
    prefix: Prefix,
    #[command(flatten)]
    part: Part,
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

pub(super) async fn list(context: &Context, Asked { prefix, part }: Asked) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let (mut pages, head) =
        Pages::begin(context, client.leases(prefix.into_vec()), part, |(name, _)| name).await?;
    // An idle ledger makes no blocks, so its state may still have leases that have expired.
    let now = wall_ms();
    let mut list =
        Listing::new(context.output, &LEASE_LIST, &head, &["NAME", "FENCE", "UNTIL", "CLIENT", "HOLDER"]);
    let mut names = KeyNames::default();
    while let Some(mut leases) = pages.next().await? {
        leases.retain(|(_, lease)| lease.expires.0 > now);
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
    pages.end(context, list);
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
