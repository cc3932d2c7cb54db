use futures_util::FutureExt;
use quorate_types::coord;
use tokio::task::JoinHandle;

use super::lock_server::Lock;
use super::*;
use crate::etcd::fixtures::{put, soon, until_key, write};
use crate::etcd::lease::grant;
use crate::testing;

/// Asks for the lock `l` with a new lease, and returns once the caller is in the queue.
async fn enqueue(store: &Store, lease: i64) -> JoinHandle<Result<pb::LockResponse, Status>> {
    grant(store, lease, 600).await.unwrap();
    let (locks, request) = (Locks(store.clone()), Request::new(pb::LockRequest { name: "l".into(), lease }));
    let call = tokio::spawn(async move { locks.lock(request).await.map(Response::into_inner) });
    until_key(store, &format!("l/{lease:x}"), true).await;
    call
}

async fn unlock(store: &Store, key: Vec<u8>) -> i64 {
    let response = Locks(store.clone()).unlock(Request::new(pb::UnlockRequest { key })).await.unwrap();
    response.into_inner().header.unwrap().revision
}

#[tokio::test]
async fn the_lock_passes_on_in_the_order_of_arrival() {
    let store = testing::store().await;
    let calls = [enqueue(&store, 30).await, enqueue(&store, 20).await, enqueue(&store, 10).await];
    let mut released = 0;
    for (call, key) in calls.into_iter().zip(["l/1e", "l/14", "l/a"]) {
        let held = soon(call).await.unwrap().unwrap();
        assert_eq!(held.key, key.as_bytes());
        assert!(held.header.unwrap().revision >= released);
        released = unlock(&store, held.key).await;
    }
}

#[tokio::test]
async fn callers_that_leave_the_queue_free_only_their_own_place() {
    let store = testing::store().await;
    let holder = soon(enqueue(&store, 1).await).await.unwrap().unwrap();
    let [dropped, expired, last] =
        [enqueue(&store, 2).await, enqueue(&store, 3).await, enqueue(&store, 4).await];
    dropped.abort();
    until_key(&store, "l/2", false).await;
    store.write(coord::Request::Revoke { id: 3, serial: None }).await.unwrap();
    assert_eq!(soon(expired).await.unwrap().unwrap_err().message(), "mutex: session is expired");
    let released = unlock(&store, holder.key).await;
    assert_eq!(soon(last).await.unwrap().unwrap().header.unwrap().revision, released);
}

#[tokio::test]
async fn a_lock_needs_a_living_lease_or_none() {
    let store = testing::store().await;
    let locks = Locks(store.clone());
    let lock = |lease| locks.lock(Request::new(pb::LockRequest { name: "l".into(), lease }));
    assert_eq!(lock(5).await.unwrap_err().message(), "etcdserver: requested lease not found");
    let key = lock(0).await.unwrap().into_inner().key;
    let state = store.mirror().latest();
    let lease = state.item(&key).unwrap().lease;
    assert_eq!(state.lease(lease).unwrap().ttl_s, 60);
    assert_eq!(soon(lock(lease)).await.unwrap().into_inner().key, key);
}

#[tokio::test]
async fn a_call_that_was_given_up_does_not_take_the_lock_from_its_repetition() {
    let store = testing::store().await;
    grant(&store, 1, 600).await.unwrap();
    let locks = Locks(store.clone());
    let lock = || locks.lock(Request::new(pb::LockRequest { name: "l".into(), lease: 1 }));
    assert!(lock().now_or_never().is_none());
    let key = soon(lock()).await.unwrap().into_inner().key;
    // Writes keep their order, so the first call has cleaned up before this one ends.
    write(&store, vec![put("other", "")]).await;
    assert!(store.mirror().latest().item(&key).is_some());

    assert!(lock().now_or_never().is_none());
    for _ in 0..2 {
        write(&store, vec![put("other", "")]).await;
    }
    assert!(store.mirror().latest().item(&key).is_some());
}

#[tokio::test]
async fn of_two_keys_from_one_txn_only_one_has_the_lock() {
    let store = testing::store().await;
    write(&store, vec![put("l/1", ""), put("l/2", "")]).await;
    let second = enqueue(&store, 2).await;
    let first = soon(enqueue(&store, 1).await).await.unwrap().unwrap();
    let released = unlock(&store, first.key).await;
    assert_eq!(soon(second).await.unwrap().unwrap().header.unwrap().revision, released);
}
