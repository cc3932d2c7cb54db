//! Checks that a node can be restored from a backup.

use super::error::{Error, Result};
use crate::ledger_files::LedgerFiles;
use quorate_crypto::header_hash;
use quorate_proof::TrustRoot;
use quorate_storage::backup::BackupError;
use quorate_storage::state::OpenedState;
use quorate_storage::state_file::{self, StateFile};
use quorate_types::{CertificateKind, Seq};
use std::path::Path;

/// Checks that `backup` contains either a certified checkpoint state or the genesis state.
/// Restoring a node requires one of the two. `quorate verify` alone is not enough, because it
/// accepts a directory that has no state.
pub(crate) fn check_state(backup: &Path, trust: TrustRoot) -> Result<(LedgerFiles, TrustRoot)> {
    let files = LedgerFiles::find(backup)?;
    // A run that was killed must not cost the backup. Opening the file returns it to its last commit.
    if matches!(files.open_state(&trust), Ok(OpenedState::NotClosed))
        && !quorate_node::is_initialised(&files.data)
    {
        drop(StateFile::open(&files.data.join(state_file::NAME)));
    }
    if let Ok(OpenedState::Open(state)) = files.open_state(&trust)
        && let Some(other) = state.proof().map(|proof| proof.header.ledger).filter(|it| *it != trust.ledger())
    {
        return Err(Error::OtherLedger { backup: backup.to_owned(), found: other, expected: trust.ledger() });
    }
    let trust = files.follow(trust)?;
    let state = match files.open_state(&trust)? {
        OpenedState::Open(state) => state,
        OpenedState::NotClosed => return Err(Error::StateNotClosed(backup.to_owned())),
        OpenedState::InUse => return Err(BackupError::InUse(backup.to_owned()).into()),
        OpenedState::Empty => return Err(BackupError::NoCheckpoint.into()),
    };
    match state.proof() {
        Some(proof) if proof.certificate.kind == CertificateKind::Checkpoint => {
            let signed = trust.check_certificate(&proof.certificate);
            signed.map_err(|error| Error::StateUnproven(backup.to_owned(), error.to_string()))?;
            if [proof.certificate.header, header_hash(&proof.header)] != [state.position().1; 2] {
                return Err(Error::StateUnproven(backup.to_owned(), "it is for another block".to_owned()));
            }
        }
        // A backup that was made before the ledger's first checkpoint holds the genesis state. That
        // state needs no proof.
        None if state.position().0 == Seq::ZERO => {}
        _ => return Err(BackupError::NoCheckpoint.into()),
    }
    Ok((files, trust))
}
