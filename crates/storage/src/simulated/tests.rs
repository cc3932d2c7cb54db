use super::*;
use crate::disk::write_again;

fn with_file(bytes: &[u8]) -> SimulatedDisk {
    let mut disk = SimulatedDisk::new();
    disk.create("file", 0).unwrap();
    disk.write_at("file", 0, bytes).unwrap();
    disk.sync("file").unwrap();
    disk.sync_directory().unwrap();
    disk
}

fn after_power_cut(disk: &SimulatedDisk) -> Vec<u8> {
    let disk = disk.fork();
    disk.crash(|_| 0);
    disk.read("file").unwrap()
}

#[test]
fn unsynced_writes_are_readable_until_a_power_cut() {
    let mut disk = with_file(b"old");
    disk.write_at("file", 0, b"new").unwrap();
    disk.create("other", 0).unwrap();
    disk.mend();
    assert_eq!(disk.read("file").unwrap(), b"new");
    assert_eq!(disk.list().unwrap(), ["file", "other"]);
    disk.crash(|_| 0);
    assert_eq!(disk.read("file").unwrap(), b"old");
    assert_eq!(disk.list().unwrap(), ["file"]);
}

#[test]
fn after_a_failed_sync_only_a_new_write_is_durable() {
    let mut disk = with_file(b"abcdef");
    disk.write_at("file", 1, b"BCDE").unwrap();
    disk.fail_syncs();
    assert!(disk.sync("file").is_err());
    disk.mend();
    disk.sync("file").unwrap();
    assert_eq!(disk.read("file").unwrap(), b"aBCDEf");
    assert_eq!(after_power_cut(&disk), b"abcdef");
    // The sync of "BCDE" failed, so a later sync makes only newly written bytes durable, here "xy".
    // A power cut can still undo "B" and "E".
    disk.write_at("file", 2, b"xy").unwrap();
    disk.sync("file").unwrap();
    assert_eq!(after_power_cut(&disk), b"abxyef");
    let survives = disk.fork();
    survives.crash(|len| len);
    assert_eq!(survives.read("file").unwrap(), b"aBxyEf");
    write_again(&mut disk, "file", 6).unwrap();
    assert_eq!(after_power_cut(&disk), b"aBxyEf");
}

#[test]
fn a_truncation_is_durable_after_a_sync() {
    let mut disk = with_file(b"abcdef");
    disk.truncate("file", 2).unwrap();
    assert_eq!(disk.read("file").unwrap(), b"ab");
    assert_eq!(after_power_cut(&disk), b"abcdef");
    disk.sync("file").unwrap();
    assert_eq!(after_power_cut(&disk), b"ab");
}
