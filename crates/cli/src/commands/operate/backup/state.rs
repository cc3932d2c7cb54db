//! Adds the state of the last checkpoint to a backup. Without this state, no node can be restored
//! from the backup. The state is copied in parts, and only a few parts are in memory at a time.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::ledger_files::{LedgerFiles, unusable};
use quorate_client::{ClientError, ErrorCode, StateDownload};
use quorate_crypto::header_hash;
use quorate_ledger::{Machine, StateProof, applications};
use quorate_node::FileConfig;
use quorate_proof::TrustRoot;
use quorate_storage::backup::{Backup, BackupError};
use quorate_storage::directory::has_running_node;
use quorate_storage::state::{OpenedState, StateReader, is_damage, open_state};
use quorate_storage::state_file::{self, StateFile};
use quorate_types::{BlockCertificate, CertificateKind, Header, LedgerId, RegistryMode, Seq};
use std::path::Path;

/// Why the files of a node cannot be backed up.
pub(super) enum Unproven {
    /// The node's ledger differs from what the members signed. The string gives the details.
    Invalid(String),
    Other(Box<Failure>),
}

impl<E: Into<Failure>> From<E> for Unproven {
    fn from(error: E) -> Self {
        Self::Other(Box::new(error.into()))
    }
}

impl Unproven {
    pub(super) fn in_files(self, files: &LedgerFiles) -> Failure {
        match self {
            Self::Other(failure) => *failure,
            Self::Invalid(why) => Failure::new(ErrorCode::LedgerInvalid)
                .what(format!("the ledger in {} is not what the members signed", files.named.display()))
                .why(why)
                .fix(
                    "create the backup from another replica; quorate verify shows which of this replica's \
                     blocks are good",
                ),
        }
    }
}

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

/// Returns the highest certified height that any member reports, or zero if no member answers. This
/// function asks the members because the local node may be lagging or stopped, so its files may be
/// out of date.
pub(super) async fn confirmed(context: &Context, config: &FileConfig, ledger: LedgerId) -> Seq {
    let Ok(near) = context.near(config, true) else { return Seq::ZERO };
    let Ok(client) = near.client(None).await else { return Seq::ZERO };
    if client.trust().ledger() != ledger {
        return Seq::ZERO;
    }
    let reported = client.status().await.into_iter().filter_map(|(_, status)| status.ok());
    reported.map(|status| Seq::new(status.certified)).max().unwrap_or(Seq::ZERO)
}

impl ProvenState {
    /// Finds the state of the last checkpoint in the node's files. If the state file is locked,
    /// asks gateways for the state instead. The file is locked while a node with store format 1 or
    /// 2 is running. Temporary files go into `folder`.
    pub(super) async fn find(
        context: &Context,
        config: &FileConfig,
        files: &LedgerFiles,
        (trust, folder): (&TrustRoot, &Path),
    ) -> Result<Self> {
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
                Self::ask(context, config, trust).await
            }
            OpenedState::Open(state) => Ok(match state.proof().cloned() {
                Some(proof) => Self::File(state, Box::new(proof)),
                None if state.position().0 == Seq::ZERO => Self::None,
                None => Self::WithoutProof,
            }),
            OpenedState::Empty => Ok(Self::None),
            OpenedState::NotClosed | OpenedState::InUse => Self::ask(context, config, trust).await,
        }
    }

    /// Asks gateways which parts the state consists of. Verifies their answers against the
    /// checkpoint's certificate, so no gateway needs to be trusted.
    async fn ask(context: &Context, config: &FileConfig, trust: &TrustRoot) -> Result<Self> {
        let mut context = context.clone();
        if context.global.endpoint.is_empty() {
            context.global.ask_node(config);
        }
        context.global.genesis = Some(config.node.genesis.display().to_string());
        if trust.genesis().registry == RegistryMode::Private && !context.has_key() {
            return Err(Failure::new(ErrorCode::BadKey)
                .what("reading the state of this private ledger needs a key, but none was given")
                .why("a running node gives the state only to registered clients and to operators")
                .fix("name such a key: --key FILE"));
        }
        let client = context.client(None).await?;
        match client.download_checkpoint().await {
            Ok(download) => Ok(Self::Gateways(Box::new(download))),
            // Every gateway keeps the state of the last checkpoint, so `NotFound` means that the
            // ledger has no checkpoint yet.
            Err(ClientError::NotFound(_)) => Ok(Self::None),
            Err(ClientError::Unreachable(why) | ClientError::MayNotRead(why)) => {
                Err(Failure::new(ErrorCode::NotReady)
                    .what("no replica sent the state of the ledger")
                    .why(why)
                    .fix("correct this error, then run this command again"))
            }
            Err(other) => Err(other.into()),
        }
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
        backup: &mut Backup,
        trust: &TrustRoot,
        folder: &Path,
    ) -> Result<bool, Unproven> {
        let held = backup.checkpoint()?;
        if held.is_some() && held >= self.height() {
            return Ok(true);
        }
        match self {
            Self::None => {
                let genesis = Machine::genesis(trust.genesis(), applications());
                backup.finish_without_checkpoint(&genesis.map_err(unusable)?)?;
                Ok(true)
            }
            Self::WithoutProof => Err(BackupError::NoCheckpoint.into()),
            Self::File(state, proof) => {
                copy(&state, *proof, (backup, trust), folder)?;
                Ok(true)
            }
            Self::Gateways(download) => fetch(*download, (backup, trust)).await,
        }
    }
}

/// Opens the state of a node that was killed. Such a node has not closed its state file, so the
/// file needs a repair before it can be read. A backup must not change the node's files, so this
/// function repairs and opens a copy.
fn repaired(files: &LedgerFiles, trust: &TrustRoot, folder: &Path) -> Result<OpenedState> {
    let folder = tempfile::tempdir_in(folder).map_err(|error| Failure::io(folder, &error))?;
    let [original, copy] = [&files.data, folder.path()].map(|folder| folder.join(state_file::NAME));
    std::fs::copy(&original, &copy).map_err(|error| Failure::io(&original, &error))?;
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
    (backup, trust): (&Backup, &TrustRoot),
) -> Result<(), Unproven> {
    let height = header.height;
    trust.check_certificate(certificate).map_err(|error| Unproven::Invalid(error.to_string()))?;
    let Some(stored) = backup.header(height)? else {
        return Err(BackupError::Short { tip: backup.tip(), state: height }.into());
    };
    let hashes = [header_hash(&stored), header_hash(header)];
    if hashes == [certificate.header; 2] {
        return Ok(());
    }
    Err(Unproven::Invalid(format!("the members signed another block at height {height}")))
}

/// Copies the state from the node's files, or only its certificate if few blocks lead to it.
fn copy(
    state: &StateReader,
    StateProof { header, certificate }: StateProof,
    (backup, trust): (&mut Backup, &TrustRoot),
    folder: &Path,
) -> Result<(), Unproven> {
    check_block((&header, &certificate), (&*backup, trust))?;
    if !backup.wants_state(state.bytes().unwrap_or(0))? {
        return Ok(backup.add_checkpoint(certificate)?);
    }
    let height = header.height;
    let wrong = || Unproven::Invalid(format!("the state at height {height} does not match block {height}"));
    let unreadable = |error: std::io::Error| match is_damage(&error) {
        true => Unproven::Invalid(error.to_string()),
        false => Failure::io(folder, &error).into(),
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
    (backup, trust): (&mut Backup, &TrustRoot),
) -> Result<bool, Unproven> {
    check_block((download.header(), download.certificate()), (&*backup, trust))?;
    let mut draft = backup.begin_state()?;
    loop {
        match download.next().await {
            Ok(Some(leaves)) => draft.add(leaves).map_err(BackupError::from)?,
            Ok(None) => break,
            Err(ClientError::NotFound(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
    backup.finish(draft, header_hash(download.header()), download.certificate().clone())?;
    Ok(true)
}
