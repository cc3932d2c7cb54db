//! Large txns that change nothing.

use super::{MOMENT, put, value};
use crate::Error;
use crate::testing::Memory;
use quorate_types::coord::{Code, Compare, Op, Put, Relation, Request, Target, Txn};
use quorate_types::roles::KeyRange;
use std::pin::pin;
use tokio::time::timeout;

fn create(key: &str, length: usize, lease: i64) -> Txn {
    let (range, target) = (KeyRange::key(key.as_bytes()), Target::Created(0));
    let success = vec![Op::Put(Put { key: key.into(), value: Some(vec![1; length]), lease: Some(lease) })];
    Txn { compare: vec![Compare { range, relation: Relation::Equal, target }], success, failure: Vec::new() }
}

#[tokio::test(start_paused = true)]
async fn a_large_txn_that_changes_nothing_is_not_sent() {
    let memory = Memory::new();
    memory.upgrade();
    let store = memory.store().await;
    store.write(put("a", "old")).await.unwrap();
    let signed = memory.signed();
    for length in [20_000, 1 << 20] {
        let nested = Txn { success: vec![Op::Txn(create("a", length, 0))], ..Txn::default() };
        for (txn, branches) in [(create("a", length, 0), vec![false]), (nested, vec![true, false])] {
            let lost = store.write(Request::Txn(txn)).await.unwrap();
            assert_eq!((lost.branches, lost.after.revision()), (branches, 2));
        }
        let without_lease = store.write(Request::Txn(create("b", length, 7))).await;
        assert_eq!(without_lease.err(), Some(Error::Refused(Code::LeaseNotFound)));
    }
    assert_eq!(memory.signed(), signed);
}

#[tokio::test(start_paused = true)]
async fn a_mirror_that_lags_loses_no_comparison() {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(put("a", "old")).await.unwrap();
    memory.switch(|now| now.hold_blocks = true);
    memory.execute(&Op::Delete(KeyRange::key(b"a")).into());
    let mut write = pin!(store.write(Request::Txn(create("a", 20_000, 0))));
    assert!(timeout(MOMENT, &mut write).await.is_err());
    memory.switch(|now| now.hold_blocks = false);
    assert!(value(&write.await.unwrap().after, "a") == Some(vec![1; 20_000]));
}
