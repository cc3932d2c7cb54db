//! Makes a node's data directory from a backup (D10).

use super::copying::check_proof;
use super::index_sum::IndexSum;
use super::{BackupError, CertificateCheck, Expected, Extent, STATE_FILE, at, blocks_in, lock_for_reading};
use crate::blocks::{BlockStore, CopyError, Entry, StoredBlock, read_base};
use crate::directory::{create_folder, has_state_store};
use crate::disk::RealDisk;
use crate::handovers::Handovers;
use crate::log::SegmentedLog;
use crate::migration::fill_state_file;
use crate::reopened;
use crate::state::{OpenedState, is_damage, open_state};
use crate::state_file::StateFile;
use quorate_crypto::header_hash;
use quorate_crypto::keys::owner_only;
use quorate_ledger::StateProof;
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Epoch, LedgerId, Record, Seq, View, limits,
};
use std::fs::File;
use std::path::Path;

/// Copies a backup into a new data directory. Returns the height of the last copied block.
///
/// Reads the block files once, and proves the blocks by their hashes and the newest certificate. `check`
/// gets only that certificate, and those from which the node starts. `see` gets each block, and the
/// number of bytes read so far. The caller must verify the handovers, and the root of the state.
///
/// Also derives the index from the blocks. The node gets the backup's own only if that is the same.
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
/// If the backup has no state with a proof, is damaged or incomplete, or is not what the members signed.
/// Also if another process is writing to the backup, or the disk fails. The caller must then discard `data`.
pub fn restore(
    backup: &Path,
    data: &Path,
    (ledger, window): (LedgerId, u64),
    check: CertificateCheck<'_>,
    see: &mut dyn FnMut(&StoredBlock, u64),
) -> Result<Seq, BackupError> {
    let _lock = lock_for_reading(backup)?;
    let state = match at(backup, open_state(backup, ledger))? {
        OpenedState::Open(state) => state,
        OpenedState::InUse => return Err(BackupError::InUse(backup.to_owned())),
        OpenedState::Empty | OpenedState::NotClosed => return Err(BackupError::NoCheckpoint),
    };
    let (height, hash) = state.position();
    let of_state = match (height, state.proof().cloned()) {
        (Seq::ZERO, None) => None,
        (_, Some(StateProof { header, certificate }))
            if certificate.kind == CertificateKind::Checkpoint && certificate.height == height =>
        {
            check_proof(&header, &certificate, check)?;
            if certificate.header != hash {
                return Err(BackupError::OtherState(height));
            }
            Some(certificate)
        }
        _ => return Err(BackupError::NoCheckpoint),
    };
    let (expected, folder) = (at(backup, Expected::read(backup, ledger, data))?, blocks_in(backup));
    let (source, copies) = (at(&folder, RealDisk::open(&folder))?, data.join("blocks"));
    let mut blocks = at(&copies, RealDisk::open(&copies).and_then(|disk| BlockStore::open(disk, ledger)))?;
    if let Some(base) = read_base(&source, ledger).map_err(|error| BackupError::Source(error.into()))? {
        check_proof(&base.header, &base.certificate, check)?;
        if base.header.height > height {
            return Err(BackupError::NoBeginning(base.first()));
        }
        at(&copies, blocks.restart_after(base.header, base.certificate))?;
    }
    let mut highest = Highest { of_any_kind: of_state.clone(), checkpoint: of_state };
    let (mut extent, mut index) = (Extent::after(blocks.base()), IndexSum::up_to(height));
    // A replica stores no certificate that is further behind its last block (M8).
    let late = window.saturating_add(limits::RECENT_BLOCKS as u64);
    let copied = blocks.copy_from(&source, (height, late), |entry, read| match entry {
        Entry::Block(stored) => {
            index.add(&stored);
            see(&stored, read);
        }
        Entry::Certificate(certificate) => {
            extent.add(&certificate);
            highest.add(certificate);
        }
    });
    copied.map_err(|error| match error {
        CopyError::Source(error) => BackupError::Source(error),
        CopyError::Target(error) => BackupError::Io(copies.clone(), error),
        unchained @ CopyError::Unchained(..) => BackupError::Unsigned(unchained.to_string()),
    })?;
    if blocks.tip() < height {
        return Err(BackupError::Short { tip: blocks.tip(), state: height });
    }
    if at(&copies, blocks.header(height))?.is_some_and(|header| header_hash(&header) != hash) {
        return Err(BackupError::OtherState(height));
    }
    if let Some(expected) = expected {
        expected.check(extent).map_err(|lost| BackupError::Incomplete(backup.to_owned(), lost))?;
    }
    let Highest { of_any_kind: newest, checkpoint } = highest;
    for certificate in newest.iter().chain(&checkpoint) {
        check(certificate).map_err(|why| {
            let height = certificate.height;
            BackupError::Unsigned(format!("block {height}: its certificate does not verify: {why}"))
        })?;
    }
    copy_handovers(&backup.join("handovers"), &data.join("handovers"), ledger)?;
    let (epoch, proof) = log_begin(checkpoint, newest.as_ref(), &data.join("handovers"), ledger)?;
    let newest = newest.map_or(Seq::ZERO, |newest| newest.height);
    let upto = newest.min(proof.height().plus(window));
    at(&copies, blocks.keep_up_to(upto))?;
    let (from, to) = (backup.join(STATE_FILE), data.join(STATE_FILE));
    if from.exists() && !has_state_store(backup) {
        copy_file(&from, &to)?;
        if !index.is_in(&to)? {
            at(&to, std::fs::remove_file(&to))?;
        }
    }
    if !to.exists() {
        let proven = at(&copies, RealDisk::open(&copies))?;
        at(&to, fill_state_file(&StateFile::open(&to)?, &state, &proven, ledger))?;
    }
    match reopened::carry(backup, data, ledger) {
        Err(error) if is_damage(&error) => return Err(BackupError::OldEntries(error)),
        carried => at(backup, carried)?,
    };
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
        log.downgrade(&[anchor], quorate_types::limits::STORE_FORMAT)?;
    }
    Ok(upto)
}

/// The highest certificates of a backup.
struct Highest {
    of_any_kind: Option<BlockCertificate>,
    checkpoint: Option<BlockCertificate>,
}

impl Highest {
    fn add(&mut self, found: BlockCertificate) {
        let is_checkpoint = found.kind == CertificateKind::Checkpoint;
        if is_checkpoint && self.checkpoint.as_ref().is_none_or(|held| held.height < found.height) {
            self.checkpoint = Some(found.clone());
        }
        // Of two certificates for one block, a store serves the later one.
        if self.of_any_kind.as_ref().is_none_or(|held| held.height <= found.height) {
            self.of_any_kind = Some(found);
        }
    }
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
