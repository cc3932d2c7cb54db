//! Applies the blocks to the mirror, and downloads a certified state if they are pruned.

use super::cache::BlockRecord;
use super::ledger::{Block, Executed, Feed, Gap, Ledger, Point, State};
use super::patience::Patience;
use super::{START_TIMEOUT, Shared, lock};
use quorate_types::coord::Request;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after no gateway has sent a block.
const BLOCK_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a download has failed.
pub(super) const DOWNLOAD_PAUSE: Duration = Duration::from_secs(1);

impl Shared {
    /// Whether the mirror has waited for a block that was on its way, within the last `time`.
    pub(super) fn has_awaited_within(&self, time: Duration) -> bool {
        lock(&self.awaited).is_some_and(|at| at.elapsed() < time)
    }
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
        if let Err(why) = follow_up_to(&shared, &ledger, u64::MAX).await {
            return why;
        }
        let next = shared.applied.borrow().height + 1;
        tracing::warn!("the replicas have pruned block {next}; the proxy downloads a later state");
        let state = loop {
            match download(&shared, &ledger, next).await {
                Ok(state) => break state,
                Err(why) => {
                    tracing::warn!(
                        "the download has failed, and begins again: {why}{}",
                        shared.judge.pulse.remark()
                    );
                }
            }
            sleep(DOWNLOAD_PAUSE).await;
            // Without a quorum of this ledger, further tries would only fill the log.
            while ledger.current().await.is_err() {
                sleep(DOWNLOAD_PAUSE).await;
            }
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

/// Downloads a state whose height is at least `least`.
///
/// Replicas that are sending two states to others offer no newer one, so an old state must do. But a
/// lying gateway could offer the oldest of all. So the allowed age grows only step by step.
pub(super) async fn download(shared: &Shared, ledger: &impl Ledger, least: u64) -> Result<State, String> {
    let mut age = shared.facts.window.max(1);
    loop {
        let not_before = least.max(shared.judge.proven.borrow().saturating_sub(age));
        match ledger.download(not_before).await {
            Err(_) if not_before > least => age = age.saturating_mul(4),
            last => return last,
        }
    }
}

/// Applies blocks up to the height `last`. Returns earlier if the next one is pruned.
pub(super) async fn follow_up_to(shared: &Shared, ledger: &impl Ledger, last: u64) -> Result<(), String> {
    let mut height = shared.applied.borrow().height;
    let mut feed = ledger.follow(height + 1);
    let mut patience = Patience::new(shared.facts.gateways);
    let mut proven = shared.judge.proven.subscribe();
    while height < last {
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
                Err(Gap::OnItsWay(why)) => {
                    if !shared.has_awaited_within(START_TIMEOUT) {
                        tracing::warn!("the proxy waits for block {}: {why}", height + 1);
                    }
                    *lock(&shared.awaited) = Some(Instant::now());
                    *lock(&shared.feed_failure) = Some(why);
                    sleep(BLOCK_PAUSE).await;
                }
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
    Ok(())
}

/// Applies a block, starts and stops the timers of its leases, and answers its writers.
fn apply(shared: &Shared, block: Block) -> Result<(), String> {
    let record = shared.recorder.is_open().then(|| {
        let bundles = block.bundles.iter();
        let committed =
            bundles.filter_map(|one| Some((one.id, &one.payload[..], one.output.as_deref().ok()?)));
        BlockRecord { height: block.height, bundles: committed.collect() }.to_bytes()
    });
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
        let results = results.into_iter().map(|(_, result)| result);
        shared.flights.answer(id, results, &shared.queue, &shared.judge.pulse);
    }
    shared.applied.send_replace(Point { height: block.height, head: shared.mirror.latest().head() });
    if let Some(record) = record {
        shared.recorder.record(&shared.mirror, block.height, record);
    }
    Ok(())
}

/// Replaces the mirror's state. Writes in the blocks that this skips time out.
pub(super) async fn install(shared: &Shared, State { height, leaves }: State) -> Result<(), String> {
    let mirror = shared.mirror.clone();
    let reset =
        tokio::task::spawn_blocking(move || mirror.reset_to(leaves).map_err(|error| error.to_string()));
    let reset = reset.await.unwrap_or_else(|error| Err(error.to_string()));
    reset.map_err(|why| format!("in the state after block {height}: {why}"))?;
    shared.timers.restart(&shared.mirror);
    shared.applied.send_replace(Point { height, head: shared.mirror.latest().head() });
    shared.recorder.replace(&shared.mirror, height);
    shared.metrics.downloads.inc();
    Ok(())
}
