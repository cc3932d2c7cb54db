//! Decides how new a proven state must be before a command signs something that depends on it. A
//! proof alone is not enough, because a gateway can replay an old one.

use crate::context::Context;
use crate::failure::Result;
use crate::outcome::{committed, with_progress};
use quorate_client::{Access, Client, Operations, Outcome};

/// Returns a handle that reads only proven states, none of them older than the newest block that
/// any gateway proves now. If the client reaches a quorum, these states are current.
pub(crate) async fn newest(client: &Client) -> Result<Access<'_>> {
    Ok(client.access().since(client.access().newest().await?.height))
}

/// Like [`newest`], but the states are current even if the client has only one gateway. A command
/// needs this if it copies a setting into its transaction, because the ledger cannot tell an
/// outdated value from an intended one.
///
/// If no quorum confirms the newest block, commits an empty transaction. Its block cannot be older
/// than this call.
pub(crate) async fn current<'c>(context: &Context, client: &'c Client) -> Result<Access<'c>> {
    let newest = client.access().newest().await?;
    if newest.is_current {
        return Ok(client.access().since(newest.height));
    }
    let done = match with_progress(context, client.execute(&Operations::default())).await? {
        // The transaction fails if the application is not `kv`, but is in a block all the same.
        Outcome::Failed(done) => *done,
        other => committed(other).map_err(|failure| {
            failure.what("nothing is proposed: an empty transaction to find the newest block did not commit")
        })?,
    };
    Ok(client.access().since(done.verified.height.get()))
}
