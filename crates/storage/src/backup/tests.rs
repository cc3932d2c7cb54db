use super::*;
use crate::log::SegmentedLog;
use crate::recovery::replay;
use crate::simulated::SimulatedDisk;
use crate::state::tests::{leaves_in, leaves_of, reader_of};
use crate::{DataDirectory, Identity, StateStore, StoredBlock};
use quorate_crypto::{Ed25519Signer, Signer, genesis_ledger_id, merkle_root, null_batch_digest};
use quorate_ledger::tree::{Tree, TreeSizes};
use quorate_ledger::{StoredState, applications};
use quorate_types::{
    Block, CheckpointProof, Epoch, Genesis, GenesisMember, LedgerTime, MemberSet, PublicKey, Record,
};
use std::sync::Arc;

const LEDGER: LedgerId = LedgerId([7; 32]);
const OTHER_LEDGER: LedgerId = LedgerId([8; 32]);

fn tree(height: u64) -> Tree {
    Tree::from_leaves([(b"key".to_vec(), height.to_be_bytes().to_vec())])
}

fn header(height: u64) -> Header {
    let parent = if height > 1 { header_hash(&header(height - 1)) } else { Digest([1; 32]) };
    let empty = merkle_root(Vec::<Vec<u8>>::new());
    Header {
        parent,
        batch_digest: null_batch_digest(),
        transactions_root: empty,
        results_root: empty,
        state_root: tree(height).root(),
        ..Header::for_tests(LEDGER, Seq::new(height))
    }
}

fn certificate(height: u64, kind: CertificateKind) -> BlockCertificate {
    let header = header_hash(&header(height));
    BlockCertificate { epoch: Epoch::ZERO, height: Seq::new(height), header, kind, signatures: Vec::new() }
}

fn state(height: u64) -> (StoredState, BlockCertificate) {
    let header_hash = header_hash(&header(height));
    let state = StoredState { height: Seq::new(height), header_hash, tree: tree(height) };
    (state, certificate(height, CertificateKind::Checkpoint))
}

/// Creates a store with certified blocks up to `tip`, spread over small files.
fn source(tip: u64) -> (SimulatedDisk, BlockStore<SimulatedDisk>) {
    let disk = SimulatedDisk::new();
    let mut store = BlockStore::open_with(disk.clone(), LEDGER, 1_000, Seq::ZERO).unwrap();
    grow(&mut store, tip);
    (disk, store)
}

fn grow(store: &mut BlockStore<SimulatedDisk>, tip: u64) {
    for height in store.tip().next().get()..=tip {
        let block = Block { header: header(height), batch: None };
        store.append(StoredBlock { block, results: Vec::new() }).unwrap();
        store.append_certificate(certificate(height, CertificateKind::Attest)).unwrap();
    }
    store.sync().unwrap();
}

/// Stores a state in an open backup, as `quorate backup create` does.
fn finish(
    mut backup: Backup,
    (state, certificate): (StoredState, BlockCertificate),
) -> Result<Header, BackupError> {
    let mut draft = backup.begin_state()?;
    draft.add(leaves_of(&state.tree))?;
    backup.finish(draft, state.header_hash, certificate)
}

/// Restores a backup as if all signatures were valid.
fn restore_signed(path: &Path, data: &Path, ledger: (LedgerId, u64)) -> Result<Seq, BackupError> {
    restore(path, data, ledger, TreeSizes::TINY, &mut |_| Ok(()), &mut |_, _| {})
}

/// Makes a data directory from a backup. Returns the height of the last copied block, and the
/// opened directory.
fn restored(path: &Path, data: &Path, ledger: LedgerId, window: u64) -> (Seq, DataDirectory) {
    let identity = Identity { ledger, vote: PublicKey([1; 32]), transport: PublicKey([2; 32]) };
    let fill = |draft: &Path| restore_signed(path, draft, (ledger, window));
    let filled: Result<_, Box<dyn std::error::Error>> =
        DataDirectory::recover_with(data, "node", &identity, |draft| Ok(fill(draft)?));
    (filled.unwrap().1, DataDirectory::open(data, std::slice::from_ref(&identity)).unwrap())
}

fn store_of(directory: &DataDirectory, ledger: LedgerId) -> StateStore {
    let disk = RealDisk::open(&directory.state().unwrap()).unwrap();
    StateStore::open(Arc::new(disk), ledger, TreeSizes::TINY).unwrap()
}

fn log_of(directory: &DataDirectory, ledger: LedgerId) -> Vec<Record> {
    SegmentedLog::open(RealDisk::open(&directory.log()).unwrap(), ledger).unwrap().1.records
}

fn copied(path: &Path, source: &SimulatedDisk, upto: u64) -> Result<Backup, BackupError> {
    let mut backup = Backup::open(path, LEDGER)?;
    if let Some(base) = read_base(source, LEDGER).unwrap().filter(|_| backup.tip() == Seq::ZERO) {
        backup.begin_after((base.header, base.certificate), &mut |_| Ok(()))?;
    }
    backup.copy_blocks(source, Seq::ZERO..=Seq::new(upto), &mut |_| Ok(()), |_| {})?;
    Ok(backup)
}

#[test]
fn a_backup_adds_new_blocks_and_can_be_restored() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, mut blocks) = source(10);
    assert_eq!(finish(copied(&path, &disk, 8).unwrap(), state(8)).unwrap(), header(8));
    grow(&mut blocks, 20);
    let backup = copied(&path, &disk, 18).unwrap();
    assert_eq!((backup.tip(), backup.checkpoint().unwrap()), (Seq::new(18), Some(Seq::new(8))));
    let (second, proof) = state(16);
    finish(backup, (second.clone(), proof.clone())).unwrap();
    // `restore` copies at most `window` blocks above the checkpoint, because a node with an intact
    // log never has more than that. Here the checkpoint is 16 and the window is 1.
    assert_eq!(restored(&path, &place.path().join("narrow"), LEDGER, 1).0, Seq::new(17));
    let (height, opened) = restored(&path, &place.path().join("data"), LEDGER, 8);
    assert_eq!(height, Seq::new(18), "blocks above the checkpoint are restored too");
    assert!(!opened.may_vote(None), "L2: the old votes of the member are unknown");
    let blocks = BlockStore::open(RealDisk::open(&opened.blocks()).unwrap(), LEDGER).unwrap();
    assert_eq!((blocks.first(), blocks.tip(), blocks.certified()), (Seq::new(1), height, height));
    let stored = reader_of(opened.path(), LEDGER);
    assert_eq!(stored.position(), (second.height, second.header_hash));
    assert_eq!((leaves_in(&stored), &stored.proof().unwrap().certificate), (leaves_of(&second.tree), &proof));
    assert_eq!(crate::directory::format_at(opened.path()), Some(5));
    assert!(!opened.path().join(STATE_FILE).exists(), "nothing is left to migrate");
    assert!(SegmentedLog::open(RealDisk::open(&opened.log()).unwrap(), LEDGER).unwrap().0.is_salted());
    let records = log_of(&opened, LEDGER);
    let [Record::Anchor { stable_checkpoint: stable, local_checkpoint: local, .. }] = &records[..] else {
        panic!("{records:?}")
    };
    assert_eq!(
        (stable, local),
        (&CheckpointProof::Checkpoint(proof.clone()), &CheckpointProof::Checkpoint(proof))
    );
}

#[test]
fn d10_a_restore_verifies_only_the_certificates_from_which_the_node_starts() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, mut blocks) = source(40);
    assert!(blocks.prune(Seq::new(10)).unwrap());
    let base = blocks.first().previous().get();
    finish(copied(&path, &disk, 40).unwrap(), state(16)).unwrap();
    Backup::open(&path, LEDGER)
        .unwrap()
        .add_checkpoint(certificate(32, CertificateKind::Checkpoint))
        .unwrap();
    let with_forged = |forged: u64| {
        let (data, mut checked) = (place.path().join(forged.to_string()), Vec::new());
        ["blocks", "wal"].iter().for_each(|name| std::fs::create_dir_all(data.join(name)).unwrap());
        let mut check = |certificate: &BlockCertificate| {
            checked.push(certificate.height.get());
            if certificate.height.get() == forged { Err("forged".to_owned()) } else { Ok(()) }
        };
        let restored = restore(&path, &data, (LEDGER, 16), TreeSizes::TINY, &mut check, &mut |_, _| {});
        (restored, checked)
    };
    let (restored, checked) = with_forged(20);
    assert_eq!((restored.unwrap(), &checked), (Seq::new(40), &vec![16, base, 40, 32]));
    for forged in checked {
        assert!(matches!(with_forged(forged).0, Err(BackupError::Unsigned(_))), "{forged}");
    }
}

/// The newest blocks can belong to a later epoch than the state. The restored log must then begin
/// in the later epoch. A node refuses to start if its log is in an earlier epoch than its last
/// block.
#[test]
fn a_backup_made_after_a_change_of_members_continues_in_the_new_epoch() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, mut blocks) = source(10);
    for height in 11..=12 {
        let parent = header_hash(&blocks.header(blocks.tip()).unwrap().unwrap());
        let header = Header { epoch: Epoch::new(1), parent, ..header(height) };
        let (hash, kind) = (header_hash(&header), CertificateKind::Attest);
        blocks.append(StoredBlock { block: Block { header, batch: None }, results: Vec::new() }).unwrap();
        let (epoch, height) = (Epoch::new(1), Seq::new(height));
        let certificate = BlockCertificate { epoch, height, header: hash, kind, signatures: Vec::new() };
        blocks.append_certificate(certificate).unwrap();
    }
    let next = |after: u64| MemberSet { after: Seq::new(after), faults: 0, seats: Vec::new() };
    let handover = |epoch: u64, after: u64| Handover {
        header: Header { epoch: Epoch::new(epoch), ..header(after) },
        certificate: BlockCertificate {
            epoch: Epoch::new(epoch),
            ..certificate(after, CertificateKind::Checkpoint)
        },
        next: next(after),
    };
    let mut backup = Backup::open(&path, LEDGER).unwrap();
    backup.announce_handovers(vec![handover(0, 10), handover(1, 20)]);
    backup.copy_blocks(&disk, Seq::ZERO..=Seq::new(12), &mut |_| Ok(()), |_| {}).unwrap();
    assert!(backup.handovers.get(Epoch::ZERO).unwrap().is_some(), "a run may be interrupted here");
    backup.keep_handovers(&[handover(0, 10), handover(1, 20)]).unwrap();
    finish(backup, state(8)).unwrap();
    let (height, opened) = restored(&path, &place.path().join("data"), LEDGER, 8);
    assert_eq!(height, Seq::new(12));
    let records = log_of(&opened, LEDGER);
    let opening = CheckpointProof::Opening(Seq::new(10));
    assert!(
        matches!(
            &records[..],
            [Record::Anchor { epoch, stable_checkpoint: stable, local_checkpoint: local, .. }]
                if *epoch == Epoch::new(1) && (stable, local) == (&opening, &opening)
        ),
        "{records:?}"
    );
    let handovers = Handovers::new(RealDisk::open(&path.join("handovers")).unwrap(), LEDGER);
    assert!(handovers.get(Epoch::ZERO).unwrap().is_some());
    assert_eq!(handovers.get(Epoch::new(1)).unwrap(), None, "the backup ends before this handover");
}

/// A ledger with few transactions may have no checkpoint for weeks, so backups must work without
/// one.
#[test]
fn a_ledger_without_a_checkpoint_can_be_backed_up() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]).public_key();
    let member = |id: u8| GenesisMember::new(format!("node{id}"), key(id), key(100 + id));
    let genesis = Genesis::new("young", LedgerTime(1), (0..4).map(member).collect()).with_first_rules();
    let ledger = genesis_ledger_id(&genesis);
    let start = || Machine::genesis(&genesis, applications()).unwrap();
    let (disk, mut machine) = (SimulatedDisk::new(), start());
    let mut blocks = BlockStore::open(disk.clone(), ledger).unwrap();
    for height in [1, 2].map(Seq::new) {
        let executed = machine.execute(height, None);
        let header = executed.header.clone();
        let (epoch, hash, kind) = (Epoch::ZERO, header_hash(&header), CertificateKind::Attest);
        blocks.append(StoredBlock { block: Block { header, batch: None }, results: Vec::new() }).unwrap();
        let certificate = BlockCertificate { epoch, height, header: hash, kind, signatures: Vec::new() };
        blocks.append_certificate(certificate).unwrap();
    }
    for (again, upto) in [1, 2].into_iter().enumerate() {
        let mut backup = Backup::open(&path, ledger).unwrap();
        assert_eq!(backup.tip(), Seq::new(again as u64));
        backup.copy_blocks(&disk, Seq::ZERO..=Seq::new(upto), &mut |_| Ok(()), |_| {}).unwrap();
        backup.finish_without_checkpoint(&start()).unwrap();
        assert_eq!(backup.checkpoint().unwrap(), None);
    }
    let (height, opened) = restored(&path, &place.path().join("data"), ledger, 256);
    assert_eq!((height, log_of(&opened, ledger)), (Seq::new(2), Vec::new()));
    let store = store_of(&opened, ledger);
    assert_eq!(store.position(), Some(Seq::ZERO));
    let mut blocks = BlockStore::open(RealDisk::open(&opened.blocks()).unwrap(), ledger).unwrap();
    let replayed =
        replay((&applications().into(), &genesis), &mut blocks, &store, (Seq::ZERO, None), None).unwrap();
    assert_eq!(replayed.machine.state().header_hash(), machine.state().header_hash());
}

#[test]
fn a_backup_of_pruned_blocks_begins_with_the_first_stored_one() {
    let place = tempfile::tempdir().unwrap();
    let (disk, mut blocks) = source(30);
    assert!(blocks.prune(Seq::new(20)).unwrap());
    let first = blocks.first();
    let backup = copied(&place.path().join("new"), &disk, 24).unwrap();
    assert_eq!((backup.blocks.first(), backup.tip()), (first, Seq::new(24)));
    assert!(first > Seq::new(1));
    // Extending an older backup must fail. That backup ends at block 5, and the source has already
    // pruned block 6, so the backup would have a gap.
    let old = place.path().join("old");
    let (before, _) = source(5);
    copied(&old, &before, 5).unwrap();
    let gap = copied(&old, &disk, 24).unwrap_err();
    assert!(matches!(gap, BackupError::Gap { tip, first: at } if tip == Seq::new(5) && at == first), "{gap}");
}

#[test]
fn a_state_that_does_not_fit_is_refused() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, _) = source(10);
    let finish = |given| finish(copied(&path, &disk, 8).unwrap(), given);
    assert!(matches!(finish(state(9)), Err(BackupError::Short { .. })));
    let (mut other, proof) = state(8);
    other.header_hash = Digest([9; 32]);
    assert!(matches!(finish((other, proof)), Err(BackupError::OtherState(_))));
    let (fits, _) = state(8);
    let attested = certificate(8, CertificateKind::Attest);
    assert!(matches!(finish((fits, attested)), Err(BackupError::NoCheckpoint)));
    assert!(matches!(restore_signed(&path, &path, (LEDGER, 8)), Err(BackupError::NoCheckpoint)));
    finish(state(8)).unwrap();
    assert!(matches!(finish(state(4)), Err(BackupError::Older { .. })));
}

#[test]
fn a_directory_that_is_no_valid_backup_stays_unchanged() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, _blocks) = source(16);
    finish(copied(&path, &disk, 16).unwrap(), state(16)).unwrap();
    let file = path.join("blocks/0000000000000001.blk");
    let whole = std::fs::read(&file).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    for (bytes, ledger) in [(damaged, LEDGER), (whole, OTHER_LEDGER)] {
        std::fs::write(&file, &bytes).unwrap();
        let refused = Backup::open(&path, ledger).unwrap_err();
        assert_eq!(matches!(refused, BackupError::Io(..)), ledger == LEDGER, "{refused}");
        assert!(std::fs::read(&file).unwrap() == bytes, "the file was changed");
    }
    std::fs::write(path.join("META.toml"), "").unwrap();
    assert!(matches!(Backup::open(&path, LEDGER), Err(BackupError::OfANode(_))));
}

#[test]
fn only_its_owner_may_enter_a_new_backup() {
    use std::os::unix::fs::PermissionsExt;
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    drop(Backup::open(&path, LEDGER).unwrap());
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&path), mode(&path.join("blocks"))), (0o700, 0o700));
    // An existing directory keeps its permissions, which may let other users in. The state file
    // must still be private.
    let open = place.path().join("open");
    std::fs::create_dir(&open).unwrap();
    drop(Backup::open(&open, LEDGER).unwrap());
    assert_eq!(mode(&open.join(STATE_FILE)), 0o600);
}

/// If two jobs wrote to one backup at the same time, one could mistake the other's unfinished
/// writes for damage. A writer therefore needs exclusive access.
#[test]
fn a_backup_has_one_writer_or_several_readers() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let is_in_use = |error: BackupError| matches!(error, BackupError::InUse(_));
    let writer = Backup::open(&path, LEDGER).unwrap();
    assert!(is_in_use(Backup::open(&path, LEDGER).unwrap_err()));
    assert!(is_in_use(lock_for_reading(&path).unwrap_err()));
    assert!(is_in_use(restore_signed(&path, &place.path().join("data"), (LEDGER, 8)).unwrap_err()));
    drop(writer);
    let readers = [lock_for_reading(&path).unwrap(), lock_for_reading(&path).unwrap()];
    assert!(readers.iter().all(Option::is_some));
    assert!(is_in_use(Backup::open(&path, LEDGER).unwrap_err()));
    drop(readers);
    Backup::open(&path, LEDGER).unwrap();
}

#[test]
fn the_newest_block_of_a_source_is_found_without_reading_all() {
    let (disk, mut blocks) = source(30);
    assert_eq!(newest_height(&disk, LEDGER).unwrap(), Seq::new(30));
    assert!(blocks.prune(Seq::new(20)).unwrap());
    assert_eq!(newest_height(&disk, LEDGER).unwrap(), Seq::new(30));
    assert_eq!(newest_height(&SimulatedDisk::new(), LEDGER).unwrap(), Seq::ZERO);
}

/// If the user mistypes the path, the backup must not be written into an unrelated directory.
#[test]
fn a_directory_with_other_files_is_refused() {
    let place = tempfile::tempdir().unwrap();
    let notes = place.path().join("notes");
    std::fs::write(&notes, "mine").unwrap();
    let refused = Backup::open(place.path(), LEDGER).unwrap_err();
    assert!(matches!(refused, BackupError::NoBackup(_)), "{refused}");
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 1, "nothing was added");
    // A directory that already holds a backup must open even if it also contains unrelated files.
    std::fs::remove_file(&notes).unwrap();
    drop(Backup::open(place.path(), LEDGER).unwrap());
    std::fs::write(&notes, "mine").unwrap();
    Backup::open(place.path(), LEDGER).unwrap();
}

/// `Backup::open` must refuse a directory whose first backup was interrupted and whose blocks are
/// damaged. A finished backup has a state, whose height tells which blocks were completely written.
/// An interrupted first backup has no state yet, so truncating at the damage might discard complete
/// blocks. They could be lost for good, because the source may have pruned them.
#[test]
fn a_first_backup_that_was_interrupted_is_continued_only_if_it_is_whole() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, _blocks) = source(16);
    drop(copied(&path, &disk, 10).unwrap());
    let file = path.join("blocks/0000000000000001.blk");
    let whole = std::fs::read(&file).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    std::fs::write(&file, &damaged).unwrap();
    let refused = Backup::open(&path, LEDGER).unwrap_err();
    assert!(matches!(refused, BackupError::Unfinished(..)), "{refused}");
    assert!(std::fs::read(&file).unwrap() == damaged, "the file was changed");
    std::fs::write(&file, &whole).unwrap();
    let refused = Backup::open(&path, OTHER_LEDGER).unwrap_err();
    assert!(matches!(refused, BackupError::NoBackup(_)), "{refused}");
    assert!(std::fs::read(&file).unwrap() == whole, "the file was changed");
    // Simulate an interrupted write by truncating the last frame. This does not count as damage, so
    // the backup must continue.
    std::fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    finish(copied(&path, &disk, 16).unwrap(), state(16)).unwrap();
}

/// The state and the blocks can come from different nodes. The node that supplies the blocks may
/// not have reached the state's height yet, so the caller must be able to copy the remaining blocks
/// later.
#[test]
fn a_source_that_ends_early_can_be_copied_again() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("copy");
    let (disk, mut blocks) = source(10);
    let backup = copied(&path, &disk, 16).unwrap();
    assert_eq!(backup.tip(), Seq::new(10));
    let refused = finish(backup, state(16)).unwrap_err();
    assert_eq!(refused.to_string(), "the blocks end at 10, but the state is from block 16");
    grow(&mut blocks, 20);
    assert_eq!(finish(copied(&path, &disk, 16).unwrap(), state(16)).unwrap(), header(16));
}

#[test]
fn no_block_enters_without_a_valid_certificate() {
    let place = tempfile::tempdir().unwrap();
    let mut backup = copied(place.path(), &source(5).0, 5).unwrap();
    let refused =
        backup.copy_blocks(&source(9).0, Seq::ZERO..=Seq::MAX, &mut |_| Err("forged".into()), |_| {});
    assert!(matches!(refused, Err(BackupError::Unsigned(_))) && backup.tip() == Seq::new(5), "{refused:?}");
}

#[test]
fn an_old_check_of_the_backup_expires() {
    let place = tempfile::tempdir().unwrap();
    finish(copied(place.path(), &source(9).0, 9).unwrap(), state(8)).unwrap();
    let copies_large_state = || {
        let backup = Backup::open(place.path(), LEDGER).unwrap();
        (backup.wants_state(1 << 30).unwrap(), backup.close().unwrap()).0
    };
    assert_eq!([copies_large_state(), copies_large_state()], [true, false]);
    last_run::write(place.path(), LEDGER, Position::default(), Some(1)).unwrap();
    assert_eq!([copies_large_state(), copies_large_state()], [true, false]);
    distrust(place.path());
    assert!(copies_large_state());
}

#[test]
fn d10_a_restore_takes_no_false_record_from_the_index() {
    let place = tempfile::tempdir().unwrap();
    let (path, data) = (place.path().join("copy"), place.path().join("data"));
    let backup = copied(&path, &source(9).0, 9).unwrap();
    let (height, id) = (Seq::new(3), quorate_types::TransactionId([5; 32]));
    let appended = vec![(b"topic".to_vec(), 0, 0)];
    let forged = crate::index::IndexEntry { height, index: 0, id, number: vec![1], appended };
    backup.state.add_to_index(vec![forged]).unwrap();
    finish(backup, state(8)).unwrap();
    let store = store_of(&restored(&path, &data, LEDGER, 8).1, LEDGER);
    assert_eq!((store.position(), store.index().stored_records()), (Some(Seq::new(8)), 0));
}

/// Without that certificate, a restore would stop a window above the state.
#[test]
fn d10_a_backup_misses_the_certificate_of_its_last_checkpoint() {
    let place = tempfile::tempdir().unwrap();
    let (path, file) = (place.path().join("copy"), place.path().join("copy/blocks/0000000000000001.blk"));
    finish(copied(&path, &source(20).0, 20).unwrap(), state(8)).unwrap();
    let without = std::fs::read(&file).unwrap();
    let mut backup = Backup::open(&path, LEDGER).unwrap();
    backup.add_checkpoint(certificate(16, CertificateKind::Checkpoint)).unwrap();
    backup.close().unwrap();
    assert_eq!(restored(&path, &place.path().join("whole"), LEDGER, 8).0, Seq::new(20));
    std::fs::write(&file, without).unwrap();
    std::fs::create_dir_all(place.path().join("data/blocks")).unwrap();
    let refused = restore_signed(&path, &place.path().join("data"), (LEDGER, 8));
    assert!(matches!(refused, Err(BackupError::Incomplete(..))), "{refused:?}");
    assert!(matches!(Backup::open(&path, LEDGER), Err(BackupError::Incomplete(..))));
}
