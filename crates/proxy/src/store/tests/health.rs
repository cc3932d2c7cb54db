//! Health means that writes commit, and that the key may make them.

use super::leases::{grant, lives};
use super::{MOMENT, eventually, metric, put};
use crate::judge::Bar;
use crate::testing::Memory;
use crate::{Error, Store};
use quorate_types::coord::{Code, Request};
use quorate_types::roles::KeyRange;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// A ledger, and a store that holds the lease 1 of 2 s.
async fn with_lease() -> (Memory, Store) {
    let memory = Memory::new();
    let store = memory.store().await;
    store.write(grant(1, KeyRange::ALL)).await.unwrap();
    (memory, store)
}

#[tokio::test(start_paused = true)]
async fn an_idle_proxy_signs_nothing() {
    let memory = Memory::new();
    let store = memory.store().await;
    sleep(HOUR).await;
    assert_eq!((store.health(), memory.signed(), metric(&store, "healthy")), (Ok(()), 0, 1));
    assert_eq!(memory.trials(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_idle_proxy_sees_a_partition_begin_and_end() {
    let memory = Memory::new();
    let store = memory.store().await;
    for _ in 0..3 {
        memory.switch(|now| (now.hold_bundles, now.trouble) = (true, true));
        sleep(7 * SECOND).await;
        let why = store.health().unwrap_err();
        assert!(why.contains("no write has committed") && why.contains("too few members"), "{why}");
        assert_eq!((metric(&store, "quorum"), metric(&store, "healthy")), (0, 0));
        assert!(store.last_contact() >= 3 * SECOND);
        assert_eq!(store.current().await.unwrap().revision(), 1, "reads work, and probes make no revision");

        sleep(60 * SECOND).await;
        memory.switch(|now| (now.hold_bundles, now.trouble) = (false, false));
        sleep(2 * SECOND).await;
        assert_eq!(store.health(), Ok(()));
        assert!(store.last_contact() <= SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn gateways_that_cry_wolf_cost_few_probes_and_no_health() {
    let memory = Memory::new();
    let store = memory.store().await;
    let quorum = store.quorum();
    memory.switch(|now| now.trouble = true);
    sleep(HOUR).await;
    assert!((1..20).contains(&memory.signed()), "{}", memory.signed());
    assert!(store.health().is_ok() && !quorum.has_changed().unwrap());
}

#[tokio::test(start_paused = true)]
async fn writes_that_hang_fail_the_health_check_though_gateways_report_nothing() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.hold_bundles = true);
    assert_eq!(store.write(put("a", "1")).await.err(), Some(Error::Timeout));
    assert!(store.health().is_err() && !*store.quorum().borrow());
    memory.switch(|now| now.hold_bundles = false);
    eventually(|| store.health().is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn a_proxy_without_a_key_is_healthy_while_it_reads() {
    let mut memory = Memory::new();
    memory.facts.has_key = false;
    let store = memory.store().await;
    memory.switch(|now| (now.hold_bundles, now.trouble, now.bar) = (true, true, Some(Bar::Removed)));
    sleep(60 * SECOND).await;
    assert_eq!(store.health(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn no_lease_ends_just_after_writes_have_stalled() {
    for (seconds, is_reported) in [(4, false), (5, true), (8, false), (9, false), (14, true), (60, false)] {
        let (memory, store) = with_lease().await;
        memory.switch(|now| (now.hold_bundles, now.trouble) = (true, is_reported));
        sleep(seconds * SECOND).await;
        // The ledger in memory executes even the oldest bundles now.
        memory.switch(|now| (now.hold_bundles, now.trouble) = (false, false));
        sleep(SECOND).await;
        assert!(store.renew(1).await.is_ok(), "after {seconds} s");
        eventually(|| !lives(&store, 1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_barred_key_fails_the_health_check_without_a_write() {
    let memory = Memory::new();
    let store = memory.store().await;
    for (bar, text) in [
        (Bar::Suspended, "frozen"),
        (Bar::NoRight, "quorate role allow"),
        (Bar::OverBudget, "budget"),
        (Bar::Removed, "removed"),
    ] {
        memory.switch(|now| now.bar = Some(bar));
        // The operators' block.
        memory.execute(&Request::Skip);
        eventually(|| store.health().is_err_and(|why| why.contains(text))).await;
        memory.switch(|now| now.bar = None);
        eventually(|| store.health().is_ok()).await;
    }
    assert_eq!(metric(&store, "bundles_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_write_is_denied_only_if_it_can_never_take_effect() {
    let denied = Some(Error::Refused(Code::Denied));
    for (bar, first) in [(Bar::Removed, denied), (Bar::Suspended, Some(Error::Timeout))] {
        let memory = Memory::new();
        let store = memory.store().await;
        sleep(SECOND).await;
        memory.switch(|now| now.bar = Some(bar));
        assert_eq!(store.write(put("a", "1")).await.err(), first);
        eventually(|| store.health().is_err()).await;
        assert_eq!((store.write(put("a", "1")).await.err(), memory.signed()), (denied, 1));
        sleep(10 * SECOND).await;
        assert!(*store.quorum().borrow());
        if bar == Bar::Suspended {
            memory.switch(|now| now.bar = None);
            store.write(put("a", "1")).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lifted_bar_gives_a_lease_its_ttl_again_but_only_once() {
    let (memory, store) = with_lease().await;
    let mut lifted = Instant::now();
    for is_first in [true, false] {
        memory.switch(|now| now.bar = Some(Bar::OverBudget));
        assert_eq!(store.renew(1).await, Err(Error::Throttled));
        sleep(30 * SECOND).await;
        assert!(lives(&store, 1));
        memory.switch(|now| now.bar = None);
        eventually(|| store.health().is_ok()).await;
        assert_eq!(store.remaining(1).is_some_and(|left| left > SECOND), is_first);
        lifted = Instant::now();
    }
    eventually(|| !lives(&store, 1)).await;
    assert!(lifted.elapsed() < 2 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_is_proven_void_is_signed_again() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.expiring = 2);
    let written = store.write(put("a", "1")).await.unwrap();
    assert_eq!((written.after.item(b"a").unwrap().version, memory.signed()), (1, 3));

    memory.switch(|now| (now.expiring, now.hold_bundles) = (1, true));
    assert_eq!(store.write(put("late", "1")).await.err(), Some(Error::Timeout));
    memory.switch(|now| now.hold_bundles = false);
    eventually(|| store.health().is_ok()).await;
    assert!(store.current().await.unwrap().item(b"late").is_none(), "its caller has left");
}

#[tokio::test(start_paused = true)]
async fn a_failed_signature_fails_the_health_check_until_a_trial_that_sends_nothing() {
    for is_bundle in [true, false] {
        let memory = Memory::new();
        let store = memory.store().await;
        memory.switch(|now| now.signs_up_to = Some(0));
        if is_bundle {
            assert_eq!(store.write(put("a", "1")).await.err(), Some(Error::Unsigned));
        } else {
            memory.sign(100).unwrap_err();
        }
        sleep(MOMENT).await;
        assert_eq!((metric(&store, "healthy"), metric(&store, "quorum")), (0, 1));
        sleep(7 * SECOND).await;
        assert_eq!(store.health(), Err("the proxy cannot sign: the agent refuses".to_owned()));
        assert_eq!(metric(&store, "quorum"), 0, "holders hear that they cannot renew");

        memory.switch(|now| now.signs_up_to = None);
        eventually(|| store.health().is_ok() && *store.quorum().borrow()).await;
        let trials = memory.trials();
        sleep(60 * SECOND).await;
        assert_eq!((store.health(), memory.signed(), memory.trials()), (Ok(()), 0, trials));
    }
}

#[tokio::test(start_paused = true)]
async fn a_signer_that_hangs_fails_the_health_check() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| (now.signs_up_to, now.hold_trials) = (Some(0), true));
    memory.sign(100).unwrap_err();
    eventually(|| store.health().is_err_and(|why| why.contains("the agent"))).await;
    memory.switch(|now| (now.signs_up_to, now.hold_trials) = (None, false));
    eventually(|| store.health().is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn no_lease_ends_just_after_the_signer_is_back() {
    let (memory, store) = with_lease().await;
    memory.switch(|now| now.signs_up_to = Some(0));
    assert_eq!(store.renew(1).await, Err(Error::Unsigned));
    sleep(30 * SECOND).await;
    memory.switch(|now| now.signs_up_to = None);
    sleep(SECOND).await;
    assert!(store.renew(1).await.is_ok());
    eventually(|| !lives(&store, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_bundle_between_two_failed_trials_does_not_hide_the_signers_outage() {
    let memory = Memory::new();
    let store = memory.store().await;
    memory.switch(|now| now.signs_up_to = Some(0));
    memory.sign(100).unwrap_err();
    sleep(20 * SECOND).await;
    memory.switch(|now| now.signs_up_to = None);
    store.write(put("a", "1")).await.unwrap();
    memory.switch(|now| now.signs_up_to = Some(0));
    sleep(20 * SECOND).await;
    assert!(!*store.quorum().borrow() && memory.trials() < 12, "{}", memory.trials());
}

#[tokio::test(start_paused = true)]
async fn requests_that_the_signer_or_the_ledger_refuses_cost_no_health() {
    let memory = Memory::new();
    let store = memory.store().await;
    let (quorum, denied) = (store.quorum(), Error::Refused(Code::Denied));
    memory.switch(|now| (now.signs_up_to, now.failure) = (Some(10_000), Some(denied)));
    for (length, error) in [(20_000, Error::Unsigned), (1, denied)] {
        for _ in 0..100 {
            assert_eq!(store.write(put("a", vec![0; length])).await.err(), Some(error));
            sleep(MOMENT).await;
            assert_eq!(store.health(), Ok(()));
        }
    }
    assert!(!quorum.has_changed().unwrap());
    assert!((1..50).contains(&memory.trials()), "{}", memory.trials());
    assert_eq!(metric(&store, "probes_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn another_ledger_is_named_only_once_the_own_one_fails() {
    for has_key in [true, false] {
        let mut memory = Memory::new();
        memory.facts.has_key = has_key;
        let store = memory.store().await;
        memory.switch(|now| now.other_ledger = true);
        sleep(60 * SECOND).await;
        assert_eq!(store.health(), Ok(()), "gateways may lie");
        memory.switch(|now| now.no_quorum = true);
        eventually(|| store.health().is_err_and(|why| why.contains("the new genesis"))).await;
        memory.switch(|now| now.other_ledger = false);
        eventually(|| store.health().is_err_and(|why| why.contains("cannot be proven current"))).await;
        memory.switch(|now| now.no_quorum = false);
        eventually(|| store.health().is_ok()).await;
    }
}
