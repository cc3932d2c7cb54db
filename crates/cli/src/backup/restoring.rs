//! Restores a node from a backup, and checks only what proves its blocks and its state (D10).

use super::error::{Error, Result};
use crate::audit::begin_audit;
use crate::ledger_files::{Cause, LedgerFiles};
use quorate_crypto::header_hash;
use quorate_ledger::{LedgerError, genesis_header};
use quorate_node::{FileConfig, NodeError};
use quorate_proof::TrustRoot;
use quorate_storage::StoredBlock;
use quorate_storage::backup::BackupError;
use quorate_storage::blocks::audit::AuditError as FileError;
use quorate_storage::reopened::TopicAudit;
use quorate_storage::state::OpenedState;
use quorate_types::{BlockCertificate, Seq, StoreId};
use std::path::Path;

/// Creates the data directory of `config`, and returns its id and the height of its last block. `files`
/// and `trust` come from [`super::check_state`]. `progress` learns how many bytes of blocks were read.
pub(crate) fn restore(
    config: &FileConfig,
    (files, trust): (&LedgerFiles, &TrustRoot),
    progress: &dyn Fn(u64),
) -> Result<(StoreId, Seq)> {
    let mut topics = read_state(files, trust)?;
    let ledger = (trust.ledger(), trust.genesis().parameters.window);
    let sizes = config.storage.tree_sizes();
    let restored = quorate_node::init_from_backup(config, move |draft: &Path| {
        let mut check = |certificate: &BlockCertificate| {
            trust.check_certificate(certificate).map(drop).map_err(|error| error.to_string())
        };
        let mut see = |stored: &StoredBlock, read: u64| {
            if let Some(topics) = &mut topics {
                topics.add_block(stored);
            }
            progress(read);
        };
        let height =
            quorate_storage::backup::restore(&files.data, draft, ledger, sizes, &mut check, &mut see)?;
        topics.map(TopicAudit::finish).transpose().map_err(BackupError::OldEntries)?;
        Ok(height)
    });
    restored.map_err(|error| match error {
        NodeError::Backup(BackupError::Source(FileError::Io(error))) => files.unreadable_blocks(error).into(),
        NodeError::Backup(BackupError::OldEntries(error)) => files.error(Cause::OldEntries(error)).into(),
        NodeError::Backup(BackupError::Incomplete(_, lost)) => files.error(Cause::Incomplete(lost)).into(),
        NodeError::Backup(
            error @ (BackupError::Source(_)
            | BackupError::Unsigned(_)
            | BackupError::Short { .. }
            | BackupError::OtherState(_)
            | BackupError::NoBeginning(_)),
        ) => Error::Unproven(files.named.clone(), error.to_string()),
        error => Error::Node(error),
    })
}

/// Checks the state against its header, and the checksums of its index. Begins to compare the inherited
/// topic entries with the state, if there are any.
fn read_state(files: &LedgerFiles, trust: &TrustRoot) -> Result<Option<TopicAudit>> {
    let OpenedState::Open(state) = files.open_state(trust)? else {
        return Err(BackupError::NoCheckpoint.into());
    };
    let header = match state.proof() {
        Some(proof) => proof.header.clone(),
        None => genesis_header(trust.genesis()).map_err(|error| Error::Genesis(error.to_string()))?,
    };
    let root = state.check_index().and_then(|()| state.root(&files.scratch));
    let (root, (height, hash)) = (root.map_err(|error| files.unreadable_state(error))?, state.position());
    if (hash, root) != (header_hash(&header), header.state_root) {
        return Err(Error::Unproven(files.named.clone(), LedgerError::StateMismatch { height }.to_string()));
    }
    Ok(begin_audit(files, trust, &state)?)
}
