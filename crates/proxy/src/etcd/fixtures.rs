//! What the tests of the streaming services share.

use std::time::Duration;

use quorate_types::coord::{Op, Put, Request, Revision, Txn};
use quorate_types::roles::KeyRange;

use crate::Store;

/// Fails the test if `future` hangs.
pub(super) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), future).await.expect("no answer in time")
}

pub(super) fn put(key: &str, value: &str) -> Op {
    Op::Put(Put { key: key.into(), value: Some(value.into()), lease: Some(0) })
}

/// Runs `success` as one txn, and returns its revision.
pub(super) async fn write(store: &Store, success: Vec<Op>) -> Revision {
    store.write(Request::Txn(Txn { success, ..Txn::default() })).await.unwrap().after.revision()
}

/// Waits until `key` exists, or until it does not.
pub(super) async fn until_key(store: &Store, key: &str, exists: bool) {
    loop {
        let state = store.mirror().latest();
        if state.item(key.as_bytes()).is_some() == exists {
            return;
        }
        soon(store.mirror().watch(KeyRange::key(key.as_bytes()), state.revision() + 1).ready()).await;
    }
}
