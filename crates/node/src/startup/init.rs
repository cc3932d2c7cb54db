//! Creates data directories for new members, and replacements for lost data directories. A node
//! never creates its data directory at startup. Otherwise, a node that had lost its disk would
//! start as if it were new, and could contradict the votes that it had forgotten (D5).

use crate::config::FileConfig;
use crate::error::NodeError;
use crate::startup::identity::{Keys, load_member};
use quorate_ledger::{Versions, genesis_header};
use quorate_storage::backup::BackupError;
use quorate_storage::recovery::RecoveryError;
use quorate_storage::state::{OpenedState, open_state};
use quorate_storage::{DataDirectory, Identity};
use quorate_types::{Seq, StateKey, StoreId, raise};
use std::path::Path;

/// Creates the data directory of a new member.
///
/// # Errors
/// If the directory exists already, this program cannot make block 0, or the disk fails.
pub fn init(config: &FileConfig) -> Result<StoreId, NodeError> {
    let member = load_member(config)?;
    genesis_header(member.trust.genesis()).map_err(RecoveryError::Ledger)?;
    Ok(DataDirectory::init(&config.node.dir, &member.name(), &member.identity())?)
}

/// Creates a data directory for a node that lost its old one (L2), or that will join as a member
/// (G3). The node starts as a learner. It may vote once the members have admitted the new
/// directory, by listing its id in the member set.
///
/// # Errors
/// Fails in the same cases as [`init`].
pub fn init_recovered(config: &FileConfig) -> Result<StoreId, NodeError> {
    let keys = Keys::load(config)?;
    genesis_header(keys.trust().genesis()).map_err(RecoveryError::Ledger)?;
    let name = keys.name();
    Ok(DataDirectory::recover(&config.node.dir, &name, &keys.identities()[0])?)
}

/// Creates a data directory from a backup. `restore` must check the backup, copy it into the given
/// folder, and return the height of its last block. The node starts as a learner, from that block. It
/// may vote once the members have admitted the new directory, by listing its id in the member set
/// (L2). If an error occurs, no new directory remains.
///
/// Returns the new directory's id, and the height of its last block.
///
/// # Errors
/// If the directory exists already, `restore` fails, or the disk fails.
pub fn init_from_backup(
    config: &FileConfig,
    restore: impl FnOnce(&Path) -> Result<Seq, BackupError>,
) -> Result<(StoreId, Seq), NodeError> {
    let keys = Keys::load(config)?;
    let name = keys.name();
    let (target, identity) = (&config.node.dir, &keys.identities()[0]);
    DataDirectory::recover_with(target, &name, identity, |draft| {
        let height = restore(draft)?;
        mark_restored(draft, identity, &keys.trust().genesis().app)?;
        Ok(height)
    })
}

/// Reads from a restored state which versions of the ledger's and the application's rules are in
/// force, and records them in the data directory. A release that is too old for these versions then
/// refuses to open the directory.
fn mark_restored(draft: &Path, identity: &Identity, application: &str) -> Result<(), NodeError> {
    let state = open_state(draft, identity.ledger).map_err(NodeError::Disk)?;
    if let OpenedState::Open(state) = state
        && let Some(proof) = state.proof()
    {
        let leaves = state.leaves_below(&StateKey::RULES_VERSIONS).and_then(Iterator::collect);
        let leaves = leaves.map_err(NodeError::Disk)?;
        let Versions { ledger, application: own } = Versions::in_leaves(leaves, application);
        let mut directory = DataDirectory::open(draft, std::slice::from_ref(identity))?;
        directory.mark_as_of(proof.header.time, &[(raise::LEDGER, ledger), (application, own)])?;
    }
    Ok(())
}

/// Whether a path holds a data directory.
pub fn is_initialised(path: &Path) -> bool {
    path.join("META.toml").exists()
}
