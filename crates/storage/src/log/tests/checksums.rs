//! A log whose long frames have quick checksums.

use super::LEDGER;
use crate::disk::Disk;
use crate::log::{LogError, SegmentedLog};
use crate::simulated::SimulatedDisk;
use quorate_pbft::Log;
use quorate_types::{Batch, LedgerTime, Record};
use std::sync::Arc;

const SEGMENT: usize = 16 << 10;

fn records(count: u8) -> Vec<Record> {
    let batch = |number: u8| Batch {
        time: LedgerTime(number.into()),
        transactions: vec![crate::blocks::tests::transaction(number.into(), vec![number; 1_500])],
    };
    (0..count).map(|number| Record::Batch(Arc::new(batch(number)))).collect()
}

fn open(disk: &SimulatedDisk) -> Result<(SegmentedLog<SimulatedDisk>, Vec<Record>), LogError> {
    SegmentedLog::open_with(disk.clone(), LEDGER, SEGMENT).map(|(log, found)| (log, found.records))
}

/// Syncs six records one by one. Returns how many are synced.
fn write(disk: &SimulatedDisk) -> usize {
    let Ok((mut log, _)) = open(disk) else { return 0 };
    for (at, record) in records(6).iter().enumerate() {
        if log.append(record).and_then(|()| log.sync()).is_err() {
            return at;
        }
    }
    let _ = log.mark_synced();
    6
}

#[test]
fn d1_a_failure_at_any_operation_loses_no_synced_record() {
    let ways: [fn(usize) -> usize; 3] = [|_| 0, |len| len, |len| len / 2];
    let whole = SimulatedDisk::new();
    write(&whole);
    for (at, way) in (0..whole.operations()).flat_map(|at| ways.map(|way| (at, way))) {
        let disk = SimulatedDisk::new();
        disk.fail_at(at);
        let synced = write(&disk);
        disk.crash(way);
        let found = open(&disk).unwrap().1;
        assert!(found.len() >= synced && records(6).starts_with(&found), "operation {at}");
    }
}

#[test]
fn d4_a_flipped_bit_is_never_a_changed_record() {
    let disk = SimulatedDisk::new();
    write(&disk);
    let name = &disk.list().unwrap()[0];
    let is_refused = |offset: &usize| {
        let damaged = disk.fork();
        damaged.flip(name, *offset, 3);
        open(&damaged).inspect(|(_, found)| assert_eq!(*found, records(6), "byte {offset}")).is_err()
    };
    assert!((0..SEGMENT).step_by(50).filter(is_refused).count() > 6 * 1_024 / 50);
}
