use super::*;
use futures_util::FutureExt;

fn outcome(bytes: usize) -> Result<v1::Outcome, Status> {
    let receipt = v1::Receipt { result: vec![0; bytes], ..v1::Receipt::default() };
    Ok(v1::Outcome { txid: Vec::new(), result: Some(v1::outcome::Result::Receipt(receipt)) })
}

#[tokio::test]
async fn a_stream_that_is_not_read_queues_few_large_receipts() {
    let ((outcomes, mut stream), large) = (Outcomes::new(), QUEUED_BYTES as usize / 4);
    let is_queued = |bytes| outcomes.send(outcome(bytes)).now_or_never() == Some(Ok(()));
    assert_eq!([large; 5].map(is_queued), [true, true, true, true, false]);
    assert!(is_queued(100));
    stream.next().await.unwrap().unwrap();
    assert!(is_queued(large));
    drop(stream);
    assert_eq!(outcomes.send(outcome(large)).await, Err(()));
}
