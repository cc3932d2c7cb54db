use super::*;

fn space(used: u64, free: u64, disk: u64) -> DiskSpace {
    let used = [("wal", used / 2), ("blocks", used - used / 2), ("state", 0), ("other", 0)];
    DiskSpace { used, free, disk }
}

const GIB: u64 = 1 << 30;

#[test]
fn a_nearly_full_disk_and_a_large_directory_raise_the_alarm() {
    let directory = Path::new("alice/data");
    let alarm = |space: DiskSpace, max_bytes| space.alarm(max_bytes, directory);
    assert_eq!(alarm(space(5 * GIB, 2 * GIB, 100 * GIB), None), None);
    assert_eq!(alarm(space(5 * GIB, 2 * GIB, 100 * GIB), Some(5 * GIB)), None);
    let large = alarm(space(5 * GIB + 1, 2 * GIB, 100 * GIB), Some(5 * GIB)).unwrap();
    assert!(large.contains("alice/data takes 5120.0 MiB") && large.contains("max-disk-mib"), "{large}");
    let full = alarm(space(1, GIB - 1, 100 * GIB), None).unwrap();
    assert!(full.contains("1023.9 MiB are left"), "{full}");
    // On a small disk, the alarm is raised when less than a twentieth of the disk is free.
    assert_eq!(alarm(space(1, GIB / 2, 10 * GIB), None), None);
    assert!(alarm(space(1, GIB / 2 - 1, 10 * GIB), None).is_some());
}

#[test]
fn files_are_measured_by_kind() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: usize| {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, vec![0; bytes]).unwrap();
    };
    for (name, bytes) in [
        ("wal/1.log", 10),
        ("wal/2.log", 20),
        ("blocks/1.blk", 100),
        ("blocks/1.blk.disputed", 200),
        ("state.redb", 1_000),
        ("state.redb.damaged", 2_000),
        ("META.toml", 7),
        ("handovers/0.handover", 3),
    ] {
        write(name, bytes);
    }
    let space = DiskSpace::measure(dir.path()).unwrap();
    assert_eq!(space.used, [("wal", 30), ("blocks", 300), ("state", 3_000), ("other", 10)]);
    assert!(space.disk > 0 && space.free <= space.disk);
    assert!(DiskSpace::measure(&dir.path().join("missing")).is_err());
}
