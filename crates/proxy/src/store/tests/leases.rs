//! Renewals, and the timers that end leases.

use super::{MOMENT, eventually, fill_flights, metric, put};
use crate::store::leases::promise;
use crate::store::timers::HEAD_START;
use crate::testing::{self, Memory};
use crate::{Error, Options, Store};
use quorate_types::coord::{Code, Ending, LeaseGrant, LeaseId, Op, Put, Request};
use quorate_types::roles::KeyRange;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, interval, sleep, timeout};

const TTL: Duration = Duration::from_secs(2);

pub(super) fn grant(id: LeaseId, scope: KeyRange) -> Request {
    Request::Grant(LeaseGrant { id, ttl_s: 2, scope, ending: Ending::Delete, note: Vec::new() })
}

pub(super) fn lives(store: &Store, id: LeaseId) -> bool {
    store.mirror().latest().lease(id).is_some()
}

#[test]
fn a_slow_renewal_promises_less() {
    let promises = [0, 500, 501, 1_500, 1_501].map(|ms| promise(2, Duration::from_millis(ms)));
    assert_eq!(promises, [2, 2, 1, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_renewed_lease_lives_and_an_unrenewed_one_ends() {
    let memory = Memory::new();
    let (store, _other) = (memory.store().await, memory.other().store().await);
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    store.write(grant(2, KeyRange::ALL)).await.unwrap();
    let (mut ticks, mut renewed) = (interval(MOMENT), Instant::now());
    for _ in 0..100 {
        ticks.tick().await;
        renewed = Instant::now();
        store.renew(1).await.unwrap();
        if !lives(&store, 2) {
            break;
        }
    }
    assert_eq!(store.renew(2).await, Err(Error::Refused(Code::LeaseNotFound)));
    assert_eq!(store.remaining(2), None);
    ticks.tick().await;
    assert!(store.remaining(1).unwrap() < TTL);
    eventually(|| !lives(&store, 1)).await;
    assert!(renewed.elapsed() >= TTL + Duration::from_millis(500));
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_overtakes_the_revocation_saves_the_lease() {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    memory.switch(|now| now.hold_bundles = true);
    eventually(|| memory.signed() == 2).await;
    // The probe commits, and the revocation waits.
    memory.switch(|now| now.passing = 1);
    eventually(|| memory.signed() == 3).await;
    memory.execute(&Request::Renew(1));
    memory.switch(|now| now.hold_bundles = false);
    eventually(|| metric(&store, "height") == 4).await;
    assert!(lives(&store, 1));
    eventually(|| !lives(&store, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn renewals_go_before_other_writes() {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    fill_flights(&memory, &store).await;
    let (mut write, mut renewal) = (pin!(store.write(put("a", "1"))), pin!(store.write(Request::Renew(1))));
    assert!(timeout(MOMENT, &mut write).await.is_err() && timeout(MOMENT, &mut renewal).await.is_err());
    memory.switch(|now| now.hold_bundles = false);
    assert!(renewal.await.unwrap().after.revision() < write.await.unwrap().after.revision());
}

#[tokio::test(start_paused = true)]
async fn an_outage_gives_leases_their_ttl_again() {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    memory.switch(|now| now.no_quorum = true);
    eventually(|| !*store.quorum().borrow()).await;
    assert_eq!(store.remaining(1), Some(Duration::ZERO));
    let returned = Instant::now();
    memory.switch(|now| now.no_quorum = false);
    eventually(|| !lives(&store, 1)).await;
    assert!(returned.elapsed() >= TTL);
}

#[tokio::test(start_paused = true)]
async fn a_proxy_ends_only_leases_within_its_scope() {
    let memory = Memory::new();
    memory.execute(&grant(1, KeyRange::ALL));
    let options = Options { scope: KeyRange::prefix(b"acme/"), ..Options::default() };
    let store = Store::start_on(memory, options).await.unwrap();
    eventually(|| store.remaining(1).unwrap() < TTL - 3 * MOMENT).await;
    store.write(grant(2, KeyRange::prefix(b"acme/locks/"))).await.unwrap();
    eventually(|| !lives(&store, 2)).await;
    assert!(lives(&store, 1));
}

#[tokio::test(start_paused = true)]
async fn a_denied_revocation_fails_the_health_check_until_the_lease_is_gone() {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    memory.switch(|now| now.failure = Some(Error::Refused(Code::Denied)));
    eventually(|| store.health().is_err_and(|why| why.contains("quorate role allow"))).await;
    memory.execute(&Request::Revoke { id: 1, serial: None });
    eventually(|| store.health().is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn the_longest_ttl_has_a_timer() {
    let store = testing::store().await;
    let (scope, ttl_s) = (KeyRange::ALL, 9_000_000_000);
    let longest = LeaseGrant { id: 1, ttl_s, scope, ending: Ending::Delete, note: Vec::new() };
    store.write(Request::Grant(longest)).await.unwrap();
    assert!(store.renew(1).await.unwrap() > ttl_s - 10);
    assert!(store.remaining(1).unwrap().as_secs() > 8_999_999_000);
}

/// Grants the lease `id` for `acme/`, and puts `keys` keys into it.
fn tenants_lease(memory: &Memory, id: LeaseId, keys: usize) {
    memory.execute(&grant(id, KeyRange::prefix(b"acme/")));
    fill(memory, id, keys);
}

fn fill(memory: &Memory, id: LeaseId, keys: usize) {
    for n in 0..keys {
        let key = format!("acme/{id}/{n}").into_bytes();
        memory.execute(&Op::Put(Put { key, value: Some(Vec::new()), lease: Some(id) }).into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_narrower_lease_is_left_to_its_own_proxy_at_first() {
    let (memory, narrow) = (Memory::new(), KeyRange::prefix(b"acme/"));
    let wide = memory.store().await;
    let own = Store::start_on(memory.other(), Options { scope: narrow, ..Options::default() }).await.unwrap();
    (1..=20).for_each(|id| tenants_lease(&memory, id, 2));
    sleep(TTL + 2 * HEAD_START).await;
    assert_eq!((metric(&own, "expired_leases_total"), memory.spent()), (20, 0));

    drop(own);
    tenants_lease(&memory, 21, 2);
    eventually(|| metric(&wide, "expired_leases_total") == 1).await;
}

#[tokio::test(start_paused = true)]
async fn narrower_leases_get_at_most_half_of_the_budget() {
    const BUDGET: u64 = 32 << 10;
    let memory = Memory::new();
    memory.switch(|now| now.budget = Some(BUDGET));
    let (store, _same_key) = (memory.store().await, [memory.store().await, memory.store().await]);
    (1..=20).for_each(|id| tenants_lease(&memory, id, 30));
    // All three read the budget before any of them has paid.
    memory.switch(|now| now.hold_bundles = true);
    eventually(|| metric(&store, "bundles_total") == 1).await;
    sleep(4 * MOMENT).await;
    memory.switch(|now| now.hold_bundles = false);
    sleep(Duration::from_secs(600)).await;
    assert!((BUDGET / 8..=BUDGET / 2).contains(&memory.spent()), "{}", memory.spent());
    assert!(metric(&store, "leases") > 0);

    store.write(grant(99, KeyRange::ALL)).await.unwrap();
    eventually(|| !lives(&store, 99)).await;
    memory.switch(|now| now.budget = Some(100 * BUDGET));
    eventually(|| metric(&store, "leases") == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_grows_at_the_last_moment_gets_no_more_padding() {
    let memory = Memory::new();
    memory.switch(|now| (now.budget, now.hold_bundles) = (Some(16 << 10), true));
    let store = memory.store().await;
    tenants_lease(&memory, 1, 0);
    eventually(|| metric(&store, "bundles_total") == 1).await;
    fill(&memory, 1, 200);
    memory.switch(|now| now.hold_bundles = false);
    sleep(Duration::from_secs(60)).await;
    assert!(lives(&store, 1) && memory.spent() < 1 << 10, "{}", memory.spent());
}
