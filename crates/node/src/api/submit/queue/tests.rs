use super::*;
use crate::api::budget::{Account, Budget};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use std::future::ready;
use tokio::task::unconstrained;

const LARGE: usize = 250_000;

fn outcome(bytes: usize) -> v1::Outcome {
    let receipt = v1::Receipt { result: vec![0; bytes], ..v1::Receipt::default() };
    v1::Outcome { txid: Vec::new(), result: Some(v1::outcome::Result::Receipt(receipt)) }
}

fn stream(budget: &Arc<Budget>) -> (Outcomes, Body) {
    Outcomes::new(Call::new(Account::new(budget.clone())))
}

fn is_queued(outcomes: &Outcomes, bytes: usize) -> bool {
    unconstrained(outcomes.send_made(|| ready(outcome(bytes)))).now_or_never() == Some(Ok(()))
}

#[tokio::test]
async fn a_stream_that_is_not_read_queues_few_large_receipts() {
    let (outcomes, mut body) = stream(&Arc::default());
    assert_eq!([LARGE; 5].map(|bytes| is_queued(&outcomes, bytes)), [true, true, true, true, false]);
    assert!(is_queued(&outcomes, 100));
    body.frame().await.unwrap().unwrap();
    assert!(is_queued(&outcomes, LARGE));
    drop(body);
    assert_eq!(outcomes.send_made(|| ready(outcome(LARGE))).await, Err(()));
}

#[tokio::test]
async fn the_large_receipts_of_all_streams_share_a_limit_until_they_are_written() {
    let (budget, mut unwritten) = (Arc::default(), Vec::new());
    let outcomes = loop {
        let (outcomes, mut body) = stream(&budget);
        if !is_queued(&outcomes, LARGE) {
            break (outcomes, body);
        }
        unwritten.push(body.frame().await.unwrap().unwrap());
        assert!(unwritten.len() * LARGE <= 32 << 20);
    };
    assert!(is_queued(&outcomes.0, 100));
    let (waiting, _body) = stream(&budget);
    let mut sent = std::pin::pin!(waiting.send_made(|| ready(outcome(LARGE))));
    assert!(sent.as_mut().now_or_never().is_none());
    unwritten.clear();
    assert_eq!(sent.await, Ok(()));
}

#[tokio::test]
async fn the_status_follows_the_last_outcome() {
    for (error, code) in [(None, "0"), (Some(Status::permission_denied("why")), "7")] {
        let (outcomes, body) = stream(&Arc::default());
        assert!(is_queued(&outcomes, 1) && is_queued(&outcomes, 1));
        if let Some(error) = error {
            outcomes.send(Err(error)).await.unwrap();
        }
        drop(outcomes);
        let (whole, message) = (body.collect().await.unwrap(), outcome(1).encode_to_vec());
        assert_eq!(whole.trailers().unwrap()["grpc-status"], code);
        let length = u8::try_from(message.len()).unwrap();
        assert_eq!(whole.to_bytes(), [&[0, 0, 0, 0, length], &message[..]].concat().repeat(2));
    }
}
