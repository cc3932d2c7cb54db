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
        index.add(new);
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
    index.add([records(1, 1..2), records(2, 2..3)].concat());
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
        index.add(of_block(height));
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
        index.add((0..2_000).filter_map(|number| Some((key(number), place(number)?))).collect());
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
    index.add(records(1, 0..100));
    disk.flip(&commit(&index, 1, 0)[0].name(), 3_000, 0);
    index.add(records(2, 100..500));
    assert!(crate::state::is_damage(&index.write(Seq::new(2), Seq::ZERO).unwrap_err()));
}
