//! Tests that reads say what they lack: beside gateways that have pruned blocks, are down, lack
//! a method, or lie.

use super::links::{framed, list, one_key};
use super::*;
use crate::read::read_block;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use prost::Message;
use quorate_types::ErrorCode;
use std::convert::Infallible;

#[derive(Clone, Default)]
struct Mock {
    is_down: bool,
    /// Whether it knows no method at all.
    is_outdated: bool,
    blocks: Arc<Vec<v1::Block>>,
    /// How many of the first blocks it has pruned.
    pruned: u64,
}

/// What a node answers that has the blocks from `first_kept` on.
pub(super) fn pruned(code: Code, first_kept: u64) -> Status {
    Cause::from(Reason::BlockPruned).with("first_kept", Some(first_kept)).into_status(code, String::new())
}

impl Mock {
    fn blocks_from(&self, height: u64, if_pruned: Code) -> Result<impl Iterator<Item = Vec<u8>>, Status> {
        if height <= self.pruned {
            return Err(pruned(if_pruned, self.pruned + 1));
        }
        Ok(self.blocks.iter().skip(usize::try_from(height).unwrap() - 1).map(framed))
    }

    fn answer(&self, method: &str, request: Bytes) -> Result<Vec<Vec<u8>>, Status> {
        match method {
            _ if self.is_down => Err(Status::unavailable("down")),
            _ if self.is_outdated => Err(Status::unimplemented("")),
            "Subscribe" => {
                let from = v1::SubscribeRequest::decode(request).unwrap().from_height;
                Ok(self.blocks_from(from, Code::OutOfRange)?.collect())
            }
            "GetBlock" => {
                let height = v1::GetBlockRequest::decode(request).unwrap().height;
                let block = self.blocks_from(height, Code::NotFound)?.next();
                Ok(vec![block.ok_or_else(|| Status::not_found("this node has no such block"))?])
            }
            "ReadPages" => Ok(vec![framed(&one_key(b""))]),
            _ => Err(Status::unimplemented("")),
        }
    }
}

async fn respond(State(mock): State<Mock>, request: Request) -> Response {
    respond_with(request, |method, request| mock.answer(method, request)).await
}

/// Answers a gRPC call with the messages that `answer` makes of its method and its request.
pub(super) async fn respond_with(
    request: Request,
    answer: impl FnOnce(&str, Bytes) -> Result<Vec<Vec<u8>>, Status>,
) -> Response {
    let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
    let request = request.into_body().collect().await.unwrap().to_bytes().slice(5..);
    let (data, status) = match answer(&method, request) {
        Ok(messages) => (messages.concat(), Status::ok("")),
        Err(status) => (Vec::new(), status),
    };
    let mut trailers = axum::http::HeaderMap::new();
    status.add_header(&mut trailers).unwrap();
    let frames = [Frame::data(Bytes::from(data)), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    let body = Body::new(StreamBody::new(futures_util::stream::iter(frames)));
    Response::builder().header("content-type", "application/grpc").body(body).unwrap()
}

async fn serve(mocks: &[&Mock]) -> Arc<Pool> {
    let mut addresses = Vec::new();
    for mock in mocks {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let app = axum::Router::new().fallback(respond).with_state(Mock::clone(mock));
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
    }
    Arc::new(pool(trust_root(), &addresses))
}

#[tokio::test]
async fn a_block_counts_as_pruned_if_none_sends_it_and_two_of_four_say_so() {
    let whole =
        Mock { blocks: Arc::new(ledger(&trust_root(), vec![vec![put("a", "1")]; 3])), ..Mock::default() };
    let (pruned, down) = (&Mock { pruned: 2, ..whole.clone() }, &Mock { is_down: true, ..Mock::default() });
    let first = async |mocks: &[&Mock]| BlockReader::new(serve(mocks).await, 1).next().await;
    let error = first(&[down, pruned, down, pruned, down]).await.unwrap_err();
    assert!(error.is_pruned() && error.to_string().contains("no answer from"), "{error}");
    assert_eq!((error.code(), error.first_kept()), (ErrorCode::Pruned, Some(3)));
    assert!(first(&[pruned, pruned, pruned, &whole]).await.is_ok());
    let alone = first(&[pruned, down, down, down]).await;
    assert!(matches!(alone, Err(ClientError::Unreachable(_))), "one liar could say this: {alone:?}");
    let pool = serve(&[pruned, down, pruned, &Mock::default()]).await;
    assert_eq!(read_block(&pool, 1).await.unwrap_err().code(), ErrorCode::Pruned);
    let pool = serve(&[&whole, &whole, &whole, &Mock { pruned: 9, ..Mock::default() }]).await;
    assert_eq!(read_block(&pool, 4).await.unwrap_err().code(), ErrorCode::NotFound);
}

#[tokio::test]
async fn a_gateway_that_lacks_a_method_is_passed_over_and_at_last_must_be_upgraded() {
    let outdated = &Mock { is_outdated: true, ..Mock::default() };
    let page = async |mocks: &[&Mock]| list(&*serve(mocks).await).await;
    assert!(page(&[outdated, outdated, &Mock::default()]).await.is_ok());
    let error = page(&[outdated; 3]).await.unwrap_err();
    assert!(error.to_string().contains("upgrade the nodes"), "{error}");
    assert_eq!(error.failures().iter().filter(|(_, one)| one.has_reason(Reason::Unsupported)).count(), 3);
}
