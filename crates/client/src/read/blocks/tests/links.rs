//! Tests reads through slow links, and through gateways that are slow on purpose.

use super::*;
use crate::read::read_block;
use crate::{AppEntry, Client, Listing, Session};
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use prost::Message;
use quorate_types::layout::Writer;
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The pause between two pieces of a slow answer.
const PAUSE: Duration = Duration::from_millis(100);
const PIECE_BYTES: usize = 8_000;
/// A slow link needs more than `READ_TIMEOUT` for this many bytes.
const LARGE_BYTES: usize = 65 * PIECE_BYTES;

/// How a gateway sends everything but its status.
#[derive(Clone, Copy)]
enum Pace {
    Fast,
    /// One piece after each pause.
    SlowLink,
    /// One whole message after every fifth pause.
    DripsMessages,
    /// Announces a huge message, and sends this many bytes of it after each pause.
    DripsBytes(usize),
}

struct Mock {
    pace: Pace,
    blocks: Vec<v1::Block>,
    subscriptions: AtomicUsize,
}

pub(super) fn framed(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).unwrap();
    [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat()
}

/// The local list that [`list`] asks for, with one key.
pub(super) fn one_key(value: &[u8]) -> v1::Pages {
    let rows =
        Writer::untagged().long(&quorate_types::StateKey::Of("app", b"key").to_bytes()).long(value).finish();
    v1::Pages {
        header_hash: vec![0; 32],
        pages: vec![v1::Page { rows, ..Default::default() }],
        ..Default::default()
    }
}

/// Reads a local list from the gateways of `like`.
pub(super) async fn list(like: &Pool) -> Result<Listing<AppEntry>, ClientError> {
    let addresses = Vec::from_iter(like.gateways().iter().map(|gateway| gateway.url.clone()));
    let client =
        Client::new(pool(trust_root(), &addresses), None, Session::random(), Duration::MAX, Duration::MAX);
    client.app_keys("app", "").local().all().await
}

async fn answer(State(mock): State<Arc<Mock>>, request: Request) -> Response {
    let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
    let request = request.into_body().collect().await.unwrap().to_bytes().slice(5..);
    let from = |height: u64| mock.blocks.iter().skip(usize::try_from(height).unwrap() - 1).map(framed);
    let certified = mock.blocks.len() as u64;
    let messages: Vec<Vec<u8>> = match &method[..] {
        "GetStatus" => vec![framed(&status(certified))],
        "GetBlock" => from(v1::GetBlockRequest::decode(request).unwrap().height).take(1).collect(),
        "ReadPages" => vec![framed(&one_key(&vec![0; LARGE_BYTES]))],
        _ => {
            mock.subscriptions.fetch_add(1, Ordering::Relaxed);
            from(v1::SubscribeRequest::decode(request).unwrap().from_height).collect()
        }
    };
    let code = if messages.is_empty() { Code::NotFound } else { Code::Ok };
    let (pieces, pause): (BoxStream<'_, Vec<u8>>, _) = match mock.pace {
        _ if method == "GetStatus" => (stream::iter(messages).boxed(), Duration::ZERO),
        Pace::Fast => (stream::iter(messages).boxed(), Duration::ZERO),
        Pace::SlowLink => {
            let pieces: Vec<_> = messages.concat().chunks(PIECE_BYTES).map(<[u8]>::to_vec).collect();
            (stream::iter(pieces).boxed(), PAUSE)
        }
        Pace::DripsMessages => (stream::iter(messages).boxed(), 5 * PAUSE),
        Pace::DripsBytes(bytes) => {
            (stream::iter([vec![0, 1, 255, 0, 0]]).chain(stream::repeat(vec![0; bytes])).boxed(), PAUSE)
        }
    };
    let data = pieces.then(move |piece| async move {
        tokio::time::sleep(pause).await;
        Frame::data(Bytes::from(piece))
    });
    let status = [("grpc-status".try_into().unwrap(), i32::from(code).into())];
    let frames = data.chain(stream::iter([Frame::trailers(status.into_iter().collect())]));
    let body = Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>)));
    Response::builder().header("content-type", "application/grpc").body(body).unwrap()
}

/// Starts the gateways. The client prefers the first.
async fn serve(gateways: Vec<(Pace, Vec<v1::Block>)>) -> (Arc<Pool>, Vec<Arc<Mock>>) {
    let (mut addresses, mut mocks) = (Vec::new(), Vec::new());
    for (pace, blocks) in gateways {
        let mock = Arc::new(Mock { pace, blocks, subscriptions: AtomicUsize::new(0) });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let app = axum::Router::new().fallback(answer).with_state(mock.clone());
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        mocks.push(mock);
    }
    (Arc::new(pool(trust_root(), &addresses)), mocks)
}

async fn gateways(paces: &[Pace], blocks: &[v1::Block]) -> (Arc<Pool>, Vec<Arc<Mock>>) {
    serve(paces.iter().map(|pace| (*pace, blocks.to_vec())).collect()).await
}

fn small_blocks(count: usize) -> Vec<v1::Block> {
    ledger(&trust_root(), vec![vec![put("a", "1")]; count])
}

/// Fails the test if a gateway holds `work`.
pub(super) async fn ends<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work).await.expect("a gateway holds the client")
}

#[tokio::test]
async fn large_answers_arrive_through_slow_links() {
    let blocks = ledger(&trust_root(), vec![vec![put("a", &"x".repeat(LARGE_BYTES))]]);
    let (pool, mocks) = gateways(&[Pace::SlowLink; 4], &blocks).await;
    let mut stream = BlockReader::new(pool.clone(), 1);
    let reads = async { tokio::join!(stream.next(), read_block(&pool, 1), list(&pool)) };
    let (streamed, read, listed) = ends(reads).await;
    assert_eq!(streamed.unwrap(), read.unwrap());
    assert_eq!(listed.unwrap().entries[0].value.len(), LARGE_BYTES);
    assert!(mocks.iter().all(|mock| mock.subscriptions.load(Ordering::Relaxed) <= 1), "no download restarts");
}

/// The caller keeps cancelling its wait, which must neither lose blocks nor put off the comparison.
#[tokio::test]
async fn a_stream_leaves_a_gateway_that_drips_blocks() {
    let paces = [Pace::DripsMessages, Pace::Fast, Pace::Fast, Pace::Fast];
    let (pool, _) = gateways(&paces, &small_blocks(150)).await;
    let (mut stream, mut heights) = (BlockReader::new(pool, 1), Vec::new());
    ends(async {
        while heights.len() < 150 {
            if let Ok(block) = tokio::time::timeout(PAUSE, stream.next()).await {
                heights.push(block.unwrap().header.height.get());
            }
        }
    })
    .await;
    assert_eq!(heights, Vec::from_iter(1..=150));
}

#[tokio::test]
async fn a_gateway_that_drips_bytes_holds_no_read() {
    let paces = [Pace::DripsBytes(PIECE_BYTES), Pace::Fast, Pace::Fast, Pace::Fast];
    let (pool, _) = gateways(&paces, &small_blocks(1)).await;
    let mut stream = BlockReader::new(pool.clone(), 1);
    let reads =
        async { tokio::join!(stream.next(), read_block(&pool, 1), read_block(&pool, 2), list(&pool)) };
    let (streamed, read, missing, listed) = ends(reads).await;
    assert_eq!(streamed.unwrap(), read.unwrap());
    assert!(matches!(missing, Err(ClientError::NotFound(_))), "{missing:?}");
    assert_eq!(listed.unwrap().entries.len(), 1);
}

#[tokio::test]
async fn reads_fail_if_every_gateway_stalls() {
    let (pool, _) = gateways(&[Pace::DripsBytes(1); 2], &small_blocks(1)).await;
    let mut stream = BlockReader::new(pool.clone(), 1);
    let failed = ends(async { tokio::join!(stream.next(), read_block(&pool, 1)) }).await;
    assert!(matches!(failed, (Err(ClientError::Unreachable(_)), Err(ClientError::Unreachable(_)))));
}

/// A faulty gateway may send an invented block without a certificate. The client must discard that
/// block when it switches gateways. Otherwise it would reject the next gateway's correct blocks,
/// because they do not follow the invented one.
#[tokio::test]
async fn unproven_blocks_are_dropped_with_the_gateway_that_sent_them() {
    let mut invented = ledger(&trust_root(), vec![vec![put("a", "2")]]);
    invented[0].certificate = None;
    let (pool, _) = serve(vec![(Pace::Fast, invented), (Pace::Fast, small_blocks(1))]).await;
    let block = ends(BlockReader::new(pool, 1).next()).await.unwrap();
    assert_eq!(block.changes()[0].value.as_deref(), Some(&b"1"[..]));
}
