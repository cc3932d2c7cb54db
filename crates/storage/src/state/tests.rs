mod garbage;

use super::*;
use crate::index::key_of_entry;
use crate::{Disk, RealDisk, SimulatedDisk};
use quorate_ledger::Changes;
use quorate_ledger::tree::{Leaf, TreeBuilder};
use quorate_types::Digest;
use std::path::Path;
use std::sync::LazyLock;

pub(crate) const LEDGER: LedgerId = LedgerId([7; 32]);
/// Three kinds of power cut, which keep none, all or half of the bytes of each unsynced change.
pub(crate) const CUTS: [fn(usize) -> usize; 3] = [|_| 0, |all| all, |all| all / 2];
const KEYS: u8 = 24;
const COMMITS: u8 = 16;

pub(crate) fn open(disk: &SimulatedDisk) -> io::Result<StateStore> {
    StateStore::open(Arc::new(disk.clone()), LEDGER, TreeSizes::TINY)
}

pub(crate) fn new_store() -> StateStore {
    open(&SimulatedDisk::new()).unwrap()
}

pub(crate) fn leaves_of(tree: &Tree) -> Vec<Leaf> {
    tree.leaves(&[], &[]).map(Result::unwrap).collect()
}

/// Copies `state` into the page files of `store`.
pub(crate) fn copied_to(store: &StateStore, state: &StoredState) -> StoredState {
    let mut builder = TreeBuilder::beside(store.empty_tree());
    builder.add(leaves_of(&state.tree)).unwrap();
    StoredState { tree: builder.finish().unwrap(), ..*state }
}

pub(crate) fn reader_of(directory: &Path, ledger: LedgerId) -> StateReader {
    match open_state(directory, ledger).unwrap() {
        OpenedState::Open(reader) => reader,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn leaves_in(reader: &StateReader) -> Vec<Leaf> {
    reader.leaves_below(&[]).unwrap().map(Result::unwrap).collect()
}

/// A copy of `disk` after a power cut.
pub(crate) fn after_cut(disk: &SimulatedDisk, cut: fn(usize) -> usize) -> SimulatedDisk {
    let disk = disk.fork();
    disk.crash(cut);
    disk
}

/// The name and the content of each file.
pub(crate) fn files_on(disk: &SimulatedDisk) -> Vec<(String, Vec<u8>)> {
    disk.list().unwrap().iter().map(|name| (name.clone(), disk.read(name).unwrap())).collect()
}

/// The writes of the test block at `height`. Block 1 writes all keys, and later blocks leave half
/// of the keys alone. Those keys keep the first page file in use until compaction moves them.
fn changes(height: u8) -> Changes {
    let keys = (0..KEYS).filter(|key| height == 1 || (*key < KEYS / 2 && key % 3 == height % 3));
    keys.map(|key| (vec![b'k', key], (key % 5 != height % 5).then(|| vec![height; 30].into()))).collect()
}

/// The state after block `height`, in memory.
fn expected(height: u8) -> &'static Tree {
    static TREES: LazyLock<Vec<Tree>> = LazyLock::new(|| {
        let mut trees = vec![Tree::default()];
        for height in 1..=u8::MAX {
            trees.push(trees.last().unwrap().changed(&changes(height)).unwrap());
        }
        trees
    });
    &TREES[usize::from(height)]
}

fn height_of(store: &StateStore) -> u8 {
    store.position().map_or(0, |height| height.get().try_into().unwrap())
}

fn tree_of(store: &StateStore) -> Tree {
    store.stored().map_or_else(|| store.empty_tree().clone(), |(state, _)| state.tree)
}

/// Commits the next block, with one index record.
fn advance(store: &StateStore) -> io::Result<()> {
    let next = height_of(store) + 1;
    let (height, tree) = (Seq::new(next.into()), tree_of(store).changed(&changes(next))?.saved()?);
    store.index().add(vec![(key_of_entry(b"topic", height.get()), (height, 1, 2))])?;
    store.commit(StoredState { height, header_hash: Digest([next; 32]), tree }, None, Seq::ZERO).map(drop)
}

fn filled(commits: u8) -> (SimulatedDisk, StateStore) {
    let disk = SimulatedDisk::new();
    let store = open(&disk).unwrap();
    (0..commits).for_each(|_| advance(&store).unwrap());
    (disk, store)
}

/// Reads all the data in `store`, and returns whether every read succeeded. A read may fail only by
/// reporting damaged data. Panics if a read returns any other error, or wrong data.
fn is_whole(store: &StateStore) -> bool {
    let (height, tree) = (height_of(store), tree_of(store));
    let model = expected(height);
    assert_eq!(tree.root(), model.root());
    assert!(store.stored().is_none_or(|(state, _)| state.header_hash == Digest([height; 32])));
    let mut reads = Vec::new();
    for key in (0..=KEYS).map(|key| [b'k', key]) {
        reads.push(tree.get(&key).map(|value| assert_eq!(value, model.get(&key).unwrap())));
    }
    for entry in 1..=u64::from(height) + 1 {
        let place = (entry <= height.into()).then_some((Seq::new(entry), 1, 2));
        reads.push(store.index().topic_entry(b"topic", entry).map(|found| assert_eq!(found, place)));
    }
    let listed: io::Result<Vec<_>> = tree.leaves(&[], &[]).collect();
    reads.push(listed.map(|leaves| assert_eq!(leaves, leaves_of(model))));
    assert!(reads.iter().all(|read| read.as_ref().err().is_none_or(is_damage)), "{reads:?}");
    let verified = tree.verify().and_then(|()| store.index().check());
    assert_eq!(verified.is_ok(), reads.iter().all(Result::is_ok), "{verified:?}");
    assert_eq!(verified.is_ok(), checked(store).is_ok(), "{verified:?}");
    verified.is_ok()
}

/// Checks all of `store` in the shortest possible steps.
fn checked(store: &StateStore) -> io::Result<()> {
    let mut check = StateCheck::default();
    while !check.is_done() {
        check.step(store, 1)?;
    }
    Ok(())
}

fn finds_damage(disk: &SimulatedDisk) -> bool {
    !open(disk).inspect_err(|error| assert!(is_damage(error), "{error}")).is_ok_and(|store| is_whole(&store))
}

/// Opens the store on `disk`, and checks that its state is complete and at one of `heights`. Then
/// commits one more block, and checks that this block survives a power cut.
fn goes_on(disk: &SimulatedDisk, heights: &[u8]) {
    let store = open(disk).unwrap();
    let height = height_of(&store);
    assert!(heights.contains(&height) && is_whole(&store), "{height} of {heights:?}");
    let again = open(&after_cut(disk, CUTS[0])).unwrap();
    assert_eq!(height_of(&again), height, "the checkpoint that a start finds is durable");
    tree_of(&again).verify().and_then(|()| again.index().check()).unwrap();
    advance(&store).unwrap();
    let again = open(&after_cut(disk, CUTS[0])).unwrap();
    assert!(height_of(&again) == height + 1 && is_whole(&again));
}

/// Checks that the store recovers (see [`goes_on`]) from each kind of power cut, and from a killed
/// process.
fn survives(disk: &SimulatedDisk, heights: &[u8]) {
    for cut in CUTS {
        goes_on(&after_cut(disk, cut), heights);
    }
    goes_on(&disk.fork(), heights);
}

#[test]
fn d1_a_failure_at_any_operation_leaves_the_previous_or_the_new_checkpoint() {
    let (whole, _) = filled(COMMITS);
    assert!(whole.read(&page_files::name_of(0)).is_err(), "the workload must compact the pages");
    for operation in 0..whole.operations() {
        let disk = SimulatedDisk::new();
        disk.fail_at(operation);
        let mut done = 0;
        let run = |store| (0..COMMITS).try_for_each(|_| advance(&store).map(|()| done += 1));
        assert!(!is_damage(&open(&disk).and_then(run).unwrap_err()));
        survives(&disk, &[done, done + 1]);
    }
}

#[test]
fn d3_a_failed_sync_leaves_the_previous_checkpoint() {
    for commits in 0..COMMITS {
        for fail in [SimulatedDisk::fail_syncs, SimulatedDisk::omit_syncs] {
            let (disk, store) = filled(commits);
            fail(&disk);
            assert!(!is_damage(&advance(&store).unwrap_err()));
            survives(&disk, &[commits]);
        }
    }
}

#[test]
fn d4_lying_syncs_cause_no_wrong_answer() {
    let mut damaged = 0;
    for commits in 0..COMMITS {
        let (disk, store) = filled(commits);
        disk.lie_about_syncs();
        (0..3).for_each(|_| advance(&store).unwrap());
        // Simulate power cuts that each undo all or half of one unsynced change, and keep the other
        // changes. `lost` is the index of the affected change.
        for (lost, cut) in (0..20).flat_map(|lost| [(lost, CUTS[0]), (lost, CUTS[2])]) {
            let (disk, mut numbers) = (disk.fork(), 0..);
            disk.crash(|all| if numbers.next() == Some(lost) { cut(all) } else { all });
            damaged += usize::from(finds_damage(&disk));
        }
    }
    assert!(damaged > 0);
}

#[test]
fn d4_a_flipped_bit_or_a_lost_file_causes_no_wrong_answer() {
    let (disk, _) = filled(2);
    for (name, bytes) in files_on(&disk) {
        let mut found = 0;
        for (offset, bit) in (0..bytes.len()).zip((0..8).cycle()) {
            let disk = disk.fork();
            disk.flip(&name, offset, bit);
            found += usize::from(finds_damage(&disk));
        }
        // The store must notice every flipped bit. In a page file it need only notice some, because
        // a page file contains unused bytes, where a flip does no harm.
        assert!(found == bytes.len() || (found > 0 && name.ends_with(page_files::SUFFIX)), "{name}: {found}");
        let mut disk = disk.fork();
        disk.truncate(&name, bytes.len() as u64 - 1).unwrap();
        assert!(finds_damage(&disk), "{name}");
        disk.remove(&name).unwrap();
        assert_eq!(finds_damage(&disk), is_data_file(&name));
    }
}

#[test]
fn d4_an_unreadable_byte_is_damage_just_like_a_flipped_bit() {
    let (disk, _) = filled(2);
    mark_damaged(&disk, "a reason").unwrap();
    disk.make_unreadable(DAMAGE_MARK, 0);
    assert!(finds_damage(&disk));
    clear_mark(&disk).unwrap();
    for (name, bytes) in files_on(&disk) {
        let found = (0..bytes.len()).step_by(29).filter(|offset| {
            let (flipped, unreadable) = (disk.fork(), disk.fork());
            flipped.flip(&name, *offset, 0);
            unreadable.make_unreadable(&name, *offset);
            assert_eq!(finds_damage(&unreadable), finds_damage(&flipped), "{name} at {offset}");
            finds_damage(&unreadable)
        });
        assert!(found.count() > 0, "{name}");
    }
}

#[test]
fn d4_a_check_takes_small_steps_and_ends_while_the_store_changes() {
    let (disk, store) = filled(1);
    let (mut check, mut steps) = (StateCheck::default(), 0);
    while !check.is_done() {
        // A step reads one path from the root to a row.
        assert!(check.step(&store, 1).unwrap() <= 5 * 4_096);
        advance(&store).unwrap();
        steps += 1;
    }
    assert!((10..60).contains(&steps), "{steps}");
    disk.flip(manifest::NAME, 40, 0);
    assert!(is_damage(&checked(&store).unwrap_err()));
}

#[test]
fn files_stay_bounded_while_an_old_snapshot_stays_readable() {
    let (disk, store) = filled(3);
    let (old, _) = store.stored().unwrap();
    for _ in 0..240 {
        advance(&store).unwrap();
        assert!(disk.used() < 60_000 && disk.list().unwrap().len() < 24, "{} bytes", disk.used());
    }
    assert!(disk.written() > 300_000 && disk.read(&page_files::name_of(0)).is_err());
    old.tree.verify().unwrap();
    assert_eq!(leaves_of(&old.tree), leaves_of(expected(3)));
    disk.clone().sync_directory().unwrap();
    let held = disk.used();
    assert!(!store.commit(old, None, Seq::ZERO).unwrap(), "the store has a later state");
    disk.clone().sync_directory().unwrap();
    assert!(disk.used() < held, "dropping the snapshot frees its files");
    assert!(is_whole(&store));
}

#[test]
fn a_reader_works_beside_a_writer() {
    let place = tempfile::tempdir().unwrap();
    let folder = place.path().join(crate::directory::STATE_FOLDER);
    std::fs::create_dir(&folder).unwrap();
    let store =
        StateStore::open(Arc::new(RealDisk::open(&folder).unwrap()), LEDGER, TreeSizes::TINY).unwrap();
    assert!(matches!(open_state(place.path(), LEDGER), Ok(OpenedState::Empty)));
    advance(&store).unwrap();
    let check = |reader: StateReader| {
        let height = reader.position().0.get().try_into().unwrap();
        assert_eq!(reader.root(place.path()).unwrap(), expected(height).root());
        assert_eq!(leaves_in(&reader), leaves_of(expected(height)));
        reader.check_index().unwrap();
        height
    };
    let first = reader_of(place.path(), LEDGER);
    let writer = std::thread::spawn(move || (1..30).try_for_each(|_| advance(&store)));
    while !writer.is_finished() {
        check(reader_of(place.path(), LEDGER));
    }
    writer.join().unwrap().unwrap();
    assert!(!folder.join(page_files::name_of(0)).exists());
    assert_eq!([first, reader_of(place.path(), LEDGER)].map(check), [1, 30]);
}

#[test]
fn d4_setting_a_state_aside_can_be_interrupted_at_any_operation() {
    let (mut marked, _) = filled(6);
    let aside: Vec<_> =
        files_on(&marked).into_iter().map(|(name, bytes)| (name + aside::SUFFIX, bytes)).collect();
    marked.create("earlier.pages.damaged", 0).unwrap();
    mark_damaged(&marked, "a reason").unwrap();
    for operation in 0.. {
        let disk = marked.fork();
        disk.fail_at(operation);
        let is_done = set_aside(&disk).is_ok();
        for disk in CUTS.map(|cut| after_cut(&disk, cut)).into_iter().chain([disk.fork()]) {
            if let Err(error) = open(&disk) {
                assert!(!is_done && is_damage(&error) && error.to_string() == "a reason", "{error}");
                set_aside(&disk).unwrap();
            }
            assert!(files_on(&disk) == aside, "operation {operation}: {:?}", disk.list());
            goes_on(&disk, &[0]);
        }
        if is_done {
            break;
        }
    }
}
