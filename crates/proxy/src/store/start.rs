//! Gives the mirror its first state: from the cache, or else from the replicas.

use super::cache::{self, BlockRecord, Cache, Loaded};
use super::follow::{DOWNLOAD_PAUSE, download, follow_up_to, install};
use super::ledger::{Ledger, Point};
use super::{START_TIMEOUT, Shared, StartError};
use quorate_types::coord::Head;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How many downloads may fail at least. Replicas can prune a state while it is being fetched.
const FIRST_DOWNLOADS: usize = 3;
/// A download is assumed to bring this many bytes of `coord` each second.
const DOWNLOAD_RATE: u64 = 2_000_000;

pub(super) async fn begin(
    shared: &Shared,
    ledger: &impl Ledger,
    cache: Option<Cache>,
) -> Result<(), StartError> {
    let loaded = match cache {
        Some(cache) => load(shared, cache).await,
        None => None,
    };
    let current = ledger.current().await.map_err(StartError::Ledger)?;
    shared.judge.note_proven(current.height);
    if let Some(Loaded { height, .. }) = loaded {
        let Err(why) = resume(shared, ledger, height, current).await else { return Ok(()) };
        tracing::warn!("the proxy starts without the history in its cache: {why}");
    }
    shared.mirror.clear();
    // A young ledger may have no certified state yet, so the mirror begins at block 1.
    if current.head == Head::EMPTY || current.height <= shared.facts.window {
        let height = if current.head == Head::EMPTY { current.height } else { 0 };
        shared.recorder.replace(&shared.mirror, height);
        shared.applied.send_replace(Point { height, head: Head::EMPTY });
        return Ok(());
    }
    first_download(shared, ledger, current.height).await
}

/// Fills the mirror from `cache`, and lets the recorder go on from there.
async fn load(shared: &Shared, cache: Cache) -> Option<Loaded> {
    let (source, mirror) = (cache.clone(), shared.mirror.clone());
    let loaded = tokio::task::spawn_blocking(move || cache::load(&source, &mirror)).await.ok().flatten();
    shared.recorder.open(cache, &shared.mirror, loaded, shared.metrics.cache_failures.clone());
    loaded
}

/// Brings a mirror that was loaded up to `height` to the `current` point, or says why that fails.
async fn resume(shared: &Shared, ledger: &impl Ledger, height: u64, current: Point) -> Result<(), String> {
    const FOREIGN: &str = "it does not lead to the ledger's state";
    let head = shared.mirror.latest().head();
    shared.applied.send_replace(Point { height, head });
    if head == current.head {
        // The blocks in between have not changed `coord`, so it does not matter if they are pruned.
        if height < current.height {
            let gap = BlockRecord { height: current.height, bundles: Vec::new() };
            shared.recorder.record(&shared.mirror, current.height, gap.to_bytes());
        } else if height > current.height {
            shared.recorder.replace(&shared.mirror, current.height);
        }
        shared.applied.send_replace(current);
        return Ok(());
    }
    // After a long pause, the blocks could take much longer than a download.
    let limit = START_TIMEOUT + Duration::from_secs(current.head.bytes / DOWNLOAD_RATE);
    loop {
        match timeout(limit, follow_up_to(shared, ledger, current.height)).await {
            Ok(followed) => break followed.map_err(|why| format!("{FOREIGN} ({why})"))?,
            // A download would tell watches that revisions are compacted, although their blocks will come.
            Err(_) if shared.has_awaited_within(limit) => {}
            Err(_) => return Err(format!("the blocks after {height} take more than {} s", limit.as_secs())),
        }
    }
    match *shared.applied.borrow() {
        at if at.height < current.height => Err(format!("the replicas have pruned block {}", at.height + 1)),
        at if at.head != current.head => Err(FOREIGN.to_owned()),
        _ => Ok(()),
    }
}

/// Installs a state whose later blocks can be had. The ledger has reached the block `newest`.
async fn first_download(shared: &Shared, ledger: &impl Ledger, newest: u64) -> Result<(), StartError> {
    let (deadline, mut least, mut failures) = (Instant::now() + START_TIMEOUT, 1, 0);
    loop {
        let why = match download(shared, ledger, least).await {
            Ok(state) => {
                let next = state.height + 1;
                install(shared, state).await.map_err(StartError::Diverged)?;
                // A block that is merely late is a matter for the task that follows the ledger.
                let probe = timeout(START_TIMEOUT, follow_up_to(shared, ledger, next.min(newest))).await;
                let Ok(followed) = probe else { return Ok(()) };
                followed.map_err(StartError::Diverged)?;
                if shared.applied.borrow().height >= next.min(newest) {
                    return Ok(());
                }
                least = next;
                format!("the replicas have pruned block {next}, which follows the state that they offer")
            }
            Err(why) => why,
        };
        failures += 1;
        if failures >= FIRST_DOWNLOADS && Instant::now() >= deadline {
            return Err(StartError::Ledger(why));
        }
        if failures == 1 {
            tracing::warn!("the download has failed, and begins again: {why}");
        }
        sleep(DOWNLOAD_PAUSE).await;
    }
}
