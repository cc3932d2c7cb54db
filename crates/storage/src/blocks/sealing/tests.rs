use crate::blocks::reader::WINDOW_BYTES;
use crate::blocks::tests::{LEDGER, block, certificate};
use crate::blocks::{BlockStore, audit, name_of, places, remove_places, set_aside};
use crate::{Disk, SimulatedDisk};
use quorate_types::{ReplicaId, Seq, Signature};
use std::cell::RefCell;
use std::io;

type Store = BlockStore<SimulatedDisk>;

fn open<D: Disk>(disk: D, file_bytes: usize, durable: u64) -> BlockStore<D> {
    BlockStore::open_with(disk, LEDGER, file_bytes, Seq::new(durable)).unwrap()
}

/// Appends a block. After some blocks, also appends the certificates of two earlier blocks. So the
/// store receives certificates late and out of order, and some blocks never get one.
fn grow(store: &mut Store) {
    let height = store.tip().next().get();
    store.append(block(height)).unwrap();
    if height.is_multiple_of(4) && !(30..44).contains(&height) {
        store.append_certificate(certificate(height - 1)).unwrap();
        store.append_certificate(certificate(height - 3)).unwrap();
    }
}

fn filled(file_bytes: usize, tip: u64, seal_below: u64) -> Store {
    let mut store = open(SimulatedDisk::new(), file_bytes, 0);
    (0..tip).for_each(|_| grow(&mut store));
    store.sync().unwrap();
    store.seal(Seq::new(seal_below)).unwrap();
    store
}

fn answers(store: &Store) -> impl PartialEq + std::fmt::Debug + use<> {
    let of = |height| {
        let proofs = (store.proof(height, 3).unwrap(), store.certified_blocks(height, 2, 9_999, 20).unwrap());
        (store.block(height).unwrap(), store.certificate(height).unwrap(), proofs)
    };
    let all: Vec<_> = (0..store.tip().get() + 2).map(Seq::new).map(of).collect();
    (store.base().cloned(), store.tip(), store.proven(), all)
}

fn places_on(disk: &SimulatedDisk) -> usize {
    disk.list().unwrap().iter().filter(|name| name.contains(".places")).count()
}

/// Records the size of each read.
struct Watched(SimulatedDisk, RefCell<Vec<usize>>);

impl Disk for Watched {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.0.read(name).inspect(|bytes| self.1.borrow_mut().push(bytes.len()))
    }
    fn read_at(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.1.borrow_mut().push(len);
        self.0.read_at(name, offset, len)
    }
    fn create(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.0.create(name, len)
    }
    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(name, offset, bytes)
    }
    fn sync(&mut self, name: &str) -> io::Result<()> {
        self.0.sync(name)
    }
    fn sync_directory(&mut self) -> io::Result<()> {
        self.0.sync_directory()
    }
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }
    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.0.truncate(name, len)
    }
}

#[test]
fn sealing_changes_no_answer_and_pruning_removes_places() {
    for file_bytes in [1, 700, 2_000, 12_000] {
        let (mut plain, mut store) = (filled(file_bytes, 0, 0), filled(file_bytes, 0, 0));
        for height in 1..=100 {
            grow(&mut plain);
            grow(&mut store);
            store.sync().unwrap();
            store.seal(Seq::new(height).minus(3)).unwrap();
            assert_eq!(store.proven(), plain.proven());
        }
        assert!(!store.sealed.is_empty());
        for keep_from in [0, 10, 40, 70, 101].map(Seq::new) {
            assert_eq!(store.prune(keep_from).unwrap(), plain.prune(keep_from).unwrap());
            assert_eq!(places_on(&store.disk), store.sealed.len());
            assert_eq!(answers(&store), answers(&plain));
            let again = open(store.disk.fork(), file_bytes, 100);
            assert_eq!((again.sealed.len(), again.certified()), (store.sealed.len(), store.certified()));
            assert_eq!(answers(&again), answers(&plain));
        }
    }
}

#[test]
fn sealing_waits_for_stored_certificates_and_ignores_later_ones() {
    let mut store = filled(1, 3, 0);
    store.append_certificate(certificate(1)).unwrap();
    store.append(block(4)).unwrap();
    store.seal(Seq::new(4)).unwrap();
    assert_eq!(places_on(&store.disk), 0, "the certificate is not synced");
    store.sync().unwrap();
    store.seal(Seq::new(3)).unwrap();
    assert_eq!(places_on(&store.disk), 0, "the certificate follows block 3");
    store.seal(Seq::new(4)).unwrap();
    let operations = store.disk.operations();
    store.seal(Seq::new(4)).unwrap();
    store.append_certificate(certificate(2)).unwrap();
    assert_eq!(store.disk.operations(), operations);
    assert_eq!((store.certified(), store.proven()), (Seq::new(3), Seq::new(1)));
}

#[test]
fn a_failure_at_any_operation_of_sealing_loses_nothing() {
    let whole = filled(700, 12, 12);
    let expected = answers(&whole);
    for operation in 0.. {
        let mut store = filled(700, 12, 0);
        store.disk.fail_at(store.disk.operations() + operation);
        let done = store.seal(Seq::new(12)).is_ok();
        assert_eq!(answers(&store), expected);
        for power_cut in [None, Some(0), Some(1), Some(90), Some(usize::MAX)] {
            let disk = store.disk.fork();
            if let Some(kept) = power_cut {
                disk.crash(|_| kept);
            }
            open(disk.clone(), 700, 12).seal(Seq::new(12)).unwrap();
            disk.crash(|_| 0);
            assert_eq!(places_on(&disk), whole.sealed.len());
            assert_eq!(answers(&open(disk, 700, 12)), expected);
        }
        if done {
            assert!(operation >= 10);
            break;
        }
    }
}

#[test]
fn a_flipped_bit_in_a_places_file_never_gives_a_wrong_answer() {
    let (store, name) = (filled(12_000, 60, 60), places::name_of(1));
    assert!(store.sealed[0].count > 33);
    for (offset, bit) in (0..store.disk.read(&name).unwrap().len()).zip((0..8).cycle()) {
        let disk = store.disk.fork();
        disk.flip(&name, offset, bit);
        let damaged = open(disk, 12_000, 60);
        let mut noticed = places_on(&damaged.disk) == 0;
        for height in [1, 2, 33].map(Seq::new) {
            let read = |store: &Store| io::Result::Ok((store.block(height)?, store.proof(height, 2)?));
            match read(&damaged) {
                Ok(found) => assert_eq!(found, read(&store).unwrap()),
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
                    noticed = true;
                }
            }
        }
        assert!(noticed, "byte {offset}");
    }
}

#[test]
fn opening_and_pruning_read_little() {
    let disk = filled(10_000, 2_000, 2_000).disk.fork();
    let mut store = open(Watched(disk.clone(), RefCell::default()), 10_000, 2_000);
    assert!(store.disk.1.take().iter().sum::<usize>() < 21_000 + 78 * store.sealed.len());
    assert!(disk.syncs() <= 2 && store.blocks.len() < 100);
    assert!(store.prune(Seq::new(1_500)).unwrap());
    assert_eq!(store.disk.1.take().len(), 4);
}

#[test]
fn a_start_finds_damage_in_a_sealed_file_once_the_places_are_removed() {
    let mut disk = filled(700, 20, 20).disk;
    disk.flip(&name_of(1), 20, 0);
    let error = open(disk.clone(), 700, 20).block(Seq::new(1)).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    remove_places(&mut disk).unwrap();
    disk.crash(|_| 0);
    assert_eq!(BlockStore::open_with(disk, LEDGER, 700, Seq::new(20)).unwrap_err().kind(), error.kind());
}

#[test]
fn a_block_file_of_another_length_has_the_same_effect_as_without_sealing() {
    for (file, change) in (1..=12).flat_map(|file| (0..3).map(move |change| (file, change))) {
        let [plain, sealed] = [0, 9].map(|below| {
            let (mut disk, name) = (filled(1, 9, below).disk, name_of(file));
            match change {
                0 => disk.truncate(&name, 30).unwrap(),
                1 => disk.write_at(&name, 999, &[1]).unwrap(),
                _ => (file..=13).for_each(|file| disk.remove(&name_of(file)).unwrap()),
            }
            let mut store = open(disk, 1, 0);
            assert_eq!(places_on(&store.disk), store.sealed.len());
            store.append(block(store.tip().next().get())).unwrap();
            answers(&open(store.disk, 1, 0))
        });
        assert_eq!(plain, sealed);
    }
}

#[test]
fn a_dispute_has_the_same_effect_as_without_sealing() {
    for height in 28..=36 {
        let [plain, sealed] = [0, 34].map(|below| {
            let mut store = filled(700, 36, below);
            store.dispute(Seq::new(height)).unwrap();
            (height..40).for_each(|height| store.append(block(height)).unwrap());
            store.sync().unwrap();
            store.seal(Seq::new(below)).unwrap();
            (answers(&store), answers(&open(store.disk, 700, 39)))
        });
        assert_eq!(plain, sealed);
    }
}

#[test]
fn restarting_and_setting_aside_take_places_out_of_use() {
    let mut store = filled(700, 20, 20);
    let mut aside = store.disk.fork();
    set_aside(&mut aside).unwrap();
    store.restart_after(block(50).block.header, certificate(50)).unwrap();
    assert!(aside.list().unwrap().iter().all(|name| name.ends_with(".kept-1")));
    assert_eq!(places_on(&store.disk), 0);
    assert_eq!([store.tip(), store.proven(), store.certified()], [Seq::new(50); 3]);
}

#[test]
fn a_large_file_is_read_in_windows() {
    let mut store = filled(usize::MAX, 0, 0);
    for (height, signers) in (1..).zip([9_000, 9_000, 18_000, 1, 9_000]) {
        let mut large = certificate(height);
        large.signatures = vec![(ReplicaId::new(0), Signature([1; 64])); signers];
        store.append(block(height)).unwrap();
        store.append_certificate(large).unwrap();
    }
    store.disk.fail_syncs();
    store.sync().unwrap_err();
    let disk = open(Watched(store.disk.fork(), RefCell::default()), usize::MAX, 0).disk;
    disk.0.crash(|_| 0);
    let mut read = Vec::new();
    let tail = audit::read_entries(&disk, LEDGER, |_, bytes| {
        read.push(bytes);
        true
    });
    assert_eq!((tail.unwrap().torn, read.len(), read[9]), (0, 10, store.offset as u64));
    assert_eq!(audit::newest_height(&disk, LEDGER).unwrap(), Seq::new(5));
    assert!(disk.1.take().iter().all(|bytes| *bytes < WINDOW_BYTES * 5 / 4));
}
