//! Keeps a backup from beginning while the node still awaits blocks that the backup needs.

use super::error::{Error, Result};
use crate::ledger_files::LedgerFiles;
use quorate_proof::TrustRoot;
use quorate_storage::RealDisk;
use quorate_storage::blocks::{KeptBlocks, last_height};
use quorate_storage::directory::has_running_node;
use quorate_storage::state::{OpenedState, open_state};
use quorate_types::Seq;
use std::path::Path;
use std::time::{Duration, Instant};

/// A look may read whole block files, so it is rare.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// Blocks that are on their way to the node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Awaited {
    /// It has no block, although the ledger has this many.
    All(Seq),
    /// It has set its blocks up to this one aside (D9).
    SetAside(Seq),
    /// It begins at this block, and wants older ones.
    Below(Seq),
    /// The block `hole` is damaged. A new backup could begin after the block `beginning`.
    Damaged { hole: Seq, beginning: Option<Seq> },
}

/// Whether a node runs on `files`, so that waiting can help.
pub(super) fn is_running(files: &LedgerFiles, trust: &TrustRoot) -> bool {
    has_running_node(&files.data) || matches!(open_state(&files.data, trust.ledger()), Ok(OpenedState::InUse))
}

/// Waits up to `patience` for the blocks that the backup in `out` needs first, and changes nothing. `confirmed`
/// is the height of the ledger, as far as it is known.
pub(super) async fn wait(
    (files, trust): (&LedgerFiles, &TrustRoot),
    (out, confirmed): (&Path, Seq),
    patience: Duration,
) -> Result {
    let begun = Instant::now();
    while let Some(awaited) = find((files, trust), (out, confirmed))? {
        if begun.elapsed() >= patience || !is_running(files, trust) {
            return Err(Error::OnItsWay(awaited));
        }
        tokio::time::sleep(PAUSE.min(patience)).await;
    }
    Ok(())
}

fn find(
    (files, trust): (&LedgerFiles, &TrustRoot),
    (out, confirmed): (&Path, Seq),
) -> Result<Option<Awaited>> {
    let ledger = trust.ledger();
    let tip_in = |folder: &Path| {
        RealDisk::open(folder).and_then(|disk| last_height(&disk, ledger)).unwrap_or_default()
    };
    let kept = RealDisk::open(&files.blocks).and_then(|disk| KeptBlocks::open(disk, ledger, None));
    if let Some((_, last)) = kept.ok().and_then(|kept| kept.extent())
        && tip_in(&files.blocks) < last
    {
        return Ok(Some(Awaited::SetAside(last)));
    }
    let Ok(Some(base)) = files.base(trust) else {
        return Ok((confirmed > Seq::ZERO && !files.has_block_files()).then_some(Awaited::All(confirmed)));
    };
    below((files, trust), tip_in(&out.join("blocks")), base.first())
}

/// What a backup that ends at `tip` must wait for if the node begins at the block `first`. A backup without
/// blocks needs all that the node wants. Any other needs its next block.
pub(super) fn below(
    (files, trust): (&LedgerFiles, &TrustRoot),
    tip: Seq,
    first: Seq,
) -> Result<Option<Awaited>> {
    let needed = if tip == Seq::ZERO { first.previous() } else { tip.next() };
    let is_awaited = needed < first && !files.unwanted(trust)?.absence(needed).is_final();
    Ok(is_awaited.then_some(Awaited::Below(first)))
}
