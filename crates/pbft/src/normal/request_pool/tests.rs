use super::*;
use quorate_types::{LedgerId, Number, SessionId, Signature, Transaction};

const NOW: Monotonic = Monotonic(0);

fn transaction(sender: u8, number: u64, size: usize) -> HashedTransaction {
    HashedTransaction::new(SignedTransaction {
        transaction: Transaction {
            ledger: LedgerId([0; 32]),
            sender: PublicKey([sender; 32]),
            session: SessionId::new(1),
            number: Number::new(number),
            valid_until: LedgerTime(100 + number),
            app: "kv".to_owned(),
            payload: vec![sender; size],
        },
        signature: Signature([0; 64]),
    })
}

/// A pool with one request for each (sender, number) pair in `requests`, inserted in order.
fn pool(requests: &[(u8, u64)]) -> RequestPool {
    let mut pool = RequestPool::default();
    for (sender, number) in requests {
        pool.insert(transaction(*sender, *number, 4), None, NOW).unwrap();
    }
    pool
}

/// Adds one request of `client` for each of `numbers`, each with `size` bytes.
fn send_many(pool: &mut RequestPool, client: u8, numbers: std::ops::Range<u64>, size: usize) {
    for number in numbers {
        pool.insert(transaction(client, number, size), None, NOW).unwrap();
    }
}

fn names(batch: &[HashedTransaction]) -> Vec<(u8, u64)> {
    let name = |one: &HashedTransaction| {
        (one.signed().transaction.sender.0[0], one.signed().transaction.number.get())
    };
    batch.iter().map(name).collect()
}

#[test]
fn n1_batches_are_cut_round_robin_and_oldest_first() {
    let mut pool = pool(&[(1, 0), (1, 1), (1, 2), (2, 0), (3, 0), (2, 1)]);
    let cut = pool.cut_batch(Seq::new(1), 4, usize::MAX);
    assert_eq!(names(&cut), [(1, 0), (2, 0), (3, 0), (1, 1)]);
    let cut = pool.cut_batch(Seq::new(2), 10, usize::MAX);
    assert_eq!(names(&cut), [(1, 2), (2, 1)], "the oldest first, then the round goes on where it was");
    assert!(!pool.has_ready());
    assert_eq!(pool.len(), 6, "requests in a slot stay in the pool");
}

#[test]
fn v10_round_robin_never_passes_over_the_oldest_request() {
    let mut pool = pool(&[(1, 0), (2, 0), (3, 0)]);
    // In each view the oldest request gets a slot, and its sender goes to the back of the
    // round-robin queue. Then a view change discards the batch. The request is still the oldest, so
    // the pool must choose it again although its sender is now last in the queue.
    for view in 0..3 {
        assert_eq!(names(&pool.cut_batch(Seq::new(1), 1, usize::MAX)), [(1, 0)], "view {view}");
        pool.unassign_all();
    }
    assert_eq!(names(&pool.cut_batch(Seq::new(1), 3, usize::MAX)), [(1, 0), (2, 0), (3, 0)]);
}

#[test]
fn n1_a_batch_ends_before_the_first_request_that_does_not_fit() {
    let mut pool = pool(&[(1, 0), (2, 0), (3, 0)]);
    let size = transaction(1, 0, 4).signed().size();
    assert_eq!(names(&pool.cut_batch(Seq::new(1), 10, 2 * size)), [(1, 0), (2, 0)]);
    assert_eq!(names(&pool.cut_batch(Seq::new(2), 10, 2 * size)), [(3, 0)]);
}

#[test]
fn n2_one_number_is_at_most_once_in_a_batch() {
    let mut pool = RequestPool::default();
    pool.insert(transaction(1, 0, 4), None, NOW).unwrap();
    pool.insert(transaction(1, 0, 5), None, NOW).unwrap();
    assert_eq!(names(&pool.cut_batch(Seq::new(1), 10, usize::MAX)), [(1, 0)]);
    assert_eq!(
        names(&pool.cut_batch(Seq::new(2), 10, usize::MAX)),
        [(1, 0)],
        "the other one waits for the next batch"
    );
}

#[test]
fn c2_a_used_number_removes_all_requests_for_it() {
    let mut pool = RequestPool::default();
    pool.insert(transaction(1, 0, 4), None, NOW).unwrap();
    pool.insert(transaction(1, 0, 5), None, NOW).unwrap();
    pool.insert(transaction(1, 1, 4), None, NOW).unwrap();
    pool.remove_nonce(&TransactionNonce {
        sender: PublicKey([1; 32]),
        session: SessionId::new(1),
        number: Number::ZERO,
    });
    assert_eq!(pool.len(), 1);
    pool.remove(&transaction(1, 1, 4).id());
    assert_eq!((pool.len(), pool.bytes(), pool.oldest()), (0, 0, None));
    let recent_senders = pool.recent_senders.clone();
    let left = RequestPool { next_order: 3, recent_senders, ..RequestPool::default() };
    assert_eq!(pool, left, "the pool is empty");
}

#[test]
fn f15_expired_requests_are_removed() {
    let mut pool = pool(&[(1, 0), (2, 7)]);
    pool.remove_expired(LedgerTime(100));
    assert_eq!(pool.len(), 2, "valid_until is inclusive");
    pool.remove_expired(LedgerTime(101));
    assert_eq!(pool.oldest(), Some((transaction(2, 7, 4).id(), None)));
}

#[test]
fn v10_a_view_change_takes_requests_out_of_their_slots() {
    let mut pool = pool(&[(1, 0), (2, 0)]);
    pool.cut_batch(Seq::new(5), 10, usize::MAX);
    let oldest = transaction(1, 0, 4).id();
    assert_eq!(pool.oldest(), Some((oldest, Some(Seq::new(5)))));
    pool.unassign_all();
    assert_eq!(pool.oldest(), Some((oldest, None)));
    assert_eq!(names(&pool.cut_batch(Seq::new(5), 10, usize::MAX)), [(1, 0), (2, 0)]);
}

#[test]
fn quotas_hold_for_senders_and_for_peers_but_not_for_proposals() {
    let mut pool = RequestPool::default();
    let most = limits::POOL_REQUESTS_PER_SENDER as u64;
    send_many(&mut pool, 1, 0..most, 4);
    assert_eq!(pool.insert(transaction(1, most, 4), None, NOW), Err(Ignored::PoolFull));
    assert_eq!(pool.insert(transaction(1, 0, 4), None, NOW), Err(Ignored::Duplicate));
    assert_eq!(pool.insert(transaction(2, 0, 4), None, NOW), Ok(()), "another sender has its own quota");
    pool.insert_proposed(transaction(1, most, 4), Seq::new(1), NOW);
    assert_eq!(pool.len(), limits::POOL_REQUESTS_PER_SENDER + 2, "no quota applies to an accepted proposal");
    let mut pool = RequestPool::default();
    let peer = Some(ReplicaId::new(1));
    for number in 0..limits::POOL_REQUESTS_PER_PEER {
        let sender = u8::try_from(number / 250).unwrap();
        pool.insert(transaction(sender, number as u64, 4), peer, NOW).unwrap();
    }
    assert_eq!(pool.insert(transaction(99, 0, 4), peer, NOW), Err(Ignored::PoolFull));
    assert_eq!(pool.insert(transaction(99, 0, 4), Some(ReplicaId::new(2)), NOW), Ok(()));
}

#[test]
fn c2_waiting_requests_are_forwarded_again_when_due() {
    let mut pool = pool(&[(1, 0), (2, 0)]);
    let later = NOW.plus(std::time::Duration::from_millis(10));
    assert_eq!(pool.forward_overdue(NOW, later, (1, usize::MAX)).len(), 1);
    assert_eq!(
        pool.forward_overdue(NOW, later, (9, usize::MAX)).len(),
        1,
        "the first was forwarded just now"
    );
    assert!(pool.forward_overdue(NOW, later, (9, usize::MAX)).is_empty());
    assert_eq!(pool.forward_overdue(later, later, (9, usize::MAX)).len(), 2);
}

/// V10, V12: a backup does not blame the primary for delaying a request while the primary proposes
/// other requests from the same sender. The backup accepts this excuse at most `MAX_EXCUSES` times.
#[test]
fn v10_the_primary_is_excused_for_a_sender_beyond_its_share() {
    let mut pool = pool(&[(1, 0), (2, 0)]);
    send_many(&mut pool, 1, 1..MIN_SHARE_REQUESTS as u64 + 1, 4);
    let second = std::time::Duration::from_secs(1);
    let (waits, other) = (transaction(1, 1, 4).id(), transaction(2, 0, 4).id());
    assert!(!pool.excuse(&waits, NOW, second), "nothing of this sender was proposed");
    pool.insert_proposed(transaction(1, 0, 4), Seq::new(1), NOW);
    assert!(!pool.excuse(&waits, NOW, second), "the sender's waiting requests do not exceed its share");
    pool.insert(transaction(1, 99, 4), None, NOW).unwrap();
    assert!(!pool.excuse(&other, NOW, second), "only requests of another sender were proposed");
    assert!(!pool.excuse(&waits, NOW.plus(second), second), "the last proposal is too old");
    for _ in 0..MAX_EXCUSES {
        assert!(pool.excuse(&waits, NOW, second));
    }
    assert!(!pool.excuse(&waits, NOW, second));
}

#[test]
fn v10_a_few_large_requests_are_a_backlog_too() {
    let (mut pool, second) = (pool(&[(1, 0)]), std::time::Duration::from_secs(1));
    let waits = transaction(1, 0, 4).id();
    for (number, is_excused) in [(1, false), (2, false), (3, true)] {
        pool.insert_proposed(transaction(1, number, 250_000), Seq::new(1), NOW);
        assert_eq!(pool.excuse(&waits, NOW, second), is_excused);
    }
}

/// C5: a sender's quota in the pool shrinks while other senders are active.
#[test]
fn c5_one_sender_leaves_room_for_others() {
    let mut pool = pool(&[(2, 0)]);
    let taken = (0..2_000).take_while(|number| pool.insert(transaction(1, *number, 4), None, NOW).is_ok());
    assert_eq!(taken.count(), 256);
}

/// C5: while other senders are active, one sender gets only its share of the bytes of a batch.
#[test]
fn c5_one_sender_does_not_make_batches_as_heavy_as_it_likes() {
    let mut pool = RequestPool::default();
    send_many(&mut pool, 1, 0..9, 1_000);
    pool.insert(transaction(2, 0, 4), None, NOW).unwrap();
    pool.insert(transaction(3, 0, 4), None, NOW).unwrap();
    assert_eq!(names(&pool.cut_batch(Seq::new(1), 100, 4_500)), [(1, 0), (2, 0), (3, 0), (1, 1)]);
    assert_eq!(pool.count_within_share(), 0);
}

/// C5: a client that sends very many requests gets only its share of a batch. If no other client is
/// active, it gets the whole batch.
#[test]
fn c5_one_sender_does_not_make_batches_as_large_as_it_likes() {
    let mut pool = RequestPool::default();
    send_many(&mut pool, 1, 0..250, 4);
    assert_eq!(pool.count_within_share(), 250);
    for client in 2..10 {
        pool.insert(transaction(client, 0, 4), None, NOW).unwrap();
    }
    let batch = pool.cut_batch(Seq::new(1), 2_000, usize::MAX);
    let of = |client: u8, batch: &[HashedTransaction]| {
        batch.iter().filter(|one| one.signed().transaction.sender == PublicKey([client; 32])).count()
    };
    assert_eq!((of(1, &batch), batch.len()), (56, 64), "nine senders share 512 places");
    assert_eq!(
        (pool.all_ready.len(), pool.count_within_share()),
        (194, 0),
        "requests beyond the share get no block of their own"
    );
    pool.insert(transaction(3, 1, 4), None, NOW).unwrap();
    assert_eq!(pool.count_within_share(), 1);
    assert!((2..10).all(|client| of(client, &batch) == 1));
    assert_eq!(
        pool.cut_batch(Seq::new(2), 2_000, usize::MAX).len(),
        57,
        "the other senders still count as active"
    );
    assert_eq!(
        pool.cut_batch(Seq::new(3), 2_000, usize::MAX).len(),
        56,
        "the share stays small although no other sender waits"
    );
    (2..10).for_each(|client| pool.remove_sender(&PublicKey([client; 32])));
    // Only sender 1 keeps sending, until the pool no longer counts the other senders as active.
    for second in 1..=2 {
        let later = NOW.plus(RECENT_SENDER_TIME * 2 * second);
        pool.insert(transaction(1, 250 + u64::from(second), 4), None, later).unwrap();
    }
    assert_eq!(
        pool.cut_batch(Seq::new(4), 2_000, usize::MAX).len(),
        84,
        "a single sender gets the whole batch"
    );
}

#[test]
fn c2_large_requests_take_turns_to_be_forwarded() {
    let mut pool = RequestPool::default();
    send_many(&mut pool, 1, 0..5, 10_000);
    for (time, expected) in [(1, [0, 1]), (2, [2, 3]), (3, [4, 0])] {
        let sent = pool.forward_overdue(Monotonic(time - 1), Monotonic(time), (9, 25_000));
        assert_eq!(sent.iter().map(|sent| sent.transaction.number.get()).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn c5_a_sender_stays_active_while_its_request_waits() {
    let mut pool = pool(&[(2, 0)]);
    let at = |number| NOW.plus(Duration::from_secs(number));
    let taken =
        (0..2_000).take_while(|number| pool.insert(transaction(1, *number, 4), None, at(*number)).is_ok());
    assert_eq!(taken.count(), 256);
}

#[test]
fn c2_forwarded_requests_may_fill_the_quotas_of_four_gateways() {
    let (mut pool, peer) = (pool(&[(2, 0)]), Some(ReplicaId::new(1)));
    let taken = (0..5_000).take_while(|number| pool.insert(transaction(1, *number, 4), peer, NOW).is_ok());
    assert_eq!(taken.count(), 4 * 1_024);
}

/// How many more requests of `size` bytes a client with the key 1 can submit.
fn room(pool: &RequestPool, size: usize) -> usize {
    let mut pool = pool.clone();
    (0..2_000).take_while(|number| pool.insert(transaction(1, *number, size), None, NOW).is_ok()).count()
}

#[test]
fn c2_requests_use_the_quota_until_their_block_is_certified() {
    for (size, quota) in [(4, 1_024), (100_000, 41)] {
        let (mut pool, block) = (pool(&[]), vec![transaction(1, 0, size).signed().clone(); 10]);
        pool.note_executed(Seq::new(1), &block);
        pool.note_executed(Seq::new(2), &block);
        for (certified, used) in [(0, 20), (1, 10), (2, 0)] {
            pool.note_certified(Seq::new(certified), NOW);
            assert_eq!(room(&pool, size), quota - used);
        }
    }
}

#[test]
fn c5_a_sender_is_active_just_before_and_after_its_answer() {
    let mut pool = pool(&[]);
    pool.note_executed(Seq::new(1), &[transaction(2, 0, 4).signed().clone()]);
    assert_eq!(room(&pool, 4), 256);
    pool.note_certified(Seq::new(1), NOW);
    assert_eq!(room(&pool, 4), 256);
}
