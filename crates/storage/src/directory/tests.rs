use super::*;
use crate::SimulatedDisk;

/// A replica replaces META.toml with a file that has new keys, but is killed before the rename is
/// durable. After a restart, it reads the new keys and votes with them. From then on, a power cut
/// must not bring back the old keys.
#[test]
fn d5_the_keys_that_a_start_reads_survive_a_power_cut() {
    let mut disk = SimulatedDisk::new();
    replace_file(&mut disk, META, b"old keys").unwrap();
    // Make the directory sync fail when the new keys are written. That sync is the last disk
    // operation of `replace_file`, so count the operations on a copy of the disk first.
    let before = disk.operations();
    let counting = disk.fork();
    replace_file(&mut counting.clone(), META, b"new keys").unwrap();
    disk.fail_at(before + counting.operations() - 1);
    assert!(replace_file(&mut disk, META, b"new keys").is_err());
    let mut restarted = disk.fork();
    assert_eq!(read_meta(&mut restarted).unwrap(), "new keys");
    restarted.crash(|_| 0);
    assert_eq!(read_meta(&mut restarted).unwrap(), "new keys");
}

#[test]
fn a_folder_is_made_with_those_above_it() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("company/ledger/data");
    create_folder(&path).unwrap();
    create_folder(&path).unwrap();
    assert!(path.is_dir());
    let mode = std::os::unix::fs::PermissionsExt::mode(&path.metadata().unwrap().permissions());
    assert_eq!(mode & 0o777, 0o700, "other users may not read the ledger");
}
