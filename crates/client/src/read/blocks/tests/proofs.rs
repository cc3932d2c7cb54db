//! Tests the proof of a block by later headers, and the sharing of one subscription.

use super::gaps::respond_with;
use super::links::{ends, framed};
use super::*;
use crate::read::{Blocks, Followers, read_block};
use futures_util::FutureExt;
use prost::Message;
use quorate_types::ErrorCode;
use std::sync::Mutex;

/// Starts a gateway with `blocks`. Also returns the heights at which its subscriptions begin.
async fn serve(blocks: Vec<v1::Block>) -> (Arc<Pool>, Arc<Mutex<Vec<u64>>>) {
    let subscriptions = Arc::<Mutex<Vec<u64>>>::default();
    let noted = subscriptions.clone();
    let answer = move |method: &str, request: axum::body::Bytes| {
        // All these requests begin with a height.
        let height = v1::GetBlockRequest::decode(request).unwrap().height;
        let mut rest =
            blocks.iter().skip(usize::try_from(height).unwrap().checked_sub(1).unwrap_or(blocks.len() - 1));
        match method {
            "GetBlock" => Ok(vec![framed(rest.next().ok_or_else(|| Status::not_found(""))?)]),
            "GetStatus" => Ok(vec![framed(&status(3))]),
            "GetHeaders" => {
                let link = |block: v1::Block| v1::CertifiedHeader {
                    header: block.header,
                    certificate: block.certificate,
                    block_bytes: 0,
                };
                Ok(vec![framed(&v1::Headers {
                    headers: rest.take(2).cloned().map(link).collect(),
                    ..Default::default()
                })])
            }
            "Subscribe" => {
                noted.lock().unwrap().push(height);
                Ok(rest.map(framed).collect())
            }
            _ => Err(Status::unimplemented("")),
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let app =
        axum::Router::new().fallback(move |request: axum::extract::Request| respond_with(request, answer));
    tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
    (Arc::new(pool(trust_root(), &[address])), subscriptions)
}

/// Four blocks, of which only the third has a certificate.
fn sparsely_certified(value: &str) -> Vec<v1::Block> {
    let mut blocks = ledger(&trust_root(), vec![vec![put("a", value)]; 4]);
    for at in [0, 1, 3] {
        blocks[at].certificate = None;
    }
    blocks
}

#[tokio::test]
async fn m8_a_block_needs_a_certificate_that_its_successors_lead_to() {
    let mut blocks = sparsely_certified("true");
    let (pool, _) = serve(blocks.clone()).await;
    let (old, new, newest) = tokio::join!(read_block(&pool, 1), read_block(&pool, 4), read_block(&pool, 0));
    assert_eq!(old.unwrap().hash.0[..], blocks[0].header_hash);
    assert_eq!((new.unwrap_err().code(), newest.unwrap().header.height.get()), (ErrorCode::TooOld, 3));

    for (at, invented) in sparsely_certified("false").into_iter().enumerate().take(3) {
        blocks[at] = v1::Block { certificate: blocks[at].certificate.take(), ..invented };
        let (pool, _) = serve(blocks.clone()).await;
        for read in [read_block(&pool, 1).await, BlockReader::new(pool.clone(), 1).next().await] {
            assert_eq!(read.unwrap_err().code(), ErrorCode::AnswerInvalid);
        }
    }
}

#[tokio::test]
async fn a_certificate_loses_a_signature_that_a_gateway_has_added() {
    let mut blocks = sparsely_certified("");
    blocks[2].certificate.as_mut().unwrap().votes.insert(1, v1::Vote { member: 3, signature: vec![1; 64] });
    let (certificate, _) = read_block(&serve(blocks).await.0, 3).await.unwrap().certificate.unwrap();
    assert_eq!(
        (certificate.signatures.len(), trust_root().check_certificate(&certificate).unwrap().len()),
        (3, 3)
    );
}

#[tokio::test]
async fn streams_share_blocks_and_one_that_falls_behind_joins_again() {
    let blocks = ledger(&trust_root(), vec![vec![put("a", &"x".repeat(900_000))]; 7]);
    let (pool, subscriptions) = serve(blocks).await;
    let followers = Followers::new(pool);
    let [mut quick, mut beside, mut slow, mut stuck] =
        [1; 4].map(|from| Blocks::new(followers.clone(), from));
    let mut stuck = Box::pin(stuck.next());
    assert!((&mut stuck).now_or_never().is_none());
    let mut last = None;
    for _ in 1..=7 {
        let (one, other) =
            ends(async { tokio::try_join!(quick.next_shared(), beside.next_shared()) }).await.unwrap();
        assert!(Arc::ptr_eq(&one, &other));
        last = Some(one);
    }
    assert_eq!(*subscriptions.lock().unwrap(), [1]);
    for height in 1..=6 {
        assert_eq!(ends(slow.next()).await.unwrap().header.height.get(), height);
    }
    assert!(Arc::ptr_eq(&ends(slow.next_shared()).await.unwrap(), &last.unwrap()));
    assert_eq!(*subscriptions.lock().unwrap(), [1, 1], "the first blocks must have left memory");
}
