use super::*;
use crate::testing::{Ledger, append, key, put};
use quorate_types::operation::StoredValue;

#[test]
fn lists_are_sorted_and_continue_after_a_key() {
    let mut ledger = Ledger::new();
    let keys = ["b", "a/2", "a/1", "a", "a/3"];
    ledger.run((1, 0, 0), keys.iter().map(|key| put(key, key)).collect());
    ledger.run((1, 0, 1), vec![append("t2", "x"), append("t1", "x"), append("u", "x")]);
    let state = ledger.snapshot();
    let names = |list: Vec<(Vec<u8>, StoredValue)>| {
        list.into_iter().map(|(key, _)| String::from_utf8(key).unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(names(state.kv_page(b"", None, 100, true).unwrap().entries), ["a", "a/1", "a/2", "a/3", "b"]);
    assert_eq!(names(state.kv_page(b"a/", None, 2, true).unwrap().entries), ["a/1", "a/2"]);
    assert_eq!(names(state.kv_page(b"a/", Some(b"a/2"), 2, true).unwrap().entries), ["a/3"]);
    assert_eq!(names(state.kv_page(b"c", None, 2, true).unwrap().entries), Vec::<String>::new());
    let topics: Vec<_> = state.topics(b"t", None, 10).unwrap().into_iter().map(|(topic, _)| topic).collect();
    assert_eq!(topics, [b"t1", b"t2"]);
    let clients = ledger.machine.state().clients(Some(&key(7)), 10);
    assert_eq!(clients, [(key(8), "c8".to_owned()), (key(9), "c9".to_owned())]);
}

#[test]
fn a_page_is_full_when_its_entries_are_large() {
    let mut ledger = Ledger::new();
    let value = "v".repeat(250_000);
    let many = limits::MAX_PAGE_BYTES / value.len() + 4;
    for number in 0..many {
        ledger.run((1, 0, number as u64), vec![put(&format!("{number:03}"), &value)]);
    }
    let state = ledger.snapshot();
    let page = state.kv_page(b"", None, many, true).unwrap();
    assert!(page.entries.len() < many && page.more, "{}", page.entries.len());
    let rest = state.kv_page(b"", Some(&page.entries.last().unwrap().0), many, true).unwrap();
    assert_eq!((page.entries.len() + rest.entries.len(), rest.more), (many, false));
    assert_eq!(state.kv_page(b"", None, many, false).unwrap().entries.len(), many);
}

#[test]
fn x5_every_leaf_of_the_state_is_provable() {
    let mut ledger = Ledger::new();
    ledger.run((1, 0, 0), vec![put("k", "v"), append("t", "e")]);
    let state = ledger.snapshot();
    let root = ledger.machine.state().root();
    let session = SessionId::new(0);
    let present = [
        StateKey::Kv(b"k"),
        StateKey::Topic(b"t"),
        StateKey::Session(key(1), session),
        StateKey::SessionCount(key(1)),
        StateKey::Client(key(1)),
        StateKey::Operator(key(10)),
    ];
    for place in &present {
        let leaf = state.get(place).unwrap();
        assert!(leaf.is_some(), "{place:?}");
        assert!(state.tree.prove(&place.to_bytes()).unwrap().verify(
            &root,
            &place.to_bytes(),
            leaf.as_deref()
        ));
    }
    for place in [StateKey::Kv(b"none"), StateKey::Session(key(2), session)] {
        assert!(state.tree.prove(&place.to_bytes()).unwrap().verify(&root, &place.to_bytes(), None));
    }
}
