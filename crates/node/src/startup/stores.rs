//! Opens the stores of the ledger, and repairs any damage that the node can fix without its peers.

use crate::config::StorageSection;
use crate::error::NodeError;
use crate::pipeline::execution::Stores;
use quorate_ledger::{ExecutedBlock, LedgerError};
use quorate_storage::blocks::{Disputed, read_base};
use quorate_storage::index::index_entries;
use quorate_storage::recovery::{
    self, Opened, RecoveryError, Replayed, local_checkpoint_in, open_blocks, replay,
};
use quorate_storage::{DataDirectory, RealDisk, RedbStateStore};
use quorate_types::{Genesis, LedgerId, Record, Seq};
use std::path::Path;
use std::time::{Duration, Instant};

/// Continues with the stores that the previous epoch left open. If the log does not match the
/// stores, closes them and returns `None`. The node must then recover the stores from disk.
pub(crate) fn take_over(mut open: Stores, records: &[Record]) -> Option<Stores> {
    let fits = recovery::take_over(&open.blocks, &open.state, &mut open.machine, records);
    let height = open.machine.height();
    if fits {
        tracing::info!(
            event = "state_kept",
            %height,
            "keeps the state after block {height} in memory for the next epoch"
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

/// Opens the stores. If the stored state is older than the last intact block, executes the later
/// blocks again.
///
/// # Errors
/// If the disk fails, or only peers could repair the damage.
pub(crate) fn open(
    directory: &DataDirectory,
    section: &StorageSection,
    (genesis, ledger): (&Genesis, LedgerId),
    records: (&[Record], Seq),
) -> Result<Stores, NodeError> {
    match open_once(directory, section, (genesis, ledger), records) {
        Err(error) if is_state_damaged(&error) && has_all_blocks(directory, ledger) => {
            set_state_aside(&directory.state()).map_err(NodeError::Disk)?;
            tracing::error!(
                event = "state_damaged",
                %error,
                "the state file is damaged: keeping it as state.redb.damaged, and executing all blocks again: {error}"
            );
            open_once(directory, section, (genesis, ledger), records)
        }
        opened => opened,
    }
}

fn open_once(
    directory: &DataDirectory,
    section: &StorageSection,
    (genesis, ledger): (&Genesis, LedgerId),
    records: (&[Record], Seq),
) -> Result<Stores, NodeError> {
    let mut state = open_state(&directory.state())?;
    let disk = || RealDisk::open(&directory.blocks());
    let (mut blocks, opened) = open_blocks(disk, (ledger, section.block_file_bytes()), &state, records)?;
    match opened {
        Opened::Intact => {}
        Opened::Installed => tracing::info!(
            event = "install_finished",
            "the node has completed the installation of a fetched state, which its last stop had interrupted"
        ),
        Opened::SetAside(damage) => tracing::error!(
            event = "blocks_damaged",
            damage,
            first = %blocks.first(),
            "{damage}. This replica keeps its block files as *.damaged, and no longer has the blocks below {}; to read these blocks, use a backup or another replica",
            blocks.first()
        ),
    }
    let index = |state: &mut RedbStateStore, block: &ExecutedBlock| {
        state.index_block(block.header.height, index_entries(block.header.height, block.transactions()));
    };
    let Replayed { machine, disputed } =
        replay(genesis, &mut blocks, &mut state, local_checkpoint_in(records.0), index)?;
    if let Some(Disputed { from, to }) = disputed {
        tracing::error!(
            event = "blocks_disputed",
            %from, %to,
            "block {from} got another header when this replica executed it again. The replica keeps this block and all later ones as *.disputed, fetches them again from peers, and signs nothing up to block {to}. Test this machine's memory"
        );
    }
    Ok(Stores { blocks, state, machine })
}

/// Opens the state file. Waits while another process, such as a verification or a backup, holds the
/// file's lock.
fn open_state(path: &Path) -> Result<RedbStateStore, NodeError> {
    const LOCK_WAIT: Duration = Duration::from_secs(60);
    const RETRY_INTERVAL: Duration = Duration::from_millis(100);
    let begin = Instant::now();
    loop {
        match RedbStateStore::open(path) {
            Ok(state) => return Ok(state),
            Err(error) if error.is_in_use() && begin.elapsed() <= LOCK_WAIT => {
                if begin.elapsed() < RETRY_INTERVAL {
                    tracing::warn!(
                        event = "state_in_use",
                        "another process reads {}: waiting for it",
                        path.display()
                    );
                }
                std::thread::sleep(RETRY_INTERVAL);
            }
            Err(error) if error.is_in_use() || error.is_of_disk() => {
                return Err(NodeError::Disk(std::io::Error::other(format!("{}: {error}", path.display()))));
            }
            Err(error) => return Err(NodeError::State(error.to_string())),
        }
    }
}

/// Whether the state file is unreadable, or contradicts the blocks.
fn is_state_damaged(error: &NodeError) -> bool {
    matches!(
        error,
        NodeError::State(_)
            | NodeError::Recovery(
                RecoveryError::State(_) | RecoveryError::Ledger(LedgerError::StateMismatch { .. })
            )
    )
}

/// Whether the node has every block since the genesis, so that it can execute them again to rebuild
/// the state.
fn has_all_blocks(directory: &DataDirectory, ledger: LedgerId) -> bool {
    let base = RealDisk::open(&directory.blocks()).and_then(|disk| read_base(&disk, ledger));
    base.is_ok_and(|base| base.is_none())
}

fn set_state_aside(path: &Path) -> std::io::Result<()> {
    let aside = path.with_extension("redb.damaged");
    std::fs::rename(path, aside)?;
    let parent = path.parent().unwrap_or(Path::new("."));
    std::fs::File::open(parent)?.sync_all()
}
