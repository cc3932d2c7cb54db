//! Serves stored blocks to clients, either singly or as a stream that delivers each block once it
//! is certified.

use crate::api::access_log;
use crate::api::budget::Call;
use crate::api::delivery::append_message;
use crate::api::errors::{self, Reason, refuse};
use crate::api::service::{Service, with_blocks};
use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use http_body::Frame;
use http_body_util::StreamBody;
use quorate_api::{certificate_to, header_to, transaction_to, v1};
use quorate_crypto::{header_hash, transaction_id};
use quorate_types::{Seq, TransactionResult, limits};
use serde_json::json;
use std::sync::{Arc, Mutex};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;
use tonic::{Code, Status};

/// Encodes a block for a subscriber. It gets the blocks in order, but may get one several times.
type Encode = Arc<Mutex<Box<dyn FnMut(v1::Block) -> Result<Vec<u8>, Status> + Send>>>;

/// One stream of blocks.
struct Subscription {
    service: Service,
    call: Arc<Call>,
    next: Seq,
    without_outputs: bool,
    encode: Encode,
    _place: Place,
}

/// One of a node's places for subscribers.
pub(crate) struct Place {
    shared: Arc<Shared>,
    _permit: OwnedSemaphorePermit,
}

impl Service {
    /// The block at `asked.height`, or the newest block if that height is 0. This is a slow read.
    pub(crate) fn block(&self, asked: v1::GetBlockRequest) -> Result<v1::Block, Status> {
        access_log::reads(|| json!({ "block": asked.height }));
        let height = match asked.height {
            0 => with_blocks(&self.shared, |blocks| Ok(blocks.tip()))?,
            height => Seq::new(height),
        };
        match stored(&self.shared, height, asked.without_outputs)? {
            Some(block) => Ok(block),
            None if height > Seq::ZERO && self.is_pruned(height) => {
                Err(lacks(&self.shared, Code::NotFound, height))
            }
            None => Err(errors::no_block(height)),
        }
    }

    /// The height of the first block that this node has.
    pub(crate) fn first_block(&self) -> Result<Seq, Status> {
        with_blocks(&self.shared, |blocks| Ok(blocks.first()))
    }

    /// Takes a place for a subscriber who asks for the blocks from `from_height` on.
    pub(crate) fn subscriber_place(&self, from_height: u64) -> Result<Place, Status> {
        access_log::reads(|| json!({ "blocks-from": from_height }));
        let permit = self.subscriptions.clone().try_acquire_owned();
        let permit = permit.map_err(|_| {
            let most = limits::SUBSCRIPTIONS;
            refuse(
                Reason::Full,
                format!(
                    "this node has reached its limit of {most} block subscribers: ask another node, or \
                 close an unused stream"
                ),
            )
        })?;
        self.shared.metrics.stream_opened();
        Ok(Place { shared: self.shared.clone(), _permit: permit })
    }

    /// Streams all blocks, starting at the height given in `asked`, as `encode` encodes them. A
    /// block is sent once the node has a certificate for that block or a later one, and is read only
    /// when the connection has taken the previous one. The stream ends after an error.
    pub(crate) fn blocks(
        &self,
        place: Place,
        asked: v1::SubscribeRequest,
        encode: impl FnMut(v1::Block) -> Result<Vec<u8>, Status> + Send + 'static,
    ) -> BoxStream<'static, Result<Bytes, Status>> {
        let subscription = Subscription {
            service: self.clone(),
            call: Call::current(),
            next: Seq::new(asked.from_height.max(1)),
            without_outputs: asked.without_outputs,
            encode: Arc::new(Mutex::new(Box::new(encode))),
            _place: place,
        };
        let blocks = stream::unfold(Some(subscription), |subscription| async move {
            let mut subscription = subscription?;
            // The read waits in lines with other clients. In a task of its own, it cannot hold them
            // up if the connection stops polling this stream. Dropping `task` aborts it.
            let mut task = JoinSet::new();
            task.spawn(subscription.call.clone().scope(async move {
                let ended = subscription.service.shared.ended();
                let block = tokio::select! {
                    block = subscription.next() => block,
                    () = ended => return None,
                };
                let goes_on = block.is_ok();
                Some((block, goes_on.then_some(subscription)))
            }));
            task.join_next().await?.ok()?
        });
        blocks.boxed()
    }

    /// The body of the answer to `Subscribe`.
    pub(crate) fn grpc_blocks(&self, asked: v1::SubscribeRequest) -> Result<Body, Status> {
        let blocks = self.blocks(self.subscriber_place(asked.from_height)?, asked, |block| {
            let mut message = Vec::new();
            append_message(&mut message, &block);
            Ok(message)
        });
        let frames = stream::unfold(Some(blocks), |blocks| async move {
            let mut blocks = blocks?;
            let status = match blocks.next().await {
                Some(Ok(block)) => return Some((Ok(Frame::data(block)), Some(blocks))),
                Some(Err(status)) => status,
                None => Status::ok(""),
            };
            let mut trailers = HeaderMap::new();
            Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
        });
        Ok(Body::new(StreamBody::new(frames.fuse())))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.shared.metrics.stream_closed();
    }
}

impl Subscription {
    /// Waits for the next block whose encoding is not empty, and for room in the budget.
    async fn next(&mut self) -> Result<Bytes, Status> {
        let (mut proven, mut room) = (self.service.shared.proven(), None);
        loop {
            let (height, without_outputs, encode) = (self.next, self.without_outputs, self.encode.clone());
            // The sender lives as long as the service, so the wait cannot fail.
            let _ = proven.wait_for(|proven| *proven >= height).await;
            let read = self.service.slowly(move |Service { shared, .. }| {
                let block = stored(shared, height, without_outputs)?;
                let block = block.ok_or_else(|| lacks(shared, Code::OutOfRange, height))?;
                lock(&encode)(block)
            });
            let encoded = read.await?;
            if encoded.is_empty() {
                self.next = height.next();
                continue;
            }
            match self.call.admit(encoded.into(), room.take()) {
                Ok(admitted) => {
                    self.next = height.next();
                    return Ok(admitted);
                }
                Err(size) => room = Some(self.call.room(size).await),
            }
        }
    }
}

/// The oldest block that a node serves if its block files begin at `first`. An opening is in no
/// file, and is served as long as the block after it.
pub(crate) fn oldest_served(shared: &Shared, first: Seq) -> Seq {
    shared.opening().filter(|opening| opening.next() == first).unwrap_or(first)
}

/// The error, with `code`, for a block at `height` that is too old for this node.
pub(crate) fn lacks(shared: &Shared, code: Code, height: Seq) -> Status {
    match with_blocks(shared, |blocks| Ok(blocks.first())) {
        Ok(first) => errors::block_pruned(code, height, oldest_served(shared, first), shared.opening()),
        Err(status) => status,
    }
}

/// The block at `height`, if this node has it. Includes the block's certificate, if there is one.
fn stored(shared: &Shared, height: Seq, without_outputs: bool) -> Result<Option<v1::Block>, Status> {
    let (header, batch, results) = match with_blocks(shared, |blocks| blocks.block(height))? {
        Some(stored) => (Some(stored.block.header), stored.block.batch, stored.results),
        // An opening has no transactions, so its header is all of it (O5).
        None if shared.opening() == Some(height) => {
            (with_blocks(shared, |blocks| blocks.header(height))?, None, Vec::new())
        }
        None => return Ok(None),
    };
    let Some(header) = &header else { return Ok(None) };
    let certificate = with_blocks(shared, |blocks| blocks.certificate(height))?;
    let transactions = batch.iter().flat_map(|batch| &batch.transactions);
    let txs = transactions.zip(results).map(|(signed, result)| {
        let result = if without_outputs { without_output(result) } else { result };
        v1::BlockTransaction {
            tx: Some(transaction_to(signed)),
            result: result.leaf_bytes(&transaction_id(&signed.transaction)),
        }
    });
    Ok(Some(v1::Block {
        txs: txs.collect(),
        header_hash: header_hash(header).0.to_vec(),
        header: Some(header_to(header)),
        certificate: certificate.as_ref().map(certificate_to),
    }))
}

fn without_output(mut result: TransactionResult) -> TransactionResult {
    if let TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } = &mut result {
        output.clear();
    }
    result
}
