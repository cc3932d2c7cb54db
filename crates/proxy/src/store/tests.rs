//! Tests of the store over the ledger in memory.

mod cache;
mod futile;
mod health;
mod leases;
mod reads;
mod staging;
mod writes;

use crate::testing::Memory;
use crate::{Snapshot, Store};
use quorate_types::coord::{Op, Put, Request};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Long enough for anything that is not held up to finish.
const MOMENT: Duration = Duration::from_millis(100);

fn put(key: &str, value: impl Into<Vec<u8>>) -> Request {
    Op::Put(Put { key: key.into(), value: Some(value.into()), lease: Some(0) }).into()
}

fn value(state: &Snapshot, key: &str) -> Option<Vec<u8>> {
    state.item(key.as_bytes()).map(|item| item.value.to_vec())
}

fn metric(store: &Store, name: &str) -> u64 {
    let (text, start) = (store.metrics(), format!("quorate_proxy_{name} "));
    text.lines().find_map(|line| line.strip_prefix(&start)).expect(&text).parse().unwrap()
}

async fn eventually(mut holds: impl FnMut() -> bool) {
    let poll = async {
        while !holds() {
            sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(Duration::from_secs(20), poll).await.expect("the condition never held");
}

/// Holds all bundles, and uses up the places for them. Later requests stay in the queue.
async fn fill_flights(memory: &Memory, store: &Store) {
    memory.switch(|now| now.hold_bundles = true);
    for _ in 0..super::bundles::MAX_FLIGHTS {
        let (signed, store) = (memory.signed(), store.clone());
        tokio::spawn(async move { store.write(Request::Skip).await.map(drop) });
        eventually(|| memory.signed() > signed).await;
    }
}
