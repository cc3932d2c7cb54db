//! `quorate backup`: copies a node's ledger, checks the copy, and restores a node from it.

mod advice;
mod documents;
mod gateways;

use crate::backup::{self, Copying, Report, check_state};
use crate::commands::operate::reopened_stores::{check_not_sealed, check_not_unfinished, check_replaceable};
use crate::commands::operate::verify::{self, Verify};
use crate::context::{Context, load_config, read_genesis};
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use crate::options::NodeFile;
use crate::progress::Progress;
use crate::schema::{Hash, Schema};
use clap::Subcommand;
use documents::{BACKUP_CREATE, BACKUP_RESTORE, BackedUp, NODE_SET_ASIDE, Restored, SetAside};
use gateways::Near;
use quorate_client::ErrorCode;
use quorate_crypto::header_hash;
use quorate_node::{FileConfig, Keys, NodeError};
use quorate_proof::TrustRoot;
use quorate_storage::backup::{distrust, doubt_about_end, lock_for_reading};
use quorate_storage::blocks::Absence;
use quorate_storage::directory::{self, DataDirectory, DirectoryError};
use quorate_storage::reopened;
use quorate_types::Seq;
use std::path::{Path, PathBuf};
use std::time::Instant;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Copy a node's ledger to a directory, or add new blocks to an earlier copy
    ///
    /// The node may be running. If it has yet to fetch or mend blocks that the backup needs, the command
    /// waits for them up to --timeout, and then fails.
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
    /// Proves the blocks and the state by their hashes and the newest certificate. Only
    /// `quorate backup verify` checks the signatures in older certificates.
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

pub(crate) async fn create(context: &Context, out: &Path, file: &NodeFile) -> Result {
    let started = Instant::now();
    let config = load_config(file)?;
    let mut files = LedgerFiles::find(&config.node.dir)?;
    files.retention = Some(config.storage.retention());
    let trust = files.follow(read_genesis(&config.node.genesis)?)?;
    let mut bar = None;
    let mut show = |copying| match copying {
        Copying::Begins(total) => bar = Some(Progress::bytes(context.output, total)),
        Copying::At(read) => bar.iter().for_each(|bar| bar.at(read)),
        Copying::Ends => bar.take().iter().for_each(Progress::finish),
    };
    let near = Near { context, config: &config };
    let report =
        backup::create((&files, trust.clone()), out, (&near, context.global.timeout), &mut show).await?;
    let (Report { height, new, newest, .. }, warnings) =
        (&report, check_whole(&report, (&files, &trust), out)?);
    let missing = newest.get().saturating_sub(height.get());
    let document = BACKUP_CREATE.of(&BackedUp {
        backup: out.display().to_string(),
        ledger: Hash::of(report.ledger),
        height: height.get(),
        had: report.had.get(),
        new: *new,
        missing,
        checkpoint: report.checkpoint.get(),
        epoch: report.header.epoch.get(),
        header: Hash::of(header_hash(&report.header)),
        warnings: warnings.clone(),
        seconds: started.elapsed().as_secs_f64(),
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

/// Fails if the backup in `out` lacks something that the node in `files` keeps or wants. Otherwise says what it
/// lacks because the node's operator has given that up.
fn check_whole(
    report: &Report,
    (files, trust): (&LedgerFiles, &TrustRoot),
    out: &Path,
) -> Result<Vec<String>> {
    let first = report.first;
    let incomplete = |code| {
        let (out, height) = (out.display(), report.height);
        Failure::new(code).what(format!("{out} has the blocks {first} to {height}, but is incomplete"))
    };
    let mut given_up = Vec::new();
    if report.lacks_old_entries {
        let lack = "the backup lacks the topic entries from before the reopening";
        if !files.data.join(reopened::GIVEN_UP).exists() {
            return Err(incomplete(ErrorCode::NotReady)
                .why(format!("{lack}, because this node has no {}", reopened::NAME))
                .fix("run this command again once the node has fetched it, or for another member")
                .fix(format!(
                    "if no copy is left, give the entries up: touch {}",
                    shell_word(files.data.join(reopened::GIVEN_UP).as_os_str().as_encoded_bytes())
                )));
        }
        given_up.extend((report.had < first).then(|| lack.to_owned()));
    }
    let of_node = files.base(trust).ok().flatten().map_or(Seq::new(1), |base| base.first());
    let unwanted = (first > Seq::new(1) && of_node <= first).then(|| files.unwanted(trust).ok()).flatten();
    let lack = format!("the backup lacks the blocks below {first}, with their receipts and topic entries");
    match unwanted.map(|unwanted| unwanted.absence(first.previous())) {
        Some(Absence::OnItsWay) => {
            return Err(incomplete(ErrorCode::BadInput)
                .why(format!("{lack}. The node keeps such blocks, but no run adds them"))
                .only_fix("create a new backup in another directory"));
        }
        Some(Absence::GivenUp) if report.had < first => given_up.push(lack),
        _ => {}
    }
    let advice = |lack| format!("{lack}. The node's operator has given them up, so keep your older backups");
    Ok(given_up.into_iter().map(advice).collect())
}

/// What is missing belongs to the result, so `--quiet` does not hide it.
fn warning_lines(warnings: &[String]) -> String {
    warnings.iter().flat_map(|warning| ["\nwarning: ", warning]).collect()
}

pub(crate) fn verify(context: &Context, backup: PathBuf, replay: bool) -> Result {
    let _lock = lock_for_reading(&backup)?;
    check_state(&backup, context.trust()?)
        .map_err(Failure::from)
        .and_then(|_| {
            verify::run(context, &Verify { what: None, path: Some(backup.clone()), replay, jobs: None })
        })
        .inspect_err(|_| distrust(&backup))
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
    let progress = Progress::bytes(context.output, files.bytes());
    let restored = backup::restore(&config, (&files, &trust), &|read| progress.at(read));
    progress.finish();
    let ((store, height), mut warnings) = (restored?, files.lacks(&trust));
    warnings.extend(doubt_about_end(&files.data, height));
    let dir = config.node.dir.display().to_string();
    let document = BACKUP_RESTORE.of(&Restored {
        dir: dir.clone(),
        store: store.to_string(),
        height: height.get(),
        warnings: warnings.clone(),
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
    let document = NODE_SET_ASIDE.of(&SetAside { dir: dir.clone(), folder: folder.clone() });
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

pub(super) const DOCUMENTS: &[Schema] =
    &[NODE_SET_ASIDE.schema(), BACKUP_CREATE.schema(), BACKUP_RESTORE.schema()];
