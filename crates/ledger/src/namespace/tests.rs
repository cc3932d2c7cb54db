use super::*;
use crate::versions::first_rules;
use proptest::prelude::*;
use std::collections::BTreeMap;

type Layer = Vec<(Vec<u8>, Option<Vec<u8>>)>;

fn layer() -> impl Strategy<Value = Layer> {
    let key = prop::collection::vec(0u8..3, 0..3);
    prop::collection::vec((key, prop::option::of(prop::collection::vec(any::<u8>(), 0..2))), 0..12)
}

fn in_namespace(layer: &Layer) -> Changes {
    let place = |key: &Vec<u8>| [&[3][..], b"app", key].concat();
    layer.iter().map(|(key, value)| (place(key), value.clone().map(Arc::from))).collect()
}

proptest! {
    #[test]
    fn reads_see_the_transaction_over_the_block_over_the_state(
        state in layer(),
        block in layer(),
        own in layer(),
        from in prop::collection::vec(0u8..4, 0..3),
    ) {
        // Add keys of other namespaces that sort before and after the application's own keys. The
        // application must not see them.
        let neighbours: Changes = [vec![3, b'a', b'p'], vec![3, b'a', b'p', b'q'], vec![4]]
            .map(|key| (key, Some(Arc::from([1]))))
            .into();
        let leaves = Leaves::new();
        let tree = Tree::default().changed(&neighbours).unwrap().changed(&in_namespace(&state)).unwrap();
        let mut block_state = BlockState::new(&leaves, &tree);
        in_namespace(&block).into_iter().for_each(|(key, value)| block_state.changes.set(key.into(), value));
        let mut namespace = Namespace::new(&block_state, "app", first_rules());
        let mut model = BTreeMap::new();
        for (key, value) in &own {
            match value {
                Some(value) => namespace.put(key, value.clone()),
                None => namespace.delete(key),
            }
        }
        for (key, value) in state.iter().chain(&block).chain(&own) {
            match value {
                Some(value) => model.insert(key.clone(), value.clone()),
                None => model.remove(key),
            };
        }
        for (key, _) in state.iter().chain(&block).chain(&own) {
            prop_assert_eq!(namespace.get(key).map(|value| value.to_vec()), model.get(key).cloned());
        }
        let next = namespace.next(&from).map(|(key, value)| (key, value.to_vec()));
        let expected = model.range(from..).next().map(|(key, value)| (key.clone(), value.clone()));
        prop_assert_eq!(next, expected);
    }
}

#[test]
fn writes_reach_the_block_only_when_they_are_merged() {
    let leaves = Leaves::new();
    let tree = Tree::default();
    let mut block = BlockState::new(&leaves, &tree);
    let mut namespace = Namespace::new(&block, "app", first_rules());
    namespace.put(b"k", vec![1]);
    let changes = namespace.into_changes();
    assert_eq!(Namespace::new(&block, "app", first_rules()).get(b"k"), None);
    block.merge(changes);
    assert_eq!(Namespace::new(&block, "app", first_rules()).get(b"k").as_deref(), Some(&[1][..]));
    assert_eq!(Namespace::new(&block, "other", first_rules()).get(b"k"), None);
}

proptest! {
    #[test]
    fn searches_stay_right_between_writes_commits_and_failures(
        state in layer(),
        transactions in prop::collection::vec((layer(), any::<bool>()), 1..8),
    ) {
        let (leaves, tree) = (Leaves::new(), Tree::default().changed(&in_namespace(&state)).unwrap());
        let mut block = BlockState::new(&leaves, &tree);
        let mut committed: BTreeMap<_, _> = state.into_iter().collect();
        for (writes, commits) in transactions {
            let (mut namespace, mut model) = (Namespace::new(&block, "app", first_rules()), committed.clone());
            for (key, value) in writes {
                match &value {
                    Some(value) => namespace.put(&key, value.clone()),
                    None => namespace.delete(&key),
                }
                model.insert(key.clone(), value);
                for from in [&key[..], &key[..key.len() / 2]] {
                    let expected = model.range(from.to_vec()..).find(|(_, value)| value.is_some());
                    prop_assert_eq!(namespace.next(from).map(|(key, _)| key), expected.map(|(key, _)| key.clone()));
                }
            }
            if commits {
                let changes = namespace.into_changes();
                block.merge(changes);
                committed = model;
            }
        }
    }
}

#[test]
fn searches_step_over_each_removed_key_once() {
    const KEYS: u16 = 500;
    let key = |number: u16| Key::from([&[1][..], &number.to_be_bytes()].concat());
    let stored: BTreeSet<_> = (0..=KEYS).map(key).collect();
    let scattered = (0..KEYS).map(|number| number * 7 % KEYS);
    for order in [Vec::from_iter(0..KEYS), (0..KEYS).rev().collect(), scattered.collect()] {
        let (mut layer, steps) = (super::Layer::default(), std::cell::Cell::new(0));
        let below = |from: &Key| {
            steps.set(steps.get() + 1);
            stored.range(from..).next().map(|key| (key.clone(), None))
        };
        for number in order {
            layer.set(key(number), None);
            layer.first(&key(number), below);
            layer.first(&vec![1].into(), below);
        }
        assert_eq!(layer.first(&vec![1].into(), below), Some((key(KEYS), None)));
        // Each search asks once. A key costs one more step where two ranges join.
        let searches = 2 * KEYS + 1;
        assert!(steps.get() <= searches + 2 * KEYS, "{} steps", steps.get());
    }
}

proptest! {
    #[test]
    fn keys_sort_like_their_bytes(
        shared in prop::collection::vec(0u8..2, 0..20),
        ends in [prop::collection::vec(0u8..2, 0..4), prop::collection::vec(0u8..2, 0..4)],
    ) {
        let [one, other] = ends.map(|end| [&shared[..], &end].concat());
        prop_assert_eq!(Key::from(one.clone()).cmp(&other.clone().into()), one.cmp(&other));
        prop_assert_eq!(Key::from(one.clone()).successor(), Key::from([one, vec![0]].concat()));
    }
}

#[test]
fn a_new_end_shows_until_the_value_is_replaced() {
    let (leaves, tail) = (Leaves::new(), |byte| Tail { kept: 16, bytes: [byte; 8] });
    let tree = Tree::default().changed(&in_namespace(&vec![(vec![1], Some(vec![1; 16]))])).unwrap();
    let mut block = BlockState::new(&leaves, &tree);
    let shows = |namespace: &Namespace<'_>, parts: &[&[u8]]| {
        let value = Arc::<[u8]>::from(parts.concat());
        assert_eq!(namespace.glimpse(&[1]).unwrap().outline, Outline::of(&value));
        assert_eq!((namespace.get(&[1]), namespace.next(&[])), (Some(value.clone()), Some((vec![1], value))));
    };
    let mut first = Namespace::new(&block, "app", first_rules());
    first.set_tail(&[1], tail(2));
    let changes = first.into_changes();
    block.merge(changes);
    let mut second = Namespace::new(&block, "app", first_rules());
    shows(&second, &[&[1; 16], &[2; 8]]);
    second.put(&[1], vec![3; 16]);
    shows(&second, &[&[3; 16]]);
    second.set_tail(&[1], tail(4));
    shows(&second, &[&[3; 16], &[4; 8]]);
}
