//! Makes a node's data directory from a backup.

use super::{BackupError, STATE_FILE, at, lock_for_reading};
use crate::blocks::audit::read_entries;
use crate::blocks::{BlockStore, Entry, read_base};
use crate::directory::{create_folder, has_state_store};
use crate::disk::RealDisk;
use crate::handovers::Handovers;
use crate::log::SegmentedLog;
use crate::migration::fill_state_file;
use crate::reopened;
use crate::state::{OpenedState, open_state};
use crate::state_file::StateFile;
use quorate_crypto::keys::owner_only;
use quorate_ledger::StateProof;
use quorate_types::{BlockCertificate, CertificateKind, CheckpointProof, Epoch, LedgerId, Record, Seq, View};
use std::fs::File;
use std::path::Path;

/// Copies a backup into a new data directory. Returns the height of the last copied block.
///
/// The backup may have passed through other storage, which drops empty folders, changes modes and
/// adds files of its own. It may also be a copy of a node's data directory.
///
/// The restored node re-executes the blocks above the state when it starts. This function copies at most
/// `window` blocks above the last checkpoint, because a running node never gets further ahead of the
/// checkpoint in its log. If the restored node found more blocks, it would conclude that its log
/// had lost a newer checkpoint, and would refuse to start.
///
/// # Errors
/// If the backup has no state with a proof, another process is writing to the backup, or the disk
/// fails.
pub fn restore(backup: &Path, data: &Path, (ledger, window): (LedgerId, u64)) -> Result<Seq, BackupError> {
    let _lock = lock_for_reading(backup)?;
    let state = match at(backup, open_state(backup, ledger))? {
        OpenedState::Open(state) => state,
        OpenedState::InUse => return Err(BackupError::InUse(backup.to_owned())),
        OpenedState::Empty | OpenedState::NotClosed => return Err(BackupError::NoCheckpoint),
    };
    let checkpoint = match (state.position().0, state.proof().cloned()) {
        (Seq::ZERO, None) => None,
        (height, Some(StateProof { certificate, .. }))
            if certificate.kind == CertificateKind::Checkpoint && certificate.height == height =>
        {
            Some(certificate)
        }
        _ => return Err(BackupError::NoCheckpoint),
    };
    // Without a folder of their own, the block files are beside the state, if there are any.
    let blocks =
        Some(backup.join("blocks")).filter(|path| path.is_dir()).unwrap_or_else(|| backup.to_owned());
    let source = at(&blocks, RealDisk::open(&blocks))?;
    let (from, to) = (backup.join(STATE_FILE), data.join(STATE_FILE));
    if from.exists() && !has_state_store(backup) {
        copy_file(&from, &to)?;
    } else {
        at(&to, fill_state_file(&StateFile::open(&to)?, &state, &source, ledger))?;
    }
    copy_handovers(&backup.join("handovers"), &data.join("handovers"), ledger)?;
    at(backup, reopened::carry(backup, data, ledger))?;
    let (mut newest, mut checkpoint) = (checkpoint.clone(), checkpoint);
    read_entries(&source, ledger, |entry, _| {
        let Entry::Certificate(found) = entry else { return true };
        let is_above =
            |held: &Option<BlockCertificate>| held.as_ref().is_none_or(|held| held.height < found.height);
        if found.kind == CertificateKind::Checkpoint && is_above(&checkpoint) {
            checkpoint = Some(found.clone());
        }
        if is_above(&newest) {
            newest = Some(found);
        }
        true
    })?;
    let (epoch, proof) = log_begin(checkpoint, newest.as_ref(), &data.join("handovers"), ledger)?;
    let newest = newest.map_or(Seq::ZERO, |newest| newest.height);
    let upto = newest.min(proof.height().plus(window)).max(proof.height());
    copy_blocks_upto(&blocks, &data.join("blocks"), ledger, upto)?;
    // The new log has only the checkpoint, and none of the member's earlier votes. The member could
    // contradict those votes, so it may not vote until the ledger's members have admitted this data
    // directory (L2).
    if proof != CheckpointProof::Genesis {
        let (view, active) = (View::ZERO, true);
        let anchor =
            Record::Anchor { epoch, view, active, stable_checkpoint: proof.clone(), local_checkpoint: proof };
        let directory = data.join("wal");
        let (log, _) = SegmentedLog::open(at(&directory, RealDisk::open(&directory))?, ledger)?;
        // The restored directory has store format 1 or 2 until a node migrates it.
        log.remove_salt(&[anchor])?;
    }
    Ok(upto)
}

/// Returns the initial epoch and checkpoint for a restored node's log. Normally the log begins at
/// the backup's last checkpoint. But the backup's newest block may belong to a later epoch
/// than that checkpoint. The log then begins in the newest block's epoch, and uses the last block before
/// that epoch as its checkpoint.
fn log_begin(
    checkpoint: Option<BlockCertificate>,
    newest: Option<&BlockCertificate>,
    handovers: &Path,
    ledger: LedgerId,
) -> Result<(Epoch, CheckpointProof), BackupError> {
    let of_state = checkpoint.as_ref().map_or(Epoch::ZERO, |certificate| certificate.epoch);
    if let Some(epoch) = newest.map(|newest| newest.epoch).filter(|epoch| *epoch > of_state) {
        let known = Handovers::new(at(handovers, RealDisk::open(handovers))?, ledger);
        if let Some(handover) = at(handovers, known.get(epoch.previous()))? {
            return Ok((epoch, CheckpointProof::Opening(handover.header.height)));
        }
    }
    Ok((of_state, checkpoint.map_or(CheckpointProof::Genesis, CheckpointProof::Checkpoint)))
}

/// Copies all blocks whose height is at most `upto`, with their certificates.
fn copy_blocks_upto(from: &Path, to: &Path, ledger: LedgerId, upto: Seq) -> Result<(), BackupError> {
    let source = at(from, RealDisk::open(from))?;
    let mut blocks = at(to, RealDisk::open(to).and_then(|disk| BlockStore::open(disk, ledger)))?;
    if let Some(base) = at(from, read_base(&source, ledger))? {
        at(to, blocks.restart_after(base.header, base.certificate))?;
    }
    let mut written = Ok(());
    read_entries(&source, ledger, |entry, _| {
        written = match entry {
            Entry::Block(stored) if stored.block.header.height <= upto => blocks.append(stored),
            Entry::Certificate(certificate) if certificate.height <= upto => {
                blocks.append_certificate(certificate)
            }
            _ => Ok(()),
        };
        written.is_ok()
    })?;
    at(to, written.and_then(|()| blocks.sync()))
}

/// Copies the handovers that follow from the genesis. A missing folder has none.
fn copy_handovers(from: &Path, to: &Path, ledger: LedgerId) -> Result<(), BackupError> {
    let mut copies = Handovers::new(at(to, create_folder(to).and_then(|()| RealDisk::open(to)))?, ledger);
    let Ok(source) = RealDisk::open(from) else { return Ok(()) };
    let handovers = at(from, Handovers::new(source, ledger).from(Epoch::ZERO, usize::MAX))?;
    at(to, handovers.iter().try_for_each(|handover| copies.keep(handover)))
}

/// Copies a file without its mode: the node must be able to write the copy, and nobody else may
/// read it.
fn copy_file(from: &Path, to: &Path) -> Result<(), BackupError> {
    let mut source = at(from, File::open(from))?;
    let mut copy = at(to, owner_only().create_new(true).open(to))?;
    at(to, std::io::copy(&mut source, &mut copy).and_then(|_| copy.sync_all()))
}
