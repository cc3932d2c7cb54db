use crate::Tuning;
use crate::testing::{Cluster, members, transaction};
use quorate_crypto::Signer;
use quorate_test_signer::TestSigner;
use quorate_types::{Parameters, SignedTransaction};
use std::time::Duration;

const CLIENTS: u8 = 20;
const STEP: Duration = Duration::from_millis(1);

fn proposed(cluster: &Cluster) -> u64 {
    cluster.status(0).proposed.get()
}

/// Advances the clock until the primary proposes a batch, and returns how long that took. Delivers
/// no messages in the meantime.
fn until_proposal(cluster: &mut Cluster) -> Duration {
    let (before, mut waited) = (proposed(cluster), Duration::ZERO);
    while proposed(cluster) == before {
        assert!(waited < Tuning::default().order_least, "backups would suspect the primary");
        cluster.advance(STEP);
        waited += STEP;
    }
    waited
}

fn send(cluster: &mut Cluster, clients: std::ops::Range<u8>, number: u64) {
    clients.for_each(|client| cluster.request(0, transaction(client, number)));
}

/// Builds a cluster with [`CLIENTS`] clients. The cluster has already executed each client's first
/// request (number 0).
fn busy_cluster() -> Cluster {
    let mut cluster = Cluster::tuned(members(4), Parameters::default(), Tuning::default());
    cluster.deliver_all();
    send(&mut cluster, 0..CLIENTS, 0);
    until_proposal(&mut cluster);
    cluster.deliver_all();
    assert_eq!((cluster.executed(0), cluster.status(0).pool_requests), (2, 0));
    cluster
}

#[test]
fn n1_the_primary_proposes_as_soon_as_all_expected_requests_wait() {
    let mut cluster = busy_cluster();
    send(&mut cluster, 1..CLIENTS, 1);
    assert_eq!(proposed(&cluster), 2, "one client has not sent yet");
    send(&mut cluster, 0..1, 1);
    assert_eq!(proposed(&cluster), 3, "the primary must not wait for its timer");
}

#[test]
fn n1_a_straggler_shares_the_next_block() {
    let mut cluster = busy_cluster();
    send(&mut cluster, 0..CLIENTS, 1);
    send(&mut cluster, CLIENTS..CLIENTS + 1, 0);
    for _ in 0..30 {
        cluster.advance(STEP);
    }
    cluster.deliver_all();
    assert_eq!((cluster.executed(0), proposed(&cluster)), (3, 3));
    send(&mut cluster, 0..CLIENTS, 2);
    cluster.deliver_all();
    assert_eq!((cluster.executed(0), cluster.status(0).pool_requests), (4, 0));
}

#[test]
fn n1_a_straggler_does_not_wait_long_for_a_block_that_is_stuck() {
    let mut cluster = busy_cluster();
    send(&mut cluster, 0..CLIENTS, 1);
    send(&mut cluster, CLIENTS..CLIENTS + 1, 0);
    assert!(until_proposal(&mut cluster) <= 2 * Tuning::default().gather_most);
}

#[test]
fn c6_a_greedy_sender_gets_its_share_but_its_backlog_is_not_held_for_long() {
    let mut cluster = busy_cluster();
    send(&mut cluster, 0..CLIENTS, 1);
    (0..200).for_each(|number| cluster.request(0, transaction(CLIENTS, number)));
    let pool = &cluster.nodes[0].replica.as_ref().unwrap().flow.pool;
    assert_eq!(
        pool.count_under_way(),
        usize::from(CLIENTS) + 15 + 2,
        "a twentieth of 30 ms, and twice another key's load"
    );
    let mut waited = Duration::ZERO;
    while cluster.status(0).pool_requests > 0 {
        cluster.deliver_all();
        cluster.advance(STEP);
        waited += STEP;
    }
    assert!(waited < 3 * Tuning::default().gather_most, "{waited:?}");
}

#[test]
fn n1_full_blocks_do_not_wait_for_the_expected_requests() {
    let bytes = u32::try_from(10 * transaction(0, 0).size()).unwrap();
    let parameters =
        Parameters { block_max_bytes: bytes, max_transaction_bytes: bytes / 2, ..Parameters::default() };
    let mut cluster = Cluster::tuned(members(4), parameters, Tuning::default());
    cluster.deliver_all();
    send(&mut cluster, 0..101, 0);
    cluster.deliver_all();
    assert_eq!((cluster.executed(0), cluster.status(0).pool_requests), (11, 0), "no time has passed");
}

#[test]
fn n1_a_single_client_is_soon_served_at_once_again() {
    let mut cluster = busy_cluster();
    send(&mut cluster, 0..1, 1);
    assert_eq!(until_proposal(&mut cluster), Tuning::default().gather_quiet);
    cluster.deliver_all();
    let before = proposed(&cluster);
    send(&mut cluster, 0..1, 2);
    assert_eq!(proposed(&cluster), before + 1);
}

#[test]
fn n1_one_pause_of_many_clients_does_not_shrink_the_next_block() {
    let mut cluster = busy_cluster();
    let settle = |cluster: &mut Cluster| {
        for _ in 0..20 {
            cluster.advance(STEP);
            cluster.deliver_all();
        }
    };
    for number in 1..=5 {
        send(&mut cluster, 0..40, number);
        settle(&mut cluster);
    }
    send(&mut cluster, 0..1, 6);
    settle(&mut cluster);
    let before = proposed(&cluster);
    send(&mut cluster, 1..40, 6);
    assert_eq!(proposed(&cluster), before, "the primary still expects 40 requests");
}

#[test]
fn n1_a_few_large_requests_share_a_block_but_a_single_one_does_not_wait() {
    let send = |cluster: &mut Cluster, number| {
        let mut transaction = transaction(0, number).transaction;
        transaction.payload = vec![0; super::LARGE_BATCH_BYTES];
        let signature = TestSigner(transaction.sender).sign(&transaction.signed_bytes());
        cluster.request(0, SignedTransaction { transaction, signature });
    };
    let mut cluster = Cluster::tuned(members(4), Parameters::default(), Tuning::default());
    cluster.deliver_all();
    for number in 0..13 {
        send(&mut cluster, number);
        assert_eq!(proposed(&cluster), number + 1, "no time has passed");
        cluster.deliver_all();
    }
    (13..16).for_each(|number| send(&mut cluster, number));
    until_proposal(&mut cluster);
    cluster.deliver_all();
    let before = proposed(&cluster);
    (16..18).for_each(|number| send(&mut cluster, number));
    assert_eq!(proposed(&cluster), before, "the third request is still expected");
    send(&mut cluster, 18);
    cluster.deliver_all();
    assert_eq!((proposed(&cluster), cluster.status(0).pool_requests), (before + 1, 0));
}
