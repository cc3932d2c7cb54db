//! Block files whose long frames have both kinds of checksum.

use crate::blocks::tests::{LEDGER, block, certificate, transaction};
use crate::blocks::{BlockStore, StoredBlock};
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
