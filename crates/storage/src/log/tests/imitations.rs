//! Tests with records whose bytes imitate frames, in logs with and without a salt.

use super::{LEDGER, SEGMENT, open, record, records};
use crate::disk::Disk;
use crate::frame::{FrameBinding, Position};
use crate::log::framing::Framing;
use crate::log::segment::name_of;
use crate::log::{LogError, SegmentedLog};
use crate::simulated::SimulatedDisk;
use quorate_codec::encode_record;
use quorate_pbft::Log;
use quorate_types::{
    Batch, LedgerTime, Number, PublicKey, Record, SessionId, Signature, SignedTransaction, Transaction,
};
use std::sync::Arc;

/// A new log. Without `salted`, it writes the frames of store formats 1 to 3.
fn new_log(disk: &SimulatedDisk, size: usize, salted: bool) -> SegmentedLog<SimulatedDisk> {
    let (mut log, _) = SegmentedLog::open_with(disk.clone(), LEDGER, size).unwrap();
    if !salted {
        log.framing = Framing::Plain;
    }
    log
}

fn write(log: &mut SegmentedLog<SimulatedDisk>, record: &Record) {
    log.append(record).and_then(|()| log.sync()).unwrap();
}

fn batch_with(payload: Vec<u8>) -> Record {
    let transaction = Transaction {
        ledger: LEDGER,
        sender: PublicKey([1; 32]),
        session: SessionId::new(1),
        number: Number::new(1),
        valid_until: LedgerTime(1),
        app: "kv".to_owned(),
        payload,
    };
    let transactions = vec![SignedTransaction { transaction, signature: Signature([2; 64]) }];
    Record::Batch(Arc::new(Batch { time: LedgerTime(1), transactions }))
}

/// The offset at which a client's bytes begin, if their batch is the first record of a log.
fn offset_of_value(salted: bool) -> usize {
    let disk = SimulatedDisk::new();
    write(&mut new_log(&disk, SEGMENT, salted), &batch_with(b"value".to_vec()));
    disk.read(&name_of(1)).unwrap().windows(5).position(|bytes| bytes == b"value").unwrap()
}

/// A value full of frames of `segment`, each valid where it comes to lie. The client knows
/// everything but the salt, for which it puts `guess`.
fn imitations(salted: bool, segment: u64, shift: usize, payload: &[u8]) -> Vec<u8> {
    let (start, guess) = (offset_of_value(salted), if salted { &[0; 16][..] } else { &[] });
    let mut value = vec![b'.'; shift];
    while value.len() < SEGMENT / 2 {
        let mark = Position { file: segment, offset: start + value.len() };
        value.extend_from_slice(guess);
        FrameBinding::new(LEDGER, segment).write(start + value.len(), mark, payload, &mut value);
    }
    value
}

/// A log whose third segment reuses the file that held `value`, and ends in the middle of it.
fn reusing(value: Vec<u8>, size: usize, salted: bool) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    let mut log = new_log(&disk, size, salted);
    write(&mut log, &batch_with(value));
    log.compact(&records(0..1)).unwrap();
    log.compact(&records(0..1)).unwrap();
    write(&mut log, &record(1));
    log.mark_synced().unwrap();
    assert!(log.segment == 3 && log.offset > offset_of_value(salted));
    disk
}

#[test]
fn d4_imitations_in_a_reused_file_are_no_frames() {
    // One of the shifts puts an imitation exactly at the end of the log.
    let vote = encode_record(&record(99));
    for (salted, payload) in [(true, &[][..]), (true, &vote), (false, &[]), (false, b"no record")] {
        for shift in 0..payload.len() + 44 {
            let disk = reusing(imitations(salted, 3, shift, payload), SEGMENT, salted);
            assert_eq!(open(&disk).unwrap().1, records(0..2), "salted: {salted}, shift {shift}");
        }
    }
}

#[test]
fn d4_imitations_in_a_torn_write_are_no_frames() {
    for (salted, kept) in [true, false].into_iter().flat_map(|salted| (0..40).map(move |kept| (salted, kept)))
    {
        let disk = SimulatedDisk::new();
        let mut log = new_log(&disk, SEGMENT, salted);
        log.open_segment(crate::log::segment::Header::Begin { records: 0 }, 0).unwrap();
        disk.fail_syncs();
        log.append(&batch_with(imitations(salted, 1, 0, &[]))).unwrap();
        assert!(log.sync().is_err());
        disk.crash(|len| kept * len / 40);
        assert_eq!(open(&disk).unwrap().1, [], "salted: {salted}, {kept} of 40 parts survive");
    }
}

/// To hash every apparent frame in this value would take hours.
#[test]
fn d4_heads_of_long_frames_do_not_slow_a_start() {
    const SIZE: usize = 8 << 20;
    let mark = Position { file: 3, offset: 1 }.pack();
    let head = [&(4_u32 << 20).to_be_bytes()[..], &mark.to_be_bytes()].concat();
    for salted in [true, false] {
        let disk = reusing(head.repeat(SIZE / 2 / head.len()), SIZE, salted);
        assert_eq!(open(&disk).unwrap().1, records(0..2));
    }
}

#[test]
fn d4_any_flipped_bit_of_a_synced_frame_is_noticed() {
    for salted in [true, false] {
        let disk = SimulatedDisk::new();
        let mut log = new_log(&disk, 400, salted);
        (0..3).for_each(|seq| write(&mut log, &record(seq)));
        let (name, end) = (name_of(log.segment), log.offset);
        log.mark_synced().unwrap();
        assert!(log.segment > 1 && name == name_of(log.segment));
        for (offset, bit) in (0..end).flat_map(|offset| (0..8).map(move |bit| (offset, bit))) {
            let damaged = disk.fork();
            damaged.flip(&name, offset, bit);
            assert!(matches!(open(&damaged), Err(LogError::Corrupt { .. })), "{salted}: {offset}.{bit}");
        }
    }
}

#[test]
fn a_log_gains_its_salt_whole_at_every_disk_operation() {
    let ways: [fn(usize) -> usize; 3] = [|_| 0, |len| len, |len| len / 2];
    for way in ways {
        let before = reusing(imitations(false, 3, 0, &[]), SEGMENT, false);
        for at in 0.. {
            let disk = before.fork();
            disk.fail_at(disk.operations() + at);
            let converted = open(&disk).and_then(|(mut log, found)| log.add_salt(&found));
            disk.crash(way);
            let (log, found) = open(&disk).unwrap();
            assert_eq!(found, records(0..2), "operation {at}");
            if converted.is_ok() {
                assert!(log.is_salted());
                break;
            }
        }
    }
}

#[test]
fn each_new_log_draws_its_own_salt() {
    let salt = || SegmentedLog::open(SimulatedDisk::new(), LEDGER).unwrap().0.framing;
    assert!(salt() != salt());
}
