//! A log whose long frames have both kinds of checksum.

use super::LEDGER;
use crate::disk::Disk;
use crate::frame::FrameBinding;
use crate::log::segment::{HEADER_BYTES, number_of};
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

/// Syncs six records one by one, the last three with quick checksums. Returns how many are synced.
fn write(disk: &SimulatedDisk) -> usize {
    let Ok((mut log, _)) = open(disk) else { return 0 };
    for (at, record) in records(6).iter().enumerate() {
        if at == 3 {
            log.use_quick_checksums();
        }
        if log.append(record).and_then(|()| log.sync()).is_err() {
            return at;
        }
    }
    let _ = log.mark_synced();
    6
}

/// How many records of the only segment a reader without the salt accepts, as an older program does.
fn readable_without_salt(disk: &SimulatedDisk) -> usize {
    let [name] = &disk.list().unwrap()[..] else { panic!("the log must have one file") };
    let (bytes, binding) = (disk.read(name).unwrap(), FrameBinding::new(LEDGER, number_of(name).unwrap()));
    let after = |end: usize| binding.read(&bytes, end + 16);
    std::iter::successors(after(HEADER_BYTES), |frame| after(frame.end)).count()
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

#[test]
fn a_downgrade_keeps_all_records_and_no_quick_checksum() {
    let disk = SimulatedDisk::new();
    write(&disk);
    assert_eq!(readable_without_salt(&disk), 3);
    let (log, found) = open(&disk).unwrap();
    log.downgrade(&found, 4).unwrap();
    assert_eq!(readable_without_salt(&disk), 6);
    assert_eq!(open(&disk).unwrap().1, records(6));
}
