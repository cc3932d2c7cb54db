//! Adds the state of the last checkpoint to a backup. Without this state, no node can be restored
//! from the backup. The state is copied in parts, and only a few parts are in memory at a time.

use super::Gateways;
use super::error::{Error, Result};
use crate::ledger_files::LedgerFiles;
use quorate_client::{ClientError, StateDownload};
use quorate_crypto::header_hash;
use quorate_ledger::{Machine, StateProof, applications};
use quorate_proof::TrustRoot;
use quorate_storage::backup::{Backup, BackupError};
use quorate_storage::directory::has_running_node;
use quorate_storage::state::{OpenedState, StateReader, is_damage, open_state};
use quorate_storage::state_file::{self, StateFile};
use quorate_types::{BlockCertificate, CertificateKind, Header, Seq};
use std::path::Path;

/// Where a backup gets the state of a checkpoint.
pub(super) enum ProvenState {
    /// The ledger has no checkpoint yet.
    None,
    /// The node stopped between two checkpoints, so no certificate proves its stored state.
    WithoutProof,
    /// The state comes from the node's files.
    File(StateReader, Box<StateProof>),
    /// The state must be downloaded from gateways, in parts. The list of parts has already been
    /// verified.
    Gateways(Box<StateDownload>),
}

impl ProvenState {
    /// Finds the state of the last checkpoint in the node's files. If the state file is locked,
    /// asks gateways for the state instead. The file is locked while a node with store format 1 or
    /// 2 is running. Temporary files go into `folder`.
    pub(super) async fn find<G: Gateways>(
        gateways: &G,
        files: &LedgerFiles,
        (trust, folder): (&TrustRoot, &Path),
    ) -> Result<Self, G::Error> {
        let state = match files.open_state(trust)? {
            OpenedState::NotClosed => repaired(files, trust, folder)?,
            opened => opened,
        };
        let is_checkpoint = |proof: &StateProof| proof.certificate.kind == CertificateKind::Checkpoint;
        match state {
            // A node that is catching up may have no checkpoint state in its files, so ask the
            // gateways.
            OpenedState::Open(state)
                if state.position().0 > Seq::ZERO
                    && !state.proof().is_some_and(is_checkpoint)
                    && has_running_node(&files.data) =>
            {
                Self::ask(gateways, trust).await
            }
            OpenedState::Open(state) => Ok(match state.proof().cloned() {
                Some(proof) => Self::File(state, Box::new(proof)),
                None if state.position().0 == Seq::ZERO => Self::None,
                None => Self::WithoutProof,
            }),
            OpenedState::Empty => Ok(Self::None),
            OpenedState::NotClosed | OpenedState::InUse => Self::ask(gateways, trust).await,
        }
    }

    async fn ask<G: Gateways>(gateways: &G, trust: &TrustRoot) -> Result<Self, G::Error> {
        let download = gateways.checkpoint(trust).await?;
        Ok(download.map_or(Self::None, |download| Self::Gateways(Box::new(download))))
    }

    /// The height of the checkpoint.
    pub(super) fn height(&self) -> Option<Seq> {
        match self {
            Self::None | Self::WithoutProof => None,
            Self::File(state, _) => Some(state.position().0),
            Self::Gateways(download) => Some(download.header().height),
        }
    }

    /// Checks the state and stores it in `backup`, unless `backup` already has the same state or a
    /// later one. Returns `false` if the download failed because the gateways have replaced this
    /// state with that of a newer checkpoint.
    pub(super) async fn store(
        self,
        (backup, trust, files): (&mut Backup, &TrustRoot, &LedgerFiles),
        folder: &Path,
    ) -> Result<bool> {
        let held = backup.checkpoint()?;
        if held.is_some() && held >= self.height() {
            return Ok(true);
        }
        match self {
            Self::None => {
                let genesis = Machine::genesis(trust.genesis(), applications());
                backup.finish_without_checkpoint(
                    &genesis.map_err(|error| Error::Genesis(error.to_string()))?,
                )?;
                Ok(true)
            }
            Self::WithoutProof => Err(BackupError::NoCheckpoint.into()),
            Self::File(state, proof) => {
                copy(&state, *proof, (backup, trust, files), folder)?;
                Ok(true)
            }
            Self::Gateways(download) => fetch(*download, (backup, trust, files)).await,
        }
    }
}

/// Opens the state of a node that was killed. Such a node has not closed its state file, so the
/// file needs a repair before it can be read. A backup must not change the node's files, so this
/// function repairs and opens a copy.
fn repaired(files: &LedgerFiles, trust: &TrustRoot, folder: &Path) -> Result<OpenedState> {
    let folder = tempfile::tempdir_in(folder).map_err(|error| Error::io(folder, error))?;
    let [original, copy] = [&files.data, folder.path()].map(|folder| folder.join(state_file::NAME));
    std::fs::copy(&original, &copy).map_err(|error| Error::io(&original, error))?;
    // The node may have restarted and changed the file while it was being copied. Discard the copy
    // if the node is running.
    if matches!(files.open_state(trust)?, OpenedState::InUse) {
        return Ok(OpenedState::InUse);
    }
    drop(StateFile::open(&copy).map_err(BackupError::from)?);
    // Dropping `folder` deletes the copy, but the caller can still read it through the open file.
    open_state(folder.path(), trust.ledger()).map_err(|error| files.unreadable_state(error).into())
}

/// Checks that the members signed `header`, and that `backup` has the same block.
fn check_block(
    (header, certificate): (&Header, &BlockCertificate),
    (backup, trust, files): (&Backup, &TrustRoot, &LedgerFiles),
) -> Result {
    let height = header.height;
    trust.check_certificate(certificate).map_err(|error| Error::not_as_signed(files, error.to_string()))?;
    let Some(stored) = backup.header(height)? else {
        return Err(BackupError::Short { tip: backup.tip(), state: height }.into());
    };
    let hashes = [header_hash(&stored), header_hash(header)];
    if hashes == [certificate.header; 2] {
        return Ok(());
    }
    Err(Error::not_as_signed(files, format!("the members signed another block at height {height}")))
}

/// Copies the state from the node's files, or only its certificate if few blocks lead to it.
fn copy(
    state: &StateReader,
    StateProof { header, certificate }: StateProof,
    (backup, trust, files): (&mut Backup, &TrustRoot, &LedgerFiles),
    folder: &Path,
) -> Result {
    check_block((&header, &certificate), (&*backup, trust, files))?;
    if !backup.wants_state(state.bytes().unwrap_or(0))? {
        return Ok(backup.add_checkpoint(certificate)?);
    }
    let height = header.height;
    let wrong =
        || Error::not_as_signed(files, format!("the state at height {height} does not match block {height}"));
    let unreadable = |error: std::io::Error| match is_damage(&error) {
        true => Error::not_as_signed(files, error.to_string()),
        false => Error::io(folder, error),
    };
    let hash = header_hash(&header);
    if state.position() != (height, hash) || state.root(folder).map_err(unreadable)? != header.state_root {
        return Err(wrong());
    }
    let mut draft = backup.begin_state()?;
    for leaf in state.leaves_below(&[]).map_err(unreadable)? {
        draft.add([leaf.map_err(unreadable)?]).map_err(BackupError::from)?;
    }
    backup.finish(draft, hash, certificate)?;
    Ok(())
}

/// Fetches the state from gateways, part by part. Returns `false` if the gateways no longer keep
/// the requested state.
async fn fetch(
    mut download: StateDownload,
    (backup, trust, files): (&mut Backup, &TrustRoot, &LedgerFiles),
) -> Result<bool> {
    check_block((download.header(), download.certificate()), (&*backup, trust, files))?;
    let mut draft = backup.begin_state()?;
    loop {
        match download.next().await {
            Ok(Some(leaves)) => draft.add(leaves).map_err(BackupError::from)?,
            Ok(None) => break,
            Err(ClientError::NotFound(_)) => return Ok(false),
            Err(error) => return Err(Error::Download(error)),
        }
    }
    backup.finish(draft, header_hash(download.header()), download.certificate().clone())?;
    Ok(true)
}
