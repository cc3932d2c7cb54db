//! Asks the members' addresses for other ledgers that continue the old one.

use super::{members, stopped};
use crate::context::Context;
use crate::failure::Result;
use crate::reopen::{Ending, Rivals};
use crate::runtime::online;
use futures_util::future::join_all;
use quorate_client::{Client, v1};
use quorate_types::{GenesisMember, LedgerId};
use std::collections::BTreeSet;

/// `new` are the members that the user has named, and `own` is the new ledger, if a plan exists.
pub(super) fn rivals(
    context: &Context,
    ending: &Ending<'_>,
    (new, own): (&[GenesisMember], Option<LedgerId>),
    again: bool,
) -> Result<Rivals> {
    let statuses = if ending.choices.clone.is_some() { Vec::new() } else { statuses(context, ending, new)? };
    Ok(Rivals::find(ending, statuses, own, again))
}

/// What answers at the addresses of the old members and of the `new` ones, whichever ledger it runs.
fn statuses(
    context: &Context,
    ending: &Ending<'_>,
    new: &[GenesisMember],
) -> Result<Vec<(String, v1::Status)>> {
    let context = stopped::asking(context, ending, &[&members::last(ending)[..], new].concat());
    // If the files for TLS cannot be used, `check_stopped` fails for any server that they would reach.
    let builder = &context.with_tls(Client::builder()).unwrap_or_else(|_| Client::builder());
    let addresses = BTreeSet::from_iter(context.global.endpoint.clone());
    let ask =
        |address: String| async move { builder.status_of(&address).await.map(|status| (address, status)) };
    online(async { Ok(join_all(addresses.into_iter().map(ask)).await.into_iter().flatten().collect()) })
}
