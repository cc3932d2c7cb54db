//! Causes checkpoints, and measures what they cost.

use super::checks::below;
use super::ledger::Ledger;
use crate::net::Net;
use crate::processes::MIB;

const WRITTEN: &str = "quorate_state_written_bytes_total";

/// The number, total duration and total size of the checkpoints that the first member has stored so
/// far.
pub(super) struct Checkpoints {
    count: f64,
    seconds: f64,
    mib: f64,
}

impl Checkpoints {
    pub(super) fn read(net: &Net<'_>) -> Result<Self, String> {
        let metrics = net.metrics(0)?;
        let sample =
            |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
        let syncs = |what: &str| {
            sample(&format!("quorate_storage_fsync_duration_seconds_{what}{{file=\"state\"}}")).unwrap_or(0.0)
        };
        let written = sample(WRITTEN).ok_or_else(|| format!("the metrics have no {WRITTEN}"))?;
        Ok(Self { count: syncs("count"), seconds: syncs("sum"), mib: written / MIB })
    }

    /// The mean duration (in seconds) and the mean size (in MiB) of the checkpoints that were
    /// stored between two measurements, `self` and `later`.
    pub(super) fn mean_until(&self, later: &Self) -> (f64, f64) {
        let count = later.count - self.count;
        ((later.seconds - self.seconds) / count, (later.mib - self.mib) / count)
    }
}

/// Sends small writes, one at a time, until the first member has stored a new state. That state
/// includes all blocks that were executed before this call.
pub(super) fn store_state(ledger: &Ledger<'_>) -> Result<(), String> {
    let executed = ledger.height()?;
    ledger.until("the state is stored", || {
        ledger.advance()?;
        Ok(ledger.net.status_of(0, "local_checkpoint").is_ok_and(|stable| stable >= executed))
    })?;
    // The member has reached a new checkpoint. But it writes states in the background, so that
    // checkpoint's state may not be on disk yet. Wait until the member finishes writing one more
    // state.
    store_next(ledger)
}

/// Sends small writes, one at a time, until the first member has stored one more state.
fn store_next(ledger: &Ledger<'_>) -> Result<(), String> {
    let before = Checkpoints::read(&ledger.net)?.count;
    ledger.until("the next state is stored", || {
        ledger.advance()?;
        Ok(Checkpoints::read(&ledger.net)?.count > before)
    })
}

/// Checks that a checkpoint writes little if only ten random keys have changed.
pub(super) fn check(ledger: &Ledger<'_>) -> Result<(), String> {
    store_state(ledger)?;
    let before = Checkpoints::read(&ledger.net)?;
    for _ in 0..ledger.plan.checkpoints {
        ledger.runtime.block_on(ledger.contents.get().rewrite(&ledger.client, 10))?;
        store_next(ledger)?;
    }
    let (_, mib) = before.mean_until(&Checkpoints::read(&ledger.net)?);
    below(ledger, "checkpoints: mean kB written", mib * MIB / 1_000.0, 1_000.0)
}
