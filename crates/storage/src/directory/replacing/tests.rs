use super::*;
use quorate_types::{LedgerId, PublicKey};

const IDENTITY: Identity =
    Identity { ledger: LedgerId([1; 32]), vote: PublicKey([2; 32]), transport: PublicKey([3; 32]) };

fn names(path: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(path).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn fill(draft: &Path, block: &str) -> Result<(), DirectoryError> {
    std::fs::write(draft.join("blocks").join(block), "").unwrap();
    std::fs::write(draft.join(state_file::NAME), block).unwrap();
    Ok(())
}

fn restore(path: &Path) -> Result<StoreId, DirectoryError> {
    Ok(DataDirectory::recover_with(path, "node", &IDENTITY, |draft| fill(draft, "new"))?.0)
}

fn open(path: &Path) -> Result<DataDirectory, DirectoryError> {
    DataDirectory::open(path, &[IDENTITY])
}

/// Leaves `path` as a restore does that is killed after it has moved `moved` files into place.
fn interrupt(path: &Path, moved: usize) {
    let draft = path.join(DRAFT);
    DataDirectory::recover(&draft, "node", &IDENTITY).unwrap();
    fill(&draft, "old").unwrap();
    move_files(&CONTENTS[1..=moved], &draft, path).unwrap();
}

#[test]
fn a_restore_fills_a_new_disk_and_writes_nothing_beside_it() {
    let root = tempfile::tempdir().unwrap();
    let (disk, link) = (root.path().join("disk"), root.path().join("link"));
    std::os::unix::fs::symlink(&disk, &link).unwrap();
    let unmounted = restore(&link).unwrap_err().to_string();
    assert!(unmounted.contains("link to") && unmounted.contains("mount"), "{unmounted}");
    std::fs::create_dir_all(disk.join("lost+found")).unwrap();
    std::fs::write(disk.join(".DS_Store"), "").unwrap();
    let (store, ()) = DataDirectory::recover_with(&link, "node", &IDENTITY, |draft| {
        assert_eq!(names(root.path()), ["disk", "link"]);
        assert!(matches!(restore(&link), Err(DirectoryError::Locked { .. })));
        fill(draft, "new")
    })
    .unwrap();
    assert_eq!(open(&link).unwrap().store_id(), store);
    assert_eq!(names(&disk), [".DS_Store", "LOCK", META, "blocks", "lost+found", "state.redb", "wal"]);
    assert!(matches!(restore(&link), Err(DirectoryError::AlreadyInitialised(_))));
}

#[test]
fn a_restore_that_fails_leaves_the_place_as_it_was() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("disk")).unwrap();
    for name in ["disk", "new"] {
        let failed = DataDirectory::recover_with(&root.path().join(name), "node", &IDENTITY, |draft| {
            fill(draft, "new")?;
            Err::<(), _>(DirectoryError::Io(draft.to_owned(), io::ErrorKind::StorageFull.into()))
        });
        assert!(failed.is_err());
    }
    assert_eq!(names(root.path()), ["disk"]);
    assert_eq!(names(&root.path().join("disk")), [""; 0]);
}

#[test]
fn no_node_starts_from_half_a_restore_and_a_second_try_works() {
    for moved in 0..CONTENTS.len() {
        let [again, empty] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for path in [again.path(), empty.path()] {
            interrupt(path, moved);
            assert!(has_unfinished_restore(path));
            assert!(matches!(open(path), Err(DirectoryError::NotInitialised(_))));
            assert!(DataDirectory::init(path, "node", &IDENTITY).is_err(), "it would vote at once");
        }
        restore(again.path()).unwrap();
        assert_eq!(names(&open(again.path()).unwrap().blocks()), ["new"]);
        DataDirectory::recover(empty.path(), "node", &IDENTITY).unwrap();
        assert_eq!(names(empty.path()), ["LOCK", META, "blocks", "wal"]);
        assert_eq!(names(&open(empty.path()).unwrap().blocks()), [""; 0]);
    }
}

#[test]
fn the_files_of_a_node_are_never_taken_for_a_draft() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path();
    // The restore was killed just before it removed its empty draft. Later, META.toml was lost.
    restore(path).unwrap();
    std::fs::create_dir(path.join(DRAFT)).unwrap();
    std::fs::remove_file(path.join(META)).unwrap();
    assert!(matches!(restore(path), Err(DirectoryError::AlreadyInitialised(_))));
    assert!(DataDirectory::recover(path, "node", &IDENTITY).is_err());
    assert_eq!(names(&path.join("blocks")), ["new"]);
}

#[test]
fn an_interrupted_init_can_be_repeated() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("wal")).unwrap();
    DataDirectory::init(root.path(), "node", &IDENTITY).unwrap();
}

#[test]
fn old_files_are_set_aside_inside_the_directory() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path();
    std::fs::create_dir(path.join("lost+found")).unwrap();
    assert_eq!(set_aside(path).unwrap(), None);
    let first = restore(path).unwrap();
    let running = open(path).unwrap();
    assert!(matches!(set_aside(path), Err(DirectoryError::Locked { .. })));
    drop(running);
    assert_eq!(set_aside(path).unwrap(), Some(path.join("set-aside-1")));
    let second = restore(path).unwrap();
    // This call is killed after its first step, and repeated.
    create_folder(&path.join("set-aside-2")).unwrap();
    move_files(&[META], path, &path.join("set-aside-2")).unwrap();
    assert_eq!(set_aside(path).unwrap(), Some(path.join("set-aside-2")));
    assert_eq!(names(path), ["LOCK", "lost+found", "set-aside-1", "set-aside-2"]);
    for (folder, store) in [("set-aside-1", first), ("set-aside-2", second)] {
        assert_eq!(open(&path.join(folder)).unwrap().store_id(), store);
    }
}

#[test]
fn the_files_of_a_node_that_runs_without_the_lock_stay() {
    let root = tempfile::tempdir().unwrap();
    restore(root.path()).unwrap();
    let running = open(root.path()).unwrap().show_running().unwrap();
    assert!(matches!(set_aside(root.path()), Err(DirectoryError::Locked { .. })));
    drop(running);
    assert!(set_aside(root.path()).unwrap().is_some());
}

#[test]
fn files_are_never_added_to_an_older_folder() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path();
    DataDirectory::init(path, "node", &IDENTITY).unwrap();
    set_aside(path).unwrap();
    restore(path).unwrap();
    set_aside(path).unwrap();
    std::fs::write(path.join(state_file::NAME), "").unwrap();
    assert_eq!(set_aside(path).unwrap(), Some(path.join("set-aside-3")));
    assert_eq!(folders_set_aside(path).len(), 3);
}
