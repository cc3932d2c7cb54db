//! Fills the mirror from a certified state, and applies the blocks after it.

use super::ledger::{Block, Executed, Feed, Gap, Ledger, Point, State};
use super::patience::Patience;
use super::{Shared, StartError, lock};
use quorate_types::coord::{Head, Request};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after no gateway has sent a block.
const BLOCK_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a download has failed.
const DOWNLOAD_PAUSE: Duration = Duration::from_secs(1);
/// How many downloads may fail at the start. Replicas can prune a state while it is being fetched.
const FIRST_DOWNLOADS: usize = 3;

/// Gives the mirror its first state.
pub(super) async fn begin(shared: &Shared, ledger: &impl Ledger) -> Result<(), StartError> {
    let current = ledger.current().await.map_err(StartError::Ledger)?;
    shared.note_proven(current.height);
    if current.head == Head::EMPTY {
        shared.applied.send_replace(current);
        return Ok(());
    }
    // A younger ledger may have no certified state yet, so the mirror begins at block 1.
    let not_before @ 1.. = current.height.saturating_sub(shared.facts.window) else { return Ok(()) };
    let mut state = ledger.download(not_before).await;
    for _ in 1..FIRST_DOWNLOADS {
        if state.is_err() {
            sleep(DOWNLOAD_PAUSE).await;
            state = ledger.download(not_before).await;
        }
    }
    install(shared, state.map_err(StartError::Ledger)?).await.map_err(StartError::Diverged)
}

/// Makes a revision if the history lacks the newest one. Go's `Mutex` and `Election` watch from the
/// newest revision, and would be told that it is compacted.
pub(super) async fn begin_history(shared: &Shared) {
    let revision = shared.mirror.latest().revision();
    if shared.facts.has_key
        && revision > 1
        && shared.mirror.oldest() > revision
        && let Err(error) = shared.write(&Request::Skip).await
    {
        tracing::warn!("until the next write, no watch can start at revision {revision}: {error}");
    }
}

/// Applies blocks until the mirror cannot go on. Returns the reason.
pub(super) async fn follow(shared: Arc<Shared>, ledger: impl Ledger) -> String {
    let mut skips = JoinSet::new();
    loop {
        if let Err(why) = follow_until_pruned(&shared, &ledger).await {
            return why;
        }
        let next = shared.applied.borrow().height + 1;
        tracing::warn!("the replicas have pruned block {next}; the proxy downloads a later state");
        let state = loop {
            let not_before = next.max(shared.proven.borrow().saturating_sub(shared.facts.window));
            match ledger.download(not_before).await {
                Ok(state) => break state,
                Err(why) => tracing::warn!("the download has failed, and begins again: {why}"),
            }
            sleep(DOWNLOAD_PAUSE).await;
        };
        if let Err(why) = install(&shared, state).await {
            return why;
        }
        skips.shutdown().await;
        let shared = shared.clone();
        skips.spawn(async move {
            shared.barrier().await;
            begin_history(&shared).await;
        });
    }
}

async fn follow_until_pruned(shared: &Shared, ledger: &impl Ledger) -> Result<(), String> {
    let mut height = shared.applied.borrow().height;
    let mut feed = ledger.follow(height + 1);
    let mut patience = Patience::new(shared.facts.gateways);
    let mut proven = shared.proven.subscribe();
    loop {
        let now = Instant::now();
        let deadline = patience.deadline(height, *proven.borrow_and_update(), now);
        tokio::select! {
            biased;
            block = feed.next_block() => match block {
                Ok(block) => {
                    let begun = Instant::now();
                    height = block.height;
                    *lock(&shared.feed_failure) = None;
                    apply(shared, block)?;
                    tokio::task::yield_now().await;
                    patience.excuse(begun.elapsed());
                }
                Err(Gap::Pruned) => return Ok(()),
                Err(Gap::Unavailable(why)) => {
                    tracing::debug!("no gateway sends block {}: {why}", height + 1);
                    *lock(&shared.feed_failure) = Some(why);
                    sleep(BLOCK_PAUSE).await;
                }
            },
            _ = proven.changed(), if deadline.is_none() => {}
            () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => {
                tracing::debug!("block {} is late; the proxy changes gateways", height + 1);
                shared.metrics.gateway_changes.inc();
                patience.miss(Instant::now());
                feed.leave_gateway();
            }
        }
    }
}

/// Applies a block, starts and stops the timers of its leases, and answers its writers.
fn apply(shared: &Shared, block: Block) -> Result<(), String> {
    for Executed { id, payload, output } in block.bundles {
        let output = match output {
            Ok(output) => output,
            Err(error) => {
                shared.flights.fail(id, error);
                continue;
            }
        };
        let results = shared.mirror.apply(id, &payload, &output);
        let results = results.map_err(|error| format!("in block {}: {error}", block.height))?;
        for (request, result) in &results {
            let lease = match request {
                Request::Grant(grant) => grant.id,
                Request::Renew(id) | Request::Revoke { id, .. } => *id,
                _ => continue,
            };
            if let Ok(written) = result {
                shared.timers.set(lease, written.after.lease(lease).as_ref());
            }
        }
        shared.flights.answer(id, results.into_iter().map(|(_, result)| result), &shared.queue);
    }
    shared.applied.send_replace(Point { height: block.height, head: shared.mirror.latest().head() });
    Ok(())
}

/// Replaces the mirror's state. Writes in the blocks that this skips time out.
async fn install(shared: &Shared, State { height, leaves }: State) -> Result<(), String> {
    let mirror = shared.mirror.clone();
    let reset =
        tokio::task::spawn_blocking(move || mirror.reset_to(leaves).map_err(|error| error.to_string()));
    let reset = reset.await.unwrap_or_else(|error| Err(error.to_string()));
    reset.map_err(|why| format!("in the state after block {height}: {why}"))?;
    shared.timers.restart(&shared.mirror);
    shared.applied.send_replace(Point { height, head: shared.mirror.latest().head() });
    shared.metrics.downloads.inc();
    Ok(())
}
