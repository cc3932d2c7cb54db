use super::*;
use crate::state::tests::LEDGER;
use crate::{Disk, SimulatedDisk};

fn open(disk: &SimulatedDisk, runs: &[RunInfo]) -> Index {
    Index::open(&Folder::new(Arc::new(disk.clone()), LEDGER), runs).unwrap()
}

fn key(number: u64) -> Key {
    key_of_number(&number.to_be_bytes())
}

fn records(height: u64, numbers: impl Iterator<Item = u64>) -> Vec<Record> {
    numbers.zip(0..).map(|(number, at)| (key(number), (Seq::new(height), at, at + 1))).collect()
}

fn commit(index: &Index, height: u64, first_block: u64) -> Vec<RunInfo> {
    let runs = index.write(Seq::new(height), Seq::new(first_block)).unwrap();
    index.remove_replaced().unwrap();
    runs
}

#[test]
fn the_newest_record_of_each_key_is_found_in_few_runs() {
    let disk = SimulatedDisk::new();
    let (mut index, mut model) = (open(&disk, &[]), HashMap::new());
    for height in 1..=200 {
        let new = records(height, (0..height * 7 % 40).map(|at| (height * 131 + at * 17) % 1_500));
        model.extend(new.clone());
        index.add(new).unwrap();
        for key in (height % 20..1_600).step_by(20).map(key) {
            assert_eq!(index.find(&key, false).unwrap(), model.get(&key).copied(), "block {height}");
        }
        let runs = commit(&index, height, 0);
        assert!(runs.len() <= 14, "{runs:?}");
        assert_eq!(disk.list().unwrap(), runs.iter().map(RunInfo::name).collect::<Vec<_>>());
        if height.is_multiple_of(9) {
            index = open(&disk, &runs);
        }
    }
    index.check().unwrap();
    assert!(model.iter().all(|(key, place)| index.find(key, false).unwrap() == Some(*place)));
}

#[test]
fn records_above_a_checkpoint_wait_for_the_next_one() {
    let disk = SimulatedDisk::new();
    let index = open(&disk, &[]);
    index.add([records(1, 1..2), records(2, 2..3)].concat()).unwrap();
    let found = |index: &Index| [1, 2].map(|number| index.find(&key(number), false).unwrap().is_some());
    assert_eq!(found(&open(&disk, &commit(&index, 1, 0))), [true, false]);
    assert_eq!(found(&index), [true, true]);
    assert_eq!(found(&open(&disk, &commit(&index, 2, 0))), [true, true]);
}

#[test]
fn records_go_away_with_their_blocks() {
    let disk = SimulatedDisk::new();
    let index = open(&disk, &[]);
    let of_block = |height| records(height, height * 10..height * 10 + 10);
    for height in 1..=400_u64 {
        index.add(of_block(height)).unwrap();
        let first = height.saturating_sub(19).max(1);
        let runs = commit(&index, height, first);
        assert!(runs.iter().map(|run| run.records).sum::<usize>() <= 2 * 200, "{runs:?}");
        assert_eq!(disk.list().unwrap().len(), runs.len());
        for (key, place) in of_block(first) {
            assert_eq!(index.find(&key, false).unwrap(), Some(place));
        }
    }
    assert!(commit(&index, 401, 401).is_empty() && disk.list().unwrap().is_empty());
}

/// The index uses interpolation search, which expects evenly distributed keys. This test clusters
/// the keys tightly, so the search first guesses the wrong part of the file. It must still find
/// every key.
#[test]
fn skewed_keys_are_found() {
    for (fill, at) in [(0, 4), (0, 20), (0x80, 6), (0xFF, 4), (0xFF, 20)] {
        let key = |number: u32| {
            let mut key = [fill; 24];
            key[at..at + 4].copy_from_slice(&number.to_be_bytes());
            key
        };
        let place = |number: u32| (number % 2 == 1).then_some((Seq::new(1), number, 0));
        let index = open(&SimulatedDisk::new(), &[]);
        index.add((0..2_000).filter_map(|number| Some((key(number), place(number)?))).collect()).unwrap();
        commit(&index, 1, 0);
        for number in 0..=2_000 {
            assert_eq!(index.find(&key(number), false).unwrap(), place(number));
        }
        assert_eq!([0, 0xFF].map(|end| index.find(&[end; 24], false).unwrap()), [None; 2]);
    }
}

#[test]
fn d4_a_merge_reports_a_damaged_run() {
    let disk = SimulatedDisk::new();
    let index = open(&disk, &[]);
    index.add(records(1, 0..100)).unwrap();
    disk.flip(&commit(&index, 1, 0)[0].name(), 3_000, 0);
    index.add(records(2, 100..500)).unwrap();
    assert!(crate::state::is_damage(&index.write(Seq::new(2), Seq::ZERO).unwrap_err()));
}

fn with_small_limits(disk: &SimulatedDisk, runs: &[RunInfo]) -> Index {
    Index { limits: Limits { buffered_records: 50, merged_records: 100 }, ..open(disk, runs) }
}

fn has_all(index: &Index, records: &[Record]) -> bool {
    records.iter().all(|(key, place)| index.find(key, false).unwrap() == Some(*place))
}

fn of_block(height: u64, count: u64) -> Vec<Record> {
    records(height, height * 1_000..height * 1_000 + count)
}

#[test]
fn the_buffer_has_a_limit_and_gives_its_memory_back() {
    let disk = SimulatedDisk::new();
    let index = with_small_limits(&disk, &[]);
    let mut merger = Merger::new(&index);
    let all: Vec<Record> = (1..=20).flat_map(|height| of_block(height, 130)).collect();
    for block in all.chunks(130) {
        index.add(block.to_vec()).unwrap();
        merger.step(usize::MAX, u64::MAX).unwrap();
        assert!(index.lock().recent.capacity() < 100 && disk.list().unwrap().len() <= merging::MAX_DRAFTS);
    }
    assert!(has_all(&index, &all));
    // Some drafts hold blocks on both sides of each of these checkpoints.
    for height in [7, 13, 20] {
        let stored = open(&disk, &commit(&index, height as u64, 0));
        assert!(has_all(&stored, &all[..height * 130]) && has_all(&index, &all));
        assert_eq!(stored.stored_records(), height * 130);
    }
    let runs = commit(&index, 21, 0);
    assert_eq!((index.lock().recent.capacity(), disk.list().unwrap().len()), (0, runs.len()));
}

#[test]
fn old_blocks_can_be_added_late_and_hide_no_newer_record() {
    let disk = SimulatedDisk::new();
    let index = with_small_limits(&disk, &[]);
    let newest = records(9, 0..20);
    index.add(newest.clone()).unwrap();
    for (height, count) in [(3, 25), (2, 30), (4, 70), (1, 75)] {
        let old = records(height, 0..count);
        index.add([old, of_block(height, 5)].concat()).unwrap();
        assert!(has_all(&index, &newest));
        let stored = open(&disk, &commit(&index, 9, 0));
        assert!(has_all(&stored, &newest) && has_all(&stored, &of_block(height, 5)));
    }
}

#[test]
fn a_commit_forgets_no_record_that_was_added_meanwhile() {
    let index = open(&SimulatedDisk::new(), &[]);
    index.add(of_block(2, 3)).unwrap();
    index.lock().forget_up_to(Seq::new(5), &[]);
    assert!(has_all(&index, &of_block(2, 3)));
}

/// Every run here is too large for a commit to merge it. Each long merge spans several commits.
#[test]
fn large_runs_stay_few() {
    for retained in [u64::MAX, 30] {
        let disk = SimulatedDisk::new();
        let index = with_small_limits(&disk, &[]);
        let mut merger = Merger::new(&index);
        let mut runs = Vec::new();
        for height in 1..=150_u64 {
            let first = height.saturating_sub(retained).max(1);
            index.add(of_block(height, 110)).unwrap();
            runs = index.write(Seq::new(height), Seq::new(first)).unwrap();
            // A merge may end before the manifest that lists its inputs is durable.
            merger.step(30_000, u64::MAX).unwrap();
            index.remove_replaced().unwrap();
            assert!(runs.is_sorted_by_key(|run| run.number) && disk.list().unwrap().len() <= 24, "{runs:?}");
            assert!(has_all(&open(&disk, &runs), &of_block(first, 3)));
        }
        assert!(runs.len() <= 16, "{runs:?}");
        drop(merger);
        let runs = commit(&index, 150, 0);
        assert_eq!(disk.list().unwrap(), runs.iter().map(RunInfo::name).collect::<Vec<_>>());
        let stored = open(&crate::state::tests::after_cut(&synced(disk), |_| 0), &runs);
        assert!((150_u64.saturating_sub(retained).max(1)..=150).all(|at| has_all(&stored, &of_block(at, 9))));
    }
}

fn synced(mut disk: SimulatedDisk) -> SimulatedDisk {
    disk.sync_directory().unwrap();
    disk
}

#[test]
fn many_stored_runs_become_one_if_there_is_room() {
    let disk = SimulatedDisk::new();
    let (old, mut runs) = (with_small_limits(&disk, &[]), Vec::new());
    for height in 1..=40 {
        old.add(of_block(height, 101)).unwrap();
        runs = commit(&old, height, 0);
    }
    assert_eq!(runs.len(), 40);
    let index = with_small_limits(&disk, &runs);
    let mut merger = Merger::new(&index);
    assert!(!merger.step(usize::MAX, 40 * 101 * 40).unwrap(), "the merge would fill the disk");
    while merger.step(10_000, u64::MAX).unwrap() {}
    assert_eq!((commit(&index, 40, 0).len(), disk.list().unwrap().len()), (1, 1));
    assert!((1..=40).all(|height| has_all(&index, &of_block(height, 101))));
}
