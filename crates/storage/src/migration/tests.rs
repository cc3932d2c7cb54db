//! Tests the migration of data directories in format 1. The samples in `tests/ledgers` were written
//! by release 244d9de.

use super::*;
use crate::blocks::Entry;
use crate::blocks::audit::read_entries;
use crate::index::{IndexEntry, stored_entries};
use crate::state::tests::{CUTS, after_cut, copied_to, leaves_in, leaves_of, reader_of};
use crate::state::{OpenedState, open_state};
use crate::{Identity, RealDisk, SimulatedDisk};
use quorate_ledger::tree::Tree;
use std::path::PathBuf;
use std::sync::LazyLock;

const NAMES: [&str; 3] = ["whole", "pruned", "panicked"];

type Files = Vec<(String, Vec<u8>)>;

/// For each archived ledger in `NAMES`, the files in the data directory of its node 0.
static UNPACKED: LazyLock<[Files; 3]> = LazyLock::new(|| NAMES.map(unpack));

fn unpack(name: &str) -> Files {
    let (place, data) = (tempfile::tempdir().unwrap(), format!("{name}/node0/data"));
    let archive = format!("{}/../../tests/ledgers/format-1/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    // Use the `tar` crate instead of the `tar` program. A child process would briefly inherit the
    // file locks of concurrent tests, and so keep those locks held after the tests release them.
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap()));
    for mut entry in archive.entries().unwrap().map(Result::unwrap) {
        if entry.path().unwrap().starts_with(&data) {
            entry.unpack_in(place.path()).unwrap();
        }
    }
    let data = place.path().join(data);
    let blocks = RealDisk::open(&data.join("blocks")).unwrap().list().unwrap();
    let names = blocks
        .iter()
        .map(|name| format!("blocks/{name}"))
        .chain(["META.toml", state_file::NAME].map(String::from));
    names.map(|name| (name.clone(), std::fs::read(data.join(name)).unwrap())).collect()
}

/// A data directory in format 1, with a record of its original contents.
struct Old {
    directory: DataDirectory,
    ledger: LedgerId,
    position: (Seq, Digest),
    proof: Option<StateProof>,
    leaves: Vec<Leaf>,
    /// The index entries of the stored blocks, up to the state's height.
    entries: Vec<IndexEntry>,
    _place: tempfile::TempDir,
}

fn meta_in(path: &Path) -> toml::Table {
    std::fs::read_to_string(path.join("META.toml")).unwrap().parse().unwrap()
}

fn directory_of(name: &str) -> (tempfile::TempDir, DataDirectory, LedgerId) {
    let place = tempfile::tempdir().unwrap();
    let path = place.path();
    for folder in ["wal", "blocks"] {
        std::fs::create_dir(path.join(folder)).unwrap();
    }
    for (name, bytes) in &UNPACKED[NAMES.iter().position(|known| *known == name).unwrap()] {
        std::fs::write(path.join(name), bytes).unwrap();
    }
    let meta = meta_in(path);
    let ledger = meta["ledger"].as_str().unwrap().parse().unwrap();
    let [vote, transport] = ["vote", "transport"].map(|key| meta[key].as_str().unwrap().parse().unwrap());
    let directory = DataDirectory::open(path, &[Identity { ledger, vote, transport }]).unwrap();
    (place, directory, ledger)
}

impl Old {
    fn new(name: &str) -> Self {
        let (place, directory, ledger) = directory_of(name);
        let (reader, mut entries) = (reader_of(place.path(), ledger), Vec::new());
        let (position, proof) = (reader.position(), reader.proof().cloned());
        let read = read_entries(&RealDisk::open(&directory.blocks()).unwrap(), ledger, |entry, _| {
            if let Entry::Block(stored) = entry {
                entries.extend(stored_entries(&stored));
            }
            true
        });
        assert!(read.is_ok() && !entries.is_empty());
        entries.retain(|entry| entry.height <= position.0);
        Self { directory, ledger, position, proof, leaves: leaves_in(&reader), entries, _place: place }
    }

    fn file(&self) -> PathBuf {
        self.directory.path().join(state_file::NAME)
    }

    fn import(&self, disk: impl SharedDisk + 'static) -> io::Result<()> {
        let disk: Arc<dyn SharedDisk> = Arc::new(disk);
        import(self.directory.path(), &disk, (self.ledger, TreeSizes::TINY), |at| {
            assert!(at.done <= at.total)
        })
    }

    fn store(&self, disk: SimulatedDisk) -> StateStore {
        StateStore::open(Arc::new(disk), self.ledger, TreeSizes::TINY).unwrap()
    }

    /// Imports the old state into a store on `disk`, simulates a power cut, and checks the store.
    fn migrates_to(&self, disk: &SimulatedDisk) -> StateStore {
        self.import(disk.clone()).unwrap();
        let store = self.store(after_cut(disk, CUTS[0]));
        let ((state, proof), index) = (store.stored().unwrap(), store.index());
        assert_eq!(((state.height, state.header_hash), &proof), (self.position, &self.proof));
        assert_eq!(proof.unwrap().header.state_root, state.tree.root());
        state.tree.verify().unwrap();
        assert!(leaves_of(&state.tree) == self.leaves);
        for entry in &self.entries {
            assert_eq!(index.transaction(&entry.id).unwrap(), Some((entry.height, entry.index)));
            assert_eq!(index.number(&entry.number).unwrap(), Some((entry.height, entry.index)));
            for (topic, number, operation) in &entry.appended {
                assert_eq!(
                    index.topic_entry(topic, *number).unwrap(),
                    Some((entry.height, entry.index, *operation))
                );
            }
        }
        store
    }

    fn migrates_after_any_failure(&self) {
        let whole = SimulatedDisk::new();
        self.migrates_to(&whole);
        for (operation, cut) in (0..whole.operations()).zip(CUTS.into_iter().cycle()) {
            let disk = SimulatedDisk::new();
            disk.fail_at(operation);
            let error = self.import(disk.clone()).unwrap_err();
            assert!(!is_damage(&error), "operation {operation}: {error}");
            self.migrates_to(&disk.fork());
            self.migrates_to(&after_cut(&disk, cut));
        }
    }
}

#[test]
fn a_whole_ledger_migrates_after_a_failure_at_any_operation() {
    Old::new("whole").migrates_after_any_failure();
}

#[test]
fn a_pruned_ledger_migrates_after_a_failure_at_any_operation() {
    Old::new("pruned").migrates_after_any_failure();
}

#[test]
fn a_file_that_was_not_closed_and_has_no_checkpoint_migrates() {
    let (place, mut directory, ledger) = directory_of("panicked");
    let opened = || open_state(place.path(), ledger).unwrap();
    assert!(matches!(opened(), OpenedState::NotClosed));
    let disk: Arc<dyn SharedDisk> = Arc::new(RealDisk::open(&directory.state().unwrap()).unwrap());
    import(place.path(), &disk, (ledger, TreeSizes::TINY), |_| {}).unwrap();
    assert!(matches!(opened(), OpenedState::Empty), "{:?}", opened());
    let (mut log, _) = SegmentedLog::open(SimulatedDisk::new(), ledger).unwrap();
    upgrade(&mut directory, &mut log, &[]).unwrap();
    assert_eq!(meta_in(place.path())["format"].as_integer(), Some(5));
    assert_eq!(crate::older::state_file_in(place.path()), None, "the file is no longer in use");
    finish(&directory, false).unwrap();
    assert!(!place.path().join(state_file::NAME).exists() && matches!(opened(), OpenedState::Empty));
}

#[test]
fn a_store_of_another_height_is_discarded() {
    let old = Old::new("whole");
    for height in [old.position.0.previous(), old.position.0.next()] {
        let disk = SimulatedDisk::new();
        let (store, tree) = (old.store(disk.clone()), Tree::from_leaves([(b"stale".to_vec(), vec![1])]));
        store.index().add(vec![(crate::index::key_of_number(b"stale"), (height, 0, 0))]).unwrap();
        let state = StoredState { height, header_hash: old.position.1, tree };
        store.commit(copied_to(&store, &state), None, Seq::ZERO).unwrap();
        assert_eq!(old.migrates_to(&disk).index().number(b"stale").unwrap(), None);
    }
}

#[test]
fn d4_a_damaged_file_is_reported_as_damage() {
    let mut old = Old::new("whole");
    let whole = std::fs::read(old.file()).unwrap();
    let mut flipped = whole.clone();
    flipped.iter_mut().skip(4_200).step_by(4_096).for_each(|byte| *byte ^= 1);
    // Rewrite the state file as a valid database from which one key of the state is missing.
    let file = StateFile::open(&old.file()).unwrap();
    let mut draft = file.begin_replacing().unwrap();
    draft.add(old.leaves.split_off(1)).unwrap();
    draft.finish(old.position, old.proof.as_ref()).unwrap();
    drop(file);
    let incomplete = std::fs::read(old.file()).unwrap();
    for bytes in [&incomplete[..], &flipped, &whole[..whole.len() / 2], b"no database"] {
        std::fs::write(old.file(), bytes).unwrap();
        let disk = SimulatedDisk::new();
        let error = old.import(disk.clone()).unwrap_err();
        assert!(is_damage(&error), "{error}");
        assert_eq!(old.store(disk).proof(), None);
    }
    finish(&old.directory, true).unwrap();
    assert!(!old.file().exists() && old.file().with_extension("redb.damaged").exists());
}
