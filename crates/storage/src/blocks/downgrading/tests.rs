use super::downgrade;
use crate::blocks::tests::{LEDGER, block, certificate, transaction};
use crate::blocks::{BlockStore, StoredBlock};
use crate::disk::Disk;
use crate::simulated::SimulatedDisk;
use quorate_types::{Batch, LedgerTime, Seq};
use std::sync::Arc;

const FILE_BYTES: usize = 8_000;
const BLOCKS: u8 = 12;

fn long_block(height: u8) -> StoredBlock {
    let mut stored = block(height.into());
    let batch =
        Batch { time: LedgerTime(1), transactions: vec![transaction(height.into(), vec![height; 1_500])] };
    stored.block.batch = Some(Arc::new(batch));
    stored
}

/// Syncs the blocks one by one, with quick checksums from block `quick` on. Returns how many are synced.
fn write(disk: &SimulatedDisk, quick: u8) -> u8 {
    let Ok(mut store) = BlockStore::open_with(disk.clone(), LEDGER, FILE_BYTES, Seq::ZERO) else { return 0 };
    for height in 1..=BLOCKS {
        if height == quick {
            store.use_quick_checksums();
        }
        let stored = store.append(long_block(height));
        let stored = stored.and_then(|()| store.append_certificate(certificate(height.into())));
        if stored.and_then(|()| store.sync()).is_err() {
            return height - 1;
        }
    }
    let _ = store.seal(Seq::new(BLOCKS.into())).and_then(|()| store.keep_all());
    BLOCKS
}

/// A store with sealed, open and kept files.
fn written(quick: u8) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    write(&disk, quick);
    disk
}

fn files(disk: &SimulatedDisk) -> Vec<(Vec<u8>, String)> {
    disk.list().unwrap().into_iter().map(|name| (disk.read(&name).unwrap(), name)).collect()
}

fn has_blocks(disk: &SimulatedDisk, count: u8) {
    let store = BlockStore::open_with(disk.clone(), LEDGER, FILE_BYTES, Seq::new(count.into())).unwrap();
    for height in 1..=count {
        assert_eq!(store.block(Seq::new(height.into())).unwrap(), Some(long_block(height)));
    }
}

#[test]
fn d1_a_full_disk_loses_no_synced_block_with_either_checksum() {
    for capacity in (0..written(3).used() / 2).step_by(300) {
        let disk = SimulatedDisk::new();
        disk.limit(capacity);
        let synced = write(&disk, 3);
        disk.crash(|len| len / 2);
        disk.limit(usize::MAX);
        has_blocks(&disk, synced);
    }
}

#[test]
fn a_downgrade_gives_the_files_of_an_older_program_whenever_the_power_fails() {
    let (old, mut whole) = (files(&written(0)), written(3));
    assert!(files(&whole) != old && old.iter().any(|(_, name)| name.ends_with(".blk.kept-1")));
    let before = whole.operations();
    downgrade(&mut whole, LEDGER).unwrap();
    let ways: [fn(usize) -> usize; 3] = [|_| 0, |len| len, |len| len / 2];
    for (at, way) in (before..=whole.operations()).flat_map(|at| ways.map(|way| (at, way))) {
        let mut disk = written(3);
        disk.fail_at(at);
        let _ = downgrade(&mut disk, LEDGER);
        disk.crash(way);
        disk.mend();
        has_blocks(&disk.fork(), BLOCKS);
        downgrade(&mut disk, LEDGER).unwrap();
        disk.crash(|_| 0);
        assert!(files(&disk) == old, "operation {at}");
    }
}

#[test]
fn a_downgrade_converts_the_blocks_behind_damage() {
    const NAME: &str = "0000000000000001.blk";
    // A length, a payload, and a run over the end of one frame and the head of the next.
    for (offset, length) in [(2, 1), (900, 1), (1_000, 1_500)] {
        let [old, mut disk] = [0, 3].map(|quick| {
            let mut disk = written(quick);
            disk.write_at(NAME, offset, &vec![0xee; length]).unwrap();
            disk
        });
        assert!(old.read(NAME).unwrap() != disk.read(NAME).unwrap());
        downgrade(&mut disk, LEDGER).unwrap();
        assert!(files(&disk) == files(&old), "byte {offset}");
    }
}

#[test]
fn a_downgrade_gives_up_on_a_file_full_of_imitations() {
    let head = [&(1_u32 << 19).to_be_bytes()[..], &[0; 8]].concat();
    let mut disk = SimulatedDisk::new();
    disk.create("0000000000000001.blk", 0).unwrap();
    disk.write_at("0000000000000001.blk", 0, &head.repeat(90_000)).unwrap();
    assert!(downgrade(&mut disk, LEDGER).unwrap_err().to_string().contains("too damaged"));
}
