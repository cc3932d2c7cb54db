//! Tests a stream of blocks whose gateways serve another ledger, from the start or later on.

use super::gaps::respond_with;
use super::links::{ends, framed};
use super::*;
use crate::read::{Blocks, Followers};
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::stream;
use quorate_types::ErrorCode;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Clone, Default)]
struct Mock {
    is_stray: Arc<AtomicBool>,
    /// How it refuses a subscription. Otherwise it keeps the stream open, after block 1 if it is no stray.
    refusal: Option<Code>,
}

fn stray(refusal: Option<Code>) -> Mock {
    Mock { is_stray: Arc::new(true.into()), refusal }
}

impl Mock {
    async fn respond(self, request: Request) -> Response {
        let is_stray = self.is_stray.load(Ordering::Relaxed);
        if request.uri().path().ends_with("GetStatus") {
            let own = status(1);
            let said =
                if is_stray { v1::Status { ledger_id: vec![7; 32], certified: 99, ..own } } else { own };
            return respond_with(request, |_, _| Ok(vec![framed(&said)])).await;
        }
        if let Some(code) = self.refusal {
            return respond_with(request, |_, _| Err(Status::new(code, ""))).await;
        }
        let blocks = ledger(&trust_root(), vec![vec![put("a", "1")]; usize::from(!is_stray)]);
        let frames = Vec::from_iter(blocks.iter().map(framed).map(Ok::<_, Infallible>));
        let body = Body::from_stream(stream::iter(frames).chain(stream::pending()));
        Response::builder().header("content-type", "application/grpc").body(body).unwrap()
    }
}

async fn blocks(trust: TrustRoot, mocks: &[Mock]) -> Blocks {
    let mut addresses = Vec::new();
    for mock in mocks.iter().cloned() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let app = axum::Router::new().fallback(move |request: Request| mock.respond(request));
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
    }
    Blocks::new(Followers::new(Arc::new(pool(trust, &addresses))), 1)
}

#[tokio::test]
async fn another_ledger_ends_a_stream_whatever_it_says_to_the_subscription() {
    for refusal in [None, Some(Code::Unauthenticated), Some(Code::OutOfRange)] {
        for count in [1, 4] {
            let error =
                ends(blocks(trust_root(), &vec![stray(refusal); count]).await.next()).await.unwrap_err();
            assert_eq!(error.code(), ErrorCode::WrongLedger, "{refusal:?}: {error}");
        }
    }
}

#[tokio::test]
async fn a_stray_gateway_is_only_skipped() {
    let (good, down) = (Mock::default(), Mock { refusal: Some(Code::Unavailable), ..Mock::default() });
    ends(blocks(trust_root(), &[stray(None), good]).await.next()).await.unwrap();
    let mocks = [stray(None), down.clone(), down.clone(), down];
    let error = ends(blocks(trust_root(), &mocks).await.next()).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Unreachable, "{error}");
    let pair = pool(pair_root(), &["127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned()]);
    assert!(!pair.is_replaced(1, 1));
}

/// In the first case, a balancer keeps the stream open. In the second, a reopening has left its gateway out.
#[tokio::test]
async fn a_silent_stream_notices_that_the_gateways_have_changed_the_ledger() {
    let notices = async |count: usize, staying: usize| {
        let mocks = Vec::from_iter((0..count).map(|_| Mock::default()));
        let mut blocks = blocks(trust_root(), &mocks).await;
        ends(blocks.next()).await.unwrap();
        mocks[staying..].iter().for_each(|mock| mock.is_stray.store(true, Ordering::Relaxed));
        assert_eq!(ends(blocks.next()).await.unwrap_err().code(), ErrorCode::WrongLedger);
    };
    tokio::join!(notices(1, 0), notices(4, 1));
}
