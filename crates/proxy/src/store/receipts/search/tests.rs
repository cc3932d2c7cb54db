use super::*;
use crate::testing::Memory;
use crate::{Error, Options};
use quorate_types::coord::{Op, Put, Request};
use std::time::Duration;
use tokio::time::timeout;

fn put() -> Request {
    Op::Put(Put { key: b"a".to_vec(), value: Some(Vec::new()), lease: Some(0) }).into()
}

/// A store whose history has only the newest revision.
async fn forgetful(memory: &Memory) -> Store {
    Store::start_on(memory.clone(), Options { history_bytes: 0, ..Options::default() }).await.unwrap()
}

/// Makes a block for each letter: `w` writes once, `m` many times, `n` changes nothing, and `-` has no
/// committed bundle. Returns the height and the bundle of each revision.
async fn write(memory: &Memory, store: &Store, blocks: &str) -> Vec<(Revision, u64, TransactionId)> {
    let mut made = Vec::new();
    for letter in blocks.chars() {
        memory.switch(|now| now.failure = (letter == '-').then_some(Error::OverBudget));
        let requests = match letter {
            'm' => vec![put(); 3],
            'n' => vec![Request::Renew(1)],
            _ => vec![put()],
        };
        let answers = futures_util::future::join_all(requests.into_iter().map(|one| store.write(one))).await;
        let height = memory.current().await.unwrap().height;
        made.extend(
            answers.into_iter().flatten().map(|one| (one.after.revision(), height, one.transaction.unwrap())),
        );
    }
    made
}

#[tokio::test]
async fn every_revision_is_found_unless_its_block_is_pruned() {
    let memory = Memory::new();
    let store = forgetful(&memory).await;
    let made = write(&memory, &store, "--wnw-------mnnw-w--------------wwmn--w-----").await;
    let (newest, height) = (store.mirror().latest().revision(), memory.current().await.unwrap().height);
    assert_eq!((made.len(), store.mirror().transaction(newest - 1)), (13, None));
    for pruned in 0..=height {
        memory.switch(|now| now.pruned = pruned);
        for &(revision, block, id) in &made {
            let expected = if block > pruned { Ok(id) } else { Err(Missing::Gone) };
            let found = Search::new(revision, height).run(&memory).await;
            assert_eq!(found, expected, "revision {revision}, pruned up to {pruned}");
        }
    }
    let future = Searches::default().transaction(&store, &memory, newest + 1).await;
    assert_eq!(future, Err(Missing::Future(newest)));
}

#[tokio::test]
async fn a_bundle_that_begins_with_its_write_is_found() {
    let memory = Memory::new();
    let heights = [(); 3].map(|()| memory.execute(&put()));
    for (revision, height) in (2..).zip(heights) {
        let Ok(block) = memory.follow(height).next_block().await else { panic!("no block {height}") };
        assert_eq!(Search::new(revision, 3).run(&memory).await, Ok(block.bundles[0].id));
    }
}

#[tokio::test]
async fn an_interrupted_search_goes_on_where_it_was() {
    let memory = Memory::new();
    let store = forgetful(&memory).await;
    let (revision, _, id) = write(&memory, &store, "wwwwwwww").await[0];
    let (searches, mut search) = (Searches::default(), Search::new(revision, 8));
    search.probe(&memory).await.unwrap();
    search.next = search.low.midpoint(search.high);
    searches.0.lock().await.push_back(search);

    memory.switch(|now| now.hold_blocks = true);
    let held = timeout(Duration::from_millis(50), searches.transaction(&store, &memory, revision));
    assert!(held.await.is_err());
    assert_eq!(Vec::from_iter(searches.0.lock().await.iter().map(|search| search.high)), [5]);
    memory.switch(|now| now.hold_blocks = false);
    assert_eq!(searches.transaction(&store, &memory, revision).await, Ok(id));
}
