use quorate_types::coord::Put;

use super::*;
use crate::testing::Memory;

#[tokio::test(start_paused = true)]
async fn a_deletion_that_fits_no_bundle_takes_steps_only_if_the_proxy_may() {
    let mut memory = Memory::new();
    memory.facts.max_payload = 4_096;
    for key in (0..500).map(|n| format!("a{n:03}")).chain(["b".to_owned()]) {
        memory.execute(&Op::Put(Put { key: key.into(), value: Some(vec![1; 600]), lease: Some(0) }).into());
    }
    let store = memory.store().await;
    let left = || store.mirror().latest().range(&KeyRange::ALL).count();
    let request = pb::DeleteRangeRequest { key: b"a".to_vec(), range_end: b"b".to_vec(), prev_kv: true };
    let refusal =
        delete(&Kv { store: store.clone(), splits_deletes: false }, request.clone()).await.unwrap_err();
    assert!(refusal.message().contains("--split-deletes") && left() == 501, "{refusal}");

    let done = delete(&Kv { store: store.clone(), splits_deletes: true }, request).await.unwrap();
    assert_eq!((done.deleted, done.prev_kvs.len(), left()), (500, 500, 1));
    assert_eq!(done.header.unwrap().revision, store.mirror().latest().revision());
}
