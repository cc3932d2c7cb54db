//! Waits for a lease to become free, without signing anything.

use super::clock::Moment;
use crate::client::Client;
use crate::error::ClientError;
use crate::read::{Blocks, Freshness, ProvenRead, VerifiedBlock};
use quorate_types::{LedgerTime, Operation, StateKey, TransactionResult, governance};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// How often a waiter reads the lease if it gets no blocks, and how often if it does.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest pause between two attempts to acquire a lease, unless it was released.
pub(super) const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a waiter waits for a quorum, before it makes do with one gateway's proven state.
const QUORUM_WAIT: Duration = Duration::from_secs(2);

/// The lines in which a client's waiters for each name stand. Only the first competes for the lease.
#[derive(Debug, Default)]
pub(crate) struct Lines(Mutex<HashMap<Vec<u8>, Weak<tokio::sync::Mutex<()>>>>);

impl Lines {
    pub(super) fn of(&self, name: &[u8]) -> Arc<tokio::sync::Mutex<()>> {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.retain(|_, line| line.strong_count() > 0);
        let line = lines.get(name).and_then(Weak::upgrade).unwrap_or_default();
        lines.insert(name.to_vec(), Arc::downgrade(&line));
        line
    }
}

/// Waits until the lease `name` is free or due to expire. `held` is the time of a block in which it
/// has just been held, and its expiry time then. Returns whether a read has shown the lease as held.
pub(super) async fn until_free(client: &Client, name: &[u8], held: Option<(LedgerTime, LedgerTime)>) -> bool {
    let (seen, mut expires) = held.unwrap_or((LedgerTime(0), LedgerTime(0)));
    // An idle ledger's time stands still, so the local clock must tell when the lease is due.
    let (start, start_ms) = (Moment::now(), if held.is_some() { seen.0 } else { client.now_ms() });
    let (mut blocks, mut may_follow, mut height) = (None, true, 0);
    loop {
        let mut pause = POLL_INTERVAL;
        match look(client, name, height).await {
            Ok(read) if read.state.header.time >= seen => {
                let Some(lease) = read.lease(0) else { break };
                (expires, height) = (lease.expires, read.state.header.height.get());
                if may_follow {
                    blocks.get_or_insert_with(|| client.blocks(height + 1));
                    pause = SLOW_POLL_INTERVAL;
                }
            }
            // Waiting mends neither of these. The next attempt tells the caller.
            Err(error) if matches!(error, ClientError::MayNotRead(_)) || client.tls_problem().is_some() => {
                break sleep(POLL_INTERVAL).await;
            }
            _ => {}
        }
        let lasts = Duration::from_millis(expires.0.saturating_sub(start_ms)).max(MIN_POLL_INTERVAL);
        let Some(left) = start.after(lasts).checked_duration_since(Instant::now()) else { break };
        match timeout(pause.min(left), next_change(blocks.as_mut(), name, height)).await {
            Ok(Ok(changed)) => height = changed,
            Ok(Err(error)) => {
                (blocks, may_follow) = (None, !matches!(error, ClientError::MayNotRead(_)));
                sleep(POLL_INTERVAL.min(left)).await;
            }
            Err(_) => {}
        }
    }
    height > 0
}

/// Reads the lease in the newest state to be had, at `height` or later.
async fn look(client: &Client, name: &[u8], height: u64) -> Result<ProvenRead, ClientError> {
    let keys = [StateKey::Lease(name)];
    match client.with_timeout(QUORUM_WAIT).read_current(&keys).await {
        Err(ClientError::NotCurrent(_)) => {
            client.read_proven(&keys, Freshness { height, max_age: None }).await
        }
        read => read,
    }
}

/// The height of the next block after `known` that may have changed the lease.
async fn next_change(blocks: Option<&mut Blocks>, name: &[u8], known: u64) -> Result<u64, ClientError> {
    let Some(blocks) = blocks else { return std::future::pending().await };
    loop {
        let block = blocks.next_shared().await?;
        if block.header.height.get() > known && may_change(&block, name) {
            return Ok(block.header.height.get());
        }
    }
}

fn may_change(block: &VerifiedBlock, lease: &[u8]) -> bool {
    let committed = block
        .transactions
        .iter()
        .filter(|(.., result)| matches!(result, TransactionResult::Committed { .. }));
    let mut operations =
        committed.flat_map(|(_, signed, _)| signed.transaction.operations().unwrap_or_default().0);
    // Operators can end a lease too.
    block.transactions.iter().any(|(_, signed, _)| signed.transaction.app == governance::APP)
        || operations.any(|operation| {
            matches!(operation, Operation::Acquire { name, .. } | Operation::Release { name, .. } if name == lease)
        })
}
