//! Tests of watches.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use quorate_types::coord::{Ending, Request};
use quorate_types::roles::KeyRange;

use super::fixture::{PLENTY, Pair, brief, delete, grant, put, put_op, txn};
use super::{Compacted, Watch};

fn is_ready(watch: &Watch) -> bool {
    watch.ready().now_or_never().is_some()
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_watch_returns_past_and_new_events_of_its_range() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[put("a/1", ""), put("a/2", ""), put("b", "")]);
    let mut watch = pair.mirror.watch(KeyRange::prefix(b"a/"), 3);
    assert_eq!((is_ready(&watch), watch.synced()), (true, 2));
    assert_eq!(brief(&watch.poll(PLENTY).unwrap()), [("a/2", 3)]);
    assert_eq!((is_ready(&watch), watch.synced()), (false, 4));
    pair.write(&[put("b", ""), delete("a"), put("b", "")]);
    assert_eq!((is_ready(&watch), watch.synced()), (true, 5));
    assert_eq!(brief(&watch.poll(PLENTY).unwrap()), [("a/1", 6), ("a/2", 6)]);
    assert_eq!((watch.poll(PLENTY), watch.synced()), (Ok(vec![]), 7));
}

#[test]
fn a_watch_of_the_future_skips_earlier_events() {
    let mut pair = Pair::new(PLENTY);
    let mut watch = pair.mirror.watch(KeyRange::ALL, 4);
    let never = pair.mirror.watch(KeyRange::ALL, i64::MAX);
    pair.write(&[put("a", "")]);
    assert_eq!((is_ready(&watch), watch.synced()), (false, 2));
    pair.write(&[put("a", ""), put("b", "")]);
    assert_eq!(brief(&watch.poll(PLENTY).unwrap()), [("b", 4)]);
    assert!(!is_ready(&never));
}

#[test]
fn a_small_poll_returns_one_whole_revision() {
    let mut pair = Pair::new(PLENTY);
    let mut watch = pair.mirror.watch(KeyRange::ALL, 1);
    pair.write(&[txn(vec![put_op("b", "", 0), put_op("a", "", 0)]), Request::Skip, put("c", "")]);
    assert_eq!(brief(&watch.poll(0).unwrap()), [("b", 2), ("a", 2)]);
    assert_eq!((is_ready(&watch), watch.synced()), (true, 3));
    assert_eq!(brief(&watch.poll(0).unwrap()), [("c", 4)]);
}

#[test]
fn the_end_of_a_lease_makes_events() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[grant(1, Ending::Delete), grant(2, Ending::Detach)]);
    pair.write(&[txn(vec![put_op("a", "", 1), put_op("b", "", 2)])]);
    let mut watch = pair.mirror.watch(KeyRange::ALL, 3);
    pair.write(&[1, 2].map(|id| Request::Revoke { id, serial: None }));
    let events = watch.poll(PLENTY).unwrap();
    assert_eq!(brief(&events), [("a", 3), ("b", 4)]);
    assert_eq!((&events[0].item, events[1].item.as_ref().unwrap().lease), (&None, 0));
}

#[test]
fn only_a_change_of_its_keys_wakes_a_watch() {
    let mut pair = Pair::new(PLENTY);
    let watch = pair.mirror.watch(KeyRange::key(b"a"), 1);
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&wakes));
    let mut ready = pin!(watch.ready());
    assert!(ready.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    pair.write(&[put("ab", ""), put("b", ""), Request::Skip, grant(1, Ending::Delete)]);
    assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
    pair.write(&[put("a", "1"), put("a", "2")]);
    assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    assert!(ready.poll(&mut Context::from_waker(&waker)).is_ready());
}

#[test]
fn trimming_cancels_a_slow_watch_but_not_an_idle_one() {
    let mut pair = Pair::new(0);
    let mut idle = pair.mirror.watch(KeyRange::key(b"a"), 1);
    let mut slow = pair.mirror.watch(KeyRange::key(b"b"), 1);
    pair.write(&[put("b", ""), put("b", ""), put("c", ""), Request::Compact(4)]);
    assert_eq!((is_ready(&slow), slow.synced()), (true, 1));
    assert_eq!((slow.poll(PLENTY), slow.poll(PLENTY)), (Err(Compacted(4)), Err(Compacted(4))));
    assert_eq!((is_ready(&idle), idle.poll(PLENTY), idle.synced()), (false, Ok(vec![]), 4));
    pair.write(&[put("a", "")]);
    assert_eq!(brief(&idle.poll(PLENTY).unwrap()), [("a", 5)]);
}

#[test]
fn a_compaction_refuses_new_watches_but_lets_running_ones_finish() {
    let mut pair = Pair::new(PLENTY);
    let mut running = pair.mirror.watch(KeyRange::ALL, 1);
    let dropped = pair.mirror.watch(KeyRange::ALL, 1);
    pair.write(&[put("a", ""), put("b", ""), put("c", ""), Request::Compact(4)]);
    let mut late = pair.mirror.watch(KeyRange::ALL, 3);
    assert_eq!((is_ready(&late), late.poll(PLENTY)), (true, Err(Compacted(4))));
    assert!(pair.mirror.at(3).is_err());
    assert_eq!(brief(&pair.mirror.watch(KeyRange::ALL, 4).poll(PLENTY).unwrap()), [("c", 4)]);
    assert_eq!(brief(&running.poll(PLENTY).unwrap()), [("a", 2), ("b", 3), ("c", 4)]);

    // Once no watch needs the compacted revisions, they go.
    drop(dropped);
    pair.write(&[Request::Skip]);
    assert_eq!(pair.mirror.transaction(3), None);
}

#[test]
fn a_reset_cancels_the_watches_that_may_have_missed_events() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[put("a", "")]);
    let [mut due, mut idle, mut later] = [2, 3, 4].map(|from| pair.mirror.watch(KeyRange::key(b"a"), from));
    pair.commit(&[put("a", "")], 1_024);
    pair.mirror.reset(pair.leaves()).unwrap();
    assert_eq!((is_ready(&idle), idle.synced(), is_ready(&later)), (true, 2, false));
    assert_eq!((due.poll(PLENTY), idle.poll(PLENTY)), (Err(Compacted(4)), Err(Compacted(4))));
    pair.write(&[put("a", "")]);
    assert_eq!(brief(&later.poll(PLENTY).unwrap()), [("a", 4)]);
}

#[test]
fn a_dropped_watch_leaves_the_others_working() {
    let mut pair = Pair::new(PLENTY);
    let mut watch = pair.mirror.watch(KeyRange::key(b"a"), 1);
    for range in [KeyRange::key(b"a"), KeyRange::prefix(b"a"), KeyRange::key(b"b")] {
        drop(pair.mirror.watch(range, 1));
    }
    pair.write(&[put("a", "")]);
    assert_eq!(brief(&watch.poll(PLENTY).unwrap()), [("a", 2)]);
    drop(watch);
    assert!(pair.mirror.state().watchers.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_watchers_lose_no_event() {
    const KEYS: i64 = 5_000;
    const ROUNDS: i64 = 3;
    let key = |n: i64| format!("k/{n:04}/x");
    let mut pair = Pair::new(PLENTY);
    let mut watchers = Vec::new();
    // Each key has a watch of its own, and one of a prefix or of a range that includes the next key.
    for n in 0..KEYS {
        let wide = match n % 2 {
            0 => (KeyRange { from: key(n).into(), to: Some(format!("k/{:04}", n + 2).into()) }, n + 1),
            _ => (KeyRange::prefix(format!("k/{n:04}/").as_bytes()), n),
        };
        for (range, last) in [(KeyRange::key(key(n).as_bytes()), n), wide] {
            let expected: Vec<_> =
                (0..ROUNDS).flat_map(|round| (n..=last).map(move |n| 2 + round * KEYS + n)).collect();
            let mut watch = pair.mirror.watch(range, 1);
            watchers.push(tokio::spawn(async move {
                let mut seen = Vec::new();
                while seen.len() < expected.len() {
                    watch.ready().await;
                    let events = watch.poll(0).unwrap();
                    assert!(!events.is_empty());
                    seen.extend(events.iter().map(|event| event.revision));
                }
                assert_eq!(seen, expected);
            }));
        }
    }
    let puts: Vec<_> = (0..ROUNDS * KEYS).map(|n| put(&key(n % KEYS), "v")).collect();
    for bundle in puts.chunks(250) {
        pair.write(bundle);
        pair.write(&[Request::Compact(pair.mirror.latest().revision())]);
    }
    for watcher in watchers {
        tokio::time::timeout(Duration::from_secs(60), watcher).await.expect("an event was lost").unwrap();
    }
}
