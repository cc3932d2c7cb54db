//! Tests reads of a block that some gateways have pruned, and others have yet to fetch.

use super::gaps::respond_with;
use super::links::{ends, framed};
use super::*;
use crate::read::authors::Authors;
use crate::read::read_block;
use crate::{Client, Session};
use axum::body::Bytes;
use prost::Message;
use quorate_types::{ErrorCode, TransactionId};
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Clone, Copy, Debug)]
enum Mock {
    Down,
    Pruned,
    /// Has the blocks after it has refused this many calls.
    Awaits(usize),
}

use Mock::{Awaits, Down, Pruned};

const FOR_EVER: Mock = Awaits(usize::MAX);
const PATIENCE: Duration = Duration::from_millis(100);

/// Answers as a gateway that lacks the first two of `blocks`.
fn answer(
    mock: Mock,
    refusals: &AtomicUsize,
    blocks: &[v1::Block],
    method: &str,
    request: Bytes,
) -> Result<Vec<Vec<u8>>, Status> {
    let height = match method {
        _ if matches!(mock, Down) => return Err(Status::unavailable("down")),
        "GetStatus" => return Ok(vec![framed(&status(3))]),
        "Subscribe" | "GetBlock" => v1::GetBlockRequest::decode(request).unwrap().height,
        _ => 1,
    };
    let unknown = |code: ErrorCode| {
        let result =
            Some(v1::outcome::Result::Unknown(v1::Unknown { why: format!("it lacks blocks ({code})") }));
        Ok(vec![framed(&v1::Outcome { txid: Vec::new(), result })])
    };
    match (mock, method) {
        (Pruned, "GetOutcome") => unknown(ErrorCode::Pruned),
        (_, "GetOutcome") => unknown(ErrorCode::NotReady),
        (Pruned, _) if height < 3 => {
            let code = if method == "Subscribe" { Code::OutOfRange } else { Code::NotFound };
            Err(Cause::from(Reason::BlockPruned).with("first_kept", Some(3)).into_status(code, String::new()))
        }
        (Awaits(calls), _) if height < 3 && refusals.fetch_add(1, Ordering::Relaxed) < calls => {
            Err(Cause::from(Reason::BlockDamaged).into_status(Code::DataLoss, String::new()))
        }
        _ => {
            let count = if method == "Subscribe" { usize::MAX } else { 1 };
            Ok(blocks.iter().skip(usize::try_from(height).unwrap() - 1).take(count).map(framed).collect())
        }
    }
}

async fn client(trust: &TrustRoot, mocks: &[Mock], timeout: Duration) -> Client {
    let (blocks, mut addresses) = (ledger(trust, vec![vec![put("a", "1")]; 3]), Vec::new());
    for &mock in mocks {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let (blocks, refusals) = (blocks.clone(), Arc::<AtomicUsize>::default());
        let answer = move |method: &str, request| answer(mock, &refusals, &blocks, method, request);
        let app = axum::Router::new()
            .fallback(move |request: axum::extract::Request| respond_with(request, answer));
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
    }
    Client::new(pool(trust.clone(), &addresses), None, Session::random(), timeout, timeout)
}

#[tokio::test]
async fn every_read_gives_the_same_verdict_on_mixed_answers() {
    let cases: [(&[Mock], ErrorCode); 7] = [
        (&[FOR_EVER], ErrorCode::NotReady),
        (&[FOR_EVER, Pruned], ErrorCode::NotReady),
        (&[Pruned, FOR_EVER, Pruned, Down], ErrorCode::NotReady),
        (&[Pruned, Pruned, FOR_EVER, FOR_EVER], ErrorCode::NotReady),
        (&[FOR_EVER, Pruned, Pruned, Pruned], ErrorCode::NotReady),
        (&[Pruned, Pruned, Pruned, FOR_EVER], ErrorCode::NotReady),
        (&[Pruned, Down, Pruned, Pruned], ErrorCode::Pruned),
    ];
    for (mocks, code) in cases {
        let client = client(&trust_root(), mocks, PATIENCE).await;
        let errors = [
            client.blocks(1).next().await.unwrap_err(),
            client.block(1).await.unwrap_err(),
            client
                .read_local(v1::read_local_request::Query::TopicRead(Default::default()))
                .await
                .unwrap_err(),
            Authors::new(client.pool.clone(), Vec::new()).step(0..1).await.unwrap_err().into_error(),
        ];
        for error in errors {
            let first_kept = (code == ErrorCode::Pruned).then_some(3);
            assert_eq!((error.code(), error.first_kept()), (code, first_kept), "{mocks:?}: {error}");
        }
        let outcome = client.outcome(TransactionId([1; 32]), PATIENCE).await.unwrap();
        assert!(outcome.is_unknown_for(code), "{mocks:?}: {outcome}");
        assert!(client.pool.gateways().iter().all(|gateway| gateway.invalid_answers() == 0));
    }
}

#[tokio::test]
async fn reads_wait_until_the_block_has_come() {
    let cases = [(trust_root(), &[Awaits(3)][..]), (trust_root(), &[Pruned, Awaits(3), Pruned, Down])];
    for (trust, mocks) in cases {
        let mut blocks = client(&trust, mocks, Duration::MAX).await.blocks(1);
        for height in 1..=3 {
            assert_eq!(ends(blocks.next()).await.unwrap().header.height.get(), height);
        }
        ends(read_block(&client(&trust, mocks, Duration::MAX).await.pool, 1)).await.unwrap();
    }
}
