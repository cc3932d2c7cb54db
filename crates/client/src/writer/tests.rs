//! Tests the writer against a model of the ledger.

mod histories;
mod model;
mod proofs;

use super::*;
use futures_util::FutureExt;
use model::{BAD_DATA, ENVELOPE_BYTES, Fate, Model, VALID_FOR};
use quorate_types::ErrorCode;
use std::pin::pin;
use tokio::task::{unconstrained, yield_now};

/// What has not happened after this many yields never happens.
const PATIENCE: usize = 200_000;
const ROOM: usize = 256 * 1024;

/// The output of `future`, if it is ready.
fn ready<T>(future: impl Future<Output = T>) -> Option<T> {
    unconstrained(future).now_or_never()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..PATIENCE {
        if holds() {
            return;
        }
        yield_now().await;
    }
    panic!("never: {what}");
}

/// Awaits `future`, but fails where it would hang.
async fn ends<T>(future: impl Future<Output = T>) -> T {
    let (mut future, mut output) = (pin!(future), None);
    until("the call ends", || {
        output = ready(&mut future);
        output.is_some()
    })
    .await;
    output.unwrap()
}

/// The data of the puts and appends that have taken effect, in their order.
fn applied(model: &Model) -> Vec<String> {
    let state = model.state();
    let data = state.effects.iter().filter_map(|effect| match &effect.operation {
        Operation::Put { value: data, .. } | Operation::Append { entry: data, .. } => Some(data),
        _ => None,
    });
    data.map(|data| String::from_utf8_lossy(data).into_owned()).collect()
}

/// A reliable ledger, and a writer that goes on after a failure.
fn going_on(room: usize) -> (Model, Writer) {
    let (model, writer) = Model::start(0, 0, room);
    (model, writer.go_on_after_failure())
}

/// The runtime has no timers, so a writer that used one would panic.
#[test]
fn an_idle_writer_sends_at_once_and_a_busy_one_gathers() {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let (model, writer) = Model::start(0, 0, ROOM);
        model.hold(true);
        drop(writer.append("t", "first"));
        until("a write leaves before anybody awaits it", || model.state().sent == [1]).await;
        for _ in 0..10 {
            drop(writer.append("t", "later"));
            yield_now().await;
        }
        model.hold(false);
        ends(writer.flush()).await.unwrap();
        assert_eq!(model.state().sent, [1, 10]);
    });
}

#[tokio::test]
async fn an_exhausted_budget_fails_all_writes_of_a_transaction_at_once() {
    let (model, writer) = going_on(ROOM);
    model.state().is_over_budget = true;
    let writes: Vec<_> = (0..10).map(|_| writer.append("t", "lost")).collect();
    for write in writes {
        let error = ends(write).await.unwrap_err();
        assert_eq!((error.denial(), error.may_still_commit()), (Some(crate::Denial::OverBudget), false));
    }
    assert_eq!(model.state().sent, [10]);
    model.state().is_over_budget = false;
    ends(writer.append("t", "later")).await.unwrap();
    assert_eq!(applied(&model), ["later"]);
}

#[tokio::test]
async fn callers_that_write_again_at_once_stay_in_one_transaction() {
    let (model, writer) = Model::start(0, 0, ROOM);
    let caller = |key: usize| {
        let writer = writer.clone();
        tokio::spawn(async move {
            for _ in 0..5 {
                writer.put(key.to_string(), "v").await.unwrap();
            }
        })
    };
    // The first transaction is in flight while all other callers begin.
    model.hold(true);
    let mut callers = vec![caller(0)];
    until("the first write leaves", || model.state().sent == [1]).await;
    callers.extend((1..200).map(caller));
    let handed = || writer.shared.handed.load(Ordering::Relaxed);
    until("all callers wait", || handed() >= 200 * WRITE_OVERHEAD_BYTES).await;
    model.hold(false);
    ends(futures_util::future::try_join_all(callers)).await.unwrap();
    assert_eq!(model.state().sent, [1, 200, 200, 200, 200, 199]);
}

#[tokio::test]
async fn a_transaction_outlasts_its_timeout_only_while_others_are_executed() {
    let put = |key: &str| Operations(vec![Operation::Put { key: key.into(), value: vec![] }]).to_payload();
    let cases = [(true, Fate::Answered, true), (true, Fate::Refused, false), (false, Fate::Answered, false)];
    for (has_other, second_try, commits) in cases {
        let (model, _writer) = Model::start(0, 0, ROOM);
        let (patient, payload) = (Patient::new(model.clone()), put("slow"));
        model.hold(true);
        let mut slow = pin!(patient.execute(&payload));
        assert!(ready(&mut slow).is_none());
        model.hold(false);
        if has_other {
            patient.execute(&put("other")).await.unwrap().1.committed().unwrap();
        }
        model.state().script.extend([Fate::AnswerLost, second_try]);
        let (_, outcome) = slow.await.unwrap();
        assert_eq!(outcome.done().is_some(), commits, "{outcome}");
        assert_eq!(matches!(outcome, crate::Outcome::Unknown { .. }), !commits, "{outcome}");
        assert_eq!(model.state().effects.len(), 1 + usize::from(has_other));
    }
}

#[tokio::test]
async fn repeated_keys_do_not_hold_back_the_next_transaction() {
    let (model, writer) = Model::start(0, 0, ROOM);
    model.hold(true);
    (0..3_000).for_each(|number| drop(writer.put((number / 3).to_string(), "v")));
    until("transactions leave", || !model.state().sent.is_empty()).await;
    assert_eq!(model.state().sent, [1_023, 1_023, 954]);
}

#[tokio::test]
async fn at_most_4_mib_are_in_flight() {
    let (model, writer) = Model::start(0, 0, ROOM);
    model.hold(true);
    (0..100).for_each(|key| drop(writer.put(key.to_string(), vec![0; 100_000])));
    until("transactions leave", || !model.state().sent.is_empty()).await;
    assert_eq!(model.state().sent, [2; 20]);
}

#[tokio::test]
async fn a_full_queue_makes_callers_wait() {
    for bytes in [0, 100_000] {
        let (model, writer) = Model::start(0, 0, ROOM);
        model.hold(true);
        let (mut writes, most) = (0, QUEUE_BYTES / (WRITE_OVERHEAD_BYTES + bytes));
        let waiting = loop {
            let write = writer.put("k", vec![0; bytes.try_into().unwrap()]);
            if ready(write.queued()).is_none() {
                break write;
            }
            writes += 1;
            assert!(writes <= most, "the queue takes {writes} values of {bytes} bytes");
        };
        assert!(writes > most / 2, "the queue is full with {writes} values of {bytes} bytes");
        until("a transaction leaves", || !model.state().sent.is_empty()).await;
        assert!(ready(waiting.queued()).is_none(), "writes in flight still count");
        model.hold(false);
        ends(waiting.queued()).await.unwrap();
        ends(writer.flush()).await.unwrap();
    }
}

#[tokio::test]
async fn a_write_that_is_too_large_or_invalid_fails_alone() {
    let (model, writer) = going_on(1_000);
    let fits = 1_000 - writer.encode(0, &Operations(vec![put("k", "")])).unwrap().bytes().len();
    let writes = [("k", 1), ("k", fits + 1), ("", 1), ("k", fits)];
    let [first, large, invalid, largest] = writes.map(|(key, bytes)| writer.put(key, vec![b'v'; bytes]));
    let (error, most) = (ends(large).await.unwrap_err(), 1_000 + ENVELOPE_BYTES);
    assert_eq!(
        error.to_string(),
        format!("the transaction is {} bytes; at most {most} are allowed", most + 1)
    );
    assert!(!error.may_still_commit());
    assert!(ends(invalid).await.unwrap_err().to_string().starts_with("the key: it is empty"));
    assert_eq!(ends(first).await.unwrap().existed(), Some(false));
    assert_eq!(ends(largest).await.unwrap().existed(), Some(true));
    assert_eq!(model.state().sent, [1, 1]);
    assert_eq!(ends(writer.flush()).await.unwrap_err().to_string(), error.to_string());
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: key.into(), value: value.into() }
}

#[tokio::test]
async fn a_transaction_holds_at_most_1024_operations_and_splits_no_write() {
    let (model, writer) = Model::start(0, 0, ROOM);
    drop(writer.put("k", "one operation"));
    (0..600).for_each(|_| drop(writer.put_for("k", "two", Duration::from_secs(1))));
    ends(writer.flush()).await.unwrap();
    assert_eq!(model.state().sent, [1_023, 178]);
}

#[tokio::test]
async fn a_dropped_writer_finishes_its_writes_and_then_ends() {
    let (model, writer) = Model::start(0, 0, 20);
    ["a", "b", "c"].into_iter().for_each(|entry| drop(writer.append("topic", entry)));
    drop(writer);
    until("the task ends", || model.is_abandoned()).await;
    assert_eq!(applied(&model), ["a", "b", "c"]);
}

#[test]
fn the_end_of_the_runtime_is_an_error_that_promises_nothing() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (model, writer) = runtime.block_on(async { Model::start(0, 0, ROOM) });
    model.hold(true);
    let write = writer.put("k", "v");
    runtime.block_on(until("the write leaves", || model.state().sent == [1]));
    drop(runtime);
    assert!(ready(write).unwrap().unwrap_err().may_still_commit());
    assert!(ready(writer.flush()).unwrap().is_err());
}

#[tokio::test]
async fn by_default_a_failed_append_leaves_no_hole_and_ends_a_loop() {
    let (model, writer) = Model::start(0, 0, ROOM);
    ["a", BAD_DATA, "c"].into_iter().for_each(|entry| drop(writer.append("t", entry)));
    let error = ends(writer.flush()).await.unwrap_err();
    let later = writer.append("t", "d");
    assert_eq!(ends(later.queued()).await.unwrap_err().to_string(), error.to_string());
    assert!(matches!(ends(later).await, Err(WriteError::NotSent(_))));
    assert_eq!(applied(&model), ["a"]);
}

#[tokio::test]
async fn many_failures_do_not_resend_their_neighbours_again_and_again() {
    const WRITES: usize = 1_000;
    for period in [1, 2, 30] {
        let (model, writer) = going_on(ROOM);
        let entry = |number: usize| if number.is_multiple_of(period) { BAD_DATA } else { "good" };
        (0..WRITES).for_each(|number| drop(writer.append("t", entry(number))));
        ends(writer.flush()).await.unwrap_err();
        assert_eq!(applied(&model).len(), WRITES - WRITES.div_ceil(period));
        let operations: usize = model.state().sent.iter().sum();
        assert!(operations <= 8 * WRITES, "{operations} operations if one write in {period} fails");
    }
}

#[tokio::test]
async fn a_failure_reaches_each_flush_that_covers_it_and_is_not_lost_with_one() {
    let (_model, writer) = going_on(ROOM);
    drop(writer.put("k", BAD_DATA));
    let (first, overlapping) = (writer.flush(), writer.flush());
    assert!(ends(first).await.is_err() && ends(overlapping).await.is_err());
    ends(writer.flush()).await.unwrap();

    let write = writer.put("k", BAD_DATA);
    drop(writer.flush());
    ends(write).await.unwrap_err();
    ends(writer.flush()).await.unwrap_err();
}

#[tokio::test]
async fn writes_behind_an_unsettled_transaction_are_not_sent_and_later_ones_try_again() {
    for (fate, code, expected) in [
        (Fate::RequestLost, ErrorCode::Unknown, &["doubtful", "third"][..]),
        (Fate::Refused, ErrorCode::Unregistered, &["third"]),
    ] {
        let (model, writer) = going_on(ROOM);
        model.state().script = [fate, fate].into();
        assert!(ends(writer.append("t", "doubtful")).await.unwrap_err().may_still_commit());
        let error = ends(writer.append("t", "second")).await.unwrap_err();
        assert!(matches!(error, WriteError::NotSent(_)) && !error.may_still_commit(), "{error}");
        assert_eq!(error.code(), code);
        ends(writer.append("t", "third")).await.unwrap();
        model.state().deliver_all();
        assert_eq!(applied(&model), expected);
    }
}

#[tokio::test]
async fn a_cancellation_that_expires_before_its_transaction_settles_nothing() {
    let (model, writer) = going_on(ROOM);
    model.state().script = [Fate::Refused].into();
    model.state().skew = 5 * VALID_FOR;
    ends(writer.put("k", "old")).await.unwrap_err();
    model.state().skew = 0;
    model.hold(true);
    let new = writer.put("k", "new");
    until("the writer cancels", || model.state().seen.contains_key("cancelled")).await;
    model.state().time += 2 * VALID_FOR.unsigned_abs();
    model.hold(false);
    let result = ends(new).await;
    model.state().deliver_all();
    assert_eq!(applied(&model), ["old"]);
    assert!(matches!(result, Err(WriteError::NotSent(_))), "{result:?}");
}
