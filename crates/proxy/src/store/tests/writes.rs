//! Bundles, their padding, and the queue before them.

use super::leases::grant;
use super::{MOMENT, eventually, fill_flights, metric, put, value};
use crate::Error;
use crate::testing::{self, MAX_PAYLOAD, Memory};
use futures_util::future::join_all;
use quorate_types::coord::{Code, Op, Request};
use quorate_types::roles::KeyRange;
use std::pin::pin;
use tokio::time::timeout;

fn delete_all() -> Request {
    Op::Delete(KeyRange::ALL).into()
}

#[tokio::test(start_paused = true)]
async fn a_write_is_answered_only_once_the_mirror_has_it() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.hold_blocks = true);
    let mut write = pin!(store.write(put("a", "1")));
    assert!(timeout(MOMENT, &mut write).await.is_err());
    memory.switch(|now| now.hold_blocks = false);
    assert_eq!(write.await.unwrap().after.revision(), 2);
    assert_eq!(value(&store.mirror().latest(), "a").unwrap(), b"1");
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_share_bundles_and_get_their_own_outcomes() {
    let store = testing::store().await;
    let keys: Vec<String> = (0..2_500).map(|n| format!("key{n}")).collect();
    let writes = join_all(keys.iter().map(|key| store.write(put(key, "1"))));
    let (writes, refused) = tokio::join!(writes, store.write(Request::Compact(1 << 40)));
    assert_eq!(refused.err(), Some(Error::Refused(Code::FutureRevision)));
    for (key, written) in keys.iter().zip(writes) {
        assert_eq!(written.unwrap().steps[0].events[0].key, key.as_bytes());
    }
    assert_eq!(store.mirror().latest().revision(), 2_501);
    assert!(metric(&store, "bundles_total") < 100);
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_request_fails_no_other_in_its_bundle() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.forbidden = Some(put("theirs", "1")));
    let keys = ["a", "theirs", "b", "theirs", "c"];
    for (key, written) in keys.iter().zip(join_all(keys.map(|key| store.write(put(key, "1")))).await) {
        match written {
            Ok(written) => assert_eq!(written.steps[0].events[0].key, key.as_bytes()),
            Err(error) => assert_eq!((*key, error), ("theirs", Error::Refused(Code::Denied))),
        }
    }
    assert_eq!(store.write(put("theirs", "1")).await.err(), Some(Error::Refused(Code::Denied)));
    assert_eq!(store.mirror().latest().revision(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_heavy_request_is_padded_by_its_weight() {
    let store = testing::store().await;
    join_all((0..50).map(|n| store.write(put(&n.to_string(), [0; 3_000])))).await;
    assert_eq!(store.write(delete_all()).await.unwrap().steps[0].events.len(), 50);
    assert_eq!(metric(&store, "short_requests_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_short_request_is_sent_again_with_more_padding() {
    let memory = Memory::new();
    let store = memory.store().await;
    // The store weighs the deletion before it has seen the keys.
    (0..50).for_each(|n| _ = memory.execute(&put(&n.to_string(), "1")));
    assert_eq!(store.write(delete_all()).await.unwrap().steps[0].events.len(), 50);
    assert_eq!(metric(&store, "short_requests_total"), 1);
}

#[tokio::test(start_paused = true)]
async fn what_fits_no_bundle_is_never_signed() {
    let mut memory = Memory::new();
    memory.facts.max_payload = 512;
    (0..50).for_each(|n| _ = memory.execute(&put(&n.to_string(), "1")));
    let store = memory.store().await;
    let room = store.max_request_bytes() - put("a", "").to_bytes().len();
    store.write(put("a", vec![0; room])).await.unwrap();
    let signed = memory.signed();
    assert_eq!(store.write(put("a", vec![0; room + 1])).await.err(), Some(Error::NeedsUpgrade));
    assert_eq!(store.write(delete_all()).await.err(), Some(Error::TooLarge));
    assert_eq!(store.write(put("", "1")).await.err(), Some(Error::Refused(Code::BadKey)));
    assert_eq!(memory.signed(), signed);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_cancelled_before_it_is_signed_is_dropped() {
    let memory = Memory::new();
    let store = memory.store().await;
    fill_flights(&memory, &store).await;
    let mut kept = pin!(store.write(put("kept", "1")));
    assert!(timeout(MOMENT, &mut kept).await.is_err());
    assert!(timeout(MOMENT, store.write(put("cancelled", "1"))).await.is_err());
    memory.switch(|now| now.hold_bundles = false);
    kept.await.unwrap();
    assert_eq!(value(&store.current().await.unwrap(), "cancelled"), None);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_refuses_writes_but_not_renewals() {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    fill_flights(&memory, &store).await;
    let large = put("a", vec![0; MAX_PAYLOAD - 100]);
    let mut waiting = Vec::new();
    let refusal = loop {
        let mut write = Box::pin(store.write(large.clone()));
        match futures_util::FutureExt::now_or_never(&mut write) {
            Some(result) => break result.err(),
            None => waiting.push(write),
        }
        assert!(waiting.len() < 300);
    };
    assert_eq!(refusal, Some(Error::Busy));
    assert!(timeout(MOMENT, store.renew(1)).await.is_err());
    drop(waiting);
    memory.switch(|now| now.hold_bundles = false);
    store.write(large).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failed_bundle_fails_its_requests() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.failure = Some(Error::OverBudget));
    assert_eq!(store.write(put("a", "1")).await.err(), Some(Error::OverBudget));
}

#[tokio::test(start_paused = true)]
async fn a_store_without_a_key_only_reads() {
    let mut memory = Memory::new();
    memory.facts.has_key = false;
    (0..20).for_each(|n| _ = memory.execute(&put("a", [n])));
    let store = memory.store().await;
    assert_eq!(store.write(put("a", "1")).await.err(), Some(Error::ReadOnly));
    assert_eq!(store.current().await.unwrap().revision(), 21);
}

#[tokio::test(start_paused = true)]
async fn in_an_outage_requests_time_out_and_each_write_happens_at_most_once() {
    let memory = Memory::new();
    let store = memory.store().await;
    assert_eq!(store.health(), Ok(()));
    memory.switch(|now| now.no_quorum = true);
    let (write, read) = tokio::join!(store.write(put("a", "1")), store.current());
    assert_eq!((write.err(), read.err()), (Some(Error::Timeout), Some(Error::NoQuorum)));
    assert!(!*store.quorum().borrow() && store.health().is_err());

    memory.switch(|now| now.no_quorum = false);
    eventually(|| store.health().is_ok()).await;
    store.write(put("b", "1")).await.unwrap();
    assert_eq!(store.current().await.unwrap().item(b"a").unwrap().version, 1);
}
