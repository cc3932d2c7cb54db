use super::*;
use crate::testing::{id, sized};
use std::time::Duration;

const NOW: Monotonic = Monotonic(1);
const FIRST: Seq = Seq::new(1);

fn request(client: u8, number: u64, bytes: usize) -> HashedTransaction {
    HashedTransaction::new(sized(client, number, bytes))
}

fn submit(pool: &mut RequestPool, request: HashedTransaction) -> Result<(), Ignored> {
    pool.insert(request, None, NOW)
}

/// Submits requests until the pool refuses one, and returns how many it took.
fn fill(pool: &mut RequestPool, client: u8, bytes: usize) -> usize {
    (0..).take_while(|number| submit(pool, request(client, *number, bytes)).is_ok()).count()
}

fn name(request: &HashedTransaction) -> (u8, u64) {
    let asked = &request.signed().transaction;
    (asked.sender.0[0], asked.number.get())
}

fn forward_next(pool: &mut RequestPool) -> Vec<(u8, u64)> {
    std::iter::from_fn(|| {
        pool.forward_next(NOW, |_| Weight::MAX_WINDOW, |_, weight| weight, |_| Duration::ZERO).map(name)
    })
    .collect()
}

fn propose(pool: &mut RequestPool, seq: Seq, most: usize) -> Vec<(u8, u64)> {
    let batch = pool.cut_batch(seq, Weight::MAX_WINDOW, (most, 1 << 20));
    let names = batch.iter().map(name).collect();
    pool.assign(seq, &Arc::new(HashedBatch::of(LedgerTime(seq.get()), batch)));
    names
}

#[test]
fn c6_the_forward_window_begins_at_the_minimum_and_grows_by_what_finished_lately() {
    let (mut pool, horizon) = (RequestPool::default(), Duration::from_millis(500));
    fill(&mut pool, 1, 1);
    assert_eq!(forward_next(&mut pool).len(), 250, "25 ms of work");
    propose(&mut pool, FIRST, 250);
    assert_eq!(forward_next(&mut pool), [], "a proposal frees nothing");
    pool.measures.forward_window.finish(FIRST, NOW, horizon);
    assert_eq!(forward_next(&mut pool).len(), 500);
    pool.measures.forward_window.finish(FIRST, NOW.plus(2 * horizon), horizon);
    assert_eq!(pool.measures.forward_window.limit(), Weight::MIN_WINDOW);
}

#[test]
fn c6_keys_take_turns_by_weight() {
    let mut pool = RequestPool::default();
    fill(&mut pool, 1, 10_000);
    fill(&mut pool, 2, 3_000);
    submit(&mut pool, request(3, 0, 1)).unwrap();
    assert_eq!(
        forward_next(&mut pool)[..8],
        [(3, 0), (2, 0), (2, 1), (2, 2), (2, 3), (2, 4), (1, 0), (2, 5)]
    );
}

#[test]
fn c6_a_small_request_overtakes_large_ones_that_were_due_together() {
    let mut pool = RequestPool::default();
    (1..=3).for_each(|key| _ = fill(&mut pool, key, 250_000));
    assert_eq!(forward_next(&mut pool), [(1, 0)]);
    submit(&mut pool, request(4, 0, 1)).unwrap();
    propose(&mut pool, FIRST, 1);
    pool.measures.forward_window.cancel_through(FIRST);
    assert_eq!(forward_next(&mut pool), [(4, 0), (2, 0)]);
}

#[test]
fn c6_a_key_with_one_request_gets_its_turn_despite_view_changes() {
    let mut pool = RequestPool::default();
    (1..=3).for_each(|key| _ = fill(&mut pool, key, 100_000));
    submit(&mut pool, request(4, 0, 100_000)).unwrap();
    let mut view = || {
        pool.begin_view(Seq::ZERO);
        forward_next(&mut pool)[0].0
    };
    assert_eq!([(); 4].map(|()| view()), [1, 2, 3, 4]);
}

#[test]
fn c2_quotas_leave_room_for_a_newcomer_and_for_members() {
    let mut pool = RequestPool::default();
    assert_eq!(fill(&mut pool, 1, 1), limits::POOL_REQUESTS_PER_SENDER);
    assert_eq!(fill(&mut pool, 2, 250_000), 16);
    let taken = Vec::from_iter((3..30).map(|client| fill(&mut pool, client, 250_000)));
    assert_eq!((taken[0], taken[26]), (16, 0));
    submit(&mut pool, request(30, 0, 1_000)).unwrap();
    let forwarded =
        (0..).take_while(|number| pool.insert_forwarded(request(31, *number, 250_000), id(1), NOW).is_ok());
    assert_eq!(forwarded.count(), 33);
    assert!(pool.bytes() <= limits::POOL_BYTES);
}

#[test]
fn c7_a_peer_may_rebroadcast_two_minimum_windows_or_one_request() {
    for (bytes, count) in [(30_000, 4), (250_000, 1)] {
        let mut pool = RequestPool::default();
        let taken =
            (0..).take_while(|number| pool.insert(request(1, *number, bytes), Some(id(1)), NOW).is_ok());
        assert_eq!(taken.count(), count);
    }
}

#[test]
fn c7_a_peer_that_rebroadcasts_under_many_keys_counts_as_nine_clients() {
    let mut pool = RequestPool::default();
    let taken = (1..=200).filter(|key| pool.insert(request(*key, 0, 50_000), Some(id(1)), NOW).is_ok());
    assert_eq!(taken.count(), 10, "eight keys with a queue each, and two in the shared one");
    pool.insert(request(1, 1, 50_000), Some(id(1)), NOW).unwrap();
    pool.insert(request(201, 0, 1), Some(id(2)), NOW).unwrap();
    assert_eq!(forward_next(&mut pool)[0], (201, 0));
}

#[test]
fn c7_clients_that_fill_the_waiting_room_keep_no_rebroadcast_out() {
    let mut pool = RequestPool::default();
    for (key, bytes) in (1..=40).zip([250_000; 20].into_iter().chain([1_000; 20])) {
        fill(&mut pool, key, bytes);
    }
    assert_eq!(submit(&mut pool, request(41, 0, 1_000)), Err(Ignored::PoolFull));
    assert_eq!(pool.insert(request(41, 0, 1_000), Some(id(1)), NOW), Ok(()));
}

#[test]
fn n1_a_member_that_overruns_delays_only_itself() {
    let mut pool = RequestPool::default();
    (0..100).for_each(|number| pool.insert_forwarded(request(1, number, 1), id(3), NOW).unwrap());
    pool.insert_forwarded(request(1, 99, 1), id(2), NOW).unwrap();
    assert_eq!(propose(&mut pool, FIRST, 3), [(1, 0), (1, 99), (1, 1)]);
    assert_eq!((pool.count_ready(), pool.len()), (97, 100));
    assert_eq!(pool.insert_forwarded(request(1, 0, 1), id(1), NOW), Err(Ignored::Duplicate));
}

#[test]
fn n1_a_batch_ends_before_the_first_request_that_does_not_fit() {
    let mut pool = RequestPool::default();
    (0..5).for_each(|number| pool.insert_forwarded(request(1, number, 250_000), id(3), NOW).unwrap());
    assert_eq!(propose(&mut pool, FIRST, 9).len(), 4);
}

#[test]
fn n2_one_number_is_at_most_once_in_a_batch() {
    let mut pool = RequestPool::default();
    submit(&mut pool, request(1, 0, 1)).unwrap();
    assert_eq!(submit(&mut pool, request(1, 0, 2)), Err(Ignored::Duplicate));
    pool.insert_forwarded(request(1, 0, 2), id(1), NOW).unwrap();
    pool.insert_forwarded(request(1, 0, 3), id(1), NOW).unwrap();
    assert_eq!([2, 3].map(|variant| pool.contains(&request(1, 0, variant).id())), [false, true]);
    forward_next(&mut pool);
    assert_eq!(propose(&mut pool, FIRST, 9), [(1, 0)]);
    pool.release(FIRST, &[sized(1, 0, 1).transaction.nonce()]);
    assert_eq!((pool.len(), pool.bytes(), pool.measures.dropped.len()), (0, 0, 0));
}

#[test]
fn f15_expired_requests_are_removed() {
    let mut pool = RequestPool::default();
    for number in 0..3 {
        let mut signed = sized(1, number, 1);
        signed.transaction.valid_until = LedgerTime(number);
        submit(&mut pool, HashedTransaction::new(signed)).unwrap();
    }
    forward_next(&mut pool);
    propose(&mut pool, FIRST, 1);
    pool.remove_expired(LedgerTime(2));
    assert_eq!(pool.len(), 2, "the proposed request may still execute");
    pool.release(FIRST, &[]);
    assert_eq!(Vec::from_iter(pool.measures.dropped.iter().map(name)), [(1, 1), (1, 0)]);
}

#[test]
fn c6_a_new_view_returns_own_requests_and_drops_the_others() {
    let mut pool = RequestPool::default();
    (0..4).for_each(|number| submit(&mut pool, request(1, number, 1)).unwrap());
    forward_next(&mut pool);
    propose(&mut pool, FIRST, 1);
    (0..4).for_each(|number| pool.insert_forwarded(request(2, number, 1), id(1), NOW).unwrap());
    propose(&mut pool, FIRST.next(), 2);
    pool.begin_view(FIRST);
    assert_eq!((forward_next(&mut pool), pool.len()), (vec![(1, 1), (1, 2), (1, 3)], 4));
}

#[test]
fn n1_a_large_request_does_not_starve_in_batches_of_one() {
    let mut pool =
        RequestPool::new(&Parameters { block_max_transactions: 1, depth: 1, ..Parameters::default() });
    pool.insert_forwarded(request(1, 0, 30_000), id(1), NOW).unwrap();
    (0..9).for_each(|number| pool.insert_forwarded(request(2, number, 1), id(2), NOW).unwrap());
    assert_eq!(propose(&mut pool, FIRST, 1), [(1, 0)]);
}

const FAR: Seq = Seq::new(120);

fn park(pool: &mut RequestPool, seq: Seq, request: HashedTransaction) {
    pool.assign(seq, &Arc::new(HashedBatch::of(LedgerTime(1), vec![request])));
}

#[test]
fn c6_a_request_that_leaves_a_far_slot_frees_the_forward_window() {
    let mut parked = sized(1, 0, 100_000);
    parked.transaction.valid_until = LedgerTime(5);
    let parked = HashedTransaction::new(parked);
    let ends: [fn(&mut RequestPool); 2] = [
        |pool| pool.release(FIRST, &[sized(1, 0, 1).transaction.nonce()]),
        |pool| pool.remove_late_expired(Seq::ZERO, Duration::ZERO, LedgerTime(6)),
    ];
    for end in ends {
        let mut pool = RequestPool::default();
        submit(&mut pool, parked.clone()).unwrap();
        forward_next(&mut pool);
        park(&mut pool, FAR, parked.clone());
        submit(&mut pool, request(2, 0, 1)).unwrap();
        assert_eq!(forward_next(&mut pool), []);
        end(&mut pool);
        assert_eq!(forward_next(&mut pool), [(2, 0)]);
    }
}

#[test]
fn v14_keys_take_turns_in_a_rebroadcast_even_from_the_waiting_room() {
    let (mut pool, second) = (RequestPool::default(), Duration::from_secs(1));
    submit(&mut pool, request(1, 0, 100_000)).unwrap();
    forward_next(&mut pool);
    for number in 0..9 {
        park(&mut pool, FAR.plus(number), request(2, number, 40_000));
        submit(&mut pool, request(2, number, 40_000)).unwrap();
    }
    submit(&mut pool, request(3, 0, 1)).unwrap();
    let rebroadcast = |pool: &RequestPool, long: u32, led: u8| {
        let led = Some(sized(led, 0, 1).transaction.sender);
        Vec::from_iter(pool.select_rebroadcast(Seq::ZERO, [second, long * second], led).into_iter().map(name))
    };
    assert_eq!(rebroadcast(&pool, 1, 2), [], "nothing is late");
    pool.begin_input(NOW.plus(second));
    assert_eq!(rebroadcast(&pool, 2, 2), [(3, 0), (2, 0), (2, 1)]);
    assert_eq!(rebroadcast(&pool, 2, 3), [(2, 0), (3, 0), (2, 1)], "the large request is too young");
    assert_eq!(rebroadcast(&pool, 1, 3), [(1, 0), (3, 0), (2, 0), (2, 1)]);
}

#[test]
fn v14_a_request_that_expires_in_the_waiting_room_is_lost_since_its_rebroadcast() {
    let second = Duration::from_secs(1);
    let lost = |late: Duration, new_view: bool| {
        let (mut pool, small) = (RequestPool::default(), request(2, 0, 1));
        submit(&mut pool, request(1, 0, 100_000)).unwrap();
        forward_next(&mut pool);
        submit(&mut pool, small.clone()).unwrap();
        for seconds in [1, 2] {
            pool.begin_input(NOW.plus(seconds * second));
            pool.note_rebroadcast(&[small.id()], Seq::ZERO, late);
        }
        if new_view {
            pool.begin_view(Seq::ZERO);
        }
        pool.drop_request(&small.id(), Seq::ZERO);
        pool.measures.lost
    };
    assert_eq!(lost(second, false), Some(NOW.plus(second)));
    assert_eq!(lost(3 * second, false), None, "nothing was late");
    assert_eq!(lost(second, true), None, "the new primary owes nothing yet");
}
