//! Tests of state trees that are stored as pages in an append-only page log.

use super::*;
use crate::transfer::Assembly;
use crate::{Condition, Tail};
use quorate_types::{Header, LedgerId, Seq, StateSlice};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

const TINY: TreeSizes = TreeSizes::TINY;

/// Builds a test key. Its first byte is `number % 3`, so every third key falls into the ledger's
/// internal namespace (see `StateKey::is_own`).
fn key(number: u16) -> Vec<u8> {
    [&[u8::try_from(number % 3).unwrap()][..], &number.to_be_bytes()].concat()
}

/// Builds changes that give `key(n)` a value of `length` bytes, for each `n` in `numbers`. If
/// `length` is `None`, the changes remove these keys instead.
fn set(numbers: impl IntoIterator<Item = u16>, length: Option<usize>) -> Changes {
    let value = |number: u16| length.map(|length| vec![number.to_le_bytes()[0]; length].into());
    numbers.into_iter().map(|number| (key(number), value(number))).collect()
}

fn apply(tree: &mut Tree, model: &mut Model, changes: Changes) {
    *tree = tree.changed(&changes).unwrap();
    for (key, value) in changes {
        match value {
            Some(value) => model.insert(key, value.to_vec()),
            None => model.remove(&key),
        };
    }
}

/// Builds and saves a tree. `keys` is the number of entries, and `length` is the size of each value
/// in bytes.
fn filled(keys: u16, length: usize) -> (MemoryLog, Tree, Model) {
    let log = MemoryLog::default();
    let (mut tree, mut model) = (log.tree(TINY), Model::new());
    apply(&mut tree, &mut model, set(0..keys, Some(length)));
    (log, tree.saved().unwrap(), model)
}

/// Fetches and verifies `tree` slice by slice, as a peer would. Returns the leaves, sorted.
fn fetched(tree: &Tree, depth: usize) -> Vec<Leaf> {
    let header = Header { state_root: tree.root(), ..Header::for_tests(LedgerId([1; 32]), Seq::ZERO) };
    let mut assembly = Assembly::new(&header, tree.parts(depth).unwrap()).unwrap();
    let mut all = Vec::new();
    for max_bytes in [0, 300, 5_000].into_iter().cycle() {
        let Some((index, from)) = assembly.missing().next() else { break };
        let (siblings, leaves) = tree.slice(depth, &from, max_bytes).unwrap().unwrap();
        let slice =
            StateSlice { height: Seq::ZERO, index: index.try_into().unwrap(), from, siblings, leaves };
        assembly.accept_slice(&slice).unwrap();
        all.extend(slice.leaves);
    }
    all.sort();
    all
}

/// Reads `tree` in every supported way, and checks that the results match the plain map `model`.
fn check(tree: &Tree, model: &Model) {
    let (root, leaves) = (naive_root_of(model), Vec::from_iter(model.clone()));
    let bytes: usize = model.iter().map(|(key, value)| key.len() + value.len()).sum();
    assert_eq!((tree.root(), tree.key_count(), tree.bytes()), (root, model.len() as u64, bytes as u64));
    tree.verify().unwrap();
    assert_eq!(all_leaves(tree), leaves);
    assert_eq!(fetched(tree, model.len() % 6), leaves);
    for from in (0..600).skip(model.len() % 37).step_by(37).map(key) {
        let value = model.get(&from).map(Vec::as_slice);
        assert_eq!(tree.get(&from).unwrap().as_deref(), value);
        assert!(tree.prove(&from).unwrap().verify(&root, &from, value));
        let expected = model.keys().filter(|key| key.starts_with(&from[..2]) && **key >= from);
        assert!(tree.keys(&from[..2], &from).map(Result::unwrap).eq(expected.cloned()));
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Sets the listed keys to values of the given length. `None` removes the keys.
    Set(Vec<u16>, Option<usize>),
    Save,
    ReleaseGarbage,
    Reopen,
}

fn any_step() -> impl Strategy<Value = Step> {
    let run = || (0..300u16, 0..400u16).prop_map(|(first, count)| (first..first + count).collect());
    let few = prop::collection::vec(0..600u16, 0..20);
    prop_oneof![
        3 => (run(), 0..40usize).prop_map(|(keys, length)| Step::Set(keys, Some(length))),
        3 => (few, prop::option::of(0..1_500usize)).prop_map(|(keys, length)| Step::Set(keys, length)),
        2 => run().prop_map(|keys| Step::Set(keys, None)),
        1 => (0..3u16).prop_map(|kept| Step::Set((kept..700).collect(), None)),
        3 => Just(Step::Save),
        3 => Just(Step::ReleaseGarbage),
        1 => Just(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn every_version_equals_the_model_after_later_changes(steps in prop::collection::vec(any_step(), 1..24)) {
        let (log, mut tree, mut model) = filled(200, 8);
        let mut versions = Vec::new();
        for step in steps {
            match step {
                Step::Set(keys, length) => apply(&mut tree, &mut model, set(keys, length)),
                Step::Save => tree = tree.saved().unwrap(),
                Step::ReleaseGarbage => tree = tree.release_garbage().unwrap(),
                Step::Reopen => tree = log.reopen(&tree.saved().unwrap(), TINY),
            }
            versions.push((tree.clone(), model.clone()));
        }
        for (tree, model) in &versions {
            check(tree, model);
        }
    }
}

#[test]
fn a_tree_can_be_reopened_with_other_sizes() {
    let (log, mut tree, mut model) = filled(300, 20);
    let smallest = TreeSizes { cache_bytes: 0, row_leaves: 1, row_bytes: 1, ..TINY };
    for (round, sizes) in (0..).zip([TreeSizes::default(), smallest, TreeSizes::default(), TINY]) {
        tree = log.reopen(&tree.saved().unwrap(), sizes);
        check(&tree, &model);
        apply(&mut tree, &mut model, set((round..400).step_by(5), Some(30)));
        apply(&mut tree, &mut model, set((round..400).step_by(7), None));
        check(&tree, &model);
    }
}

#[test]
fn opening_reads_no_page() {
    let (log, tree, model) = filled(300, 20);
    log.disk().reads = 0;
    let opened = log.reopen(&tree, TINY);
    assert_eq!((opened.root(), opened.key_count()), (naive_root_of(&model), 300));
    assert_eq!(log.disk().reads, 0);
}

/// How many bytes of the page log must be kept for `tree`.
fn log_length(tree: &Tree) -> u64 {
    tree.addresses().end.saturating_sub(tree.addresses().start)
}

#[test]
fn the_log_stays_within_a_multiple_of_the_live_data() {
    for hot_keys in [300, 4, 1] {
        let (log, mut tree, mut model) = filled(300, 100);
        let (fresh, mut longest) = (log_length(&tree), 0);
        for round in 0..600 {
            let keys = (0..4).map(|at| (round * 4 + at) * 7 % hot_keys);
            apply(&mut tree, &mut model, set(keys, Some(100 + usize::from(round % 2))));
            tree = tree.saved().unwrap();
            longest = longest.max(log_length(&tree));
        }
        // If only a few keys change, most of the old data stays in use. Compaction must copy all
        // that data before it can free the start of the log, and the log keeps growing meanwhile.
        // So allow a longer log in this case.
        let factor = if hot_keys <= 4 { 6 } else { 4 };
        assert!(longest < factor * fresh, "{hot_keys} hot keys: {longest} bytes for {fresh} live bytes");
        assert!(tree.addresses().end > 10 * fresh, "the test writes too little");
        check(&log.reopen(&tree, TINY), &model);
    }
}

#[test]
fn the_log_shrinks_after_deletes() {
    let (log, mut tree, mut model) = filled(600, 300);
    let before = log_length(&tree);
    apply(&mut tree, &mut model, set(20..600, None));
    for _ in 0..60 {
        tree = tree.saved().unwrap();
    }
    assert!(log_length(&tree) < before / 5, "{} of {before} bytes", log_length(&tree));
    check(&log.reopen(&tree, TINY), &model);
    assert_eq!(log_length(&tree.changed(&set(0..20, None)).unwrap().saved().unwrap()), 0);
}

#[test]
fn unsaved_nodes_and_the_cache_stay_bounded() {
    let (log, mut tree, mut model) = filled(0, 0);
    let (reserve, mut most) = (TINY.unsaved_bytes(), 0);
    for keys in (0..200).map(|number| number..number + 1).chain(std::iter::once(200..1_500)) {
        apply(&mut tree, &mut model, set(keys, Some(200)));
        most = most.max(tree.unsaved_bytes());
        if tree.unsaved_bytes() > reserve {
            // Readers must not fill the memory that the changed nodes have borrowed.
            check(&tree, &model);
        }
        assert!(tree.unsaved_bytes() + tree.pages.cached_bytes() <= TINY.cache_bytes);
    }
    assert!((reserve + 1..=2 * reserve).contains(&most), "{most} bytes were unsaved");
    let tree = tree.saved().unwrap();
    check(&tree, &model);
    tree.get(&key(1)).unwrap();
    // Make every disk read fail, so that `get` succeeds only for cached values.
    log.disk().failing_reads = 0..usize::MAX;
    let cached = model.keys().filter(|key| tree.get(key).is_ok()).count();
    assert!((1..=TINY.cache_bytes / 200).contains(&cached), "{cached} values");
}

#[test]
fn an_outdated_tree_leaves_the_cache_to_the_newest() {
    let (log, tree, model) = filled(600, 100);
    let mut tree = log.reopen(&tree.saved().unwrap(), TINY);
    tree.mark_outdated();
    assert!(model.keys().all(|key| tree.get(key).unwrap().is_some()));
    assert_eq!(tree.pages.cached_bytes(), 0);
}

#[test]
fn the_cache_evicts_even_if_all_its_pages_are_in_use() {
    let mut cache = cache::Cache::new(10_000);
    let size = |address: u64| usize::try_from(address * address).unwrap();
    for address in 0..120 {
        cache.insert(address, node::Node::Empty, size(address));
        let held: usize = (0..=address).filter(|at| cache.get(*at).is_some()).map(size).sum();
        assert!(held <= 10_000);
        assert_eq!(cache.get(address).is_some(), address < 100);
    }
}

#[test]
fn a_growing_cache_loses_few_pages_and_frees_their_bytes() {
    let mut cache = cache::Cache::new(4 << 20);
    for stride in [1, 600, 4_096, 1 << 32] {
        let addresses = || (0..10_000).map(|page: u64| page * stride);
        addresses().for_each(|address| cache.insert(address, node::Node::Empty, 200));
        let held = addresses().filter_map(|address| cache.remove(address)).count();
        assert!(held > 9_500, "{held} pages with a stride of {stride}");
    }
}

/// The tree is large so that the test also covers prefetching, which small trees skip.
#[test]
fn a_large_tree_reports_the_values_that_it_replaces() {
    let (log, tree, mut model) = filled(5_000, 3);
    let mut tree = log.reopen(&tree, TreeSizes { cache_bytes: 1 << 20, ..TINY });
    for length in [Some(4), None, Some(5)] {
        let (changes, mut replaced) = (set((0..6_000).step_by(100), length), BTreeMap::new());
        let old = changes.keys().filter_map(|key| model.remove_entry(key));
        let expected: BTreeMap<_, _> = old.map(|(key, value)| (key, Outline::of(&value))).collect();
        tree.replace((&changes, &Tails::new()), |key, old| {
            assert!(replaced.insert(key.to_vec(), old).is_none())
        })
        .unwrap();
        model.extend(changes.into_iter().filter_map(|(key, value)| Some((key, value?.to_vec()))));
        assert_eq!((replaced, tree.root()), (expected, naive_root_of(&model)));
        tree.save().unwrap();
    }
}

#[test]
fn a_flipped_bit_gives_the_right_answer_or_invalid_data() {
    fn same<T: PartialEq + std::fmt::Debug>(trees: [&Tree; 2], read: impl Fn(&Tree) -> io::Result<T>) {
        match read(trees[0]) {
            Ok(found) => assert_eq!(found, read(trees[1]).unwrap()),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::InvalidData),
        }
    }
    let (log, saved, model) = filled(14, 50);
    let (good, block) = (Tree::from_leaves(model.clone()), set(12..16, Some(1)));
    let length = log.disk().bytes.len();
    for at in 0..length {
        log.disk().bytes[at] ^= 1 << (at % 8);
        let flipped = log.reopen(&saved, TINY);
        assert_eq!(flipped.verify().unwrap_err().kind(), io::ErrorKind::InvalidData, "byte {at}");
        let trees = [&flipped, &good];
        for key in model.keys() {
            same(trees, |tree| tree.get(key));
        }
        same(trees, |tree| tree.prove(&key(99)));
        same(trees, |tree| tree.leaves(&[], &[]).collect::<io::Result<Vec<_>>>());
        same(trees, |tree| tree.parts(3));
        same(trees, |tree| tree.slice(1, &Digest::ZERO, 300));
        same(trees, |tree| Ok(tree.changed(&block)?.root()));
        log.disk().bytes[at] ^= 1 << (at % 8);
    }
}

#[test]
fn a_builder_with_many_runs_equals_from_leaves() {
    for (keys, by_hash) in [(0, true), (1, true), (500, false), (1_500, true)] {
        let (log, beside, model) = filled(keys, 20);
        let mut leaves = Vec::from_iter(model.clone());
        if by_hash {
            leaves.sort_by_cached_key(|(key, _)| key_hash(key));
        }
        let mut builder = TreeBuilder::beside(&beside);
        for batch in leaves.chunks(40) {
            builder.add(batch.to_vec()).unwrap();
        }
        let built = builder.finish().unwrap();
        assert_eq!(built.root(), Tree::from_leaves(leaves).root());
        check(&log.reopen(&built, TINY), &model);
    }
}

#[test]
fn a_builder_refuses_a_key_that_occurs_twice() {
    let leaf = |number| (key(number), vec![1]);
    for second in [[500, 500], [500, 7]] {
        let mut builder = TreeBuilder::beside(&MemoryLog::default().tree(TINY));
        builder.add((0..200).map(leaf).collect()).unwrap();
        assert_eq!(builder.add(second.map(leaf).into()).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}

/// Counts the most bytes that a tree appends without asking for a new reader. The tree asks for one
/// whenever it checks its memory.
#[derive(Default)]
struct Steps {
    log: MemoryLog,
    current_and_most: std::sync::Mutex<(usize, usize)>,
}

impl PageLog for Steps {
    fn append(&self, page: &[u8]) -> io::Result<u64> {
        let (current, most) = &mut *self.current_and_most.lock().unwrap();
        *current += page.len();
        *most = (*most).max(*current);
        self.log.append(page)
    }

    fn reader(&self, oldest: u64) -> io::Result<Arc<dyn PageReader>> {
        self.current_and_most.lock().unwrap().0 = 0;
        self.log.reader(oldest)
    }
}

#[test]
fn new_ends_for_many_large_values_pass_through_memory_in_small_steps() {
    let (steps, numbers) = (Arc::new(Steps::default()), (1..300).step_by(3));
    let (mut tree, mut model) = (Tree::empty_in(steps.clone(), TINY), Model::new());
    apply(&mut tree, &mut model, set(numbers.clone(), Some(100_000)));
    let tail = Tail { kept: 99_990, bytes: [9; 8] };
    let tails = numbers.map(|number| (key(number), tail)).collect();
    tree.replace((&Changes::new(), &tails), |_, _| {}).unwrap();
    model.values_mut().for_each(|value| *value = tail.joined_to(value));
    assert_eq!(tree.root(), naive_root_of(&model));
    let most = steps.current_and_most.lock().unwrap().1;
    assert!(most < BYTES_PER_STEP + 200_000, "{most} bytes in one step");
}

#[test]
fn a_large_value_without_an_outline_is_read_once() {
    // With rows of this size, no value counts as large, so the pages describe none.
    let (log, sizes) = (MemoryLog::default(), TreeSizes { row_bytes: 1 << 20, row_leaves: 1, ..TINY });
    let (mut tree, mut model) = (log.tree(sizes), Model::new());
    apply(&mut tree, &mut model, set((1..30).step_by(3), Some(50_000)));
    let mut tree = log.reopen(&tree.saved().unwrap(), TINY);
    log.disk().bytes_read = 0;
    for number in (0..600).chain(0..30) {
        let outline = tree.glimpse(&key(number)).unwrap().map(|found| found.outline);
        assert_eq!(outline, model.get(&key(number)).map(|value| Outline::of(value)));
    }
    apply(&mut tree, &mut model, set(20..200, Some(1)));
    assert!((500_000..550_000).contains(&log.disk().bytes_read));
    check(&tree, &model);
}

/// Sweeps the keys `numbers`.
fn swept(tree: &Tree, numbers: &[u16], condition: &Condition<'_>) -> Option<Tree> {
    tree.swept(|| numbers.iter().map(|number| Ok((key(*number).into(), condition))), |_| {}).unwrap()
}

#[test]
fn a_sweep_removes_the_candidates_that_meet_their_condition() {
    let by_outline = Condition::Outline(&|outline| outline.length % 2 == 0);
    let by_value = Condition::Value(&|value| value.len() % 2 == 0);
    // Some candidates are absent, and some come twice.
    let numbers: Vec<u16> = (100..1_600).chain((0..300).rev()).filter(|number| number % 7 > 0).collect();
    for condition in [by_outline, by_value] {
        let (_, mut tree, mut model) = filled(1_500, 4);
        for (step, length) in [(4, 5), (9, 300), (10, 301)] {
            apply(&mut tree, &mut model, set((0..1_500).step_by(step), Some(length)));
        }
        let after = swept(&tree, &numbers, &condition).unwrap();
        check(&tree, &model);
        for number in &numbers {
            if model.get(&key(*number)).is_some_and(|value| value.len() % 2 == 0) {
                model.remove(&key(*number));
            }
        }
        check(&after.saved().unwrap(), &model);
        assert!(swept(&after, &numbers, &condition).is_none());
        let all = Vec::from_iter(0..1_500);
        check(&swept(&after, &all, &Condition::Always).unwrap(), &Model::new());
    }
}

#[test]
fn a_sweep_that_removes_nothing_writes_nothing() {
    let (log, tree, _) = filled(1_500, 4);
    let written = log.disk().bytes.len();
    assert!(swept(&tree, &Vec::from_iter(0..1_500), &Condition::Value(&|_| false)).is_none());
    assert_eq!(log.disk().bytes.len(), written);
}

#[test]
fn branches_do_not_repeat_long_keys() {
    let long = |number| ([key(number), vec![0; 1_000]].concat(), Some(Arc::default()));
    let (mut tree, mut model) = (MemoryLog::default().tree(TINY), Model::new());
    apply(&mut tree, &mut model, (0..300).map(long).collect());
    let tree = tree.saved().unwrap();
    assert!(tree.keys.page_bytes < tree.bytes() * 5 / 4, "{}", tree.keys.page_bytes);
    check(&tree, &model);
}
