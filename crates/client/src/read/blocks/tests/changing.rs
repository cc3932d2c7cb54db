//! Tests a stream of blocks whose caller changes gateways, or keeps cancelling its wait.

use super::gaps::{pruned, respond_with};
use super::links::{ends, framed};
use super::*;
use futures_util::FutureExt;
use prost::Message;

#[derive(Clone, Copy)]
enum Mock {
    /// Sends the blocks up to this height.
    Sends(usize),
    Silent,
    Pruned,
}

/// Opens a stream that begins at the first gateway.
async fn stream(mocks: &[Mock]) -> BlockReader {
    let (blocks, mut addresses) = (ledger(&trust_root(), vec![vec![put("a", "1")]; 9]), Vec::new());
    for &mock in mocks {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let blocks = blocks.clone();
        let app = axum::Router::new().fallback(move |request: axum::extract::Request| async move {
            if matches!(mock, Mock::Silent) {
                std::future::pending::<()>().await;
            }
            let answer = |method: &str, request| match (mock, method) {
                (Mock::Sends(last), "Subscribe") => {
                    let from = usize::try_from(v1::SubscribeRequest::decode(request).unwrap().from_height);
                    Ok(blocks[..last].iter().skip(from.unwrap() - 1).map(framed).collect())
                }
                (_, "Subscribe") => Err(pruned(Code::OutOfRange, 20)),
                _ => Err(Status::unimplemented("")),
            };
            respond_with(request, answer).await
        });
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
    }
    BlockReader::new(Arc::new(pool(trust_root(), &addresses)), 1)
}

fn gateways_of(blocks: &BlockReader) -> Vec<usize> {
    blocks.feeds.iter().map(|feed| feed.gateway).collect()
}

#[tokio::test]
async fn a_change_takes_the_next_gateway_and_begins_again_after_the_last() {
    let mut blocks = stream(&[Mock::Silent; 4]).await;
    blocks.change_gateway();
    for gateway in [0, 1, 2, 3, 0, 1] {
        assert!(blocks.next().now_or_never().is_none(), "a change is no error");
        assert_eq!(gateways_of(&blocks), [gateway]);
        blocks.change_gateway();
    }
    let mut alone = stream(&[Mock::Silent]).await;
    assert!(alone.next().now_or_never().is_none());
    alone.change_gateway();
    assert_eq!(gateways_of(&alone), [0]);
}

#[tokio::test]
async fn changes_and_cancelled_waits_lose_and_repeat_no_block() {
    let mut blocks = stream(&[Mock::Sends(9), Mock::Sends(2), Mock::Sends(9), Mock::Sends(9)]).await;
    for height in 1..=9 {
        let cancelling = async {
            loop {
                match blocks.next().now_or_never() {
                    Some(block) => break block.unwrap(),
                    None => tokio::task::yield_now().await,
                }
            }
        };
        assert_eq!(ends(cancelling).await.header.height.get(), height);
        if height % 2 == 1 {
            blocks.change_gateway();
        }
    }
}

/// The caller leaves the silent gateway before it can fail, and no call of `next` sees two failures.
#[tokio::test]
async fn an_impatient_caller_learns_that_a_block_is_pruned() {
    let mut blocks = stream(&[Mock::Pruned, Mock::Pruned, Mock::Pruned, Mock::Silent]).await;
    let impatient = async {
        loop {
            match blocks.next().now_or_never() {
                Some(found) => break found.unwrap_err(),
                None if gateways_of(&blocks) == [3] => blocks.change_gateway(),
                None => tokio::task::yield_now().await,
            }
        }
    };
    let error = ends(impatient).await;
    assert!(error.is_pruned(), "{error}");
}
