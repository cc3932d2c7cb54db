//! Serves stored blocks to clients, either singly or as a stream that delivers each block once it
//! is certified.

use crate::api::access_log;
use crate::api::budget::Call;
use crate::api::delivery::append_message;
use crate::api::errors::{self, Reason, refuse};
use crate::api::service::{Service, with_blocks};
use crate::pipeline::shared::{Closed, Shared};
use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use http_body::Frame;
use http_body_util::StreamBody;
use quorate_api::{certificate_to, header_to, transaction_to, v1};
use quorate_crypto::{header_hash, transaction_id};
use quorate_storage::blocks::Absence;
use quorate_types::{Seq, TransactionResult, limits};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;
use tonic::{Code, Status};

/// Encodes a block for a subscriber.
type Encode = Arc<dyn Fn(v1::Block) -> Result<Vec<u8>, Status> + Send + Sync>;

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
        stored(&self.shared, (Code::NotFound, height), asked.without_outputs)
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
        encode: impl Fn(v1::Block) -> Result<Vec<u8>, Status> + Send + Sync + 'static,
    ) -> BoxStream<'static, Result<Bytes, Status>> {
        let subscription = Subscription {
            service: self.clone(),
            call: Call::current(),
            next: Seq::new(asked.from_height.max(1)),
            without_outputs: asked.without_outputs,
            encode: Arc::new(encode),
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
    /// Waits for the next block, and for room in the budget.
    async fn next(&mut self) -> Result<Bytes, Status> {
        let (mut proven, mut room) = (self.service.shared.proven(), None);
        loop {
            let (height, without_outputs, encode) = (self.next, self.without_outputs, self.encode.clone());
            // The sender lives as long as the service, so the wait cannot fail.
            let _ = proven.wait_for(|proven| *proven >= height).await;
            let read = self.service.slowly(move |Service { shared, .. }| {
                let block = stored(shared, (Code::OutOfRange, height), without_outputs)?;
                encode(block)
            });
            let encoded = read.await?;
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

/// The error for the block at `height`, which this node cannot read. A final answer has `code`.
pub(crate) fn lacks(shared: &Shared, (code, height): (Code, Seq)) -> Status {
    match (shared.absence(height), shared.oldest_kept()) {
        (Ok(None), _) => errors::no_block(height),
        (Ok(Some(Absence::OnItsWay)), _) => errors::on_its_way(format_args!("block {height}")),
        (Ok(Some(_)), Ok(oldest)) => {
            let first = if height < oldest { oldest } else { shared.last_given_up().next() };
            errors::block_pruned(code, height, first, shared.opening())
        }
        (Err(Closed), _) | (_, Err(Closed)) => errors::stopping(),
    }
}

/// Treats the block at `height` as missing if `read` has found it damaged, and the operator has given it up.
pub(crate) fn unless_given_up<T>(
    shared: &Shared,
    height: Seq,
    read: Result<Option<T>, Status>,
) -> Result<Option<T>, Status> {
    match read {
        Err(status) if status.code() == Code::DataLoss && height <= shared.last_given_up() => Ok(None),
        read => read,
    }
}

/// The block at `height` with its certificate, if it has one.
fn stored(shared: &Shared, (code, height): (Code, Seq), without_outputs: bool) -> Result<v1::Block, Status> {
    let block = unless_given_up(shared, height, read_block(shared, height, without_outputs))?;
    block.ok_or_else(|| lacks(shared, (code, height)))
}

fn read_block(shared: &Shared, height: Seq, without_outputs: bool) -> Result<Option<v1::Block>, Status> {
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
