//! Makes a node's data directory from a backup (D10).

use super::copying::check_proof;
use super::{BackupError, CertificateCheck, Expected, Extent, at, blocks_in, lock_for_reading};
use crate::blocks::{BlockStore, CopyError, Entry, StoredBlock, read_base};
use crate::directory::{STATE_FOLDER, create_folder};
use crate::disk::RealDisk;
use crate::handovers::Handovers;
use crate::index::stored_entries;
use crate::log::SegmentedLog;
use crate::migration::{check_root, copy_state};
use crate::reopened;
use crate::state::{OpenedState, StateReader, StateStore, is_damage, open_state};
use quorate_crypto::header_hash;
use quorate_ledger::StateProof;
use quorate_ledger::tree::TreeSizes;
use quorate_pbft::Log;
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Epoch, LedgerId, Record, Seq, View, limits,
};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Copies a backup into a new data directory. Returns the height of the last copied block.
///
/// Reads the block files once, and proves the blocks by their hashes and the newest certificate. `check`
/// gets only that certificate, and those from which the node starts. `see` gets each block, and the
/// number of bytes read so far. The caller must verify the handovers.
///
/// Derives the index from the blocks. Anybody who can write to a backup can compute its checksums, so those
/// prove nothing about the backup's own index. `sizes` bounds the memory for the state.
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
    sizes: TreeSizes,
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
    blocks.use_quick_checksums();
    if let Some(base) = read_base(&source, ledger).map_err(|error| BackupError::Source(error.into()))? {
        check_proof(&base.header, &base.certificate, check)?;
        if base.header.height > height {
            return Err(BackupError::NoBeginning(base.first()));
        }
        at(&copies, blocks.restart_after(base.header, base.certificate))?;
    }
    let mut highest = Highest { of_any_kind: of_state.clone(), checkpoint: of_state };
    let pages = data.join(STATE_FOLDER);
    let disk = at(&pages, create_folder(&pages).and_then(|()| RealDisk::open(&pages)))?;
    let store = at(&pages, StateStore::open(Arc::new(disk), ledger, sizes))?;
    let (mut extent, mut indexed) = (Extent::after(blocks.base()), Ok(()));
    // A replica stores no certificate that is further behind its last block (M8).
    let late = window.saturating_add(limits::RECENT_BLOCKS as u64);
    let copied = blocks.copy_from(&source, (height, late), |entry, read| match entry {
        Entry::Block(stored) => {
            // The node indexes the later blocks when it executes them.
            if indexed.is_ok() && stored.block.header.height <= height {
                indexed = store.index().add_entries(&stored_entries(&stored));
            }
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
    at(&pages, indexed.and_then(|()| store_state(&state, &store, sizes)))?;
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
        let (mut log, _) = SegmentedLog::open(at(&directory, RealDisk::open(&directory))?, ledger)?;
        log.compact(&[anchor])?;
    }
    Ok(upto)
}

/// Durably copies `state` into `store`, together with the index that the store has got.
fn store_state(state: &StateReader, store: &StateStore, sizes: TreeSizes) -> io::Result<()> {
    let copied = copy_state(state.leaves_below(&[])?, store, state.position(), sizes, |_| {})?;
    check_root(copied.tree.root(), state.proof())?;
    store.commit(copied, state.proof().cloned(), Seq::ZERO).map(drop)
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
