//! Opens the stores of the ledger, and reports what the node had to repair.

use crate::config::StorageSection;
use crate::diagnostics::faults::LogDisk;
use crate::error::NodeError;
use crate::pipeline::execution::Stores;
use crate::startup::migration;
use quorate_crypto::Ed25519Verifier;
use quorate_ledger::applications;
use quorate_storage::blocks::{Disputed, KeptBlocks};
use quorate_storage::directory::is_sealed;
use quorate_storage::migration::{finish, upgrade};
use quorate_storage::recovery::{self, LedgerSource, Opened, OpenedLedger, Repair, Resumed};
use quorate_storage::{DataDirectory, Handovers, Journal, RealDisk, SegmentedLog};
use quorate_types::{Genesis, LedgerId, Record};
use std::sync::Arc;

/// At the start of a new epoch, reuses the block store and the state store, which are still open
/// from the previous epoch. If the log's `records` do not match the stores, closes the stores and
/// returns `None`. The node must then recover them from disk.
pub(crate) fn take_over(open: Stores, records: &[Record]) -> Option<Stores> {
    let fits = recovery::take_over(&open.blocks, &open.state, &open.machine, records);
    let height = open.machine.height();
    if fits {
        tracing::info!(
            event = "state_kept",
            %height,
            "the node starts the next epoch with its loaded state of block {height}"
        );
    } else {
        tracing::info!(
            event = "state_reloaded",
            %height,
            "the node loads the state from disk: its log does not prove that block {height} ended the epoch"
        );
    }
    fits.then_some(open)
}

/// Opens the stores and the epoch. If the stored state is older than the last intact block, executes the later
/// blocks again.
///
/// # Errors
/// If the disk fails, or the node cannot repair the damage.
pub(crate) fn open(
    (directory, handovers): (&mut DataDirectory, &mut Handovers<RealDisk>),
    section: &StorageSection,
    (genesis, ledger): (&Genesis, LedgerId),
    log: (&mut SegmentedLog<LogDisk>, &mut Vec<Record>),
) -> Result<(Stores, Resumed), NodeError> {
    let blocks = directory.blocks();
    // A node on a full disk must make room before it writes. The age of blocks that are set aside is
    // known only once the store reaches back to them.
    if let (Some(retain), None) = (section.retain_blocks, section.retain_days) {
        let wanted = recovery::local_checkpoint_in(log.1).minus(retain);
        let kept = RealDisk::open(&blocks).and_then(|disk| KeptBlocks::open(disk, ledger, None));
        kept.map_or(Ok(()), |mut kept| kept.remove_below(wanted)).map_err(NodeError::Disk)?;
    }
    let journal = Journal::open(directory.path(), ledger);
    let mut source = LedgerSource {
        program: &applications().into(),
        genesis,
        ledger,
        blocks: &|| RealDisk::open(&blocks),
        block_file_bytes: section.block_file_bytes(),
        retention: section.retention(),
        state: Arc::new(directory.state().and_then(|path| RealDisk::open(&path)).map_err(NodeError::Disk)?),
        sizes: section.tree_sizes(),
        journal: Some(&journal),
        handovers,
        is_alone: is_sealed(directory.path()),
    };
    let migrates =
        migration::import(directory, &source.state, (ledger, source.sizes)).map_err(NodeError::Disk)?;
    upgrade(directory, log.0, log.1)?;
    let mut was_damaged = false;
    let (mut opened, resumed) = source.start(log, &Ed25519Verifier, |error, repair| {
        let repair = match repair {
            Repair::Abstain => {
                return tracing::error!(
                    event = "disputed_damaged",
                    "blocks/disputed is damaged. This replica signs no header up to the end of its window"
                );
            }
            Repair::Index => "builds its index of transactions again, in the background",
            Repair::Execute => "sets it aside, and executes all blocks again",
            Repair::Fetch => {
                "sets state and blocks aside, and catches up from its peers and from those blocks"
            }
        };
        was_damaged = true;
        tracing::error!(
            event = "state_damaged",
            error,
            "the state is damaged: {error}. This replica {repair}"
        );
    })?;
    opened.blocks.use_quick_checksums();
    finish(directory, was_damaged)?;
    if migrates {
        tracing::info!(event = "migration_finished", "the state is migrated");
    }
    Ok((reported(opened, journal), resumed))
}

/// Logs any repairs that were made while the stores were opened, and returns the stores.
fn reported(
    OpenedLedger { blocks, state, machine, opened, disputed }: OpenedLedger<RealDisk>,
    journal: Journal,
) -> Stores {
    match opened {
        Opened::Intact => {}
        Opened::Installed => tracing::info!(
            event = "install_finished",
            "the node was installing a fetched state when it last stopped, and has now finished installing it"
        ),
        Opened::Damaged(damage) => tracing::error!(
            event = "blocks_damaged",
            damage,
            first = %blocks.first(),
            "{damage}. This replica keeps its good blocks, and fetches the others from its peers"
        ),
    }
    if let Some(Disputed { from, to }) = disputed {
        tracing::error!(
            event = "blocks_disputed",
            %from, %to,
            "block {from} got a different header when this replica executed it again. The replica keeps this block and all later ones as *.disputed, fetches them again from peers, and signs nothing up to block {to}. Test this machine's memory"
        );
    }
    Stores { blocks, state, journal, machine }
}
