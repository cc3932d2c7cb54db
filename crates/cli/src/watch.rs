//! Follows the ledger, for `kv watch`, `topic watch` and `block watch`.

use crate::archive::or_way;
use crate::context::Context;
use crate::failure::{Failure, Result, tls_fix};
use crate::key_names::KeyNames;
use clap::Args;
use quorate_client::{Client, ClientError, Freshness, PublicKey, StateKey, VerifiedBlock};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, Args)]
#[group(skip)]
pub(crate) struct Watch {
    /// Start at the block with this height (1 or more); by default, start at the next new block
    #[arg(long = "from-block", visible_alias = "from", value_name = "HEIGHT")]
    pub(crate) from: Option<u64>,
    /// End after the first result
    #[arg(long)]
    pub(crate) once: bool,
}

/// How long a watch waits for a quorum to say which block is the newest.
const QUORUM_WAIT: Duration = Duration::from_secs(2);
/// How long to wait before trying again when no gateway can be reached.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a watch says again that no gateway can be reached.
const REMINDER: Duration = Duration::from_secs(60);

/// The height of the first block to look at.
pub(crate) async fn first_height(client: &Client, watch: Watch) -> Result<u64> {
    if let Some(from) = watch.from {
        return Ok(from);
    }
    // A single gateway may be far behind, so its newest block is the last resort.
    let (hasty, keys) = (client.with_timeout(QUORUM_WAIT), [StateKey::Registry]);
    let proven = match hasty.read_current(&keys).await {
        Err(_) => client.read_proven(&keys, Freshness::default()).await,
        current => current,
    };
    let newest = match proven {
        Ok(proven) => proven.state.header.height.get(),
        Err(_) => match client.block(0).await {
            Ok(block) => block.header.height.get(),
            Err(ClientError::NotFound(_)) => 0,
            Err(error) => return Err(error.into()),
        },
    };
    Ok(newest.saturating_add(1))
}

/// The clients that sent the transactions of a block.
pub(crate) fn senders(block: &VerifiedBlock) -> impl Iterator<Item = PublicKey> {
    block.transactions.iter().map(|(_, signed, _)| signed.transaction.sender)
}

/// Follows the ledger block by block. Calls `of` on each block to extract the items to display.
/// Then calls `show` with each item in order, along with the names of the clients that sent the
/// block's transactions. With `--once`, returns after the first item. Without `--once`, runs until
/// an error occurs.
pub(crate) async fn blocks<T>(
    context: &Context,
    client: &Client,
    watch: Watch,
    of: impl Fn(&VerifiedBlock) -> Vec<T>,
    mut show: impl FnMut(&VerifiedBlock, T, &KeyNames),
) -> Result {
    let mut blocks = client.blocks(first_height(client, watch).await?);
    let mut names = KeyNames::default();
    loop {
        let block = or_way(client, after_outages(context, async || blocks.next().await).await).await?;
        let found = of(&block);
        if !found.is_empty() && context.output.shows_names() {
            names.add(client, senders(&block)).await;
        }
        for found in found {
            show(&block, found, &names);
            if watch.once {
                return Ok(());
            }
        }
    }
}

/// Calls `next` and returns its result, retrying every second while no gateway is reachable.
/// Nothing is lost: after the outage, the client's stream resumes where it stopped. A problem
/// with TLS does not pass by itself, so it is reported even with `--quiet`.
pub(crate) async fn after_outages<T>(
    context: &Context,
    mut next: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T> {
    let mut noted: Option<(Instant, Option<&str>)> = None;
    loop {
        match next().await {
            Err(ClientError::Unreachable(why)) => {
                let fix = tls_fix(&why);
                if noted.is_none_or(|(at, known)| at.elapsed() >= REMINDER || (fix.is_some() && fix != known))
                {
                    noted = Some((Instant::now(), fix));
                    let text = format!("no gateway is sending blocks ({why}); trying again every second");
                    match fix {
                        Some(fix) => context.output.loud().note(format!("{text}\n  fix: {fix}")),
                        None => context.output.note(text),
                    }
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(error) if error.is_pruned() => {
                return Err(Failure::from(error)
                    .fix("read the present state, and watch from the block after it: --from-block HEIGHT")
                    .fix("or ask a replica that keeps all blocks: --endpoint URL"));
            }
            done => return Ok(done?),
        }
    }
}
