//! `quorate backup`: copies a node's ledger, checks the copy, and restores a node from it.

mod blocks;
mod state;

use crate::audit::Options;
use crate::commands::operate::reopened_stores::{check_not_sealed, check_not_unfinished, check_replaceable};
use crate::commands::operate::verify::{self, Verify};
use crate::context::{Context, load_config, read_genesis};
use crate::failure::{Failure, Result};
use crate::ledger_files::{LedgerFiles, unusable};
use crate::options::NodeFile;
use crate::schema::Document;
use blocks::Source;
use clap::Subcommand;
use quorate_client::ErrorCode;
use quorate_crypto::header_hash;
use quorate_ledger::genesis_header;
use quorate_node::{FileConfig, Keys, NodeError};
use quorate_proof::TrustRoot;
use quorate_storage::backup::{Backup, BackupError, distrust, lock_for_reading};
use quorate_storage::directory::{self, DataDirectory, DirectoryError};
use quorate_storage::reopened;
use quorate_storage::state::{OpenedState, is_damage};
use quorate_storage::state_file::{self, StateFile};
use quorate_types::{CertificateKind, Header, Seq};
use serde_json::json;
use state::{ProvenState, Unproven};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Copy a node's ledger to a directory, or add new blocks to an earlier copy
    ///
    /// The node may be running.
    Create {
        /// Directory of the backup
        out: PathBuf,
        #[command(flatten)]
        file: NodeFile,
    },
    /// Check everything in a backup against the genesis, as `quorate verify` does
    Verify {
        /// Directory of the backup
        backup: PathBuf,
        /// Also execute every block again, and compare the results and the state
        #[arg(long)]
        replay: bool,
    },
    /// Create the data directory of a node from a backup
    ///
    /// The directory may exist, for example as a mount point or a link, if it has no files of a node.
    /// An interrupted restore can be repeated.
    #[command(
        after_help = "The node then follows the ledger without voting, since a backup does not contain \
                      the votes that the node has cast. To let the node vote, run this once it has \
                      caught up: quorate node recover --dir DIR --key FILE"
    )]
    Restore {
        /// Directory of the backup
        backup: PathBuf,
        #[command(flatten)]
        file: NodeFile,
    },
}

/// How long to wait for the node to store the newest blocks and their certificates. The backup
/// should include every block that was certified before the command started.
const CONFIRMED_LIMIT: Duration = Duration::from_secs(10);
/// How long to wait for the node to store all blocks up to the backup's checkpoint. The node may
/// lack some of these blocks, because the checkpoint state can come from another node that is
/// further ahead.
const BLOCKS_LIMIT: Duration = Duration::from_secs(30);

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let of = |code| Failure::new(code).what(error.to_string());
        let in_use = || {
            of(ErrorCode::StoreLocked)
                .why("another job writes to this backup or reads it")
                .fix("run this command again once that job has ended")
        };
        match &error {
            BackupError::Io(path, error) => Failure::io(path, error),
            BackupError::InUse(_) => in_use(),
            BackupError::State(error) if error.is_in_use() => in_use(),
            BackupError::State(error) if error.is_of_disk() => of(ErrorCode::Io),
            BackupError::Gap { .. } => {
                of(ErrorCode::BadInput)
                    .why("the node has removed blocks that the backup lacks (retain-blocks)")
                    .fix(
                        "create a new backup in another directory, or add to this backup from a node \
                         that keeps more blocks",
                    )
            }
            BackupError::Hole(_) => of(ErrorCode::LedgerInvalid)
                .why("the backup has the blocks before this one, and cannot skip it")
                .fix("add to this backup from another member, or once this node has fetched the block from one")
                .fix("if no member has it, keep this backup, and create a new one after the next checkpoint"),
            BackupError::OtherHistory(_) => of(ErrorCode::LedgerInvalid)
                .why("the members have run on empty disks or old copies, or this node has computed a wrong block")
                .fix("keep this backup, which may have the only copy of its history; then run: quorate why"),
            BackupError::Short { .. } => of(ErrorCode::NotReady)
                .why("the node that uses this directory is behind the other nodes, or is not running")
                .fix("try again once quorate status shows that the node has caught up"),
            BackupError::Older { .. } => of(ErrorCode::BadInput)
                .why("the backup already has newer blocks than this node")
                .fix("create the backup from a node that is not behind"),
            BackupError::NoCheckpoint => of(ErrorCode::NotReady)
                .why("the node has not reached a checkpoint since its last start, or the backup was interrupted")
                .fix("start the node, then create the backup while it runs"),
            BackupError::NoBeginning(_) => of(ErrorCode::NotReady)
                .why("this node removed its old blocks, or never had them")
                .fix("create the backup from another node, or after the next checkpoint"),
            BackupError::OfANode(_) | BackupError::NoBackup(_) => of(ErrorCode::BadInput)
                .why("a backup needs a directory of its own")
                .fix("name a new or empty directory, or an earlier backup of this ledger"),
            BackupError::Unfinished(..) => of(ErrorCode::LedgerInvalid)
                .why("the first backup into this directory was interrupted, so the backup cannot restore a \
                     node")
                .fix("create the backup in another directory"),
            _ => of(ErrorCode::LedgerInvalid),
        }
    }
}

pub(crate) async fn create(context: &Context, out: &Path, file: &NodeFile) -> Result {
    let started = Instant::now();
    let config = load_config(file)?;
    let files = LedgerFiles::find(&config.node.dir)?;
    let mut trust = files.follow(read_genesis(&config.node.genesis)?)?;
    blocks::check_repair_has_ended(&files, &trust)?;
    let mut backup = Backup::open(out, trust.ledger())?;
    let had = backup.tip();
    let mut source = Source::new(context, &files, &trust);
    // This node may lag behind the others. So try to copy up to the ledger's newest certified
    // block, or up to this node's newest block if that is higher.
    let confirmed = state::confirmed(context, &config, trust.ledger()).await;
    let newest = source.copy(&mut backup, (Seq::ZERO..=Seq::MAX, confirmed), CONFIRMED_LIMIT).await?;
    let checkpoint = loop {
        // The membership may have changed during the copy. Load any new members' keys, which are
        // needed to verify the newest blocks.
        trust = files.follow(trust)?;
        backup.keep_handovers(&trust.handovers_to(trust.members().epoch()))?;
        let found = ProvenState::find(context, &config, &files, (&trust, out)).await?;
        if let Some(height) = found.height().filter(|height| *height > backup.tip()) {
            if source.hole.is_none() {
                source.copy(&mut backup, (height..=height, height), BLOCKS_LIMIT).await?;
            }
            if let Some(hole) = source.hole {
                return Err(BackupError::Hole(hole).into());
            }
        }
        trust = files.follow(trust)?;
        backup.keep_handovers(&trust.handovers_to(trust.members().epoch()))?;
        if found.store(&mut backup, &trust, out).await.map_err(|failure| failure.in_files(&files))? {
            break backup.checkpoint()?.unwrap_or(Seq::ZERO);
        }
    };
    let header = newest_header(&backup, &trust).map_err(|failure| failure.in_files(&files))?;
    let mut warnings = Vec::from_iter(carry_old_entries(&backup, &files, &trust, out)?);
    let (first, height) = (backup.first(), backup.tip());
    backup.close()?;
    if let Some(hole) = source.hole {
        return Err(BackupError::Hole(hole).into());
    }
    warnings.extend(source.skipped.map(|hole| {
        format!(
            "the backup lacks the blocks below {first}, with their receipts and topic entries, because the \
             node's block {hole} is damaged. Keep your older backups"
        )
    }));
    // Count the blocks that this run copied. Leave out heights below the backup's first block: the
    // node had pruned them, so they were never copied.
    let new = height.get().saturating_sub(had.get().max(first.get().saturating_sub(1)));
    let missing = newest.get().saturating_sub(height.get());
    let document = json!({
        "schema": "quorate.backup.create.v1",
        "backup": out.display().to_string(),
        "ledger": trust.ledger().to_string(),
        "height": height.get(),
        "had": had.get(),
        "new": new,
        "missing": missing,
        "checkpoint": checkpoint.get(),
        "epoch": header.epoch.get(),
        "header": header_hash(&header).to_string(),
        "warnings": warnings,
        "seconds": started.elapsed().as_secs_f64(),
    });
    context.output.data(&document, || {
        format!("{} holds the ledger up to block {height}; {new} blocks are new", out.display())
            + &warning_lines(&warnings)
    });
    if missing > 0 {
        context.output.note(format!(
            "the backup lacks the ledger's {missing} newest blocks, up to block {newest}: this node does \
             not yet have these blocks, or their proof. To add the blocks, run this command again while \
             the node runs"
        ));
    }
    Ok(())
}

/// O7: adds the topic entries that a reopened ledger has inherited to the backup in `out`. Returns a
/// warning if they are missing.
fn carry_old_entries(
    backup: &Backup,
    files: &LedgerFiles,
    trust: &TrustRoot,
    out: &Path,
) -> Result<Option<String>> {
    let is_carried = backup.carry_old_entries(&files.data).map_err(|error| {
        Failure::new(if is_damage(&error) { ErrorCode::LedgerInvalid } else { ErrorCode::Io })
            .what(format!("{} has the blocks and the state, but no intact {}", out.display(), reopened::NAME))
            .why(error.to_string())
            .fix("repeat this command once the node has fetched that file from its peers, or for another member")
    })?;
    Ok((!is_carried && files.is_reopened(trust)).then(|| {
        format!(
            "the backup lacks the topic entries from before the reopening, because this node has no {}. To \
             add them, run this command again later, or for another member",
            reopened::NAME
        )
    }))
}

/// What is missing belongs to the result, so `--quiet` does not hide it.
fn warning_lines(warnings: &[String]) -> String {
    warnings.iter().flat_map(|warning| ["\nwarning: ", warning]).collect()
}

/// Returns the header of the last block in the backup. First checks that the backup's newest
/// certificate is valid and matches its block.
fn newest_header(backup: &Backup, trust: &TrustRoot) -> Result<Header, Unproven> {
    if let Some(certificate) = backup.newest_certificate()? {
        trust.check_certificate(&certificate).map_err(|error| Unproven::Invalid(error.to_string()))?;
        let header = backup.header(certificate.height)?;
        if header.is_none_or(|header| header_hash(&header) != certificate.header) {
            return Err(Unproven::Invalid(format!(
                "the members signed another block at height {}",
                certificate.height
            )));
        }
    }
    match backup.header(backup.tip())? {
        Some(header) => Ok(header),
        None => Ok(genesis_header(trust.genesis()).map_err(unusable)?),
    }
}

pub(crate) fn verify(context: &Context, backup: PathBuf, replay: bool) -> Result {
    let _lock = lock_for_reading(&backup)?;
    check_state(&backup, context.trust()?)
        .and_then(|_| {
            verify::run(context, &Verify { what: None, path: Some(backup.clone()), replay, jobs: None })
        })
        .inspect_err(|_| distrust(&backup))
}

/// Checks that `backup` contains either a certified checkpoint state or the genesis state.
/// Restoring a node requires one of the two. `quorate verify` alone is not enough, because it
/// accepts a directory that has no state.
fn check_state(backup: &Path, trust: TrustRoot) -> Result<(LedgerFiles, TrustRoot)> {
    let invalid = |what: &str, why: String| {
        Failure::new(ErrorCode::LedgerInvalid)
            .what(format!("{what} in {}", backup.display()))
            .why(why)
            .fix("use another backup, or update this one: quorate backup create")
    };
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
        return Err(Failure::new(ErrorCode::LedgerInvalid)
            .what(format!("{} belongs to another ledger, {other}", backup.display()))
            .why(format!("the genesis is that of the ledger {}", trust.ledger()))
            .fix("name the genesis of that ledger; a reopened ledger needs a backup of its own"));
    }
    let trust = files.follow(trust)?;
    let state = match files.open_state(&trust)? {
        OpenedState::Open(state) => state,
        OpenedState::NotClosed => {
            let why = "the file is damaged, or a run was interrupted and this copy is read-only";
            return Err(invalid("the state file was not closed", why.to_owned()));
        }
        OpenedState::InUse => return Err(BackupError::InUse(backup.to_owned()).into()),
        OpenedState::Empty => return Err(BackupError::NoCheckpoint.into()),
    };
    match state.proof() {
        Some(proof) if proof.certificate.kind == CertificateKind::Checkpoint => {
            let signed = trust.check_certificate(&proof.certificate);
            signed
                .map_err(|error| invalid("the certificate of the state is not valid", error.to_string()))?;
        }
        // A backup that was made before the ledger's first checkpoint holds the genesis state. That
        // state needs no proof.
        None if state.position().0 == Seq::ZERO => {}
        _ => return Err(BackupError::NoCheckpoint.into()),
    }
    Ok((files, trust))
}

pub(crate) fn restore(context: &Context, backup: &Path, file: &NodeFile) -> Result {
    let config = context.config_with_keys(file)?;
    check_replaceable(&config.node.dir)?;
    directory::check_vacant(&config.node.dir).map_err(NodeError::from)?;
    let _lock = lock_for_reading(backup)?;
    let (mut files, trust) = check_state(backup, read_genesis(&config.node.genesis)?)?;
    // The node's own disk may be the only one that is writable and has room.
    if config.node.dir.is_dir() {
        files.scratch.clone_from(&config.node.dir);
    }
    let warnings = verify::audit(context, &trust, &files, Options::default())?.warnings;
    let (store, height) = quorate_node::init_from_backup(&config, &files.data)?;
    let dir = config.node.dir.display().to_string();
    let document = json!({
        "schema": "quorate.backup.restore.v1",
        "dir": dir,
        "store": store.to_string(),
        "height": height.get(),
        "warnings": warnings,
    });
    context.output.data(&document, || {
        format!("created {dir}, with the ledger up to block {height}") + &warning_lines(&warnings)
    });
    context.output.note(
        "the node will follow the ledger without voting; to let the node vote, run this once it has \
         caught up: quorate node recover --dir DIR --key FILE",
    );
    if Keys::load(&config)?.seat(trust).is_err() {
        context.output.note(
            "warning: this node's keys are not among the members in the backup, so the node serves no \
             client until it reaches a member that knows them",
        );
    }
    Ok(())
}

/// `quorate node set-aside`: makes room for a restore or a recovery.
pub(crate) fn set_aside(context: &Context, file: &NodeFile) -> Result {
    let config = load_config(file)?;
    check_not_sealed(&config.node.dir)?;
    let folder = directory::set_aside(&config.node.dir).map_err(NodeError::from)?;
    let (dir, folder) =
        (config.node.dir.display().to_string(), folder.map(|path| path.display().to_string()));
    let document = json!({ "schema": "quorate.node.set-aside.v1", "dir": dir, "folder": folder });
    context.output.data(&document, || match &folder {
        Some(folder) => {
            format!(
                "moved the node's files to {folder}; delete that folder once quorate why finds no problem"
            )
        }
        None => format!("{dir} has no files of a node"),
    });
    Ok(())
}

/// Says why no node can run in `dir`, which is not a data directory.
pub(super) fn not_initialised(dir: &Path) -> Failure {
    if let Err(unfinished) = check_not_unfinished(dir, ErrorCode::NotInitialised) {
        return unfinished;
    }
    let failure =
        Failure::new(ErrorCode::NotInitialised).what(format!("{} is not initialised", dir.display()));
    match directory::has_unfinished_restore(dir) {
        true => failure
            .why("a restore into it still runs, or was interrupted")
            .fix("wait for it, or run it again: quorate backup restore"),
        false => failure,
    }
}

/// Fails if the data directory shows that its member has run before. A first data directory lets the
/// node vote at once, so the member could contradict the votes that it has forgotten (D5).
pub(super) fn check_never_used(config: &FileConfig) -> Result {
    let dir = &config.node.dir;
    let failure = Failure::new(ErrorCode::AlreadyInitialised)
        .why("this member may have voted, and with a first data directory it could contradict its votes");
    if directory::has_unfinished_restore(dir) {
        return Err(failure
            .what(format!("{} holds an unfinished restore", dir.display()))
            .fix("wait for the restore, or run it again: quorate backup restore BACKUP --dir DIR")
            .fix("or, to do without the backup: quorate node recover --dir DIR"));
    }
    let mut folders = directory::folders_set_aside(dir);
    if folders.is_empty() || quorate_node::is_initialised(dir) {
        return Ok(());
    }
    let identities = Keys::load(config)?.identities();
    folders.retain(|folder| {
        !matches!(DataDirectory::inspect(folder, &identities), Err(DirectoryError::OfAnother { .. }))
    });
    let Some(folder) = folders.first() else { return Ok(()) };
    Err(failure
        .what(format!("{} holds earlier files of this member", folder.display()))
        .fix("run quorate backup restore BACKUP --dir DIR; or, without a backup: quorate node recover --dir DIR")
        .fix("only if the node has never run, delete that folder and repeat this command"))
}

pub(super) const DOCUMENTS: &[Document] = &[
    ("node.set-aside", &[("dir", "string"), ("folder", "any")], &[]),
    (
        "backup.create",
        &[
            ("backup", "string"),
            ("ledger", "hash"),
            ("height", "integer"),
            ("had", "integer"),
            ("new", "integer"),
            ("missing", "integer"),
            ("checkpoint", "integer"),
            ("epoch", "integer"),
            ("header", "hash"),
            ("warnings", "strings"),
            ("seconds", "number"),
        ],
        &[],
    ),
    (
        "backup.restore",
        &[("dir", "string"), ("store", "string"), ("height", "integer"), ("warnings", "strings")],
        &[],
    ),
];
