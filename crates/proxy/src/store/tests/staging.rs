use super::{eventually, put, value};
use crate::testing::Memory;
use crate::{Compacted, Error, Store};
use quorate_types::coord::{Code, Compare, Op, Put, Relation, Request, Target, Txn};
use quorate_types::roles::KeyRange;
use std::time::Duration;
use tokio::time::{sleep, timeout};

fn noise(length: usize) -> Vec<u8> {
    std::iter::repeat_with(|| fastrand::u8(..)).take(length).collect()
}

async fn upgraded() -> (Memory, Store) {
    let memory = Memory::new();
    memory.upgrade();
    let store = memory.store().await;
    (memory, store)
}

async fn until_no_lease(store: &Store) {
    eventually(|| store.mirror().latest().leases().count() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn the_longest_value_makes_one_revision_once_operators_have_upgraded() {
    let memory = Memory::new();
    let (store, large) = (memory.store().await, noise(1_536 << 10));
    assert_eq!(store.write(put("a", large.clone())).await.err(), Some(Error::NeedsUpgrade));
    assert_eq!(store.advance(9).await, Err(Error::NeedsUpgrade));
    assert_eq!(memory.signed(), 0);
    memory.upgrade();
    assert_eq!(store.write(put("a", noise(large.len() + 1))).await.err(), Some(Error::TooLarge));
    assert_eq!(memory.signed(), 0);

    let written = store.write(put("a", large.clone())).await.unwrap();
    assert_eq!((written.after.revision(), written.steps.len()), (2, 1));
    until_no_lease(&store).await;
    // Another proxy downloads the parts, and joins them.
    (0..10).for_each(|_| _ = memory.execute(&Request::Skip));
    for store in [store, memory.other().store().await] {
        let state = store.current().await.unwrap();
        assert!(value(&state, "a").as_ref() == Some(&large));
        assert_eq!(state.head().bytes, (2 + 32 + large.len() + 256) as u64);
    }
}

#[tokio::test(start_paused = true)]
async fn a_txn_stages_many_values_in_both_branches() {
    let (_memory, store) = upgraded().await;
    let values = Vec::from_iter((0..100).map(|n| noise(7_000 + n)));
    let puts = |prefix: &str| {
        let put = |(n, value): (usize, &Vec<u8>)| {
            Op::Put(Put { key: format!("{prefix}{n}").into(), value: Some(value.clone()), lease: Some(0) })
        };
        values.iter().enumerate().map(put).collect()
    };
    let compare =
        vec![Compare { range: KeyRange::key(b"x"), relation: Relation::Equal, target: Target::Version(1) }];
    let written =
        store.write(Request::Txn(Txn { compare, success: puts("yes"), failure: puts("no") })).await.unwrap();
    assert_eq!((written.branches, written.after.range(&KeyRange::ALL).count()), (vec![false], 100));
    assert!((0..100).all(|n| value(&written.after, &format!("no{n}")).as_ref() == Some(&values[n])));
}

#[tokio::test(start_paused = true)]
async fn every_length_around_that_of_a_bundle_is_written() {
    let (_memory, store) = upgraded().await;
    let room = store.max_request_bytes();
    // The short value stays in the txn, which must then fit exactly.
    for short in room - 250..room - 210 {
        let ops = [("a", room), ("b", short)].map(|(key, length)| {
            Op::Put(Put { key: key.into(), value: Some(vec![1; length]), lease: Some(0) })
        });
        store.write(Request::Txn(Txn { success: ops.into(), ..Txn::default() })).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_cut_off_between_pieces_leaves_nothing() {
    for is_killed in [false, true] {
        let (memory, store) = upgraded().await;
        let other = memory.other().store().await;
        let before = store.write(put("a", "old")).await.unwrap().after.head().bytes;
        let mut write = Box::pin(store.write(put("a", noise(1_536 << 10))));
        while store.mirror().latest().head().bytes < before + 60_000 {
            assert!(futures_util::FutureExt::now_or_never(&mut write).is_none());
            tokio::task::yield_now().await;
        }
        // A proxy that can send nothing more is as good as dead.
        memory.switch(|now| now.no_quorum = is_killed);
        drop(write);
        assert!(other.current().await.unwrap().head().bytes > before + 60_000 || !is_killed);
        sleep(Duration::from_secs(if is_killed { 14 } else { 0 })).await;
        timeout(Duration::from_secs(5), until_no_lease(&other)).await.unwrap();
        let state = other.current().await.unwrap();
        assert_eq!((value(&state, "a"), state.head().bytes), (Some(b"old".to_vec()), before));
    }
}

#[tokio::test(start_paused = true)]
async fn an_advance_compacts_older_watches_and_needs_an_empty_store() {
    let (_memory, store) = upgraded().await;
    store.write(put("a", noise(300_000))).await.unwrap();
    assert_eq!(store.advance(1_000).await, Err(Error::Refused(Code::NotEmpty)));
    store.write(Op::Delete(KeyRange::ALL).into()).await.unwrap();
    until_no_lease(&store).await;
    assert_eq!(store.advance(3).await, Err(Error::Refused(Code::BadAdvance)));
    store.advance(1_000).await.unwrap();
    assert_eq!(store.write(put("b", "1")).await.unwrap().after.item(b"b").unwrap().created, 1_001);
    assert_eq!(store.mirror().watch(KeyRange::ALL, 4).poll(usize::MAX), Err(Compacted(1_000)));
    assert_eq!(store.mirror().at(999).err(), Some(Code::Compacted));
    let events = store.mirror().watch(KeyRange::ALL, 1_001).poll(usize::MAX).unwrap();
    assert_eq!(Vec::from_iter(events.iter().map(|event| event.revision)), [1_001]);
}

#[tokio::test(start_paused = true)]
async fn only_so_many_bytes_wait_for_their_turn() {
    let (memory, store) = upgraded().await;
    memory.switch(|now| now.hold_bundles = true);
    let mut waiting = Vec::new();
    let refusal = loop {
        let mut write = Box::pin(store.write(put("a", vec![1; 1 << 20])));
        match futures_util::FutureExt::now_or_never(&mut write) {
            Some(result) => break result.err(),
            None => waiting.push(write),
        }
        assert!(waiting.len() < 32);
    };
    assert_eq!((refusal, waiting.len()), (Some(Error::Busy), 31));
    drop(waiting);
    memory.switch(|now| now.hold_bundles = false);
    store.write(put("a", vec![1; 1 << 20])).await.unwrap();
}
