//! Queues the outcomes of a stream of transactions, and encodes them when the connection takes them.
//!
//! A transaction of 200 bytes can have a receipt of 256 KiB. So large receipts count against the
//! node's [budget](crate::api::budget) until they are written to the socket.

use crate::api::budget::{Call, Counted, Unread};
use crate::api::delivery::append_message;
use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use futures_util::stream;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use quorate_api::v1;
use quorate_types::limits;
use std::sync::Arc;
use std::task::Poll;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::Status;

/// How many bytes of large receipts one stream may have queued. The node then waits for the client to
/// read them, so a single client that pauses does not use up the budget.
const QUEUED_BYTES: u32 = 1 << 20;
/// Receipts with less payload and output are limited by their number alone.
const LARGE_RECEIPT_BYTES: usize = 2 << 10;
/// Outcomes that are ready go to the connection together, until they have this size.
const FRAME_BYTES: usize = 32 << 10;

/// An outcome. A large one has its room in the node's budget and in its stream's queue.
type Queued = (Result<v1::Outcome, Status>, Option<(Unread, OwnedSemaphorePermit)>);

/// The outcomes of a stream that the connection has not taken yet.
pub(super) struct Outcomes {
    call: Arc<Call>,
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
}

impl Outcomes {
    /// Returns the queue, and the body of the answer to `call`.
    pub(super) fn new(call: Arc<Call>) -> (Self, Body) {
        let (queue, receiver) = mpsc::channel(limits::SUBMITS_IN_FLIGHT);
        (Self { call, queue, room: Arc::new(Semaphore::new(QUEUED_BYTES as usize)) }, body(receiver))
    }

    /// Queues an outcome without a receipt, or the error that ends the stream. Fails if the client has
    /// disconnected.
    pub(super) async fn send(&self, outcome: Result<v1::Outcome, Status>) -> Result<(), ()> {
        self.queue.send((outcome, None)).await.map_err(drop)
    }

    /// Queues the outcome that `make` returns. If the budget has no room, drops the outcome, waits,
    /// and makes it again. Fails if the client has disconnected.
    pub(super) async fn send_made<F>(&self, make: impl Fn() -> F) -> Result<(), ()>
    where
        F: Future<Output = v1::Outcome>,
    {
        let mut reserved = None;
        loop {
            let outcome = make().await;
            if reserved.is_none() && !is_large(&outcome) {
                return self.send(Ok(outcome)).await;
            }
            let bytes = outcome.encoded_len();
            if let Some(unread) = self.call.admit_receipt(bytes, reserved.take()) {
                let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(QUEUED_BYTES);
                let queued = self.room.clone().acquire_many_owned(bytes).await.map_err(drop)?;
                return self.queue.send((Ok(outcome), Some((unread, queued)))).await.map_err(drop);
            }
            drop(outcome);
            tokio::select! {
                room = self.call.receipt_room(bytes) => reserved = Some(room),
                () = self.closed() => return Err(()),
            }
        }
    }

    /// Resolves when the client has disconnected.
    pub(super) async fn closed(&self) {
        self.queue.closed().await;
    }
}

fn is_large(outcome: &v1::Outcome) -> bool {
    use v1::outcome::Result::{Receipt, Superseded};
    let Some(Receipt(receipt) | Superseded(receipt)) = &outcome.result else { return false };
    receipt.result.len() + receipt.tx.as_ref().map_or(0, |tx| tx.payload.len()) >= LARGE_RECEIPT_BYTES
}

/// The queued outcomes as gRPC messages, and then the status in the trailers.
fn body(mut queue: mpsc::Receiver<Queued>) -> Body {
    let (mut end, mut is_over) = (None, false);
    Body::new(StreamBody::new(stream::poll_fn(move |context| {
        if is_over {
            return Poll::Ready(None);
        }
        let (mut answers, mut unread) = (Vec::new(), Vec::new());
        while end.is_none() && answers.len() < FRAME_BYTES {
            match queue.poll_recv(context) {
                Poll::Ready(Some((Ok(outcome), room))) => {
                    append_message(&mut answers, &outcome);
                    unread.extend(room.map(|(of_node, _)| of_node));
                }
                Poll::Ready(Some((Err(status), _))) => end = Some(status),
                Poll::Ready(None) => end = Some(Status::ok("")),
                Poll::Pending => break,
            }
        }
        if !answers.is_empty() {
            let answers = Bytes::from_owner(Counted { answers, _unread: unread });
            return Poll::Ready(Some(Ok(Frame::data(answers))));
        }
        let Some(status) = end.take() else { return Poll::Pending };
        is_over = true;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    })))
}

#[cfg(test)]
mod tests;
