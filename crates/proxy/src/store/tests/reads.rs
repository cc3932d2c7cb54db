//! The start, the stream of blocks, and the barrier.

use super::{MOMENT, eventually, metric, put, value};
use crate::testing::Memory;
use crate::{Error, Options, Snapshot, Store};
use quorate_types::roles::KeyRange;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn the_barrier_waits_for_a_lagging_mirror() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.hold_blocks = true);
    memory.execute(&put("a", "1"));
    let mut read = pin!(store.current());
    assert!(timeout(MOMENT, &mut read).await.is_err());
    memory.switch(|now| now.hold_blocks = false);
    assert_eq!(value(&read.await.unwrap(), "a").unwrap(), b"1");
}

#[tokio::test(start_paused = true)]
async fn the_barrier_needs_no_blocks_that_leave_the_head_alone() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.hold_blocks = true);
    memory.execute(&quorate_types::coord::Request::Renew(404));
    assert_eq!(store.current().await.unwrap().revision(), 1);
    assert_eq!(metric(&store, "blocks_behind"), 1);
}

#[tokio::test(start_paused = true)]
async fn readers_share_the_next_round_but_never_a_running_one() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| (now.hold_answers, now.hold_blocks) = (true, true));
    let reads = memory.reads();
    let mut early = pin!(store.current());
    assert!(timeout(MOMENT, &mut early).await.is_err());
    eventually(|| memory.reads() > reads).await;

    memory.execute(&put("a", "1"));
    let mut late = pin!(futures_util::future::select_all((0..100).map(|_| Box::pin(store.current()))));
    assert!(timeout(MOMENT, &mut late).await.is_err());
    memory.switch(|now| now.hold_answers = false);
    assert!(timeout(MOMENT, &mut late).await.is_err());
    memory.switch(|now| now.hold_blocks = false);
    assert_eq!(value(&late.await.0.unwrap(), "a").unwrap(), b"1");
    assert!(memory.reads() < reads + 20);
}

#[tokio::test(start_paused = true)]
async fn a_slow_gateway_is_left() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.slow_gateway = true);
    store.write(put("a", "1")).await.unwrap();
    assert_eq!(metric(&store, "gateway_changes_total"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_young_ledger_is_replayed_from_its_first_block() {
    let memory = Memory::new();
    memory.execute(&put("a", "1"));
    let store = memory.store().await;
    assert_eq!(value(&store.mirror().latest(), "a").unwrap(), b"1");
    assert_eq!((store.mirror().latest().revision(), metric(&store, "downloads_total")), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn after_a_download_a_watch_can_start_at_the_newest_revision() {
    let memory = Memory::new();
    (0..20).for_each(|n| _ = memory.execute(&put("a", [n])));
    let store = memory.store().await;
    let latest = store.mirror().latest();
    assert_eq!((value(&latest, "a"), latest.revision()), (Some(vec![19]), 22));
    assert_eq!(metric(&store, "downloads_total"), 1);
    assert!(store.mirror().watch(KeyRange::ALL, 22).poll(1_000).is_ok());
}

/// A ledger of 200 blocks, and its states after the blocks 2 and 150.
async fn with_old_states() -> (Memory, Vec<(u64, Snapshot)>) {
    let memory = Memory::new();
    let store = memory.other().store().await;
    (0..200).for_each(|n| _ = memory.execute(&put("a", [n])));
    store.current().await.unwrap();
    let state = |height: u64| (height, store.mirror().at(height.cast_signed() + 1).unwrap());
    (memory, vec![state(2), state(150)])
}

#[tokio::test(start_paused = true)]
async fn a_start_takes_an_old_state_but_not_one_far_older_than_it_must() {
    let (memory, states) = with_old_states().await;
    for (offered, oldest) in [(&states[..], 152), (&states[..1], 4)] {
        memory.switch(|now| now.offered = offered.to_vec());
        let store = memory.store().await;
        assert_eq!((store.mirror().oldest(), store.mirror().latest().revision()), (oldest, 201));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_waits_for_a_state_whose_later_blocks_are_kept() {
    let (memory, states) = with_old_states().await;
    memory.switch(|now| (now.offered, now.pruned) = (states[..1].to_vec(), 100));
    assert!(Store::start_on(memory.clone(), Options::default()).await.is_err());
    let mut start = pin!(memory.store());
    assert!(timeout(Duration::from_secs(30), &mut start).await.is_err());
    memory.switch(|now| now.offered = states);
    assert_eq!(start.await.mirror().latest().revision(), 201);
}

#[tokio::test(start_paused = true)]
async fn pruned_blocks_lead_to_a_download_and_end_watches() {
    let memory = Memory::new();
    let store = memory.store().await;
    let mut watch = store.mirror().watch(KeyRange::ALL, 2);
    memory.switch(|now| now.pruned = 2);
    memory.execute(&put("a", "1"));
    memory.execute(&put("a", "2"));
    assert_eq!(value(&store.current().await.unwrap(), "a").unwrap(), b"2");
    assert!(watch.poll(1_000).is_err());
    eventually(|| store.mirror().latest().revision() == 4).await;
    store.write(put("b", "1")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_unknown_payload_stops_the_store() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.commit_unknown_payload();
    let why = store.stopped().await;
    assert!(why.starts_with("in block 1: "), "{why}");
    assert_eq!(store.health(), Err(why));
    assert!(!*store.quorum().borrow());
    assert_eq!(store.current().await.err(), Some(Error::Stopped));
    assert_eq!(store.write(put("a", "1")).await.err(), Some(Error::Stopped));
}

#[tokio::test(start_paused = true)]
async fn the_tasks_end_with_the_last_clone() {
    let store = crate::testing::store().await;
    let shared = std::sync::Arc::downgrade(&store.shared);
    drop(store);
    eventually(|| shared.strong_count() == 0).await;
}
