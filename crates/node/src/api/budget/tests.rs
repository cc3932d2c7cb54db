use super::*;
use futures_util::FutureExt;

const LARGE: usize = SHARES[2].1 / 2;

fn call(budget: &Arc<Budget>) -> Arc<Call> {
    Call::new(Account::new(budget.clone()))
}

fn answer(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

#[tokio::test]
async fn an_answer_counts_until_its_last_slice_is_dropped() {
    let call = call(&Arc::default());
    let tail = call.admit(answer(2 * LARGE + 1), None).unwrap().split_off(2 * LARGE);
    assert_eq!(call.admit(answer(LARGE), None).err(), Some(LARGE));
    assert!(call.admit(answer(300_000), None).is_ok(), "smaller answers have their own shares");
    drop(tail);
    assert!(call.admit(answer(LARGE), None).is_ok());
}

#[tokio::test]
async fn only_a_client_that_does_not_read_makes_room() {
    let budget = Arc::default();
    let [idle, reading, waiting] = [(); 3].map(|()| call(&budget));
    let unread = idle.admit(answer(LARGE), None).unwrap();
    let _being_read = reading.admit(answer(LARGE / 2), None).unwrap();
    *lock(&reading.reads_until) += Duration::from_secs(3_600);
    let mut room = pin!(waiting.room(LARGE));
    tokio::select! {
        _ = &mut room => panic!("the budget has no room"),
        () = idle.account.must_close() => drop(unread),
    }
    assert!(waiting.admit(answer(LARGE + 100), Some(room.await)).is_ok());
    assert!(reading.account.must_close().now_or_never().is_none());
}

#[tokio::test]
async fn reading_earns_time_but_not_for_later() {
    let call = call(&Arc::default());
    call.has_read(1);
    assert!(*lock(&call.reads_until) < Instant::now() + Duration::from_millis(1));
    let before = Instant::now();
    call.has_read(1 << 30);
    assert!((before + PATIENCE..=Instant::now() + PATIENCE).contains(&*lock(&call.reads_until)));
}

#[tokio::test]
async fn the_reads_of_one_connection_wait_for_each_other_unless_they_hold_room() {
    let budget = Arc::<Budget>::default();
    let account = Account::new(budget.clone());
    let _running = account.reads.acquire_many(READS_PER_CONNECTION.try_into().unwrap()).await.unwrap();
    let further = Call::new(account.clone());
    assert!(further.turn().now_or_never().is_none());
    assert!(call(&budget).turn().now_or_never().is_some());
    let _room = further.room(1).await;
    assert!(further.turn().now_or_never().is_some());
}

#[tokio::test]
async fn a_slow_stream_waits_for_its_own_client_outside_the_line() {
    let budget = Arc::<Budget>::default();
    let slow = call(&budget);
    let previous = slow.admit(answer(LARGE + 1), None).unwrap();
    let mut room = pin!(slow.room(LARGE));
    assert!(room.as_mut().now_or_never().is_none());
    assert!(
        budget.0[2].line.turn(Instant::now()).now_or_never().is_some(),
        "only the first in the line closes connections"
    );
    drop(previous);
    assert!(slow.admit(answer(LARGE), Some(room.await)).is_ok());
}

#[tokio::test(start_paused = true)]
async fn no_crowd_of_clients_that_do_not_read_delays_a_newcomer_for_long() {
    const PAGE: usize = 3 << 20;
    let budget = Arc::<Budget>::default();
    let stall = |call: Arc<Call>| async move {
        let room = call.room(PAGE).await;
        let _unread = call.count(2, PAGE, Some(room)).unwrap();
        call.has_read(PAGE / 2);
        call.account.must_close().await;
    };
    let crowd = Vec::from_iter((0..500).map(|_| tokio::spawn(stall(call(&budget)))));
    tokio::task::yield_now().await;
    for _ in 0..3 {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let newcomer = call(&budget);
        assert!(timeout(PATIENCE + 2 * CHECK_INTERVAL, newcomer.room(PAGE)).await.is_ok());
    }
    assert!(crowd[13].is_finished() && !crowd[250].is_finished(), "the oldest have turns too");
}

#[tokio::test]
async fn a_turn_passes_over_those_who_have_left_the_line() {
    let line = Arc::<Line>::default();
    let first = line.turn(Instant::now()).await;
    let mut waiting = Vec::from_iter((0..4).map(|_| Box::pin(line.turn(Instant::now()))));
    waiting.iter_mut().for_each(|turn| assert!(turn.as_mut().now_or_never().is_none()));
    waiting.pop();
    drop(first);
    let staying = waiting.remove(1);
    drop(waiting);
    assert!(staying.now_or_never().is_some());
    assert!(line.turn(Instant::now()).now_or_never().is_some());
}
